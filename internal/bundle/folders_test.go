package bundle

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"

	"sluice/internal/contract"
	"sluice/test/golden"
)

// dnsFolder writes the folder of a name server whose entry in units.restart has these lists.
func dnsFolder(t *testing.T, lists string) string {
	dir := filepath.Join(t.TempDir(), "dns")
	shell(t, filepath.Dir(dir), `mkdir dns; cd dns; mkdir -p units etc/zones/old etc/empty etc/on lib
		touch etc/dns.conf etc/zones/a etc/zones/old/b etc/zones-extra lib/k
		ln -s ../zones/a etc/on/a; ln -s ../zones/old etc/on/old; ln -s .. etc/on/up
		printf '[Service]\nExecStart=/bin/true\nExecReload=/bin/true\nRestart=always\n' >units/dns.service
		echo '{"component": "dns", "version": "1", "needs": {"lib": []},
		"units": {"inert": ["dns.service"], "restart": [{"unit": "dns.service", `+lists+`}]}}' >manifest.json`)
	return dir
}

func TestFolders(t *testing.T) {
	for name, c := range map[string]struct{ lists, want string }{
		"at any depth":        {`"reload": ["etc/zones"]`, "[] [etc/zones/a etc/zones/old/b]"},
		"with a slash":        {`"inputs": ["etc/zones/old/"]`, "[etc/zones/old/b] []"},
		"a link to a folder":  {`"inputs": ["etc/on/old"]`, "[etc/on/old/b] []"},
		"an empty one":        {`"inputs": ["etc/empty"], "reload": ["etc/empty/"]`, "[units/dns.service] []"},
		"a component is none": {`"inputs": ["lib"], "reload": ["lib"]`, "[lib/k] [lib]"},
		"unless with a slash": {`"reload": ["lib/"]`, "[] [lib/k]"},
		"the closer name wins": {`"inputs": ["etc/zones/old"], "reload": ["etc/zones"]`,
			"[etc/zones/old/b] [etc/zones/a]"},
		"also that of a file": {`"inputs": ["etc/zones/a"], "reload": ["etc/zones"]`, "[etc/zones/a] [etc/zones/old/b]"},
		"links in a circle": {`"reload": ["etc/on"]`, "[] [etc/on/a etc/on/old/b etc/on/up/dns.conf etc/on/up/on/a " +
			"etc/on/up/zones-extra etc/on/up/zones/a etc/on/up/zones/old/b]"},
		"a pattern":  {`"reload": ["etc/dns.conf", "etc/zones/*"]`, ""},
		"misspelt":   {`"inputs": ["etc/zones", "etc/zone"]`, ""},
		"outside":    {`"inputs": ["../dns"]`, ""},
		"unit files": {`"reload": ["units"]`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			m, err := Read(dnsFolder(t, c.lists))
			if golden.Refusal(t, err, c.want == ""); err != nil {
				return
			}
			if got := fmt.Sprint(m.Units.Restart[0].Inputs, m.Units.Restart[0].Reload); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
			released := contract.Speaks{contract.ManifestLadder: {{Major: 1, Minor: 1}}}
			if _, err := released.DecodeManifest(m.Encode()); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestUnlistedFilesAreNamed(t *testing.T) {
	some := dnsFolder(t, `"inputs": ["etc/dns.conf"], "reload": ["etc/zones"]`)
	all := dnsFolder(t, `"inputs": ["lib"], "reload": ["etc"]`)
	golden.Wording(t, told(t, some), string(contract.Here()), "PLATFORM")
	golden.Wording(t, told(t, all), string(contract.Here()), "PLATFORM")
}

func TestUnitFiles(t *testing.T) {
	dir := dnsFolder(t, `"inputs": ["etc"]`)
	m, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	var packed bytes.Buffer
	info, err := Pack(&packed, dir, m, nil)
	if err != nil {
		t.Fatal(err)
	}
	signed := contract.Artifact{TarSize: info.TarSize, ManifestSHA256: info.ManifestSHA256}
	files, err := UnitFiles(bytes.NewReader(packed.Bytes()), signed)
	if err != nil || len(files) != 1 || !bytes.HasPrefix(files["dns.service"], []byte("[Service]\n")) {
		t.Errorf("%q, %v", files, err)
	}

	z, err := decoder(&packed)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	var plain bytes.Buffer
	if _, err := z.WriteTo(&plain); err != nil {
		t.Fatal(err)
	}
	forged := zstd.EncodeTo(nil, bytes.Replace(plain.Bytes(), []byte("ExecReload"), []byte("ExecRELOAD"), 1))
	if _, err := UnitFiles(bytes.NewReader(forged), signed); !errors.Is(err, ErrBad) {
		t.Errorf("another unit file than was signed: %v", err)
	}
}
