package house

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// readsWording are the files that may look into the text of an error or a reason, and why.
var readsWording = map[string]string{
	"internal/operator/draft/platforms.go": "it puts the user's folder in the place of a temporary one",
	"internal/outcome/outcome.go":          "it takes its own code out of an error that is wrapped",
	"internal/program/log.go":              "it prints each line of an error by itself",
	"internal/contract/mistake.go":         "the JSON library has no type for a missing comma",
	"internal/systemd/offline.go":          "systemctl has no exit status for a unit that does not exist",
}

// Code branches on codes and types. Then wording can be improved, and nothing else changes.
func TestNothingBranchesOnWording(t *testing.T) {
	searches := regexp.MustCompile(`^strings\.(Contains|HasPrefix|HasSuffix|Cut|Split|Index|Fields|TrimPrefix|Replace)`)
	wording := regexp.MustCompile(`\.Error\(\)|\.(Reason|Pending|Detail)\b`)
	files := productFiles(t)
	unused := len(readsWording)
	for _, path := range files {
		name, _ := filepath.Rel(top, path)
		if strings.HasPrefix(name, "internal/reason/") {
			continue
		}
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		var found []string
		for node := range ast.Preorder(file) {
			call, is := node.(*ast.CallExpr)
			if is && searches.MatchString(types.ExprString(call.Fun)) && wording.MatchString(types.ExprString(call.Args[0])) {
				found = append(found, positions.Position(call.Pos()).String())
			}
		}
		switch {
		case len(found) > 0 && readsWording[name] != "":
			unused--
		case len(found) > 0:
			t.Errorf("use a code or a type, and not the wording: %s", strings.Join(found, ", "))
		}
	}
	if unused > 0 {
		t.Errorf("%d files of readsWording do not read any", unused)
	}
}
