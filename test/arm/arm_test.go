//go:build vm

package arm

import (
	"encoding/binary"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// over2GiB is a size that does not fit into the int of a 32-bit program.
const over2GiB int64 = 2<<30 + 1<<20

// A bundle of over 2 GiB, with a file of over 2 GiB in it, goes through every program.
func TestLargeFile(t *testing.T) {
	b := newBox(t)
	b.write("hello/share/large", "the beginning")
	large, err := os.OpenFile(b.path("hello/share/large"), os.O_WRONLY, 0)
	b.must(err)
	_, err = large.WriteAt([]byte("the end"), over2GiB)
	b.must(err)
	b.must(large.Close())
	bundle, trace := b.pack("1")
	wantLargeFileFlag(t, "sluice bundle", trace)
	b.pad(bundle)
	b.promote(bundle)
	traces := b.roll("1")
	b.wantInstalled("share/large")
	for _, program := range []string{"fetch", "verify", "stage"} { // apply need not read what was just staged
		wantLargeFileFlag(t, program, traces[program])
	}

	out, err := b.command("qemu-arm", built(t, "arm/sluice"), "delta", "make", "hello/share/large", bundle, "-o",
		"delta").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "is too large") {
		t.Errorf("a delta of what does not fit into memory: %v\n%s", err, out)
	}
}

// pad makes a bundle over 2 GiB long. Under qemu it would take hours to pack that much of what does not compress, so
// this appends frames that a decoder skips (RFC 8878, 3.1.2).
func (b box) pad(bundle string) {
	const skippable, frames = 0x184D2A50, 4
	f, err := os.OpenFile(b.path(bundle), os.O_WRONLY|os.O_APPEND, 0)
	b.must(err)
	defer f.Close()
	for range frames {
		b.must(binary.Write(f, binary.LittleEndian, []uint32{skippable, uint32(over2GiB / frames)}))
		end, err := f.Seek(0, io.SeekEnd)
		b.must(err)
		b.must(f.Truncate(end + over2GiB/frames))
	}
}

// opensLarge matches where a trace opens the large file or the bundle.
var opensLarge = regexp.MustCompile(`openat\([^,]+,"([^"]*/?(?:large|\.tar\.zst)[^"/]*)",([A-Z_|]+)[,)]`)

// wantLargeFileFlag fails where a 32-bit kernel would answer EOVERFLOW. This machine's kernel adds the flag by itself.
func wantLargeFileFlag(t *testing.T, program, trace string) {
	t.Helper()
	calls := opensLarge.FindAllStringSubmatch(trace, -1)
	if len(calls) == 0 {
		t.Errorf("the trace of %s opens neither the large file nor the bundle", program)
	}
	for _, call := range calls {
		if !strings.Contains(call[2], "O_LARGEFILE") {
			t.Errorf("%s opens %s with only %s", program, call[1], call[2])
		}
	}
}

// A box makes the same bytes of a delta as the 64-bit machine that has made it.
func TestDelta(t *testing.T) {
	b := newBox(t)
	program, err := os.ReadFile(built(t, "arm/stage"))
	b.must(err)
	b.write("hello/lib/program", string(program))
	bundle, _ := b.pack("1")
	b.promote(bundle)
	b.roll("1")

	b.write("hello/lib/program", string(program)+"and more")
	bundle, _ = b.pack("2")
	b.promote(bundle)
	b.must(os.Remove(b.path("store/bootstrap/hello/2/" + bundle))) // only the delta is left
	b.roll("2")
	b.wantInstalled("lib/program")

	// Only in 64-bit programs does a delta predict addresses.
	old, new := built(t, "stage"), built(t, "apply")
	b.operator("delta", "make", old, new, "-o", "delta")
	b.onARM("sluice", "delta", "apply", old, "delta", "-o", "made")
	b.run("cmp", "made", new)
}

// Each package manager has its own name for the processor, and each command can begin a deployment with ARM boxes.
func TestPackages(t *testing.T) {
	b := box{t, t.TempDir()}
	for _, name := range []string{"sluice", "sluice-door", "sluice-console"} {
		deb, rpm := built(t, "packages/"+name+"_*_armhf.deb"), built(t, "packages/"+name+"-[0-9]*.armv7hl.rpm")
		if got := b.run("dpkg-deb", "-f", deb, "Architecture"); got != "armhf\n" {
			t.Errorf("%s is for %q", deb, got)
		}
		if got := b.run("rpm", "-qp", "--qf", "%{ARCH}", rpm); got != "armv7hl" {
			t.Errorf("%s is for %q", rpm, got)
		}
		b.run("dpkg-deb", "-x", deb, ".")
		b.run("qemu-arm", "usr/bin/"+name, "version")
	}
	b.must(os.Mkdir(b.path("store"), 0o755))
	b.run("qemu-arm", "usr/bin/sluice", "init", "-store", "file://"+b.path("store"))
	if found, _ := filepath.Glob(b.path("store/bootstrap/sluice/*/sluice_*_linux-arm.tar.zst")); len(found) != 1 {
		t.Errorf("init has promoted %q", found)
	}
}

// The tests of what counts in bytes and seconds pass with 32 bits, too.
func TestUnitTests(t *testing.T) {
	command := exec.CommandContext(t.Context(), "go", "test", "-trimpath", "-short", "-vet=off", "-exec", "qemu-arm",
		"-run", "^(TestTimesAreExactOrRefused|TestAnyFiles|TestOtherNumbers)$", "sluice/internal/box/backup",
		"sluice/internal/refdiff")
	command.Env = append(os.Environ(), "CGO_ENABLED=0", "GOARCH=arm", "GOARM=7")
	if out, err := command.CombinedOutput(); err != nil || strings.Contains(string(out), "no tests to run") {
		t.Errorf("%v\n%s", err, out)
	}
}
