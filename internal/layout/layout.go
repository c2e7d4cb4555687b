// Package layout has one table of every fixed path on a box: what it is, who owns,
// writes and reads it, and why it exists. Read it first.
package layout

import (
	"path/filepath"
	"strconv"
	"strings"
)

// A Place is a fixed path on a box. {component} stands for a component's name, and {n}
// for the number of a trust document. Root.Path fills them in.
type Place string

// Below returns p as seen from a folder above it, where a walk of intake starts.
func (p Place) Below(folder Place) string { return strings.TrimPrefix(string(p), string(folder)+"/") }

// The places of a box. Table explains them.
const (
	Etc           Place = "/etc/sluice"
	BoxConf       Place = "/etc/sluice/box.conf"
	ComponentConf Place = "/etc/sluice/{component}.conf"
	Identity      Place = "/etc/sluice/identity"
	SecretsKey    Place = "/etc/sluice/secrets.key"
	Invitation    Place = "/etc/sluice/invitation"
	Seed          Place = "/etc/sluice/seed"
	Hold          Place = "/etc/sluice/hold"
	HoldOf        Place = "/etc/sluice/{component}.hold"

	Data         Place = "/data/sluice"
	DataOf       Place = "/data/sluice/{component}"
	Incoming     Place = "/data/sluice/{component}/incoming"
	Pointer      Place = "/data/sluice/{component}/incoming/pointer.json"
	Pending      Place = "/data/sluice/{component}/incoming/pending.json"
	Downloads    Place = "/data/sluice/{component}/incoming/downloads.json"
	Turn         Place = "/data/sluice/{component}/incoming/turn.json"
	Bakes        Place = "/data/sluice/{component}/incoming/bakes.json"
	PointerStep  Place = "/data/sluice/{component}/incoming/trust-{n}.json"
	FetchedMark  Place = "/data/sluice/{component}/incoming/mark"
	Fetched      Place = "/data/sluice/{component}/incoming/mark/fetched"
	Verified     Place = "/data/sluice/{component}/verified"
	Hint         Place = "/data/sluice/{component}/verified/requested.json"
	Verdict      Place = "/data/sluice/{component}/verified/verdict.json"
	RequestMark  Place = "/data/sluice/{component}/verified/mark"
	Verifying    Place = "/data/sluice/{component}/verified/mark/verifying"
	Requested    Place = "/data/sluice/{component}/verified/mark/requested"
	Opt          Place = "/opt/sluice"
	OptOf        Place = "/opt/sluice/{component}"
	Lock         Place = "/opt/sluice/{component}/lock"
	Seen         Place = "/opt/sluice/{component}/seen.json"
	Applied      Place = "/opt/sluice/{component}/applied.json"
	Result       Place = "/opt/sluice/{component}/result.json"
	StagedRecord Place = "/opt/sluice/{component}/staged.json"
	Versions     Place = "/opt/sluice/{component}/versions.json"
	Journal      Place = "/opt/sluice/{component}/journal.json"
	SpareJournal Place = "/opt/sluice/{component}/journal.spare.json"
	Step         Place = "/opt/sluice/{component}/step"
	Drift        Place = "/opt/sluice/{component}/drift.json"
	Excused      Place = "/opt/sluice/{component}/excused.json"
	LogOf        Place = "/opt/sluice/{component}/log"
	LastLines    Place = "/opt/sluice/{component}/log/last"
	FailedLog    Place = "/opt/sluice/{component}/log/failed"
	Trial        Place = "/opt/sluice/{component}/trial.json"
	Trust        Place = "/opt/sluice/{component}/trust"
	Sets         Place = "/opt/sluice/{component}/sets"
	Edited       Place = "/opt/sluice/{component}/edited"
	Current      Place = "/opt/sluice/{component}/current"
	Good         Place = "/opt/sluice/{component}/good"
	Prior        Place = "/opt/sluice/{component}/prior"
	Environments Place = "/opt/sluice/{component}/environments"
	Environment  Place = "/opt/sluice/{component}/environment"
	Secrets      Place = "/opt/sluice/{component}/secrets"
	StagedMark   Place = "/opt/sluice/{component}/mark"
	Staged       Place = "/opt/sluice/{component}/mark/staged"
	Reserve      Place = "/opt/sluice/{component}/reserve"
	HostLock     Place = "/opt/sluice/host.lock"
	Copies       Place = "/opt/sluice/copies.json"

	PointerRun    Place = "/run/sluice-pointer/{component}"
	PointerAnswer Place = "/run/sluice-pointer/{component}/pointer.json"
	AnswerStep    Place = "/run/sluice-pointer/{component}/trust-{n}.json"
	FetchRun      Place = "/run/sluice-fetch"
	FetchLock     Place = "/run/sluice-fetch/lock"
	Contact       Place = "/run/sluice-fetch/contact.json"
	Stuck         Place = "/run/sluice-fetch/stuck"
	Syncing       Place = "/run/sluice-sync"
	UpkeepRun     Place = "/run/sluice-upkeep"
	LookMarks     Place = "/run/sluice-upkeep/mark"
	LookMark      Place = "/run/sluice-upkeep/mark/{component}"
	CheckRun      Place = "/run/sluice-check"
	UpkeepCheck   Place = "/run/sluice-check/check.json"
	HealRun       Place = "/run/sluice-heal"
	HealCheck     Place = "/run/sluice-heal/check.json"
	ProbeRun      Place = "/run/sluice-probe"
	ProbeReport   Place = "/run/sluice-probe/{component}.json"
	VerifyRun     Place = "/run/sluice-verify"
	VerifyLock    Place = "/run/sluice-verify/lock"

	IdentityCopies Place = "/run/sluice-identity" // see FetchIdentityDropIn

	SystemdUnits Place = "/etc/systemd/system"
	StoreDropIn  Place = "/etc/systemd/system/sluice-fetch.service.d/store.conf"
	Sysusers     Place = "/etc/sysusers.d"
	Tmpfiles     Place = "/etc/tmpfiles.d"
)

// The users of a box, and a group. Files of root are owned by root:root.
const (
	UserRoot    = "root"
	UserFetch   = "sluice-fetch"
	UserVerify  = "sluice-verify"
	UserPointer = "sluice-pointer"
	UserUpkeep  = "sluice-upkeep"
	UserProbe   = "sluice-probe"
	GroupLogs   = "sluice-logs" // has one member, fetch: verify is in fetch's own group
)

// Components that Sluice itself is made of. Every box has both.
const (
	Pipeline = "sluice" // Sluice's own programs
	Box      = "box"    // what the box runs, and with which values
)

// ProbeService asks the probes of the good builds for as long as they run.
const ProbeService = "sluice-probe.service"

// A Kind says what is at a Place.
type Kind string

// The kinds of a Place.
const (
	Folder Kind = "folder"
	File   Kind = "file"
	Link   Kind = "link"
	Marker Kind = "marker" // only its existence matters, not what it is
	Tree   Kind = "tree"   // a folder that is there only now and then
)

// A Row describes one Place.
type Row struct {
	Place   Place
	Kind    Kind
	Mode    uint32 // permission bits, with the setgid bit as 02000; 0 for links and markers
	Owner   string
	Group   string
	Writer  string
	Readers string
	Why     string
}

// Table describes the box. Each folder comes before its content.
var Table = []Row{
	{Etc, Folder, 0o755, UserRoot, UserRoot, "enroll", "all", "settings of the box's owner"},
	{BoxConf, File, 0o644, UserRoot, UserRoot, "enroll", "all", "SLUICE_ keys of the box; no secrets"},
	{ComponentConf, File, 0o644, UserRoot, UserRoot, "the owner of the box", "all",
		"the owner's choice for a component: its channel, or none"},
	{Identity, Folder, 0o700, UserRoot, UserRoot, "enroll", "systemd (LoadCredential=)",
		"credentials for the store, and the key that signs heartbeats"},
	{SecretsKey, File, 0o600, UserRoot, UserRoot, "enroll", "root",
		"what is encrypted to this box can only be read with it"},
	{Invitation, File, 0o600, UserRoot, UserRoot, "the owner, an image", "sluice-enroll.service",
		"with which the machine enrolls itself; removed afterwards"},
	{Seed, File, 0o600, UserRoot, UserRoot, "enroll", "root",
		"the keys and the token of an invited box come of it, so that an enrolment that was cut can go on"},
	{Hold, File, 0o644, UserRoot, UserRoot, "sluice hold", "all",
		"until it is removed, or the time in it has come, nothing new is installed, and nothing is put back"},
	{HoldOf, File, 0o644, UserRoot, UserRoot, "sluice hold", "all", "the same for one component"},

	{Data, Folder, 0o755, UserRoot, UserRoot, "tmpfiles", "all", "the unprivileged side"},
	{DataOf, Folder, 0o755, UserRoot, UserRoot, "enroll", "all",
		"one component's unprivileged side; only root can rename what is in it"},
	{Incoming, Folder, 0o2750, UserFetch, UserVerify, "fetch", "verify",
		"<version>/bundle.unverified(.part): bytes from the network: fetch compares their digest, and nobody relies on that"},
	{Pointer, File, 0o640, UserFetch, UserVerify, "fetch", "verify", "the envelope that fetch acted on, unchanged"},
	{PointerStep, File, 0o640, UserFetch, UserVerify, "fetch", "verify",
		"the trust documents between root's newest and the one that vouches for the pointer"},
	{Pending, File, 0o640, UserFetch, UserVerify, "fetch", "fetch", "what fetch waits for and how long it has waited"},
	{Downloads, File, 0o640, UserFetch, UserVerify, "fetch", "fetch", "what the last promotes have downloaded"},
	{Turn, File, 0o640, UserFetch, UserVerify, "fetch", "fetch",
		"how long fetch has waited in its wave or window, and whether the rollout is paused"},
	{Bakes, File, 0o640, UserFetch, UserVerify, "fetch", "fetch",
		"only of component sluice: what the box's receipt says, and how long each promote has been healthy"},
	{FetchedMark, Folder, 0o2770, UserFetch, UserVerify, "fetch", "verify",
		"holds the marker, so that verify can remove it"},
	{Fetched, Marker, 0, UserFetch, UserVerify, "fetch", "sluice-verify@.path", "something to verify"},
	{Verified, Folder, 0o2750, UserVerify, UserFetch, "verify", "stage, fetch",
		"<version>/tree: unpacked, with all digests checked"},
	{Hint, File, 0o640, UserVerify, UserFetch, "verify", "stage", "the request to root, who checks everything in it"},
	{Verdict, File, 0o640, UserVerify, UserFetch, "verify", "fetch", "verify's result for the last download"},
	{RequestMark, Folder, 0o700, UserVerify, UserVerify, "verify", "stage", "holds the markers"},
	{Verifying, Marker, 0, UserVerify, UserVerify, "verify", "stage",
		"verify has woken stage early, and stage waits a moment while this is there"},
	{Requested, Marker, 0, UserVerify, UserVerify, "verify", "sluice-stage@.path", "something to stage"},

	{Opt, Folder, 0o755, UserRoot, UserRoot, "enroll", "all", "root's side"},
	{HostLock, File, 0o600, UserRoot, UserRoot, "apply", "root",
		"held until a journal claims its build's paths: no two components claim one"},
	{Copies, File, 0o644, UserRoot, UserRoot, "apply, heal", "root, sluice box",
		"the data folders that may have copies, and whose they are; changed under host.lock"},
	{OptOf, Folder, 0o755, UserRoot, UserRoot, "enroll", "all", "root's state of one component"},
	{Lock, File, 0o600, UserRoot, UserRoot, "stage, apply, recover", "root",
		"one root program at a time; 0600, because whoever can open a lock can hold it"},
	{Seen, File, 0o644, UserRoot, UserRoot, "stage, enroll", "all",
		"the newest verified promote of each channel; older ones are refused as replays"},
	{Applied, File, 0o644, UserRoot, UserRoot, "apply, recover", "all", "which set is good"},
	{Result, File, 0o644, UserRoot, UserRoot, "stage, apply, recover", "all", "how the last promote ended"},
	{LogOf, Folder, 0o2750, UserRoot, GroupLogs, "enroll", "root, fetch", "gives what is in it its group"},
	{LastLines, File, 0o640, UserRoot, GroupLogs, "stage, apply, recover", "root, fetch",
		"what the services of a failed roll logged last, which may be secret: fetch tells only the operator"},
	{FailedLog, File, 0o640, UserRoot, GroupLogs, "apply, recover", "root, fetch",
		"the end of the log of the service that failed last: fetch encrypts it for the operator"},
	{StagedRecord, File, 0o644, UserRoot, UserRoot, "stage, enroll", "apply", "which set apply may install"},
	{Versions, File, 0o644, UserRoot, UserRoot, "stage, enroll", "all",
		"the manifest digest of each version, so that none comes back with other bytes"},
	{Journal, File, 0o644, UserRoot, UserRoot, "apply, recover", "all",
		"the open roll; while it exists, there is something to finish or undo"},
	{SpareJournal, File, 0o644, UserRoot, UserRoot, "apply", "recover",
		"the journal of an open roll as it was when data was moved: it names the copies if the journal is damaged"},
	{Step, File, 0o644, UserRoot, UserRoot, "apply, recover", "all",
		"where in its phase the open roll is, for those who watch: recovery does not need it"},
	{Drift, File, 0o644, UserRoot, UserRoot, "apply, stage", "all",
		"what differs from the good build, or did lately; exists only while there is something to tell"},
	{Excused, File, 0o644, UserRoot, UserRoot, "apply, recover", "all",
		"the probes of the good build that have failed since before its roll; there is none after most rolls"},
	{Trust, Folder, 0o755, UserRoot, UserRoot, "enroll, stage", "all", "<n>.json: the trust documents root has accepted"},
	{Sets, Folder, 0o755, UserRoot, UserRoot, "stage, enroll", "all",
		"<version>: never changes; .<version>.partial while it is copied"},
	{Edited, Tree, 0o755, UserRoot, UserRoot, "stage", "the owner of the box",
		"what the owner had changed in a set that was repaired"},
	{Current, Link, 0, UserRoot, UserRoot, "apply, recover", "units", "the set that units run from"},
	{Good, Link, 0, UserRoot, UserRoot, "apply, recover", "units of root", "the last set that passed a gate here"},
	{Trial, File, 0o644, UserRoot, UserRoot, "apply, heal, stage", "all",
		"component sluice: a self-update on trial; exists only until it has proved itself"},
	{Prior, Link, 0, UserRoot, UserRoot, "apply, recover, heal", "sluice-trial.service",
		"component sluice, during a trial: the last set that proved itself, to which heal can go back"},
	{Environments, Tree, 0o755, UserRoot, UserRoot, "apply, recover", "systemd (EnvironmentFile=)",
		"<digest>: the values of a build, one a line; only if its release declares any"},
	{Environment, Link, 0, UserRoot, UserRoot, "apply, recover", "units", "the values that services read"},
	{Secrets, Link, 0, UserRoot, UserRoot, "apply, recover", "systemd (LoadCredential=)",
		"to environments/<digest>.secrets, which only root can read: a file for each secret"},
	{StagedMark, Folder, 0o700, UserRoot, UserRoot, "stage", "apply", "holds the marker"},
	{Staged, Marker, 0, UserRoot, UserRoot, "stage", "sluice-apply@.path", "something to apply"},

	{Reserve, File, 0o600, UserRoot, UserRoot, "apply, recover", "nobody",
		"space for going back when the disk is full; exists only while a roll is open"},

	{PointerRun, Folder, 0o755, UserPointer, UserPointer, "fetch pointer", "stage, apply",
		"made by systemd (RuntimeDirectory=)"},
	{PointerAnswer, File, 0o644, UserPointer, UserPointer, "fetch pointer", "stage, apply",
		"the envelope root asked for; removed once read"},
	{AnswerStep, File, 0o644, UserPointer, UserPointer, "fetch pointer", "stage, apply",
		"the trust documents after root's newest"},
	{FetchRun, Folder, 0o755, UserFetch, UserFetch, "fetch", "fetch", "made by systemd (RuntimeDirectory=)"},
	{FetchLock, File, 0o600, UserFetch, UserFetch, "fetch", "fetch", "one fetch at a time"},
	{Contact, File, 0o644, UserFetch, UserFetch, "fetch", "sluice box",
		"when the store last answered, and what is wrong with it"},
	{Stuck, Marker, 0, UserFetch, UserFetch, "fetch", "sluice-heal-urgent.service",
		"there while fetch can't go on; root only looks whether it is"},
	{Syncing, File, 0o644, UserRoot, UserRoot, "sluice sync", "fetch",
		"names the component for which the box's owner waits, so that fetch skips window and spread"},
	{UpkeepRun, Folder, 0o755, UserRoot, UserRoot, "tmpfiles, heal", "all", "what upkeep tells root"},
	{LookMarks, Folder, 0o770, UserUpkeep, UserRoot, "upkeep", "apply", "holds the markers, so that root can remove them"},
	{LookMark, Marker, 0, UserUpkeep, UserUpkeep, "upkeep", "sluice-repair@.path",
		"something is not as the good build made it: root looks itself"},
	{CheckRun, Folder, 0o755, UserUpkeep, UserUpkeep, "upkeep", "all", "made by systemd, and gone when upkeep is"},
	{UpkeepCheck, File, 0o644, UserUpkeep, UserUpkeep, "upkeep", "fetch, sluice-heal-urgent.service",
		"which units of the pipeline can't start or go on; written at each check, so that its age tells"},
	{HealRun, Folder, 0o755, UserRoot, UserRoot, "heal", "all", "what heal tells fetch"},
	{HealCheck, File, 0o644, UserRoot, UserRoot, "heal", "fetch", "the same check by heal, while upkeep makes none"},
	{IdentityCopies, Folder, 0o755, UserRoot, UserRoot, "a drop-in of enroll", "fetch, fetch pointer",
		"before systemd 252: a folder for each of the two services, with its copy of the identity"},
	{ProbeRun, Folder, 0o755, UserProbe, UserProbe, "upkeep -probes", "all", "made by systemd (RuntimeDirectory=)"},
	{ProbeReport, File, 0o644, UserProbe, UserProbe, "upkeep -probes", "fetch, upkeep, sluice box",
		"how each probe is, and when it last passed; counts only while it is fresh, and never for root"},
	{VerifyRun, Folder, 0o755, UserVerify, UserVerify, "verify", "verify", "made by systemd (RuntimeDirectory=)"},
	{VerifyLock, File, 0o600, UserVerify, UserVerify, "verify", "verify", "one verify at a time on a host"},
}

// RowOf returns the row of p. If there is none, the program has a mistake, and RowOf panics.
func RowOf(p Place) Row {
	for _, r := range Table {
		if r.Place == p {
			return r
		}
	}
	panic("layout: no row for " + string(p))
}

// A Root is the folder below which a program works: "/" on a box, another one in tests.
type Root string

// UnmarshalText reads a folder from a flag, and makes it absolute: programs that are started for
// it have another working folder.
func (r *Root) UnmarshalText(b []byte) error {
	dir, err := filepath.Abs(string(b))
	*r = Root(dir)
	return err
}

// MarshalText writes the folder.
func (r Root) MarshalText() ([]byte, error) { return []byte(r), nil }

// Live reports whether this is the running system. Only then may a program speak to the
// service manager.
func (r Root) Live() bool { return filepath.Clean(string(r)) == "/" }

// Path returns the path of p for a component, below this root.
func (r Root) Path(p Place, component string) string {
	return r.Join(strings.ReplaceAll(string(p), "{component}", component))
}

// Join returns an absolute path of the box below this root.
func (r Root) Join(path string) string { return filepath.Join(string(r), path) }

// Set returns the folder of one version's set.
func (r Root) Set(component, version string) string {
	return filepath.Join(r.Path(Sets, component), version)
}

// PartialSet returns the folder of a set that is still being copied. A crash can leave
// it incomplete, so nothing else reads it.
func (r Root) PartialSet(component, version string) string {
	return filepath.Join(r.Path(Sets, component), "."+version+".partial")
}

// TrustFile returns the path of a component's trust document n.
func (r Root) TrustFile(component string, n int) string {
	return filepath.Join(r.Path(Trust, component), strconv.Itoa(n)+".json")
}

// StepName returns the file name under which one program hands trust document n to the next.
func StepName(n int) string {
	return strings.Replace(filepath.Base(string(AnswerStep)), "{n}", strconv.Itoa(n), 1)
}

// Download returns the folder of one version below incoming/.
func (r Root) Download(component, version string) string {
	return filepath.Join(r.Path(Incoming, component), version)
}

// ObjectName is the file name of a download. It says that nobody has checked the bytes yet.
const ObjectName = "bundle.unverified"

// TreeName is the name of an unpacked version below its folder.
const TreeName = "tree"

// Tree returns the folder to which verify has unpacked a version.
func (r Root) Tree(component, version string) string {
	return filepath.Join(r.Path(Verified, component), version, TreeName)
}
