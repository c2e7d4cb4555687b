package console

import (
	"fmt"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/ui/fleet"
)

func TestAComponentWithoutAReleaseIsListed(t *testing.T) {
	got := componentsOf(&fleet.Reading{}, map[contract.Component]contract.Channel{"helo": "stable"})
	if fmt.Sprint(got) != "[{helo [stable]}]" {
		t.Error(got)
	}
}
