package surface

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// A source is the product's packages, with their types.
type source []*packages.Package

// loadSource reads the product in a tree. If there is an edit, each file goes through it.
func loadSource(t *testing.T, tree string, edit *strings.Replacer) source {
	t.Helper()
	config := &packages.Config{
		Mode:       packages.LoadSyntax,
		Dir:        tree,
		Env:        append(os.Environ(), "CGO_ENABLED=0"),
		BuildFlags: []string{"-trimpath"}, // as the Makefile, so that nothing is compiled again
		ParseFile: func(files *token.FileSet, name string, text []byte) (*ast.File, error) {
			if edit != nil {
				text = []byte(edit.Replace(string(text)))
			}
			return parser.ParseFile(files, name, text, parser.SkipObjectResolution)
		},
	}
	all, err := packages.Load(config, "./cmd/...", "./internal/...")
	must(t, err)
	if len(all) == 0 || packages.PrintErrors(all) > 0 {
		t.Fatalf("the source in %s can't be read", tree)
	}
	// What reads the first format has copies of its documents, which must not stand in for today's.
	return slices.DeleteFunc(all, func(p *packages.Package) bool { return strings.Contains(p.PkgPath, "/migrate") })
}

// inspect visits each node of type N.
func inspect[N ast.Node](s source, visit func(*packages.Package, N)) {
	for _, p := range s {
		for _, file := range p.Syntax {
			for node := range ast.Preorder(file) {
				if n, is := node.(N); is {
					visit(p, n)
				}
			}
		}
	}
}

// stringOf returns the value of a constant string.
func stringOf(p *packages.Package, e ast.Expr) (string, bool) {
	if value := p.TypesInfo.Types[e].Value; value != nil && value.Kind() == constant.String {
		return constant.StringVal(value), true
	}
	return "", false
}

// constantStrings returns each constant string of the source once.
func (s source) constantStrings() []string {
	all := map[string]bool{}
	inspect(s, func(p *packages.Package, e ast.Expr) {
		if text, ok := stringOf(p, e); ok {
			all[text] = true
		}
	})
	return sortedKeys(all)
}

// recognizes reports whether a set has each word of an entry of the catalog, except those with a !, which it lacks.
func recognizes[V any](entry string, set map[string]V) bool {
	for word := range strings.FieldsSeq(entry) {
		word, absent := strings.CutPrefix(word, "!")
		if _, present := set[word]; present == absent {
			return false
		}
	}
	return true
}

// constantGroups returns the values of string constants: one set for each named type, and one for the others of each
// declaration.
func (s source) constantGroups() []map[string]bool {
	groups := map[any]map[string]bool{}
	inspect(s, func(p *packages.Package, declaration *ast.GenDecl) {
		for node := range ast.Preorder(declaration) {
			name, _ := node.(*ast.Ident)
			c, isConstant := p.TypesInfo.Defs[name].(*types.Const)
			if !isConstant || c.Val().Kind() != constant.String {
				continue
			}
			var key any = declaration
			if named, is := types.Unalias(c.Type()).(*types.Named); is {
				key = named
			}
			if groups[key] == nil {
				groups[key] = map[string]bool{}
			}
			groups[key][constant.StringVal(c.Val())] = true
		}
	})
	var all []map[string]bool
	for _, group := range groups {
		all = append(all, group)
	}
	return all
}

// literalGroups returns the constant strings of each literal: the keys of a map, or the elements of a slice.
func (s source) literalGroups() []map[string]bool {
	var all []map[string]bool
	inspect(s, func(p *packages.Package, literal *ast.CompositeLit) {
		group := map[string]bool{}
		for _, element := range literal.Elts {
			if pair, is := element.(*ast.KeyValueExpr); is {
				element = pair.Key
			}
			if text, ok := stringOf(p, element); ok {
				group[text] = true
			}
		}
		all = append(all, group)
	})
	return all
}

// listWords lists the vocabularies. Where constants have one, they count, and not a table that may have only some.
func (s source) listWords(t *testing.T, l listing) {
	constants := s.constantGroups()
	literals := s.literalGroups()
	for name, entry := range vocabularies {
		var found []map[string]bool
		for alternative := range strings.SplitSeq(entry, "|") {
			others := func(group map[string]bool) bool { return !recognizes(alternative, group) }
			for _, groups := range [][]map[string]bool{constants, literals} {
				if len(found) == 0 {
					found = slices.DeleteFunc(slices.Clone(groups), others)
				}
			}
		}
		if len(found) > 1 {
			t.Errorf("catalog.go: %q does not tell the words of %s from others: %v", entry, name, found)
		}
		for _, group := range found {
			for word := range group {
				l.add("word %s %s", name, word)
			}
		}
	}
}
