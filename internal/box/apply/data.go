package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/backup"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// What the services of a build own goes back with it, if the release that is installed says so. It is copied while the
// good build runs. Once its services are stopped, the copy is brought up to date, before any of the new build starts.

const (
	copyTime   = 2 * time.Hour    // for a copy while the services run
	updateTime = 15 * time.Minute // for what has changed since, while they are stopped
	dataOutput = 4 << 10
)

// protectsData reports whether the roll copies data for its way back.
func (r *roll) protectsData() bool {
	return r.target.Manifest.Data.Kept && r.good.Set != r.target.Set && r.journal.Returns == ""
}

// hasDataNode reports whether the graph of the roll's phase has the node of the data.
func (r *roll) hasDataNode() bool {
	return len(r.journal.Data) > 0 || r.journal.Phase == Converging && r.protectsData()
}

// keepData copies the data that is there. Nothing is stopped. The journal will name the copies.
func (r *roll) keepData(ctx context.Context) error {
	r.journal.Data = nil
	if !r.protectsData() {
		return nil
	}
	declared, err := r.owned(ctx, r.good, r.target)
	if err != nil {
		return outcome.Defer(codeOf(err, reason.IO), "%w", err)
	}
	if r.good.None() && len(r.conf.Adopt) == 0 { // a first install: only an earlier one can have left data
		declared = slices.DeleteFunc(declared, r.isAbsent)
	}
	places, err := r.locate(declared)
	if err != nil {
		return err
	}
	// A fragment of the new build may yet make the others.
	there := slices.DeleteFunc(places.Folders, func(f backup.Folder) bool { return f.Stands() == 0 })
	if err := r.beginCopies(ctx, there, places.Inner); err != nil {
		return outcome.Defer(codeOf(err, reason.Data), "%w", err)
	}
	return nil
}

// keepLateData begins the copies that keepData could not. By now the manager has read the new units, with their
// specifiers and drop-ins, and the fragments have made their folders and links. It returns backup.Places.Inner.
func (r *roll) keepLateData(ctx context.Context) (inner []string, _ error) {
	declared, err := r.owned(ctx, r.good, r.target)
	if err != nil {
		return nil, err
	}
	if r.journal.Good == nil { // a first install: what keepData has seen and left out was not there before it
		seen, err := dataOf(r.target.Manifest, r.target.Set)
		if err != nil {
			return nil, err
		}
		declared = slices.DeleteFunc(declared, func(at string) bool { return slices.Contains(seen, at) || r.isAbsent(at) })
	}
	places, err := r.locate(declared)
	if err != nil {
		return nil, dataFailure(reason.Reason{Detail: outcome.ReasonOf(err, reason.Data).Detail})
	}
	var late []backup.Folder
	for _, f := range places.Folders {
		overlaps := func(c contract.Copy) bool { return overlap(f.Path(), c.Folder) }
		switch i := slices.IndexFunc(r.journal.Data, overlaps); {
		case i < 0:
			late = append(late, f)
		case !contract.Within(f.Path(), r.journal.Data[i].Folder):
			return nil, worldly{reason.Data, fmt.Errorf(`%q can't be kept, because the copy of %q in it has begun: list `+
				`%[1]q in "data" in its place`, f.Path(), r.journal.Data[i].Folder)}
		}
	}
	if len(late) == 0 {
		return places.Inner, nil
	}
	if err := r.beginCopies(ctx, late, places.Inner); err != nil {
		return nil, err
	}
	return places.Inner, r.State.SaveJournal(r.journal)
}

// beginCopies copies folders while their services run, and adds the copies to the journal, which it does not save.
func (r *roll) beginCopies(ctx context.Context, folders []backup.Folder, inner []string) error {
	if len(folders) == 0 {
		return nil
	}
	r.Status("%s: copying its data", r.State.Name)
	if err := r.indexFolders(ctx, folders); err != nil {
		return err
	}
	task := backup.Task{Verb: backup.Begin, Folders: withInner(asCopies(folders), inner)}
	if err := r.runDataTask(ctx, task, nil, copyTime); err != nil {
		return err
	}
	for _, f := range folders {
		copied := contract.Copy{Folder: f.Path(), Inode: f.Inode()}
		if copied.Inode == 0 {
			return worldly{reason.Data, fmt.Errorf("the copy of %q disappeared before it was complete", f.Path())}
		}
		r.journal.Data = append(r.journal.Data, copied)
	}
	return nil
}

// asCopies returns folders as a task names them.
func asCopies(folders []backup.Folder) []contract.Copy {
	var copies []contract.Copy
	for _, f := range folders {
		copies = append(copies, contract.Copy{Folder: f.Path()})
	}
	return copies
}

// withInner adds to the folders of a task those of inner that are in one of them.
func withInner(copies []contract.Copy, inner []string) []contract.Copy {
	all := slices.Clone(copies)
	for _, at := range inner {
		if slices.ContainsFunc(copies, func(c contract.Copy) bool { return contract.Within(at, c.Folder) }) {
			all = append(all, contract.Copy{Folder: at})
		}
	}
	return all
}

// findData finds the copies of what the services owned when the target ran here last. Nothing is stopped. They are put
// in their place, and what stands there now is kept as a copy: that takes neither time nor room.
func (r *roll) findData(ctx context.Context) error {
	declared, err := r.owned(ctx, r.good, r.target)
	if err != nil {
		return outcome.Defer(codeOf(err, reason.IO), "%w", err)
	}
	needed, err := r.neededByTarget(ctx)
	if err != nil {
		return outcome.Defer(codeOf(err, reason.IO), "%w", err)
	}
	places, err := r.locate(declared)
	if err != nil {
		return err
	}
	version := string(r.target.Manifest.Version)
	newest, err := newestCopy(places.Folders, version)
	if err != nil {
		return outcome.Defer(reason.OfDisk(err, reason.Data), "%w", err)
	}
	name := backup.Name(version, newest)
	moves := r.good.Manifest.Data.Kept || r.target.Manifest.Data.Kept // only then do all services restart
	for _, at := range declared {
		// Old copies go when a newer one needs the room. A folder that the target does not own, it can do without.
		if !moves || newest.IsZero() || slices.Contains(needed, at) && !wasCopied(places.Covering(at), name) {
			return outcome.Refuse(reason.Data, "there is no copy of %q from when %s ran here, so the box stays on %s. To go "+
				"back without the old data, promote %[2]s again", at, version, r.good.Manifest.Version)
		}
	}
	if err := r.indexFolders(ctx, places.Folders); err != nil {
		return outcome.Defer(codeOf(err, reason.IO), "%w", err)
	}
	r.journal.Returns, r.journal.Data = name, nil
	for _, f := range places.Folders {
		r.recalls = append(r.recalls, contract.Copy{Folder: f.Path(), Inode: f.Copied(name)})
		r.journal.Data = append(r.journal.Data, contract.Copy{Folder: f.Path(), Inode: f.Stands()})
	}
	return nil
}

// newestCopy returns when the roll began that made the newest copy of a version's data; zero if there is none.
func newestCopy(folders []backup.Folder, version string) (time.Time, error) {
	var newest time.Time
	for _, f := range folders {
		kept, err := f.List()
		if err != nil {
			return newest, err
		}
		for _, k := range kept {
			if k.Version == version && !k.Failed && k.Began.After(newest) {
				newest = k.Began
			}
		}
	}
	return newest, nil
}

// wasCopied reports whether it is known what a declared folder held: one of its places has a copy, or each has a note
// that there was no folder.
func wasCopied(places []backup.Folder, name string) bool {
	return slices.ContainsFunc(places, func(f backup.Folder) bool { return f.HasCopy(name) }) ||
		!slices.ContainsFunc(places, func(f backup.Folder) bool { return f.Copied(name) == 0 })
}

// moveData is the node of the data: see node.Maker.
func (r *roll) moveData(ctx context.Context, back bool, services []string, stop time.Duration) error {
	began := r.journal.StartedAt.Time
	kept := backup.Name(string(cmp.Or(r.old().Version, contract.BeforeSluice)), began)
	var task backup.Task
	switch {
	case back && r.journal.Returns != "": // what the target had its data from is again there
		task = backup.Task{Verb: backup.Return, Name: kept, Newer: r.journal.Returns, Folders: r.journal.Data}
	case back:
		failed := backup.Failed(string(r.journal.Target.Version), began)
		task = backup.Task{Verb: backup.Return, Name: kept, Newer: failed, Folders: r.journal.Data}
	case r.journal.Returns != "":
		task = backup.Task{Verb: backup.Recall, Name: r.journal.Returns, Newer: kept, Folders: r.recalls}
	default:
		inner, err := r.keepLateData(ctx)
		if err != nil || len(r.journal.Data) == 0 {
			return err
		}
		task = backup.Task{Verb: backup.Complete, Name: kept, Folders: withInner(r.journal.Data, inner)}
	}
	if !back {
		if err := r.State.Save(layout.SpareJournal, r.journal); err != nil {
			return err
		}
	}
	return r.runDataTask(ctx, task, services, stop+updateTime)
}

// restoreDataOf gives the stand-in for a damaged journal what that said of the data. Nothing else tells a copy from the
// folder that it was exchanged with. If the roll's target has become the good build, its data stays.
func (r *roll) restoreDataOf(j *contract.Journal) {
	spare := record.Optional[contract.Journal](r.State, layout.SpareJournal)
	if spare == nil || (spare.Good == nil) != (j.Good == nil) || j.Good != nil && !j.Good.Same(*spare.Good) {
		return
	}
	j.Data, j.Returns, j.StartedAt = spare.Data, spare.Returns, spare.StartedAt
}

// runDataTask has `recover data` do a task, while services are stopped.
func (a *Applier) runDataTask(ctx context.Context, task backup.Task, services []string, limit time.Duration) error {
	if !a.Manager.Live() { // by hand, on another tree: nothing runs there
		if err := task.Run(ctx, a.State.Root, a.State.Disk); err != nil {
			return dataFailure(outcome.ReasonOf(err, reason.Data))
		}
		return nil
	}
	writes, err := task.Writes(a.State.Root)
	if err != nil {
		return worldly{reason.Data, err}
	}
	c := systemd.Command{Profile: systemd.Keeper, Timeout: limit, Output: dataOutput, Stops: services,
		Argv: append([]string{layout.Root("/").Path(layout.Good, layout.Pipeline) + "/bin/recover", "data"}, task.Args()...)}
	for _, folder := range writes {
		c.Writes = append(c.Writes, "-"+folder) // it may not be there
	}
	out, err := a.Manager.Run(ctx, c)
	if err != nil || out.Err() == nil {
		return err
	}
	// A program prints its name, and then its error. With this exit status that is a reason.
	printed := strings.TrimPrefix(strings.TrimSpace(out.Text), "recover: ")
	switch out.Status {
	case outcome.ExitDeferred:
		return dataFailure(reason.Text(printed).First())
	case outcome.ExitFailed:
		return worldly{reason.Data, errors.New(printed)}
	}
	return worldly{reason.Data, out.Err()}
}

// dataFailure is the error of a task that failed for a reason. No such reason speaks against the build.
func dataFailure(why reason.Reason) error {
	return worldly{cmp.Or(why.Code, reason.Data), errors.New(why.Detail)}
}
