package backup

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// What a Task can do.
const (
	Begin    = "begin"    // copy the folders while their services run
	Complete = "complete" // copy what has changed since, and name the copies
	Return   = "return"   // put the copies in the place of their folders
	Recall   = "recall"   // the same with those of an earlier roll
	Prune    = "prune"    // remove old copies
)

// A Task is one run of `recover data`. apply has not the rights for it, and must not have them.
type Task struct {
	Verb    string
	Name    string          // of the copies; for Complete, Return and Recall
	Newer   string          // what stands there is kept under this name; for Return and Recall
	Folders []contract.Copy // for Begin and Complete, one that is in another is only checked: see Places.Inner
}

// names are how many names a task has before its folders.
var names = map[string]int{Begin: 0, Complete: 1, Return: 2, Recall: 2, Prune: 0}

// Args returns the command line of a task: VERB [NAME [NEWER]] FOLDER=INODE ...
func (t Task) Args() []string {
	args := append([]string{t.Verb}, []string{t.Name, t.Newer}[:names[t.Verb]]...)
	for _, f := range t.Folders {
		args = append(args, f.Folder+"="+strconv.FormatInt(f.Inode, 10))
	}
	return args
}

// ParseTask reads the command line of a task. The inode of a folder may be left out, except for Return and Recall.
func ParseTask(args []string) (Task, error) {
	var t Task
	if len(args) > 0 {
		t.Verb, args = args[0], args[1:]
	}
	n, known := names[t.Verb]
	if !known || len(args) <= n || slices.ContainsFunc(args[:n], func(s string) bool {
		return s == "" || strings.HasPrefix(s, ".") || strings.Contains(s, "/")
	}) {
		return t, outcome.Usage("say what to do: begin, complete NAME, return NAME NEWER, recall NAME NEWER or prune, and " +
			"with which folders")
	}
	for i, to := range []*string{&t.Name, &t.Newer}[:n] {
		*to = args[i]
	}
	for _, arg := range args[n:] {
		f, i := contract.Copy{Folder: arg}, strings.LastIndex(arg, "=")
		if i > 0 {
			f.Folder = arg[:i]
			var err error
			if f.Inode, err = strconv.ParseInt(arg[i+1:], 10, 64); err != nil {
				return t, outcome.Usage("%q must be FOLDER=INODE", arg)
			}
		}
		if !strings.HasPrefix(f.Folder, "/") || i < 0 && names[t.Verb] == 2 {
			return t, outcome.Usage("%q must be FOLDER=INODE, with an absolute path", arg)
		}
		t.Folders = append(t.Folders, f)
	}
	return t, nil
}

// Writes returns the folders in which the task writes. They may not be there.
func (t Task) Writes(root layout.Root) ([]string, error) {
	var writes []string
	for _, c := range t.outermost() {
		f, err := Open(root, nil, c.Folder)
		if err != nil {
			return nil, err
		}
		above := path.Dir(f.path)
		if t.Verb == Begin { // it makes what is missing
			above = f.nearestAbove()
		}
		if above == "/" {
			return nil, fmt.Errorf("%q can't be kept, because %q is not there: make it", f.path, path.Dir(f.path))
		}
		writes = append(writes, above)
	}
	return writes, nil
}

// outermost returns the folders that the task works on.
func (t Task) outermost() []contract.Copy {
	if t.Verb != Begin && t.Verb != Complete {
		return t.Folders
	}
	return slices.DeleteFunc(slices.Clone(t.Folders), func(c contract.Copy) bool {
		return slices.ContainsFunc(t.Folders, func(outer contract.Copy) bool { return isInner(c.Folder, outer.Folder) })
	})
}

func isInner(at, outer string) bool { return at != outer && contract.Within(at, outer) }

// Run does the task. An error that says deferred is the disk's, and begins with its code.
func (t Task) Run(ctx context.Context, root layout.Root, disk *durable.Disk) error {
	err := t.run(ctx, root, disk)
	if code := reason.OfDisk(err, ""); code != "" {
		return outcome.Defer(code, "%w", err)
	}
	return err
}

func (t Task) run(ctx context.Context, root layout.Root, disk *durable.Disk) error {
	copies := t.outermost()
	var folders []Folder
	for _, c := range copies {
		f, err := Open(root, disk, c.Folder)
		if err != nil {
			return err
		}
		folders = append(folders, f)
	}
	var errs []error
	for i, f := range folders {
		siblings := slices.Concat(folders[:i], folders[i+1:])
		err := t.runOn(ctx, f, copies[i].Inode, siblings)
		if err != nil && t.Verb != Prune { // one folder's trouble must not keep the copies of the others for ever
			return err
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (t Task) runOn(ctx context.Context, f Folder, copied int64, siblings []Folder) error {
	switch t.Verb {
	case Prune:
		return f.Prune(ctx, time.Now())
	case Recall:
		return f.Recall(ctx, t.Name, t.Newer, copied)
	case Return:
		if err := f.Return(ctx, t.Name, t.Newer, copied); err != nil {
			return err
		}
		_ = f.dropIfUnchanged(ctx, t.Newer) // the data is back: a copy too many is no reason to leave its service down
		return nil
	}
	for _, c := range t.Folders {
		if !isInner(c.Folder, f.path) {
			continue
		}
		if err := f.checkInner(c.Folder); err != nil {
			return err
		}
	}
	if t.Verb == Begin {
		return f.Begin(ctx, siblings...)
	}
	return f.Complete(ctx, t.Name)
}
