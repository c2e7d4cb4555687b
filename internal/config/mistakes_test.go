package config

import (
	"os"
	"strings"
	"testing"

	"sluice/internal/layout"
)

func TestSalvage(t *testing.T) {
	const own = "SLUICE_STORE=file:///srv/a\nSLUICE_LABEL=shop-7\n"
	salvaged := Box{Store: "file:///srv/a", Label: "shop-7", Poll: DefaultPoll}
	inFleet := salvaged
	inFleet.Fleet = "north"
	for _, c := range []struct {
		name, conf string
		given      Box
		want       Box // zero: it can't report
	}{
		{"after the mistake", "rubbish\n" + own + "SLUICE_FLEET=north\n", Box{}, inFleet},
		{"before it", own + "SLUICE_POLL=0s\n", Box{}, salvaged},
		{"set twice", own + "SLUICE_LABEL=shop-8\n", Box{}, salvaged},
		{"a wrong fleet", own + "SLUICE_FLEET=North Pole\n", Box{}, salvaged},
		{"from flags", "SLUICE_RATE=fast\n", Box{Store: "file:///srv/a", Label: "shop-7"}, salvaged},
		{"a misspelt label", "SLUICE_STORE=file:///srv/a\nSLUICE_LABLE=shop-7\n", Box{}, Box{}},
		{"a wrong label", "SLUICE_STORE=file:///srv/a\nSLUICE_LABEL=Shop 7\n", Box{}, Box{}},
		{"a misspelt store", "SLUICE_STROE=file:///srv/a\nSLUICE_LABEL=shop-7\n", Box{}, Box{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := layout.Root(t.TempDir())
			if err := os.MkdirAll(root.Path(layout.Etc, ""), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(root.Path(layout.BoxConf, ""), []byte(c.conf), 0o644); err != nil {
				t.Fatal(err)
			}
			if err := CheckBox(root); err == nil || !strings.Contains(err.Error(), "box.conf") {
				t.Errorf("the mistake: %v", err)
			}
			got, err := Salvage(root, c.given)
			if (err != nil) != (c.want == Box{}) || err == nil && got != c.want {
				t.Errorf("%+v, %v", got, err)
			}
		})
	}
}
