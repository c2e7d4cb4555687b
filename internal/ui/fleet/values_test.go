package fleet

import (
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
)

func TestValuesOfABox(t *testing.T) {
	r := &Reading{declared: map[contract.Target]map[string]contract.Value{
		{Component: "hello", Channel: "stable"}: {"OLD": {}},
		{Component: "hello", Channel: "canary"}: {"KEY": {Secret: true}, "LATELY": {Secret: true}, "PORT": {}, "UNSET": {}},
	}}
	setup := contract.Setup{
		"": {"hello": "stable", "hello.KEY": "secret:" + strings.Repeat("a", 32), "hello.LATELY": "plain",
			"hello.PORT": "80", "SLUICE_RATE": "1"},
		"box-1": {"hello": "canary", "hello.PORT": "81"},
	}
	want := []Value{
		{Name: "hello.KEY", IsSet: true, Secret: true, Declared: true},
		{Name: "hello.LATELY", IsSet: true, Secret: true, Declared: true},
		{Name: "hello.PORT", Value: "81", IsSet: true, Own: true, Declared: true},
		{Name: "hello.UNSET", Declared: true},
		{Name: "SLUICE_RATE", Value: "1", IsSet: true},
	}
	if got := r.valuesOf(setup, "box-1"); !slices.Equal(got, want) {
		t.Errorf("%+v", got)
	}
}
