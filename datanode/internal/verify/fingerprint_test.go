package verify

import (
	"testing"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
)

// Each tolerance accepts what it names, and nothing beyond that.
func TestTolerance(t *testing.T) {
	expiring := func(ms int64) Fingerprint { return Fingerprint{Type: "string", ExpireMS: ms} }
	series := func(p timeseries.Policy) Fingerprint { return Fingerprint{Type: "series", Policy: p} }
	unreadable := Fingerprint{Unreadable: true}
	ints := Fingerprint{Type: "sortedint"}
	set := Fingerprint{Type: "set"}
	for name, c := range map[string]struct {
		want, got     Fingerprint
		tolerance     Tolerance
		without, with Kind
	}{
		"relative expiry":         {expiring(10_000), expiring(14_999), Tolerance{RelativeExpiries: true}, ExpiriesDiffer, ""},
		"distant relative expiry": {expiring(15_000), expiring(10_000), Tolerance{RelativeExpiries: true}, ExpiriesDiffer, ExpiriesDiffer},
		"rounded expiry":          {expiring(10_999), expiring(10_000), Tolerance{RoundedExpiries: true}, ExpiriesDiffer, ""},
		"another second":          {expiring(11_000), expiring(10_000), Tolerance{RoundedExpiries: true}, ExpiriesDiffer, ExpiriesDiffer},
		"expiry that isn't round": {expiring(10_000), expiring(10_001), Tolerance{RoundedExpiries: true}, ExpiriesDiffer, ExpiriesDiffer},
		"integers as set":         {ints, set, Tolerance{SortedIntsAsSet: true}, ValuesDiffer, ""},
		"set as integers":         {set, ints, Tolerance{SortedIntsAsSet: true}, ValuesDiffer, ValuesDiffer},
		"default policy":          {series(timeseries.NoPolicy), series(timeseries.Block), Tolerance{DefaultPolicy: true}, OptionsDiffer, ""},
		"lost policy":             {series(timeseries.Block), series(timeseries.NoPolicy), Tolerance{DefaultPolicy: true}, OptionsDiffer, OptionsDiffer},
		"unreadable and left out": {unreadable, Fingerprint{}, Tolerance{UnreadableLeftOut: true}, Unreadable, ""},
		"unreadable and present":  {unreadable, set, Tolerance{UnreadableLeftOut: true}, Unreadable, Unreadable},
		"unreadable twice":        {unreadable, unreadable, Tolerance{UnreadableLeftOut: true}, Unreadable, Unreadable},
		"unreadable copy":         {set, unreadable, Tolerance{UnreadableLeftOut: true}, ValuesDiffer, ValuesDiffer},
	} {
		for tolerance, want := range map[Tolerance]Kind{{}: c.without, c.tolerance: c.with} {
			if d, differs := Diff(c.want, c.got, tolerance); d.Kind != want || differs != (want != "") {
				t.Errorf("%s with %+v: %q, want %q", name, tolerance, d.Kind, want)
			}
		}
	}
}

// The kinds that an export may accept don't hide a different expiry.
func TestExpiryComesBeforeAcceptedKinds(t *testing.T) {
	d, _ := Diff(Fingerprint{Type: "t"}, Fingerprint{Type: "t", ExpireMS: 1, FieldExpiries: 1, Options: 1}, Tolerance{})
	if d.Kind != ExpiriesDiffer {
		t.Errorf("the difference is %q", d.Kind)
	}
}
