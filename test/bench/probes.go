package main

import (
	"context"
	"fmt"
	"strings"

	"sluice/internal/layout"
	"sluice/test/box"
)

const probesMethod = `
One run. Two components have five services each, behind sockets, and each service has an http and a tcp probe. The
prober asks systemd in each round whether they run, so systemd and the bus are listed too, with all else that they do.
The bench fails if the prober takes over 0.1 % of a core, writes to a disk, or if a program of root is started.`

const (
	probedServices = 5   // of each component
	mostForProbes  = 0.1 // % of a core
	proberRow      = "the prober"
)

var probedComponents = []string{"one", "two"}

// probes measures what it costs an idle box to ask its probes.
func probes(ctx context.Context, b bench, t *table) error {
	count := 2 * probedServices * len(probedComponents)
	t.title = fmt.Sprintf("An idle box with %d probes, for %s", count, b.idle)
	t.head = costHead
	return b.aBox(ctx, "one=stable,two=stable", func(f *box.Fleet) error {
		at, err := probedBox(ctx, f)
		if err != nil {
			return err
		}
		before, err := rootStarts(ctx, f)
		if err != nil {
			return err
		}
		costs, err := b.watch(ctx, t, at)
		if err != nil {
			return err
		}
		after, err := rootStarts(ctx, f)
		if err != nil {
			return err
		}
		reports, err := f.Exec(ctx, "sh", "-c", "cat "+string(layout.ProbeRun)+"/*.json")
		switch cost := costs[proberRow]; {
		case err != nil:
			return err
		case strings.Count(reports, `"passing"`) != count:
			return fmt.Errorf("not all probes pass: %s", reports)
		case !strings.Contains(before, "sluice-apply@"):
			return fmt.Errorf("the journal does not show which programs are started: %s", before)
		case after != before:
			return fmt.Errorf("a program of root was started. Before:\n%s\nAfter:\n%s", before, after)
		case cost.written > 0 || b.percentOfCore(cost) > mostForProbes:
			return fmt.Errorf("the prober has taken %.3f %% of a core, and written %d bytes", b.percentOfCore(cost),
				cost.written)
		}
		return nil
	})
}

// probedBox gives a box its services, and waits until it is idle. It returns the processes to be watched.
func probedBox(ctx context.Context, f *box.Fleet) (map[string]string, error) {
	for i, name := range probedComponents {
		if err := installProbed(ctx, f, name, 8100+i*probedServices); err != nil {
			return nil, err
		}
	}
	if err := awaitHeal(ctx, f); err != nil {
		return nil, err
	}
	at := map[string]string{"systemd": f.Proc("1")}
	for name, service := range map[string]string{proberRow: layout.ProbeService, "the bus": "dbus.service"} {
		var err error
		if at[name], err = mainProcess(ctx, f, service); err != nil {
			return nil, err
		}
	}
	return at, rest(ctx, settled)
}

// installProbed installs a component whose services listen on ports from firstPort on.
func installProbed(ctx context.Context, f *box.Fleet, name string, firstPort int) error {
	edge, err := box.Edge("1", "", box.Quick)
	if err != nil {
		return err
	}
	files := map[string]string{"bin/edge": edge["bin/edge"]}
	var enable, restart, probes []string
	for i := range probedServices {
		unit, address := fmt.Sprintf("%s-%d", name, i), fmt.Sprintf("127.0.0.1:%d", firstPort+i)
		files["units/"+unit+".socket"] = "[Socket]\nListenStream=" + address + "\n[Install]\nWantedBy=sockets.target\n"
		files["units/"+unit+".service"] = fmt.Sprintf("[Unit]\nRequires=%[1]s.socket\nAfter=%[1]s.socket\n[Service]\n"+
			"Type=notify\nExecStart=/opt/sluice/%s/current/bin/edge\n[Install]\nWantedBy=multi-user.target\n", unit, name)
		enable = append(enable, fmt.Sprintf(`"%[1]s.socket", "%[1]s.service"`, unit))
		restart = append(restart, fmt.Sprintf(`{"unit": "%s.service"}`, unit))
		probes = append(probes, fmt.Sprintf(`{"http": "http://%[1]s/"}, {"tcp": %[1]q}`, address))
	}
	files["manifest.json"] = fmt.Sprintf(`{"component": %q, "version": "1", "version_command": ["bin/edge", "version"],
		"units": {"enable": [%s], "restart": [%s]}, "gate": {%s, "probes": [%s]}}`, name, strings.Join(enable, ","),
		strings.Join(restart, ","), box.Quick, strings.Join(probes, ","))
	return installFiles(ctx, f, name, files)
}

// rootStarts returns a text that changes whenever a program of Sluice is started.
func rootStarts(ctx context.Context, f *box.Fleet) (string, error) {
	const unitStarting = "7d4958e842da4a758f6c1cdc7b36dcc5" // SD_MESSAGE_UNIT_STARTING
	// The manager logs no start of heal-urgent.
	return f.Exec(ctx, "sh", "-c", "journalctl --sync; journalctl -q -o cat --output-fields=UNIT MESSAGE_ID="+unitStarting+
		" | grep ^sluice- | sort | uniq -c; systemctl show -p ExecMainStartTimestampMonotonic sluice-heal-urgent.service")
}
