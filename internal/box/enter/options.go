package enter

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/container"
)

func readDocument(set, name string, document any) error {
	file, err := os.Open(filepath.Join(set, name))
	if err != nil {
		return err
	}
	defer file.Close()
	return json.NewDecoder(io.LimitReader(file, container.MaxConfig)).Decode(document)
}

// readOptions returns how the image of a set runs. args and environment are those of the service.
func readOptions(set string, args, environment []string) (container.Options, error) {
	var config container.Config
	if err := readDocument(set, container.ConfigFile, &config); err != nil {
		return container.Options{}, err
	}
	config.Env = append(config.Env, slices.DeleteFunc(environment, isManagers)...)
	o, err := container.ParseOptions(config, args)
	switch {
	case err != nil:
		return o, mistake{err}
	case len(o.Entrypoint)+len(o.Cmd) == 0:
		return o, mistaken("the image names no program: add one to ExecStart=, after --")
	}
	return o, nil
}

// isManagers reports whether systemd sets a variable by itself (systemd.exec(5)). Those are about the box.
func isManagers(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return slices.Contains(strings.Fields(`PATH LANG LANGUAGE USER LOGNAME HOME SHELL TERM INVOCATION_ID JOURNAL_STREAM
		NOTIFY_SOCKET MAINPID MANAGERPID PIDFILE RUNTIME_DIRECTORY STATE_DIRECTORY CACHE_DIRECTORY LOGS_DIRECTORY
		CONFIGURATION_DIRECTORY CREDENTIALS_DIRECTORY LISTEN_PID LISTEN_FDS LISTEN_FDNAMES WATCHDOG_PID WATCHDOG_USEC`),
		name) || slices.ContainsFunc([]string{"LC_", "SYSTEMD_", "MEMORY_PRESSURE_"}, func(prefix string) bool {
		return strings.HasPrefix(name, prefix)
	})
}
