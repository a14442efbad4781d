package sizetest

import "testing"

func TestTiers(t *testing.T) {
	for _, c := range []struct {
		medium, long string
		quick        bool
		size         int
	}{{"", "", true, 1}, {"0", "0", true, 1}, {"1", "", false, 1}, {"", "1", false, 2}} {
		t.Setenv(mediumVariable, c.medium)
		t.Setenv(longVariable, c.long)
		if Quick(t) != c.quick || Pick(t, 1, 2) != c.size {
			t.Errorf("%+v: Quick is %t, and the size is %d", c, Quick(t), Pick(t, 1, 2))
		}
	}
}
