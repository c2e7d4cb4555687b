package fleet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/token"
)

// A Person may use the console.
type Person struct {
	Name  contract.Label    `json:"name"`
	Role  contract.Role     `json:"role"`
	Only  []contract.Target `json:"only"`
	Since contract.Time     `json:"since"`
	Until contract.Time     `json:"until"`
	By    contract.Label    `json:"by"`

	ByProvider bool `json:"single_sign_on"` // they have signed in there, and have no token
}

// Targets returns Only as people type it.
func (p Person) Targets() string { return strings.Trim(fmt.Sprint(p.Only), "[]") }

// People returns whose tokens these are, by name.
func People(tokens map[contract.Digest]contract.Token) []Person {
	people := []Person{}
	for _, t := range tokens {
		people = append(people, Person{Name: t.Label, Role: t.Role, Only: append([]contract.Target{}, t.Only...),
			Since: t.At, Until: t.Until, By: t.By, ByProvider: token.ByProvider(t)})
	}
	slices.SortFunc(people, func(a, b Person) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), a.Since.Compare(b.Since.Time))
	})
	return people
}
