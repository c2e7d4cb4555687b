package box

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/test/sample"
)

// whose is the mode and the owner of a folder, as stat(1) would print them.
func whose(path string) string {
	st, err := os.Lstat(path)
	if err != nil {
		return err.Error()
	}
	raw := st.Sys().(*syscall.Stat_t)
	_, list := unix.Getxattr(path, "system.posix_acl_access", nil)
	return fmt.Sprintf("%o %d:%d, a list: %t", raw.Mode, raw.Uid, raw.Gid, list == nil)
}

// closed is an access control list that shuts everybody out except the owner, though the mode
// says 0770: entries of the owner, the group, the mask and others (linux/posix_acl_xattr.h).
const closed = "0x02000000" + "01000700ffffffff" + "04000000ffffffff" + "10000700ffffffff" + "20000000ffffffff"

// arrives promotes a version of edge, and waits for its end.
func (f *Fleet) arrives(t *testing.T, version string) {
	t.Helper()
	ctx := t.Context()
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx,
		must[string](t)(f.Bundle(ctx, "edge"+version, sleeper("edge", version, "100ms"))))), outcome.Applied))
}

// runsAnew has a oneshot run from its beginning. A start would only wait for a run that is under way, and that may
// have looked at the box too early.
func (f *Fleet) runsAnew(t *testing.T, unit string) {
	t.Helper()
	f.awaitEndOf(t, unit)
	must[string](t)(f.Exec(t.Context(), "systemctl", "start", unit))
}

// awaitEndOf waits until a oneshot does not run.
func (f *Fleet) awaitEndOf(t *testing.T, unit string) {
	t.Helper()
	must[struct{}](t)(struct{}{}, Until(t.Context(), unit+" to end", RollTime, func() (bool, error) {
		out, err := f.Exec(t.Context(), "systemctl", "show", "-P", "ActiveState", unit)
		return out == "inactive\n" || out == "failed\n", errors.Join(err, errors.New(out))
	}))
}

// What would end all updates of a box is put right without anybody's help, once a
// promote waits for it.
func TestHealIsCalled(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	f.arrives(t, "1")
	for i, c := range []struct{ name, user, script string }{
		{"a marker's folder is sticky", layout.UserVerify, "chmod +t /data/sluice/edge/verified/mark"},
		{"the disk of /data is lost", layout.UserRoot, "rm -rf /data/sluice"},
	} {
		t.Run(c.name, func(t *testing.T) {
			mark := filepath.Join(f.Root, string(layout.Root("/").Path(layout.RequestMark, "edge")))
			want, version := whose(mark), strconv.Itoa(i+2)
			bundle := must[string](t)(f.Bundle(ctx, "edge"+version, sleeper("edge", version, "100ms")))
			must[string](t)(f.Exec(ctx, "runuser", "-u", c.user, "--", "sh", "-c", c.script))
			p := must[contract.Pointer](t)(f.Promote(ctx, bundle))
			must[struct{}](t)(struct{}{}, Until(ctx, "heal to put it right", RollTime, func() (bool, error) {
				return whose(mark) == want, errors.New(whose(mark))
			}))
			must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
		})
	}
}

// Whatever becomes of a folder, heal puts it right from within its sandbox, and the
// next promote arrives.
func TestHealEveryFolder(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	f.arrives(t, "1")
	aside := filepath.Join(f.Root, "var/aside")
	// The sample has each folder once, with each of these in turn; and all of them on the unprivileged side.
	turns := []string{"mode", "owner", "missing", "sticky", "a file", "closed by a list", "a link"}
	for i, row := range layout.Folders() {
		if strings.HasPrefix(string(row.Place), "/run/") { // is not seen from here: see TestUpkeepIsReplaced
			continue
		}
		path := layout.Root(f.Root).Path(row.Place, "edge")
		for name, spoil := range map[string]func() error{
			"mode":   func() error { return os.Chmod(path, 0o711) },
			"owner":  func() error { return os.Lchown(path, 65534, 65534) },
			"sticky": func() error { _, err := f.Exec(ctx, "chmod", "+t", strings.TrimPrefix(path, f.Root)); return err },
			"closed by a list": func() error {
				_, err := f.Exec(ctx, "setfattr", "-n", "system.posix_acl_access", "-v", closed, strings.TrimPrefix(path, f.Root))
				return err
			},
			"missing": func() error { return os.Rename(path, aside) },
			"a file": func() error {
				if err := os.Rename(path, aside); err != nil {
					return err
				}
				return os.WriteFile(path, nil, 0o644)
			},
			"a link": func() error {
				if err := os.Rename(path, aside); err != nil {
					return err
				}
				return os.Symlink("/nowhere", path)
			},
		} {
			gone := name == "missing" || strings.HasPrefix(name, "a ")
			if gone && (row.Place == layout.Opt || row.Place == layout.Etc) {
				continue // heal itself is in there, or which components there are
			}
			if !sample.Exhaustive() && row.Place != layout.Incoming && slices.Index(turns, name) != i%len(turns) {
				continue
			}
			t.Run(string(row.Place)+"/"+name, func(t *testing.T) {
				want := whose(path)
				must[struct{}](t)(struct{}{}, spoil())
				if gone {
					defer func() {
						if strings.HasPrefix(string(row.Place), string(layout.Data)) { // fetch was started again, and sees the new one
							must[struct{}](t)(struct{}{}, os.RemoveAll(aside))
							return
						}
						// What root knows is not made again.
						must[struct{}](t)(struct{}{}, errors.Join(os.RemoveAll(path), os.Rename(aside, path)))
					}()
				}
				if whose(path) == want {
					t.Fatal("nothing is wrong")
				}
				f.runsAnew(t, "sluice-heal.service")
				if got := whose(path); got != want {
					t.Errorf("it is %s, not %s", got, want)
				}
			})
		}
	}
	f.arrives(t, "2")
}

// What services logged last is for fetch only, also on a box where verify could read it.
func TestLogsAreForFetch(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	reads := func(user string) bool {
		_, err := f.Exec(ctx, "runuser", "-u", user, "--", "cat", string(layout.Root("/").Path(layout.FailedLog, "edge")))
		return err == nil
	}
	must[string](t)(f.Exec(ctx, "sh", "-c", "cd /opt/sluice/edge && echo secret >log/failed && chmod 640 log/failed && "+
		"chgrp -R "+layout.UserFetch+" log && chmod 2755 log"))
	if !reads(layout.UserVerify) {
		t.Fatal("nothing is wrong")
	}
	f.runsAnew(t, "sluice-heal.service")
	if reads(layout.UserVerify) || !reads(layout.UserFetch) {
		t.Errorf("verify reads it: %t, fetch: %t", reads(layout.UserVerify), reads(layout.UserFetch))
	}
	must[string](t)(f.Exec(ctx, "sh", "-c", "cd /opt/sluice/edge/log && rm failed && echo secret >failed && "+
		"chmod 640 failed"))
	if reads(layout.UserVerify) || !reads(layout.UserFetch) {
		t.Errorf("a new one: verify reads it: %t, fetch: %t", reads(layout.UserVerify), reads(layout.UserFetch))
	}
}
