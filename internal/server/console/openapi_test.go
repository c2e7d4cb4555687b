package console

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// The document has each route of the API with its role, and no other. test/hand holds it against the answers.
func TestOpenAPIHasTheRoutes(t *testing.T) {
	document, err := openapi3.NewLoader().LoadFromData(openAPI)
	if err != nil {
		t.Fatal(err)
	}
	if err := document.Validate(t.Context()); err != nil {
		t.Fatal(err)
	}
	documented := map[string]*openapi3.Operation{}
	for path, item := range document.Paths.Map() {
		for method, operation := range item.Operations() {
			documented[method+" "+path] = operation
		}
	}
	for _, route := range routes {
		if !strings.Contains(route.pattern, " "+apiPrefix) {
			continue
		}
		operation := documented[route.pattern]
		delete(documented, route.pattern)
		if operation == nil {
			t.Errorf("openapi.json lacks %s", route.pattern)
			continue
		}
		role, _ := operation.Extensions["x-role"].(string)
		public := operation.Security != nil && len(*operation.Security) == 0
		if role != string(route.least) || public != (route.least == "") || route.page {
			t.Errorf("%s is for %q, and openapi.json says %q (without a token: %t)", route.pattern, route.least, role, public)
		}
	}
	if len(documented) > 0 {
		t.Errorf("there is no route for %q", slices.Sorted(maps.Keys(documented)))
	}
}
