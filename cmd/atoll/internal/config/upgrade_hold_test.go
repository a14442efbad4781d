package config

import (
	"strings"
	"testing"
)

func TestUpgradeHold(t *testing.T) {
	for value, want := range map[string]bool{"": false, "false": false, "true": true, "1": true, "true\r": true} {
		c, err := load(t, "", []string{"ATOLL_UPGRADE_HOLD=" + value})
		if err != nil {
			t.Fatalf("%q: %v", value, err)
		}
		if c.UpgradeHold != want || len(c.UnknownVars) > 0 {
			t.Errorf("%q gives %t, and the unknown variables %q", value, c.UpgradeHold, c.UnknownVars)
		}
	}
	_, err := load(t, "", []string{"ATOLL_UPGRADE_HOLD=0.3.0"})
	if err == nil || !strings.Contains(err.Error(), "ATOLL_UPGRADE_HOLD must be true or false") {
		t.Errorf("a doubtful value: %v", err)
	}
	_, err = load(t, "upgrade-hold: true\n", nil)
	if err == nil || !strings.Contains(err.Error(), "set ATOLL_UPGRADE_HOLD in the environment") {
		t.Errorf("a key in the file: %v", err)
	}
}
