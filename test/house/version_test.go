package house

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/contract"
)

// A source is a folder with a small repository, "origin", that is built by Sluice's Makefile.
type source struct {
	t   *testing.T
	dir string
}

// newSource makes a repository whose one commit is of 2027-01-01 23:30:00 UTC.
func newSource(t *testing.T) source {
	s := source{t, t.TempDir()}
	tree, err := filepath.Abs(top)
	if err != nil {
		t.Fatal(err)
	}
	s.shell(`git init -q origin && cd origin
		(cd '` + tree + `' && cp --parents Makefile .gitattributes packages/version "$OLDPWD")
		echo '$Format:%ct %H$' >.source-commit # which a tarball of Sluice has lost
		git add .`)
	s.commit("2027-01-02T08:30:00+09:00")
	return s
}

func (s source) shell(script string) string {
	s.t.Helper()
	c := exec.Command("bash", "-euo", "pipefail", "-c", script)
	c.Dir = s.dir
	c.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir}
	var stderr strings.Builder
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		s.t.Fatalf("%s: %v: %s", script, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func (s source) commit(date string) {
	s.t.Helper()
	s.shell("GIT_COMMITTER_DATE=" + date +
		" git -C origin -c user.name=test -c user.email=test@example.com commit -q --allow-empty -am change")
}

// version returns the version that a command line of make would build.
func (s source) version(makeCommand string) string {
	s.t.Helper()
	version := s.shell(makeCommand + ` -s GO=true --eval 'version: ; @echo $$VERSION' version`)
	if err := new(contract.Version).UnmarshalText([]byte(version)); err != nil {
		s.t.Error(err)
	}
	return version
}

func TestACommitHasOneVersion(t *testing.T) {
	s := newSource(t)
	want := "0.2.20270101233000.g" + s.shell("git -C origin rev-parse HEAD")[:7]
	for name, makeCommand := range map[string]string{
		"a clone":         "make -C origin",
		"a shallow clone": `git clone -q --depth 1 "file://$PWD/origin" shallow; make -C shallow`,
		"a tarball":       "git -C origin archive --prefix tarball/ HEAD | tar -x; make -C tarball",
		"another zone":    "TZ=JST-9 make -C origin",
		"longer hashes":   "git clone -q -c core.abbrev=12 origin long; make -C long",
		"a touched file":  "touch -d tomorrow origin/Makefile; make -C origin",
		"a given date":    "SOURCE_DATE_EPOCH=1 make -C origin",
	} {
		t.Run(name, func(t *testing.T) {
			if got := (source{t, s.dir}).version(makeCommand); got != want {
				t.Errorf("the version is %s, want %s", got, want)
			}
		})
	}
}

func TestAGivenVersionWins(t *testing.T) {
	s := newSource(t)
	for _, makeCommand := range []string{"make -C origin VERSION=7.1", "VERSION=7.1 make -C origin"} {
		if got := s.version(makeCommand); got != "7.1" {
			t.Errorf("%s: the version is %s", makeCommand, got)
		}
	}
}

func TestVersionsAscend(t *testing.T) {
	s := newSource(t)
	// It lies in a repository, whose version it must not take.
	unknown := s.version("git -C origin checkout-index -a --prefix copy/; make -C origin/copy")
	ascending := []string{"0.1.0", unknown, s.version("make -C origin")}

	changed := s.version("echo >>origin/Makefile; make -C origin")
	if again := s.version("echo >>origin/Makefile; make -C origin"); again == changed {
		t.Errorf("two states of uncommitted changes are both %s", changed)
	}
	ascending = append(ascending, changed)
	for _, date := range []string{"2027-01-01T18:30:01-05:00", "2027-10-01T00:00:00Z", "2028-01-01T00:00:00Z"} {
		s.commit(date)
		ascending = append(ascending, s.version("make -C origin"))
	}

	for tool, isLess := range map[string]string{
		"dpkg": "dpkg --compare-versions %s lt %s && echo true || echo false",
		"rpm":  `rpm --eval '%%{lua: print(tostring(rpm.vercmp("%s", "%s") < 0))}'`,
	} {
		t.Run(tool, func(t *testing.T) {
			if _, err := exec.LookPath(tool); err != nil {
				t.Skipf("%s is not installed: `make test` does that", tool)
			}
			for i, later := range ascending[1:] {
				if (source{t, s.dir}).shell(fmt.Sprintf(isLess, ascending[i], later)) != "true" {
					t.Errorf("%s is not below %s", ascending[i], later)
				}
			}
		})
	}
}

// nfpm rewrites what it takes for a semantic version, and a package must have the version of its programs.
func TestPackagesHaveTheVersionOfTheirPrograms(t *testing.T) {
	bin := os.Getenv("BIN")
	if bin == "" {
		t.Skip("BIN does not name the folder of the programs: `make test` does")
	}
	s := source{t, bin}
	version := regexp.MustCompile(`^\S+ ([^\s,]+)`).FindStringSubmatch(s.shell("./sluice version"))[1]
	want := strings.Replace(version, "-", "~", 1) // a given 1.0.0-rc1 must sort below 1.0.0
	versions := s.shell(`for p in packages/*.deb; do dpkg-deb -f "$p" Version; done
		rpm -qp --queryformat '%{VERSION}\n' packages/*.rpm`)
	for got := range strings.FieldsSeq(versions) {
		if got != want {
			t.Errorf("a package has version %s, and the programs have %s", got, version)
		}
	}
}
