package bundle

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/leak"
)

// DraftPrefix begins the names of what `sluice bundle -from` keeps for itself in a folder.
const DraftPrefix = ".sluice-from"

// IsBookkeeping reports whether a path of a bundle's folder belongs to a tool that keeps the folder, and is not packed.
func IsBookkeeping(rel string) bool {
	top, _, _ := strings.Cut(rel, "/")
	return top == ".git" || strings.HasPrefix(top, DraftPrefix)
}

var (
	// toolsName matches the files and folders in which tools keep credentials.
	toolsName = regexp.MustCompile(`(^|/)(\.env([._-][^/]*)?|\.(envrc|netrc|npmrc|pypirc|pgpass|my\.cnf|` +
		`git-credentials|vault-token|ssh|aws|gnupg|kube|docker/config\.json))(/|$)`)
	// likelyName matches those in which people do.
	likelyName = regexp.MustCompile(`(^|/)(([^/]*secrets?|([^/]*[._-])?(prod|production|local))([0-9._-][^/]*)?\.env|` +
		`id_(rsa|dsa|ecdsa|ed25519)|\.?secrets?\.(json|ya?ml|toml)|master\.key|[^/]+\.(p12|pfx|tfstate(\.[^/]+)?))(/|$)`)
	publicName = regexp.MustCompile(`[._-](example|sample|template|dist|defaults|pub)$|` +
		`(?i:trust[._-]?store|cacerts)[^/]*\.(p12|pfx)$`)

	// The keys in what has come from a registry, or is no file of settings, are for tests.
	fromRegistry = regexp.MustCompile(`(^|/)(node_modules|site-packages)/`)
	codeOrProse  = regexp.MustCompile(`\.(py[ci]?|[cm]?js|ts|go|rb|php|md|rst|html|so)$`)
)

// maxKeyFile is the size of the largest file that is searched for a key.
const maxKeyFile = 64 << 10

// LooksSecret reports whether a file or a folder below dir seems to hold credentials, by its name or its content.
func LooksSecret(dir, rel string) bool {
	if hasSecretName(dir, rel) {
		return true
	}
	name := filepath.Join(dir, filepath.FromSlash(rel))
	if info, err := os.Stat(name); err != nil || info.Size() > maxKeyFile || fromRegistry.MatchString(rel) {
		return false
	}
	data, _ := durable.ReadFile(name, maxKeyFile)
	return leak.HasEnrolment(data) || !codeOrProse.MatchString(rel) && leak.HasKey(data)
}

func hasSecretName(dir, rel string) bool {
	top, below, _ := strings.Cut(rel, "/")
	if toolsName.MatchString(top) {
		if _, err := os.Stat(filepath.Join(dir, top, "pyvenv.cfg")); err == nil { // a virtualenv may be named .env
			rel = below
		}
	}
	return !publicName.MatchString(rel) &&
		(toolsName.MatchString(rel) || likelyName.MatchString(rel) && !fromRegistry.MatchString(rel))
}

// secrets returns the files of a build that look secret. Somebody has put them into its folder, so they are packed. An
// image is as its maker has published it.
func secrets(dir string, m contract.Manifest) (found []string) {
	for _, f := range m.Files {
		if !strings.HasPrefix(f.Path, container.Folder) && LooksSecret(dir, f.Path) {
			found = append(found, f.Path)
		}
	}
	return found
}
