package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/test/box"
)

const imagesMethod = `
The images are made of Debian 12 with mmdebstrap and buildah. The security update is nginx and its base, without and
with the updates of the day. The application is Django at Debian's two releases, as a layer on a base that stays. In the
third pair, one line of a Flask application of eight lines changes. Sluice's bytes are all that a box downloads for the
release, but its pointer. Those of the peers are for the changed layers alone: each also needs the manifest and the
configuration of the image. The start is from ` + "`systemctl start`" + ` to the first answer of that nginx, in a
container or as a plain service. The large image has 4,000 files and one of 200 MB, all cut from the Python image; it is
packed once.`

// What the part holds Sluice to.
const (
	leastSaving = 25  // times smaller than the layers, for a security update
	mostPacking = 256 // MiB
)

// An imageBench is the part's folders and tools.
type imageBench struct {
	*table
	work string   // a temporary folder
	env  []string // of scripts
}

// images measures what the next release of a container image costs, how long a container takes to start, and how much
// memory packing needs.
func images(ctx context.Context, b bench, t *table) (err error) {
	t.title = "Container images"
	t.head = []string{"", ""}
	built, err := fromTestRun(ctx, "images", "nginx-debian", "python", "django")
	if err != nil {
		return err
	}
	tarDiff, err := fromTestRun(ctx, "differs")
	if err != nil {
		return err
	}
	bin, err := filepath.Abs(b.bin)
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp("/var/tmp", "sluice-bench-images-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	i := imageBench{t, work, []string{"built=" + built, "tar_diff=" + tarDiff, "sluice=" + bin + "/sluice"}}
	return errors.Join(i.onABox(ctx, b), i.packing(ctx))
}

// fromTestRun returns what test/run prints.
func fromTestRun(ctx context.Context, args ...string) (string, error) {
	get := exec.CommandContext(ctx, "test/run", args...)
	get.Stderr = os.Stderr
	out, err := get.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", get, err)
	}
	return strings.TrimSpace(string(out)), nil
}

// shell runs a script in the temporary folder, and reads the figures that it prints.
func (i imageBench) shell(ctx context.Context, script string, figures ...any) error {
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = i.work
	cmd.Env = append(os.Environ(), i.env...)
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err == nil {
		_, err = fmt.Sscan(string(out), figures...)
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %s%s", script, err, out, &said)
	}
	return nil
}

// row adds a row, and shows it at once: the table of a part that misses its aim is not printed.
func (i imageBench) row(name string, figure any) {
	fmt.Fprintln(os.Stderr, name, figure)
	i.add(name, figure)
}

func (i imageBench) onABox(ctx context.Context, b bench) (err error) {
	at, err := box.Options{BPF: true}.New(ctx, fmt.Sprintf("/var/tmp/sluice-bench-%d", os.Getpid()))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, at.Remove()) }()
	f, err := b.enrolled(ctx, at, "nginx-debian=stable,django=stable,python=stable")
	if err != nil {
		return err
	}
	security, err := i.update(ctx, f, "nginx-debian", "a security update")
	if err != nil {
		return err
	}
	if _, err := i.update(ctx, f, "django", "a release of the application"); err != nil {
		return err
	}
	if _, err := i.update(ctx, f, "python", "one line of an application"); err != nil {
		return err
	}
	if err := i.starts(ctx, f, b.rounds); err != nil {
		return err
	}
	if security.delta*leastSaving > security.layers {
		return fmt.Errorf("a security update takes %d bytes, which is over 1/%d of its layers' %d", security.delta,
			leastSaving, security.layers)
	}
	return nil
}

// An imageUpdate is the way from the release 1.0 of an image to 2.0.
type imageUpdate struct{ delta, layers int64 } // bytes

// peersScript prints, in bytes: the image unpacked, its changed layers, their deltas by xdelta3 and tar-diff, and its
// manifest with its configuration.
const peersScript = `
manifest() { skopeo inspect --raw "oci:$built/$image/oci:$1"; }
blobs() { manifest "$1" | jq -r '.layers[].digest' | sed "s|sha256:|$built/$image/oci/blobs/sha256/|"; }
size() { stat -c %s "$1"; }
layers=0 xdelta=0 tardiff=0
while read -r old new; do
	[ "$old" != "$new" ] || continue
	zcat <"$old" >old.tar
	zcat <"$new" >new.tar
	xdelta3 -f -e -9 -B 268435456 -s old.tar new.tar xdelta
	"$tar_diff" old.tar new.tar tardiff
	((layers += $(size "$new"), xdelta += $(size xdelta), tardiff += $(size tardiff)))
done < <(paste <(blobs 1.0) <(blobs 2.0))
size "$built/$image/2.0.tar"
echo $layers $xdelta $tardiff $(($(manifest 2.0 | wc -c) + $(manifest 2.0 | jq .config.size)))`

func (i imageBench) update(ctx context.Context, f *box.Fleet, image, what string) (u imageUpdate, err error) {
	const inBox = box.Operator + "/image.tar.zst"
	var pointer contract.Pointer
	for _, release := range []string{"1.0", "2.0"} {
		if err := i.shell(ctx, fmt.Sprintf(`"$sluice" bundle -from "$built/%s/%s.tar" %[1]s -o %[3]q`, image, release,
			f.Root+inBox)); err != nil {
			return u, err
		}
		if pointer, err = f.Promote(ctx, inBox); err != nil {
			return u, err
		}
		if _, err := f.Ended(ctx, pointer, outcome.Applied); err != nil {
			return u, err
		}
		if err := f.Reported(ctx, image, release); err != nil {
			return u, err
		}
	}
	bundle, _ := pointer.Payload.Current.For(contract.Here())
	u.delta = bundle.Size
	if len(bundle.Deltas) > 0 {
		u.delta = bundle.Deltas[0].Size
	}
	var size, xdelta, tarDiff, description int64
	if err := i.shell(ctx, "image="+image+peersScript, &size, &u.layers, &xdelta, &tarDiff, &description); err != nil {
		return u, err
	}
	i.row(fmt.Sprintf("**bytes for %s, of %d MB**", what, size/1e6), "")
	plot := bars{title: "Bytes that a box downloads for " + what}
	for _, way := range []struct {
		name  string
		bytes int64
	}{{"Sluice", u.delta}, {"tar-diff", tarDiff}, {"xdelta3", xdelta}, {"changed layers, gzip", u.layers}} {
		i.row(way.name, humanize.Comma(way.bytes))
		plot.add(way.name, float64(way.bytes))
	}
	i.row("manifest and configuration", humanize.Comma(description))
	if i.plots == nil {
		i.plots = []bars{plot}
	}
	if best := min(xdelta, tarDiff, u.layers) + description; u.delta > best {
		return u, fmt.Errorf("%s takes %d bytes, and %d with a peer", what, u.delta, best)
	}
	return u, nil
}

// plainNginx runs the program of the image as a service of the box.
const plainNginx = `[Service]
Type=exec
ExecStart=/opt/sluice/nginx-debian/current/lib/image/root/usr/sbin/nginx -e stderr -c /srv/nginx.conf
StateDirectory=nginx
`

const plainNginxConf = "daemon off; events {} http { access_log off; server { listen 80; return 200; } }\n"

// startScript prints how many microseconds a unit takes to answer, and stops it again.
const startScript = `systemctl reset-failed
began=${EPOCHREALTIME/./}
systemctl start "$0"
until (exec 3<>/dev/tcp/127.0.0.1/80 && printf 'GET / HTTP/1.0\r\n\r\n' >&3 && read -r <&3) 2>/dev/null; do
	systemctl is-active --quiet "$0"
done
echo $((${EPOCHREALTIME/./} - began))
systemctl stop "$0"`

func (i imageBench) starts(ctx context.Context, f *box.Fleet, rounds int) error {
	if err := errors.Join(f.Write("/etc/systemd/system/plain.service", plainNginx, 0o644),
		f.Write("/srv/nginx.conf", plainNginxConf, 0o644)); err != nil {
		return err
	}
	const prepare = "sluice hold; systemctl daemon-reload; systemctl stop nginx-debian"
	if _, err := f.Exec(ctx, "sh", "-ec", prepare); err != nil {
		return err
	}
	took := map[string][]time.Duration{}
	for range rounds {
		for _, unit := range []string{"nginx-debian", "plain"} {
			out, err := f.Exec(ctx, "env", "LC_ALL=C", "bash", "-ec", startScript, unit)
			microseconds, malformed := strconv.Atoi(strings.TrimSpace(out))
			if err := errors.Join(err, malformed); err != nil {
				return err
			}
			took[unit] = append(took[unit], time.Duration(microseconds)*time.Microsecond)
		}
	}
	i.row("**ms from the start to the first answer**", "")
	i.row("from the image", median(took["nginx-debian"]).Milliseconds())
	i.row("without one", median(took["plain"]).Milliseconds())
	return nil
}

// packingScript makes a file as of `docker save` with 1 GB, and prints how many KiB packing it takes at most.
const packingScript = `
mkdir files
repeated() { while cat "$built/python/1.0.tar"; do :; done | head -c "$1" || [ $? = 141 ]; }
repeated 800000000 | split -a 4 -b 200000 - files/
repeated 200000000 >files/large
tar -cf layer.tar --remove-files files
sum=$(sha256sum <layer.tar | cut -c -64)
mv layer.tar "$sum.tar"
jq -n --arg arch "$(dpkg --print-architecture)" --arg layer "sha256:$sum" >config \
	'{os: "linux", architecture: $arch, config: {Cmd: ["/files/large"]}, rootfs: {type: "layers", diff_ids: [$layer]}}'
config=$(sha256sum <config | cut -c -64).json
mv config "$config"
echo "[{\"Config\": \"$config\", \"Layers\": [\"$sum.tar\"]}]" >manifest.json
tar -cf large.tar --remove-files "$sum.tar" "$config" manifest.json
command time -o spent -f %M "$sluice" bundle -from large.tar -o large.tar.zst >&2
cat spent`

func (i imageBench) packing(ctx context.Context) error {
	var kilobytes int
	if err := i.shell(ctx, packingScript, &kilobytes); err != nil {
		return err
	}
	i.row("**MiB of memory to pack 1 GB, at most**", kilobytes>>10)
	if kilobytes > mostPacking<<10 {
		return fmt.Errorf("packing 1 GB takes %d MiB, which is over %d", kilobytes>>10, mostPacking)
	}
	return nil
}
