package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/seal"
	"sluice/internal/secret"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// An Explanation says what a reason code means for a box, and what to do.
type Explanation struct{ Means, Do string }

// Codes that the reason of a row can begin with, besides the words of package outcome.
const (
	CodeSpread    = string(contract.WaitSpread)
	CodeBundle    = string(contract.WaitBundle)
	CodeAsked     = string(contract.WaitRoot)
	CodeRetry     = string(contract.WaitRetry)
	CodeLeaving   = string(contract.WaitGone)
	CodeValues    = string(contract.WaitValues)
	CodeRolling   = "rolling"
	CodeCut       = "cut"
	CodeStuck     = "stuck"
	CodeSlow      = "slow"
	CodeUnseen    = "unseen"
	CodeClock     = "clock"
	CodeSilent    = "silent"
	CodeBehind    = "behind"
	CodeAhead     = "ahead"
	CodeNoPointer = "no-pointer"
	CodeCurrent   = "current"
	CodeBadBeat   = "bad-heartbeat"
	CodeVerify    = "verify"
	CodeTwin      = "twin"
)

// explanations has an entry for every code.
var explanations = map[outcome.Word]Explanation{
	CodeCurrent: {"it runs the current release of its channel", "nothing"},
	outcome.Word(CodeSpread): {"the promote has a spread, and this box's turn has not come",
		"nothing: it begins by itself"},
	outcome.Word(CodeBundle): {"it downloads the release", "nothing: it installs it by itself"},
	outcome.Word(CodeAsked): {"the release is downloaded, and root's programs are working on it",
		"nothing. If this lasts, read journalctl -u 'sluice-*' on the box"},
	outcome.Word(CodeRetry): {"a download failed, and the box tries again by itself", "read the reason"},
	outcome.Word(CodeLeaving): {"the box does not follow it any more, and removes it",
		"nothing. If another component needs it, take that one away first"},
	outcome.Word(CodeValues): {"other values are promoted for it, and it has not tried them yet",
		"nothing: it restarts with them by itself"},
	CodeRolling: {"it is installing a release", "nothing: it ends by itself"},
	CodeCut: {"a kill or a power loss stopped the update",
		"nothing: the box continues within a minute. If this lasts, run 'sluice box' there"},
	CodeSlow: {"it is installing a release, and that takes longer than it should",
		"run 'sluice box' there, and read journalctl -u 'sluice-*'"},
	CodeUnseen: {"the box has not said yet that it knows of the promote", "nothing: it looks for news by itself"},
	CodeClock: {"the box's clock is wrong, which may be the cause of all else that is wrong there",
		"set the clock of the box"},
	outcome.Word(Down): {"a service of the good build does not run",
		"read the reason. Unless its configuration is wrong, the box starts it again, ever more seldom"},
	outcome.Word(Looping): {"a service of the good build ends again and again",
		"read the reason, fix the cause, or roll back"},
	outcome.Word(Drifted): {"something that the good build made is missing or damaged, and the box could not put it " +
		"back yet",
		"read the reason, and the log of 'sluice-repair@*' on the box"},
	outcome.Word(Changed): {"the owner of the box has changed something, and it stays so",
		"nothing. To undo the change, run 'sluice sync COMPONENT' on the box"},
	CodeStuck: {"an update was interrupted, and recovery fails, or does not begin",
		"run 'sluice box' there, and fix what its log names. The box tries again within an hour"},
	CodeSilent: {"it has published nothing for a quarter of an hour", "check that it is on, and can reach the store"},
	CodeBehind: {"it has not begun the update in time", "read journalctl -u 'sluice-*' on the box"},
	CodeAhead: {"it has seen a newer promote than the store has now",
		"check whether the store was restored from a backup, then promote again"},
	CodeNoPointer: {"nothing is promoted on its channel", "promote something, or let the box follow another channel"},
	CodeTwin: {"two machines report under one name, so nobody can tell which of them runs what",
		"enroll one of them again, with another -label"},
	CodeBadBeat: {"its heartbeat can't be read", "update component sluice there, or find out who wrote it"},
	CodeVerify: {"the box has refused what it downloaded",
		"check the bundle in the store. The box tries again by itself"},

	// States, for a row whose reason has no code.
	outcome.Word(Waiting):    {"it waits", "read the reason"},
	outcome.Word(Refused):    {"it refused the promote", "read the reason"},
	outcome.Word(RolledBack): {"the new build failed, and the old one is back", "read the reason"},
	outcome.Word(RollbackFailed): {"the new build failed, and the old one does not pass its gate either",
		"look at the service on the box"},
	outcome.Word(Unreadable): {"its heartbeat or its pointer can't be read", "read the reason"},

	outcome.StaleHint: {"the store and the box's own request name different promotes",
		"nothing. If this lasts, a replica of the store is behind"},
	outcome.BadHint: {"the file in which verify asks root for something can't be used",
		"find out who writes to /data/sluice on the box"},
	outcome.BadSignature: {"no key that the box trusts signed it",
		"find out who wrote to the store, and which trust document the box has"},
	outcome.WrongChannel:    {"the pointer is signed for another channel", "find out who wrote to the store"},
	outcome.WrongComponent:  {"the pointer is signed for another component", "find out who wrote to the store"},
	outcome.WrongDeployment: {"it is signed for another deployment", "find out who wrote to the store"},
	outcome.Replay: {"the promote is older than one that was there before",
		"find out who restored an old state of the store, then promote again"},
	outcome.Expired:       {"the pointer or the trust document has expired", "run 'sluice refresh', or 'sluice trust'"},
	outcome.UpgradeNeeded: {"a document is too new for the program that reads it", "update component sluice first"},
	outcome.NoArtifact:    {"the release has nothing for its platform", "release a bundle for that platform, too"},
	outcome.DigestMismatch: {"the bytes are not the ones that were signed",
		"find out who changed them. The box tries again by itself"},
	outcome.BadBundle:  {"the signed bundle breaks a rule", "release a new version"},
	outcome.VersionLie: {"the version command fails, or prints another version", "release a new version"},
	outcome.ForeignFile: {"a file that Sluice did not install is where the build puts one",
		"move the file away on the box, then edit the component's .conf there; or use SLUICE_ADOPT"},
	outcome.Needs: {"another component must be at a certain version first, or the release needs a value for this box",
		"what the reason says: promote that component, set the value, or accept the box"},
	outcome.Values: {"the release does not take the values that are promoted for this box, or does not work with them",
		"correct them with 'sluice set'. Until then the box keeps the ones before"},
	outcome.Mutated: {"a version that the box knows came with other bytes", "release a new version; never reuse one"},
	outcome.BadGoodSet: {"the build that the box would go back to is damaged",
		"nothing: the box downloads that build again. If its channel's history no longer has it, roll back to it"},
	outcome.Held: {"its owner has stopped updates", "run 'sluice resume' on the box to allow them"},
	outcome.Window: {"everything is ready, and the box updates only at certain times",
		"nothing: it begins by itself. If it can't wait, run 'sluice sync' on the box, or give the same 'sluice update' " +
			"again with -now"},
	outcome.Data: {"the data of the component's services can't be copied, or there is no copy of it to go back to",
		"read the reason: it names what is in the way"},
	outcome.NoSpace:  {"the disk is too full", "make room on the box"},
	outcome.IO:       {"the disk failed", "look at the box's disk"},
	outcome.Store:    {"the store could not be read", "check that the box can reach the store, and may read it"},
	outcome.Converge: {"a step that changes the box failed", "fix what the reason names"},
	outcome.Gate: {"the new build did not come up",
		"read its last log lines in the reason, and release a new version"},
	outcome.Soak: {"the new build came up, but did not stay up",
		"read its last log lines in the reason, and release a new version"},
	outcome.Arm: {"the new build runs, but one of its units could not be enabled or started",
		"look at that unit on the box"},
	outcome.Off: {"the new build runs, but the box's owner has disabled or masked one of its units",
		"nothing: the unit stays off"},
	outcome.Package: {"the new build runs, but a package on the box has a unit of the same name",
		"nothing. If nobody needs the package any more, remove it on the box: the service goes on"},
	outcome.Unread: {"the service was taken over, and reads the configuration of the release, not the one on the box",
		"compare the two. To keep the box's, put it into the bundle, or name it in a drop-in ('systemctl edit')"},
	outcome.Dependency: {"a unit that the service requires is down on the box",
		"start that unit on the box. The box tries again by itself"},
	outcome.Unproved: {"the new build runs, but one of its probes already failed before the update",
		"check what the probe asks for: the reason names it"},
	outcome.Kept: {"the component was removed from the box, and this stays there",
		"nothing. If nobody needs it any more, remove it yourself"},
	outcome.Late: {"it has not finished in time", "see 'sluice status'"},
	outcome.Configuration: {"the box's own configuration is wrong",
		"fix what the reason names, in /etc/sluice on the box"},
	outcome.Interrupted: {"a power loss or a kill stopped the update", "nothing: the box tries three times"},
}

// unread has the codes that differ for an unreadable row. There the operator's machine has failed or refused, not the
// box.
var unread = map[outcome.Word]Explanation{
	outcome.Store: {"this machine could not read the store, so it can't tell how the box is",
		"look again. If this lasts, check your own connection to the store, and your credentials"},
	outcome.Replay: {"the store shows something older than this machine has seen",
		"what the reason says. If this lasts, find out who restored an old state of the store"},
}

// Code is the stable word that a row's reason begins with. The reason for a rollback
// that failed says why the new build was given up, which is not what needs somebody now.
func (r Row) Code() string {
	if !r.known() || r.State == RollbackFailed {
		return string(r.State) // every state that has no reason is a code itself
	}
	word, _, _ := strings.Cut(r.Reason, ":")
	return word
}

// known reports whether the reason begins with a code.
func (r Row) known() bool {
	word, _, _ := strings.Cut(r.Reason, ":")
	_, known := explanations[outcome.Word(word)]
	return known
}

// Why explains a row.
func (r Row) Why() Explanation {
	if e, other := unread[outcome.Word(r.Code())]; other && r.State == Unreadable {
		return e
	}
	e := explanations[outcome.Word(r.Code())]
	if r.State == RolledBack && r.Code() == string(outcome.Store) {
		e = Explanation{"the box could not reach its store, neither with the new build nor without it",
			"check the store. The box tries again by itself, three times"}
	}
	if r.Code() == string(outcome.Gate) && strings.Contains(r.Reason, ": not within ") &&
		!strings.Contains(r.Reason, "last lines of ") {
		e.Do = "find out what it waits for while it starts. If it only needs longer, release it with a longer " +
			"gate.pass_within in its manifest"
	}
	ran := slices.Contains([]string{string(outcome.Gate), string(outcome.Soak), string(RollbackFailed)}, r.Code())
	if p := r.pointer; ran && p != nil && len(undone(p.Payload)) > 0 && len(p.Payload.WithData) == 0 {
		e.Do = fmt.Sprintf("read its last log lines in the reason. If %s can't read newer data, and its manifest has "+
			`"data": run 'sluice rollback %s -channel %s -with-data'`, r.Target, p.Component, p.Channel)
	}
	if len(r.WaitsFor) > 0 && r.State == Rolling {
		e.Do = fmt.Sprintf("if this lasts, run 'systemctl status %[1]s' on the box. If a service does not stop, end it "+
			"with 'systemctl kill -s KILL %[1]s'", strings.Join(r.WaitsFor, " "))
	}
	return e
}

// Logs returns what the services that failed on a box logged last; "" if there is nothing. Only
// the keys that could sign pointers when the box published it can read it.
func (o *Operator) Logs(ctx context.Context, label contract.Label) (string, error) {
	object, err := o.Store.Get(ctx, contract.LogsKey(label), contract.MaxReport, "")
	if store.IsNotExist(err) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	known, err := o.accepted(ctx)
	if err != nil {
		return "", err
	}
	box, err := (&hearing{Operator: o, listed: known.Boxes}).keysOf(ctx, label)
	if err != nil {
		return "", err
	}
	sealed, err := trust.Logs(object.Data, label, box.What.Heartbeat)
	if err != nil {
		return "", err
	}
	if len(o.Keys) == 0 {
		return "", outcome.Config("they are encrypted: give your signing key, with -key")
	}
	own, err := seal.Keys(o.Keys...)
	if err != nil {
		return "", err
	}
	text, err := secret.Decrypt(sealed, contract.MaxLog, own...)
	if err != nil {
		return "", fmt.Errorf("they are encrypted to the keys that could promote when they were published, and yours was "+
			"none of them: %w", err)
	}
	return string(text), nil
}
