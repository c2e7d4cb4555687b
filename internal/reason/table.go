package reason

// table has an entry for every code. docs/operating.md is made from it, in this order.
var table = []Entry{
	{
		Code: Current, Actor: Nobody, Severity: Remark,
		Means: "the box runs the current release of its channel",
		Do:    "nothing",
	},
	{
		Code: Unseen, Actor: Nobody, Severity: Progress,
		Means: "the box has not reported this promote yet",
		Do:    "nothing: it checks for updates by itself",
	},
	{
		Code: Spread, Actor: Nobody, Severity: Progress,
		Means: "the promote has a spread, and this box's turn has not come",
		Do:    "nothing: it begins by itself",
	},
	{
		Code: Turn, Actor: Nobody, Severity: Progress,
		Means: "the box had to wait for its wave, its group or its window, and now takes its turn",
		Do:    "nothing: it begins by itself",
	},
	{
		Code: Downloading, Actor: Nobody, Severity: Progress,
		Means: "the box downloads the release",
		Do:    "nothing: it installs it by itself",
	},
	{
		Code: Asked, Actor: Nobody, Severity: Progress,
		Means: "the release is downloaded, and root's programs are working on it",
		Do:    "nothing. If this lasts, read journalctl -u 'sluice-*' on the box",
	},
	{
		Code: Rolling, Actor: Nobody, Severity: Progress,
		Means: "the box is installing a release",
		Do:    "nothing: it ends by itself",
	},
	{
		Code: Starting, Actor: Nobody, Severity: Progress,
		Means: "a service is still starting",
		Do:    "nothing. If it takes longer than its gate allows, it counts as down",
	},
	{
		Code: Trial, Actor: Nobody, Severity: Progress,
		Means: "a new Sluice runs on the box, and has yet to prove that it can take an update",
		Do:    "nothing. If it can't within an hour, the box rolls back to the previous one",
	},
	{
		Code: NewValues, Actor: Nobody, Severity: Progress,
		Means: "new values are promoted for the component, and the box has not tried them yet",
		Do:    "nothing: it restarts with them by itself",
	},
	{
		Code: Leaving, Actor: Nobody, Severity: Progress,
		Means: "the box does not follow the component any more, and removes it",
		Do:    "nothing. If another component needs it, remove that one first",
	},
	{
		Code: Replacing, Actor: Nobody, Severity: Progress, Retry: RetryAlways,
		Means: "the component takes the place of one that is still being removed",
		Do:    "nothing: it begins once the other one is gone",
	},
	{
		Code: Waiting, Actor: Nobody, Severity: Progress,
		Means: "the box waits",
		Do:    "read the reason",
	},
	{
		Code: Cut, Actor: Nobody, Severity: Progress,
		Means: "a kill or a power loss stopped the update",
		Do:    "nothing: the box continues within a minute. If this lasts, run 'sluice box' there",
	},
	{
		Code: Window, Actor: Nobody, Severity: Pause, Retry: RetryAlways,
		Means: "everything is ready, and the box updates only at certain times",
		Do: "nothing: it begins by itself. If it can't wait, run 'sluice sync' on the box, or give the same " +
			"'sluice update' or 'sluice set' again with -now. A component that 'sluice set' adds or removes waits " +
			"even then",
	},
	{
		Code: Wave, Actor: Nobody, Severity: Pause,
		Means: "the box begins once the wave before its own has been healthy for long enough",
		Do: "nothing: 'sluice status' shows what that wave waits for. To skip the waves, run 'sluice continue " +
			"COMPONENT -channel CHANNEL -now'",
	},
	{
		Code: Group, Actor: Nobody, Severity: Pause,
		Means: "another box of its group comes first, is rolling, is down, or has not seen the promote",
		Do: "nothing. If that box is gone for good, take it out of the group with 'sluice set SLUICE_GROUP= -box " +
			"LABEL', or forget it and run 'sluice set -again'",
	},
	{
		Code: Paused, Actor: Operator, Severity: Pause,
		Means: "an operator has paused the rollout",
		Do:    "run 'sluice continue COMPONENT -channel CHANNEL', or roll back",
	},
	{
		Code: Stopped, Actor: Operator, Severity: Pause,
		Means: "the promote has failed on the witnesses of a wave, so no other box begins",
		Do: "see 'sluice why' for the box that failed, then roll back or promote a fix. If it was not the fault of the " +
			"promote, run 'sluice continue COMPONENT -channel CHANNEL -now'",
	},
	{
		Code: Interrupted, Actor: Nobody, Severity: Obstacle, Retry: RetryLimited,
		Means: "a power loss, a kill or a slow service manager stopped the update",
		Do:    "nothing, at first. After the last try, promote again",
	},
	{
		Code: Retrying, Actor: Nobody, Severity: Obstacle, Retry: RetryAlways,
		Means: "a download failed",
		Do:    "read the reason",
	},
	{
		Code: StaleHint, Actor: Nobody, Severity: Obstacle, Retry: RetryAlways,
		Means: "the store and the box's own request name different promotes",
		Do:    "nothing. If this lasts, a replica of the store is behind",
	},
	{
		Code: BadGoodSet, Actor: Nobody, Severity: Obstacle, Retry: RetryAlways,
		Means: "the current build is damaged, so rollback would be impossible and the box does not update",
		Do: "nothing: the box downloads that build again. If its channel's history (ten releases) does not have " +
			"it, roll back to it",
	},
	{
		Code: Changed, Actor: Nobody, Severity: Remark,
		Means: "the owner of the box has changed something, and the change is kept",
		Do:    "nothing. To undo the change, run 'sluice sync COMPONENT' on the box",
	},
	{
		Code: Off, Actor: Nobody, Severity: Remark,
		Means: "the new build runs, but the box's owner has disabled or masked one of its units",
		Do:    "nothing: the unit stays off",
	},
	{
		Code: Package, Actor: Nobody, Severity: Remark,
		Means: "the new build runs, but a package on the box has a unit of the same name",
		Do: "nothing. If nobody needs the package any more, remove it on the box: the service stops for a moment," +
			" and is started again",
	},
	{
		Code: Kept, Actor: Nobody, Severity: Remark,
		Means: "the component was removed from the box, and what the reason names was left in place",
		Do:    "nothing. If nobody needs it any more, remove it yourself",
	},
	{
		Code: Gate, Actor: Author, Severity: Fault, Retry: RetryNever,
		Means: "the new build did not come up",
		Do: "read its last log lines in the reason, and release a new version. If it only needs longer to start, " +
			"raise gate.pass_within in its manifest",
	},
	{
		Code: Soak, Actor: Author, Severity: Fault, Retry: RetryNever,
		Means: "the new build came up, but did not stay up",
		Do:    "read its last log lines in the reason, and release a new version",
	},
	{
		Code: Converge, Actor: Author, Severity: Fault, Retry: RetryNever,
		Means: "a step that changes the box failed",
		Do:    "fix what the reason names",
	},
	{
		Code: RolledBack, Actor: Author, Severity: Fault, Retry: RetryNever,
		Means: "the new build failed, and the old one is back",
		Do:    "read the reason",
	},
	{
		Code: Refused, Actor: Author, Severity: Fault, Retry: RetryNever,
		Means: "the box refused the promote",
		Do:    "read the reason",
	},
	{
		Code: BadBundle, Actor: Author, Severity: Fault, Retry: RetryNever,
		Means: "the signed bundle breaks a rule",
		Do:    "release a new version",
	},
	{
		Code: VersionLie, Actor: Author, Severity: Fault, Retry: RetryNever,
		Means: "the version command fails, or prints another version",
		Do:    "read what it printed. If the box lacks a library, build for its distribution. Release a new version",
	},
	{
		Code: Mutated, Actor: Author, Severity: Fault, Retry: RetryNever,
		Means: "a version that the box knows came with different content",
		Do:    "release a new version; never reuse one",
	},
	{
		Code: NoArtifact, Actor: Author, Severity: Fault, Retry: RetryNever,
		Means: "the release has nothing for the box's platform, or there is no release to roll back to",
		Do:    "release a bundle for that platform, too",
	},
	{
		Code: Down, Actor: Author, Severity: Fault, Retry: RetryAlways,
		Means: "a service of the good build does not run",
		Do: "read the reason, fix the cause, or roll back. After exit status 78 (wrong configuration) the box " +
			"does not start it again",
	},
	{
		Code: Looping, Actor: Author, Severity: Fault, Retry: RetryAlways,
		Means: "a service of the good build keeps exiting and restarting",
		Do:    "read the reason, fix the cause, or roll back",
	},
	{
		Code: Hung, Actor: Author, Severity: Fault,
		Means: "a service of the good build runs, but does not answer its probe",
		Do:    "restart it on the box, fix the cause, or roll back",
	},
	{
		Code: Needs, Actor: Operator, Severity: Obstacle, Retry: RetryAlways,
		Means: "another component must be at a certain version first, or the release needs a value or a secret that " +
			"this box lacks",
		Do: "what the reason says: promote that component, set the value, or accept the box and run 'sluice set " +
			"-again'",
	},
	{
		Code: Values, Actor: Operator, Severity: Fault, Retry: RetryNever,
		Means: "the release rejects the values that are promoted for this box, or does not work with them",
		Do:    "correct them with 'sluice set'. Until then the box keeps the previous values",
	},
	{
		Code: NoPointer, Actor: Operator, Severity: Pause, Retry: RetryAlways,
		Means: "nothing is promoted on the box's channel",
		Do:    "promote something, or let the box follow another channel",
	},
	{
		Code: Store, Actor: Operator, Severity: Obstacle, Retry: RetryLimited,
		Means: "the store could not be read",
		Do:    "check that the box can reach the store, and may read it",
	},
	{
		Code: DigestMismatch, Actor: Operator, Severity: Obstacle, Retry: RetryAlways,
		Means: "the bytes are not the ones that were signed",
		Do:    "find out who changed them",
	},
	{
		Code: Verify, Actor: Operator, Severity: Obstacle, Retry: RetryAlways,
		Means: "the box has refused what it downloaded",
		Do:    "check the bundle in the store",
	},
	{
		Code: Expired, Actor: Operator, Severity: Fault, Retry: RetryAlways,
		Means: "the pointer or the trust document has expired",
		Do:    "run 'sluice refresh', or 'sluice trust'",
	},
	{
		Code: UpgradeNeeded, Actor: Operator, Severity: Fault, Retry: RetryAlways,
		Means: "a document is too new for the program that reads it",
		Do:    "update component sluice first, or the command on your machine if the message is its own",
	},
	{
		Code: BadSignature, Actor: Operator, Severity: Fault, Retry: RetryAlways,
		Means: "no trusted key signed it",
		Do:    "find out who wrote to the store, and which trust document the box has",
	},
	{
		Code: WrongChannel, Actor: Operator, Severity: Fault, Retry: RetryAlways,
		Means: "the pointer is signed for another channel",
		Do:    "find out who wrote to the store",
	},
	{
		Code: WrongComponent, Actor: Operator, Severity: Fault, Retry: RetryAlways,
		Means: "the pointer is signed for another component",
		Do:    "find out who wrote to the store",
	},
	{
		Code: WrongDeployment, Actor: Operator, Severity: Fault, Retry: RetryAlways,
		Means: "it is signed for another deployment",
		Do:    "find out who wrote to the store",
	},
	{
		Code: Replay, Actor: Operator, Severity: Fault, Retry: RetryAlways,
		Means: "the promote is older than one that was there before",
		Do:    "find out who restored an old state of the store, then promote again",
	},
	{
		Code: Ahead, Actor: Operator, Severity: Fault,
		Means: "the box has seen a newer promote than the store has now",
		Do: "look again. If this lasts, the store was restored from a backup or a pointer was removed: promote " +
			"again",
	},
	{
		Code: Late, Actor: Operator, Severity: Fault,
		Means: "boxes have not finished in the time that -wait gave them",
		Do:    "see 'sluice status'",
	},
	{
		Code: BadHeartbeat, Actor: Operator, Severity: Fault,
		Means: "the box's heartbeat can't be read",
		Do:    "update component sluice there, or find out who wrote it",
	},
	{
		Code: Unreadable, Actor: Operator, Severity: Fault,
		Means: "the box's heartbeat or its pointer can't be read",
		Do:    "read the reason",
	},
	{
		Code: Held, Actor: Owner, Severity: Pause, Retry: RetryAlways,
		Means: "the box's owner has stopped updates",
		Do:    "run 'sluice resume' on the box to allow them",
	},
	{
		Code: Postponed, Actor: Nobody, Severity: Remark,
		Means: "the owner's hold ends by itself, by the clock of the box",
		Do:    "nothing: updates and repairs go on then",
	},
	{
		Code: Configuration, Actor: Owner, Severity: Fault, Retry: RetryAlways,
		Means: "the box's own configuration is wrong",
		Do:    "fix what the reason names, in /etc/sluice on the box",
	},
	{
		Code: Pipeline, Actor: Owner, Severity: Fault, Retry: RetryAlways,
		Means: "one of Sluice's own programs can't start or continue, so the box may be unable to update",
		Do:    "run 'systemctl status' on the box for the unit that the reason names, and fix the cause",
	},
	{
		Code: Unprobed, Actor: Owner, Severity: Fault, Retry: RetryAlways,
		Means: "the probes of a service are not running, so a hang would go unnoticed",
		Do:    "read journalctl -u 'sluice-*' on the box",
	},
	{
		Code: Silent, Actor: Owner, Severity: Fault,
		Means: "the box has published nothing for a quarter of an hour",
		Do:    "check that it is on, and can reach the store",
	},
	{
		Code: Behind, Actor: Owner, Severity: Fault,
		Means: "the box has not begun the update within ten minutes of its turn",
		Do:    "read journalctl -u 'sluice-*' on the box",
	},
	{
		Code: Slow, Actor: Owner, Severity: Fault,
		Means: "the box is installing a release, and that takes longer than it should",
		Do:    "run 'sluice box' there, and read journalctl -u 'sluice-*'",
	},
	{
		Code: Stuck, Actor: Owner, Severity: Fault, Retry: RetryAlways,
		Means: "an update was interrupted, and recovery fails, or does not begin",
		Do:    "run 'sluice box' there, and fix what its log names. The box tries again within an hour",
	},
	{
		Code: RollbackFailed, Actor: Owner, Severity: Fault, Retry: RetryNever,
		Means: "the new build failed, and the old one does not pass its gate either",
		Do:    "look at the service on the box",
	},
	{
		Code: Drifted, Actor: Owner, Severity: Fault, Retry: RetryAlways,
		Means: "part of the good build is missing or damaged, and the box could not repair it yet",
		Do:    "read the reason, and the log of 'sluice-repair@*' on the box",
	},
	{
		Code: ForeignFile, Actor: Owner, Severity: Fault, Retry: RetryNever,
		Means: "a file that Sluice did not install is where the build puts one",
		Do:    "move the file away on the box, then edit the component's .conf there; or use SLUICE_ADOPT",
	},
	{
		Code: Arm, Actor: Owner, Severity: Fault, Retry: RetryAlways,
		Means: "the new build runs, but one of its units could not be enabled or started",
		Do:    "look at that unit on the box",
	},
	{
		Code: Clock, Actor: Owner, Severity: Fault,
		Means: "the box's clock is more than five minutes off, which may be the cause of its other problems",
		Do:    "set the clock of the box",
	},
	{
		Code: Twin, Actor: Owner, Severity: Fault,
		Means: "two machines report under one name, so their reports can't be told apart",
		Do:    "enroll one of them again, with another -label",
	},
	{
		Code: BadHint, Actor: Owner, Severity: Fault, Retry: RetryAlways,
		Means: "verify's request to root (requested.json) is invalid. This is only logged: anybody could " +
			"have written it",
		Do: "find out who writes to /data/sluice on the box",
	},
	{
		Code: Dependency, Actor: Owner, Severity: Obstacle, Retry: RetryAlways,
		Means: "a unit that the service requires is down on the box",
		Do:    "start that unit on the box",
	},
	{
		Code: NoSpace, Actor: Owner, Severity: Obstacle, Retry: RetryLimited,
		Means: "the disk is too full",
		Do:    "make room on the box",
	},
	{
		Code: IO, Actor: Owner, Severity: Obstacle, Retry: RetryLimited,
		Means: "the disk failed",
		Do:    "look at the box's disk",
	},
	{
		Code: Data, Actor: Owner, Severity: Obstacle, Retry: RetryLimited,
		Means: "the data of the component's services can't be copied, or there is no copy of it to restore",
		Do:    "read the reason: it names what is in the way",
	},
	{
		Code: Unread, Actor: Owner, Severity: Remark,
		Means: "the service was taken over, and reads the configuration of the release, not the one on the box",
		Do: "compare the two. To keep the box's, put it into the bundle, or name it in a drop-in ('systemctl " +
			"edit')",
	},
	{
		Code: Unproved, Actor: Owner, Severity: Remark,
		Means: "the new build runs, but one of its probes already failed before the update",
		Do:    "check the probe's target: the reason names it",
	},
}
