package draft

import (
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// FolderSuffix ends the name of the folder that From makes, if nobody names it.
const FolderSuffix = "-bundle"

// beside ends the name of a folder that stands beside that of the last release.
const beside = ".new"

// NameOf returns the component that a file or folder would be: hello, of ./Hello_1.0_linux_amd64.deb.
func NameOf(source string) string {
	name := strings.TrimSuffix(strings.ToLower(filepath.Base(source)), beside)
	name = strings.TrimSuffix(strings.TrimSuffix(name, path.Ext(name)), ".tar") + path.Ext(name)
	name = besideName.ReplaceAllString(strings.TrimSuffix(name, FolderSuffix), "")
	return strings.Trim(notInName.ReplaceAllString(name, "-"), "-")
}

var (
	besideName = regexp.MustCompile(`[-_.]v?[0-9].*|[-_.](linux|amd64|arm64|x86_64|aarch64|armhf|armv7l?)\b.*|\.[a-z]+$`)
	notInName  = regexp.MustCompile(`[^a-z0-9]+`)
)
