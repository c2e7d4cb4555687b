package house

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ownDecoders has the files that call a JSON library themselves, and why that is safe.
var ownDecoders = map[string]string{
	"internal/migrate/format.go":                 "it splits a payload of at most 64 KiB into its members",
	"internal/operator/draft/folder.go":          "it reads a file of what the user packs, of at most 1 MiB",
	"internal/operator/draft/update_manifest.go": "DecodeRecipe has taken that manifest",
	"internal/operator/merge/json.go":            "the same",
	"internal/operator/confine/confine_linux.go": "it reads what this program has told it",
	"internal/operator/confine/inside_linux.go":  "the same",
	"internal/box/enter/inside.go":               "the same",
	"internal/server/console/logs.go":            "it reads what the command has printed for it",
	"internal/box/enter/options.go":              "it reads a file of its own bundle, of at most 1 MiB",
}

// Only the decoders of contract hold limits while they read, and they refuse a type that has a list without one.
func TestDocumentsAreDecodedWithinLimits(t *testing.T) {
	decodes := regexp.MustCompile(`\b(json|jsontext|xml)\.(Unmarshal\w*|NewDecoder)\(`)
	for _, folder := range []string{"cmd", "internal"} {
		err := fs.WalkDir(os.DirFS(top), folder, func(name string, _ fs.DirEntry, err error) error {
			exempt := []bool{!strings.HasSuffix(name, ".go"), strings.HasSuffix(name, "_test.go"),
				strings.HasPrefix(name, "internal/contract/"), ownDecoders[name] != ""}
			if err != nil || slices.Contains(exempt, true) {
				return err
			}
			source, err := os.ReadFile(filepath.Join(top, name))
			if call := decodes.Find(source); call != nil {
				t.Errorf("%s calls %s): use contract.DecodeLenient, or add the file to ownDecoders", name, call)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
