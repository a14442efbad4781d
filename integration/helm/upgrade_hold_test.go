package helm

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
)

func TestUpgradeHold(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{"upgradeHold: true": "true", "upgradeHold: false": "", "upgradeHold: null": ""} {
		o := append(render(t, "atoll", values), userObjects()...)
		for _, name := range []string{"atoll-meta", "atoll-group1"} {
			_, env := o.command(t, podOf(named[*appsv1.StatefulSet](t, o, name), 0))
			if got := env["ATOLL_UPGRADE_HOLD"]; got != want {
				t.Errorf("with %s, %s has %q", values, name, got)
			}
		}
	}
}
