package surface

import (
	"cmp"
	"go/ast"
	"go/constant"
	"go/types"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// A member is a place in a JSON value.
type member struct {
	kinds    []string // of JSON: string, number, boolean, array, object, null
	optional bool
	since    string // the schema version that added it; none for the first
}

// A shape has the members of a JSON object by their path, such as .boxes[].label. A * stands for the keys of a map.
type shape map[string]member

// A shapeFinder finds the JSON objects of a source.
type shapeFinder struct {
	source
	shapes map[string]shape // by where they are declared
	nested map[string]bool  // those that are part of another
	open   []types.Type     // the structs that describe is in: one may contain itself
}

// listJSON lists documents and outputs, and the schema versions that the build reads.
func (s source) listJSON(t *testing.T, l listing) {
	f := &shapeFinder{source: s, shapes: map[string]shape{}, nested: map[string]bool{}}
	inspect(s, f.findStruct)
	inspect(s, f.findMapLiteral)
	inspect(s, func(p *packages.Package, loop *ast.RangeStmt) { // such a literal is a table, and is not written
		delete(f.shapes, p.Fset.Position(loop.X.Pos()).String())
	})
	known := maps.Clone(f.nested)
	recognize := func(name, entry string) (found shape) {
		for _, place := range sortedKeys(f.shapes) {
			if !recognizes(entry, f.shapes[place]) {
				continue
			}
			if found != nil && !reflect.DeepEqual(found, f.shapes[place]) {
				t.Errorf("catalog.go: %q does not tell %s from other JSON, at %s", entry, name, place)
			}
			found = f.shapes[place]
			known[place] = true
		}
		return found
	}
	for _, d := range documents {
		for path, m := range recognize(d.name, d.has) {
			for _, kind := range m.kinds {
				l.add("document %s %s %s%s", d.name, path, kind, m.rule(path))
			}
		}
	}
	for name, entry := range outputs {
		for path, m := range recognize(name, entry) {
			for _, kind := range m.kinds {
				l.add("output %s: %s %s", name, path, kind)
			}
			if isNamed(path) && !m.optional {
				l.add("output %s: %s always", name, path)
			}
		}
	}
	for name, entry := range inputs {
		recognize(name, entry)
	}
	for _, place := range sortedKeys(f.shapes) {
		if !known[place] {
			t.Errorf("%s: no entry of test/surface/catalog.go recognizes this JSON", place)
		}
	}
	inspect(s, func(p *packages.Package, literal *ast.CompositeLit) { listSchemas(l, p, literal) })
}

// isNamed tells a member of an object from the elements of an array or a map.
func isNamed(path string) bool {
	return !strings.HasSuffix(path, "[]") && !strings.HasSuffix(path, "*")
}

// rule says what a strict decoder demands of a member.
func (m member) rule(path string) string {
	switch {
	case !isNamed(path):
		return ""
	case !m.optional:
		return " required"
	case m.since != "":
		return " optional since " + m.since
	}
	return " optional"
}

// findStruct notes a struct with JSON tags.
func (f *shapeFinder) findStruct(p *packages.Package, node *ast.StructType) {
	declared, _ := p.TypesInfo.TypeOf(node).(*types.Struct)
	for i := range declared.NumFields() {
		if _, tagged := reflect.StructTag(declared.Tag(i)).Lookup("json"); tagged {
			found := shape{}
			f.describeFields(found, "", declared)
			f.shapes[f.place(declared)] = found
			return
		}
	}
}

// place returns where a struct with fields is declared.
func (f *shapeFinder) place(s *types.Struct) string {
	return f.source[0].Fset.Position(s.Field(0).Pos()).String()
}

// findMapLiteral notes a literal of map[string]any, which is how a verb puts its output together.
func (f *shapeFinder) findMapLiteral(p *packages.Package, literal *ast.CompositeLit) {
	m, isMap := p.TypesInfo.TypeOf(literal).Underlying().(*types.Map)
	if !isMap || len(literal.Elts) == 0 || types.Unalias(m.Elem()).String() != "any" {
		return
	}
	if strings.HasSuffix(p.TypesInfo.TypeOf(literal).String(), "template.FuncMap") {
		return
	}
	found := shape{}
	for _, element := range literal.Elts {
		pair := element.(*ast.KeyValueExpr)
		name, ok := stringOf(p, pair.Key)
		if !ok {
			return
		}
		f.describeAlternatives(found, "."+name, concreteTypes(p, pair.Value))
	}
	f.shapes[p.Fset.Position(literal.Pos()).String()] = found
}

// describeAlternatives describes a member that has one of several types. What only some of them have is optional.
func (f *shapeFinder) describeAlternatives(into shape, path string, alternatives []types.Type) {
	count := map[string]int{}
	for _, alternative := range alternatives {
		one := shape{}
		f.describe(one, path, member{}, alternative)
		for inner, m := range one {
			count[inner]++
			m.kinds = append(m.kinds, into[inner].kinds...)
			m.optional = m.optional || into[inner].optional
			into[inner] = m
		}
	}
	for inner, n := range count {
		if n < len(alternatives) {
			into[inner] = member{kinds: into[inner].kinds, optional: true}
		}
	}
}

// concreteTypes returns the type of an expression. Of a variable of an interface type it returns those assigned to it.
func concreteTypes(p *packages.Package, e ast.Expr) []types.Type {
	variable, isVariable := e.(*ast.Ident)
	if !isVariable || !types.IsInterface(p.TypesInfo.TypeOf(e)) {
		return []types.Type{p.TypesInfo.TypeOf(e)}
	}
	var assigned []types.Type
	inspect(source{p}, func(_ *packages.Package, assignment *ast.AssignStmt) {
		for i, left := range assignment.Lhs {
			name, _ := left.(*ast.Ident)
			if p.TypesInfo.Uses[name] == p.TypesInfo.Uses[variable] && len(assignment.Lhs) == len(assignment.Rhs) {
				assigned = append(assigned, p.TypesInfo.TypeOf(assignment.Rhs[i]))
			}
		}
	})
	return assigned
}

// describe adds a member of a type to a shape, with all that is in it.
func (f *shapeFinder) describe(into shape, path string, m member, of types.Type) {
	is := func(kind string) {
		m.kinds = append(into[path].kinds, kind)
		into[path] = m
	}
	if own := method(of, "MarshalJSONTo"); own != nil {
		f.describeMarshaler(into, path, m, own, is)
		return
	}
	if method(of, "MarshalText") != nil {
		is("string")
		return
	}
	switch u := of.Underlying().(type) {
	case *types.Pointer:
		if !m.optional {
			is("null")
		}
		f.describe(into, path, m, u.Elem())
	case *types.Basic:
		is(basicKind(u))
	case *types.Map:
		is("object")
		f.describe(into, path+".*", member{}, u.Elem())
	case interface{ Elem() types.Type }: // a slice or an array
		if types.Identical(u.Elem(), types.Typ[types.Byte]) {
			is("string")
			return
		}
		is("array")
		f.describe(into, path+"[]", member{}, u.Elem())
	case *types.Struct:
		is("object")
		f.describeNested(into, path, u)
	default:
		is("any")
	}
}

func basicKind(b *types.Basic) string {
	switch {
	case b.Info()&types.IsString != 0:
		return "string"
	case b.Info()&types.IsBoolean != 0:
		return "boolean"
	}
	return "number"
}

func method(of types.Type, name string) *types.Func {
	found, _, _ := types.LookupFieldOrMethod(of, true, nil, name)
	function, _ := found.(*types.Func)
	return function
}

// describeMarshaler describes a type that writes itself, by what its method hands to the JSON library.
func (f *shapeFinder) describeMarshaler(into shape, path string, m member, own *types.Func, is func(kind string)) {
	inspect(f.source, func(p *packages.Package, declaration *ast.FuncDecl) {
		if p.TypesInfo.Defs[declaration.Name] != own {
			return
		}
		for node := range ast.Preorder(declaration) {
			call, isCall := node.(*ast.CallExpr)
			if !isCall {
				continue
			}
			switch text := types.ExprString(call); {
			case strings.HasPrefix(text, "json.MarshalEncode("):
				f.describe(into, path, m, p.TypesInfo.TypeOf(call.Args[1]))
			case strings.HasPrefix(text, "jsontext.Bool("):
				is("boolean")
			case strings.HasSuffix(text, "(jsontext.BeginObject)"):
				is("object")
			}
		}
	})
	if _, described := into[path]; !described {
		is("any")
	}
}

func (f *shapeFinder) describeNested(into shape, path string, s *types.Struct) {
	if s.NumFields() > 0 && !slices.Contains(f.open, types.Type(s)) {
		f.nested[f.place(s)] = true
		f.describeFields(into, path, s)
	}
}

func (f *shapeFinder) describeFields(into shape, path string, s *types.Struct) {
	f.open = append(f.open, s)
	defer func() { f.open = f.open[:len(f.open)-1] }()
	for i := range s.NumFields() {
		field := s.Field(i)
		tag := reflect.StructTag(s.Tag(i))
		name, options, _ := strings.Cut(tag.Get("json"), ",")
		embedded, isStruct := field.Type().Underlying().(*types.Struct)
		switch {
		case field.Embedded() && isStruct && name == "":
			f.describeNested(into, path, embedded)
		case field.Exported() && name != "-":
			m := member{optional: strings.Contains(options, "omit"), since: tag.Get("since")}
			f.describe(into, path+"."+cmp.Or(name, field.Name()), m, field.Type())
		}
	}
}

// listSchemas lists each version that a build reads, if the literal is the table of the highest ones: for each ladder a
// list of {major, minor}.
func listSchemas(l listing, p *packages.Package, literal *ast.CompositeLit) {
	numbers := map[string][]int64{}
	for _, element := range literal.Elts {
		pair, isPair := element.(*ast.KeyValueExpr)
		if !isPair {
			return
		}
		ladder, _ := stringOf(p, pair.Key)
		for node := range ast.Preorder(pair.Value) {
			if number, is := node.(*ast.BasicLit); is && p.TypesInfo.Types[number].Value.Kind() == constant.Int {
				n, _ := constant.Int64Val(p.TypesInfo.Types[number].Value)
				numbers[ladder] = append(numbers[ladder], n)
			}
		}
	}
	if !recognizes("envelope pointer manifest heartbeat", numbers) {
		return
	}
	for ladder, all := range numbers {
		for highest := range slices.Chunk(all, 2) {
			for minor := range highest[1] + 1 {
				l.add("schema %s %d.%d", ladder, highest[0], minor)
			}
		}
	}
}
