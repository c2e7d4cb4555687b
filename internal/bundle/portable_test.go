package bundle

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"sluice/internal/systemd"
)

// A folder from Windows gives the bundle of the clean folder, and stays as it is.
func TestFolderFromWindows(t *testing.T) {
	dir := dnsFolder(t, `"inputs": ["etc", "lib"]`)
	shell(t, dir, `mkdir sysusers.d; echo u dns >sysusers.d/dns.conf
		printf 'ExecStop=/bin/true \\\n -a\n' >>units/dns.service
		sed -i '1i # DNS' units/dns.service`)
	pack := func() []byte {
		var packed bytes.Buffer
		m, err := Read(dir)
		if err == nil {
			_, err = Check(t.Context(), &systemd.Offline{}, dir, m)
		}
		if err == nil {
			_, err = Pack(&packed, dir, m, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		return packed.Bytes()
	}
	clean := pack()
	shell(t, dir, `sed -i '1s/^/\xef\xbb\xbf/; s/$/\r/' manifest.json units/* sysusers.d/*`)
	if !bytes.Equal(pack(), clean) {
		t.Error("the bundle is another")
	}
	own, err := os.ReadFile(filepath.Join(dir, "units/dns.service"))
	if err != nil || !bytes.HasSuffix(own, []byte("\r\n")) {
		t.Errorf("%q, %v", own, err)
	}
}
