package token

import (
	"errors"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
)

func TestEachAddressHasItsOwnName(t *testing.T) {
	if name := AddressName("ann.lee@example.com"); name != "ann.lee.at.example.com" {
		t.Error(name)
	}
	long := strings.Repeat("a", 60)
	hashed := strings.Replace(string(AddressName("a_b@example.com")), atSign, "@", 1)
	owners := map[contract.Label]string{}
	for _, address := range []string{"a.at.b@example.com", "a@b.at.example.com", "a.at@example.com", "a@at.example.com",
		"a_b@example.com", "a+b@example.com", "axb@example.com", hashed, "-a@example.com", "ä@example.com",
		long + "1@example.com", long + "2@example.com", long + "@" + long + ".example.com"} {
		name := AddressName(address)
		if _, err := contract.Parse[contract.Label](string(name)); err != nil || !IsAddressName(name) || owners[name] != "" {
			t.Errorf("%s is %s, like %q: %v", address, name, owners[name], err)
		}
		owners[name] = address
	}
}

func TestRenew(t *testing.T) {
	s, err := store.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	on := func(day int, role contract.Role, by contract.Label) contract.Token {
		return contract.Token{Label: "ann", Role: role, By: by, At: contract.At(start.AddDate(0, 0, day)),
			Until: contract.At(start.AddDate(0, 0, day+40))}
	}
	first, err := MakeFor(t.Context(), s, on(0, contract.RoleBuild, "bob"))
	if err != nil {
		t.Fatal(err)
	}
	renew := func(whose contract.Token, want error, entries int) contract.Tokens {
		t.Helper()
		made, err := Renew(t.Context(), s, whose)
		all, _, _ := Read(t.Context(), s, "")
		if !errors.Is(err, want) || len(all.Tokens) != entries || (all.Tokens[Hash(made)].By == "bob") != (want == nil) {
			t.Fatalf("%v: %+v", err, all.Tokens)
		}
		return all
	}
	renew(on(1, contract.RoleOwner, "ann"), ErrOtherRole, 1)
	renew(on(40, contract.RoleBuild, "ann"), ErrOtherRole, 1) // too late
	if all := renew(on(39, contract.RoleBuild, "ann"), nil, 2); all.Tokens[Hash(first)].Label == "" {
		t.Error("the old token is gone")
	}
	renew(on(69, contract.RoleBuild, "ann"), nil, 3)
	for entries := 3; entries <= maxOwn; entries++ { // by now the first has ended long ago
		renew(on(71, contract.RoleBuild, "ann"), nil, entries)
	}
	renew(on(71, contract.RoleBuild, "ann"), ErrTooMany, maxOwn)
	if _, err := Revoke(t.Context(), s, "ann"); err != nil {
		t.Fatal(err)
	}
	renew(on(71, contract.RoleBuild, "ann"), ErrOtherRole, 0)
}
