// Package enroll makes a machine a box: trust, store, users, and the components box and sluice as
// its first sets, through the same transaction as any other. It may be cut and repeated. Run again,
// it adds what is missing, and changes what the box is told otherwise now.
package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/apply"
	"sluice/internal/box/fetch"
	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/box/stage"
	"sluice/internal/box/verify"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/invitation"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
	"sluice/internal/program"
	"sluice/internal/store"
	"sluice/internal/systemd"
	"sluice/internal/trust"
)

// An Enroller enrolls a box.
type Enroller struct {
	Root       layout.Root
	Disk       *durable.Disk
	Manager    systemd.Manager
	Deployment contract.Deployment
	Ticket     *invitation.Ticket // nil, or an invitation that takes the place of Deployment
	Label      string             // overrules the deployment's; the host's name if both are empty
	Channel    string             // of component box; overrules the deployment's
	// what it proves itself to the store with: the name in identity/ → the file that is copied there
	Prove  map[string]string
	Log    *slog.Logger
	Steps  *slog.Logger // of the programs that it runs
	Status func(format string, args ...any)

	first    trust.Set // the deployment's trust document
	newcomer *newcomer // nil unless this run has introduced the box under a name that it did not have there
}

// Run enrolls the box. If that fails, it leaves the machine as it was.
func (e *Enroller) Run(ctx context.Context) error {
	before, err := e.snapshot()
	if err != nil {
		return err
	}
	if e.Ticket != nil {
		err = e.redeem(ctx)
	} else if err := e.mayEnter(); err != nil {
		return err
	}
	if err == nil {
		err = e.RunWith(ctx, Hooks{})
	}
	if err != nil {
		return errors.Join(err, e.undo(context.WithoutCancel(ctx), before))
	}
	for _, fault := range unitFaults(ctx, e.Root, e.Manager) {
		e.Log.Warn(fault)
	}
	return nil
}

// Hooks let a caller act between the steps of an enrolment. Each may be nil.
type Hooks struct {
	// Admitted is called once the store has the box's keys, and before the box's settings change.
	Admitted func() error
	// Following is called with all that the box follows, before the programs that would install it are started.
	Following func([]contract.Component) error
}

// RunWith is Run for a caller that has steps of its own, decides itself whether the box may enter, and undoes a
// failure.
func (e *Enroller) RunWith(ctx context.Context, hooks Hooks) error {
	began := time.Now()
	release, err := e.checkRequirements(ctx)
	if err != nil {
		return err
	}
	first, err := e.FirstTrust()
	if err != nil {
		return err
	}
	e.first = first
	if err := e.owners(); err != nil {
		return err
	}
	box, err := e.box()
	if err != nil {
		return err
	}
	e.useOwnS3Credentials(box.Store)
	s, err := store.OpenAs(box.Store, e.identity())
	if err != nil {
		return err
	}
	if err := e.knock(ctx, s); err != nil {
		return err
	}
	if _, err := store.Pointer(ctx, s, contract.Spoken, layout.Box, contract.Channel(box.Channel)); store.IsNotExist(err) {
		if !e.holdsDeployment(ctx, s) {
			return outcome.Config("%s does not hold the deployment of this file: check that it is the right store, and that "+
				"it is mounted. Nothing was changed", s)
		}
		return outcome.Config("nothing is promoted for boxes of channel %s: check -channel, or let the operator run 'sluice "+
			"set -channel %[1]s -new'. Nothing was changed", box.Channel)
	}
	if err := e.introduce(ctx, s, contract.Label(box.Label)); err != nil {
		return err
	}
	if hooks.Admitted != nil {
		if err := hooks.Admitted(); err != nil {
			return err
		}
	}
	if err := e.conf(box); err != nil {
		return err
	}
	if err := e.prove(); err != nil {
		return err
	}
	if err := e.keepProxy(); err != nil {
		return err
	}
	if err := e.handOverIdentity(ctx, release); err != nil {
		return err
	}
	if record.Optional[contract.Applied](e.applier(layout.Pipeline).State, layout.Applied) != nil { // else see install
		if err := e.bucket(ctx, box); err != nil {
			return err
		}
	}
	if Leaving(e.Root) {
		if err := e.Disk.Remove(e.Root.Path(layout.Hold, "")); err != nil {
			return err
		}
	}
	if err := e.restartFetch(ctx); err != nil {
		return err
	}
	// What the box runs comes first: it says which channel of sluice this box follows.
	if err := e.install(ctx, s, box, layout.Box); err != nil {
		return err
	}
	names, err := config.Components(e.Root)
	if err != nil {
		return err
	}
	if hooks.Following != nil {
		if err := hooks.Following(names); err != nil {
			return err
		}
	}
	if err := e.install(ctx, s, box, layout.Pipeline); err != nil {
		return err
	}
	for _, name := range names {
		if err := e.component(ctx, s, name); err != nil {
			return err
		}
		if err := e.folders(name); err != nil {
			return err
		}
		if err := e.applier(name).Heal(ctx, true); err != nil { // which arms its path units
			return err
		}
		conf, err := config.LoadComponent(e.Root, name)
		if err == nil && name != layout.Box && name != layout.Pipeline { // every box follows those
			e.Log.Info("this box follows "+string(name), "channel", conf.Channel)
		}
	}
	if err := e.stay(ctx); err != nil {
		return err
	}
	return e.heard(ctx, s, contract.Label(box.Label), began)
}

// FirstTrust checks and returns the trust document of the deployment file.
func (e *Enroller) FirstTrust() (trust.Set, error) {
	first, err := trust.First(e.Deployment.Trust.Encode())
	if err != nil {
		return first, fmt.Errorf("the deployment's trust document: %w", err)
	}
	return first, nil
}

// holdsDeployment reports whether a store has the trust document of the deployment file.
func (e *Enroller) holdsDeployment(ctx context.Context, s store.Store) bool {
	data, _ := store.TrustDocument(ctx, s, e.first.Number)
	theirs, err := trust.First(data)
	return err == nil && theirs.Document.Deployment == e.first.Document.Deployment
}

// mayEnter returns an error if this box is one of another deployment.
func (e *Enroller) mayEnter() error {
	first, err := e.FirstTrust()
	if err != nil {
		return err
	}
	return e.checkDeployment(func(id contract.DeploymentID) bool { return id == first.Document.Deployment })
}

func (e *Enroller) checkDeployment(isSame func(contract.DeploymentID) bool) error {
	for _, name := range []contract.Component{layout.Box, layout.Pipeline} {
		set, err := record.State{Root: e.Root, Name: name}.Trust()
		if err == nil && !isSame(set.Document.Deployment) {
			return outcome.Config("this machine is a box of another deployment, %s, and can be in one only. To change, run "+
				"'sluice leave' first. Nothing was changed", set.Document.Deployment)
		}
	}
	return nil
}

func (e *Enroller) applier(name contract.Component) *apply.Applier {
	return &apply.Applier{State: record.State{Root: e.Root, Disk: e.Disk, Name: name}, Manager: e.Manager, Log: e.Steps,
		Status: e.Status, Now: time.Now, Urgent: true}
}

// owners writes what the owner of the box decides, where it is not there yet.
func (e *Enroller) owners() error {
	for _, p := range []layout.Place{layout.Etc, layout.Identity, layout.Opt} {
		if err := e.folder(p, ""); err != nil {
			return err
		}
	}
	return nil
}

// identity finds what the box proves itself with: what was given now, or else what it has.
func (e *Enroller) identity() store.Identity {
	own := store.IdentityIn(e.Root.Path(layout.Identity, ""))
	return func(name string) string { return cmp.Or(e.Prove[name], own(name)) }
}

// useOwnS3Credentials has this run sign as the box's programs will, which don't get the variables of this shell.
// Otherwise a wrong file would pass every check, and then cut the box off.
func (e *Enroller) useOwnS3Credentials(url string) {
	switch file := e.identity()(store.S3File); {
	case !strings.HasPrefix(url, "s3:") && there(file):
		e.Log.Warn("this store needs no S3 credentials. Remove them, if the box should have none", "file", file)
	case !strings.HasPrefix(url, "s3:"):
	case there(file):
		store.ClearEnvironmentKeys()
	case store.HasEnvironmentKeys() && e.Root.Live():
		e.Log.Warn("the box does not keep the AWS keys of this shell. Unless it has a role, give it -s3-credentials FILE")
	}
}

// prove keeps what the box proves itself with, once the store has let it in.
func (e *Enroller) prove() error {
	for name, file := range e.Prove {
		data, err := durable.ReadFile(file, contract.MaxRecord)
		if err != nil {
			return outcome.Config("%w", err)
		}
		data = plaintext.Clean(data) // an earlier release, to which the box may go back, does not do that
		if err := e.Disk.WriteFile(filepath.Join(e.Root.Path(layout.Identity, ""), name), data, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// box returns the settings of this box. What the deployment file and the flags say counts. They
// need not name the box and its channel: then it keeps those that it has.
func (e *Enroller) box() (config.Box, error) {
	box, err := config.LoadBox(e.Root)
	if err != nil {
		return box, err
	}
	box.Store, box.Fleet = e.Deployment.Store, e.Deployment.Fleet
	box.Label = cmp.Or(e.Label, string(e.Deployment.Label), box.Label)
	box.Channel = cmp.Or(e.Channel, box.Channel, string(e.Deployment.Components[layout.Box]))
	if box.Channel == "" {
		return box, outcome.Config("the deployment file names no channel of component %s: give one with -channel", layout.Box)
	}
	if err := box.Check(); err != nil {
		return box, outcome.Config("%w: give one with -label", err)
	}
	return box, nil
}

// conf writes into box.conf what the box is told now. All else there is its owner's.
func (e *Enroller) conf(box config.Box) error {
	path := e.Root.Path(layout.BoxConf, "")
	text, err := durable.ReadFile(path, contract.MaxRecord)
	if errors.Is(err, fs.ErrNotExist) {
		text, err = []byte("# What this box is. Keys: see sluice-fetch(8).\n"), nil
	}
	if err != nil {
		return err
	}
	had, err := config.LoadBox(e.Root)
	if err != nil {
		return err
	}
	for _, l := range []struct{ key, had, is string }{{"STORE", had.Store, box.Store}, {"LABEL", had.Label, box.Label},
		{"FLEET", had.Fleet, box.Fleet}, {"CHANNEL", had.Channel, box.Channel}} {
		if l.had == l.is {
			continue
		}
		text = config.Replace(text, "SLUICE_"+l.key, l.is)
		if l.had != "" {
			e.Log.Info("changed in box.conf", "key", "SLUICE_"+l.key, "from", l.had, "to", l.is)
		}
	}
	if had.Label != "" && had.Label != box.Label {
		e.Log.Info("this box has a new name, and new keys. The operator accepts it with 'sluice trust accept', and removes " +
			"the old one with 'sluice forget'")
	}
	return e.Disk.WriteFile(path, text, 0o644)
}

// How often a door is knocked at that does not know the box: one that has just been
// told of it knows it a moment later.
const (
	knocks     = 8
	knockPause = time.Second
)

// knock finds out that this box is let in, before anything else is done.
func (e *Enroller) knock(ctx context.Context, s store.Store) error {
	for n := 1; ; n++ {
		_, err := s.Get(ctx, contract.SerialKey, contract.MaxRecord, "")
		if !errors.Is(err, store.ErrDenied) {
			return e.checkWayOut(err) // whatever else is wrong shows when it matters
		}
		if n == knocks {
			return outcome.Config("%w: is this box's token, certificate or credential the right one? Nothing was changed", err)
		}
		select {
		case <-time.After(knockPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (e *Enroller) folder(p layout.Place, component contract.Component) error {
	_, err := intake.Mend(e.Root, layout.RowOf(p), string(component))
	return err
}

// component makes root's folders of a component, its trust and its first
// watermark.
func (e *Enroller) component(ctx context.Context, s store.Store, name contract.Component) error {
	for _, p := range []layout.Place{layout.OptOf, layout.Trust, layout.Sets, layout.StagedMark} {
		if err := e.folder(p, name); err != nil {
			return err
		}
	}
	state := record.State{Root: e.Root, Disk: e.Disk, Name: name}
	if err := e.trust(ctx, s, state); err != nil {
		return err
	}
	seen, had, err := record.Load[contract.Seen](state, layout.Seen)
	if err != nil {
		return err
	}
	if !had {
		seen = contract.Seen{Schema: contract.One, Channels: map[contract.Channel]contract.Water{}}
	}
	fresh := false
	for ch, floor := range e.Deployment.Floors.Seen(name, e.first.Number).Channels {
		if _, known := seen.Channels[ch]; !known { // the box may be of another kind from now on
			seen.Channels[ch], fresh = floor, true
		}
	}
	if !fresh {
		return nil
	}
	return state.Save(layout.Seen, seen)
}

// folders makes all folders of a component. By now there are users to give them to.
func (e *Enroller) folders(name contract.Component) error {
	for _, row := range layout.Folders() {
		if err := e.folder(row.Place, name); err != nil {
			return err
		}
	}
	return nil
}

// install installs a component, if the box does not have it: the programs of sluice do the rest.
func (e *Enroller) install(ctx context.Context, s store.Store, box config.Box, name contract.Component) error {
	if err := e.component(ctx, s, name); err != nil {
		return err
	}
	state := record.State{Root: e.Root, Disk: e.Disk, Name: name}
	if state.Open() && Leaving(e.Root) { // what is being removed goes first
		if err := e.applier(name).Run(ctx, ctx); err != nil {
			return err
		}
	}
	if !state.Open() { // else an enrolling was cut in its roll, which apply ends first
		if _, applied, err := record.Load[contract.Applied](state, layout.Applied); applied || err != nil {
			return err
		}
		// Whoever enrolls wants it tried, however an earlier try ended.
		if err := e.Disk.Remove(state.Path(layout.Result)); err != nil {
			return err
		}
		if err := e.stage(ctx, s, box, name); err != nil {
			return err
		}
	}
	staged, ok, err := record.Load[contract.Staged](state, layout.StagedRecord)
	if err != nil {
		return err
	}
	if ok && name == layout.Pipeline {
		if err := e.users(ctx, state.Set(staged.Version)); err != nil {
			return err
		}
		if err := e.folders(name); err != nil {
			return err
		}
		if err := e.bucket(ctx, box); err != nil {
			return err
		}
	}
	if ok {
		if err := e.applier(name).Run(ctx, ctx); err != nil {
			return err
		}
	}
	if _, applied, err := record.Load[contract.Applied](state, layout.Applied); err != nil || !applied {
		return errors.Join(fmt.Errorf("component %s was not applied: is this box held?", name), err)
	}
	return nil
}

// stage has a component staged by fetch, verify and stage themselves. Their users
// come with the bundle of sluice that is to be staged, so the unprivileged side is a scratch
// tree, where every actor is whoever runs it. Root's side is the box's own.
func (e *Enroller) stage(ctx context.Context, s store.Store, box config.Box, name contract.Component) error {
	scratch, err := os.MkdirTemp("", "sluice-enroll-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	side := *e
	side.Root = layout.Root(scratch)
	for _, p := range []layout.Place{layout.Etc, layout.Opt} {
		own, err := filepath.Abs(e.Root.Path(p, ""))
		link := side.Root.Path(p, "")
		if err := errors.Join(err, os.MkdirAll(filepath.Dir(link), 0o755), os.Symlink(own, link)); err != nil {
			return err
		}
	}
	if err := errors.Join(side.folders(name), os.MkdirAll(side.Root.Path(layout.VerifyRun, ""),
		0o755)); err != nil {
		return err
	}
	state := record.State{Root: side.Root, Disk: e.Disk, Name: name}
	f := &fetch.Fetcher{Root: side.Root, Disk: e.Disk, Store: s, Box: box, Log: e.Steps, Status: e.Status, Beat: func() {}}
	if err := f.Bring(ctx, name); err != nil {
		return err
	}
	v := &verify.Verifier{State: state, Log: e.Steps, Status: e.Status}
	if err := v.Run(ctx); err != nil {
		return err
	}
	ask := func(ctx context.Context, folder string) error {
		return errors.Join(os.Mkdir(folder, 0o700), fetch.Pointer(ctx, side.Root, s, name, folder, nil))
	}
	st := &stage.Stager{State: state, Log: e.Steps, Status: e.Status, Ask: ask, Now: time.Now, Built: program.Built()}
	return st.Run(ctx)
}

// trust gives a component trust, where it has none that can be used: that of the
// deployment, and from there along the store's chain. A box never goes back: the
// chain must lead as far as any component of this box has come.
func (e *Enroller) trust(ctx context.Context, s store.Store, state record.State) error {
	_, err := state.Trust()
	var unusable *outcome.ConfigError
	if !errors.As(err, &unusable) {
		return err
	}
	names, err := record.Components(e.Root)
	if err != nil {
		return err
	}
	floor := 0
	for _, name := range names {
		n, err := record.State{Root: e.Root, Name: name}.TrustNumber()
		if err != nil {
			return err
		}
		floor = max(floor, n)
	}
	documents := map[int][]byte{e.first.Number: e.Deployment.Trust.Encode()}
	set, err := e.walkTrust(ctx, s, func(next trust.Set, data []byte) error {
		documents[next.Number] = data
		return nil
	})
	if err != nil {
		return err
	}
	if set.Number < floor {
		return outcome.Config("this box has accepted trust document %d, and the deployment and %s lead only to %d: ask its "+
			"operator for a new deployment file", floor, s, set.Number)
	}
	if err := e.Disk.RemoveTree(state.Path(layout.Trust)); err != nil {
		return err
	}
	if err := e.folder(layout.Trust, state.Name); err != nil {
		return err
	}
	for _, n := range slices.Sorted(maps.Keys(documents)) {
		if err := e.Disk.WriteFile(e.Root.TrustFile(string(state.Name), n), documents[n], 0o644); err != nil {
			return err
		}
	}
	return nil
}

// usersTime is how long systemd-sysusers may take.
const usersTime = time.Minute

// users makes the users of the pipeline, whom its folders belong to. The
// transaction makes them again, with its own files in place.
func (e *Enroller) users(ctx context.Context, set string) error {
	file := filepath.Join(set, contract.SysusersFolder, "sluice.conf")
	out, err := e.Manager.Run(ctx, systemd.Command{Argv: []string{"systemd-sysusers", file}, Profile: systemd.Tool,
		Timeout: usersTime, Output: contract.MaxReason})
	if errors.Is(err, exec.ErrNotFound) {
		return outcome.Config("this machine has no systemd-sysusers: Sluice needs systemd: %w", err)
	}
	if err != nil {
		return err
	}
	if err := out.Err(); err != nil {
		return fmt.Errorf("creating Sluice's system users: %w", err)
	}
	return nil
}

// bucket lets fetch publish into a folder bucket on this machine.
func (e *Enroller) bucket(ctx context.Context, box config.Box) error {
	folder, ok := strings.CutPrefix(box.Store, "file://")
	if !ok || !e.Root.Live() {
		return nil
	}
	uid, err := e.Root.UID(layout.UserFetch)
	if err != nil {
		return err
	}
	for _, prefix := range []string{contract.StatusPrefix, contract.LogsPrefix, contract.ReceiptsPrefix} {
		if err := own(folder, prefix, uid); err != nil {
			return err
		}
	}
	text := fmt.Sprintf("# The heartbeat goes into the folder that is this box's store.\n[Service]\nReadWritePaths=-%s\n",
		filepath.Join(folder, "status"))
	if changed, err := e.writeDropIn(layout.StoreDropIn, text); err != nil || !changed {
		return err
	}
	return e.Manager.Reload(ctx)
}

// own makes a folder of a bucket that a box writes to, and gives it to uid.
// The bucket may be somebody else's, who could put a link to /etc/shadow there: so root
// follows none, and gives away only what it has opened.
func own(bucket, prefix string, uid int) error {
	at, err := intake.OpenFolder(bucket)
	if err != nil {
		return err
	}
	defer at.Close()
	for name := range strings.SplitSeq(strings.TrimSuffix(prefix, "/"), "/") {
		if err := at.Make(name, -1, -1, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		if at, err = at.Sub(name); err != nil {
			return err
		}
		defer at.Close()
	}
	return at.Own(uid, -1, 0o755)
}
