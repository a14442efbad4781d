package sentinel

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestNamesKeepsTheMostRecentWords(t *testing.T) {
	var n Names
	for _, name := range []string{"a", "b", "c", "d", "e", "f", "g", "h", "a", "i", "two words", strings.Repeat("x", nameBytesMax+1)} {
		n.Add([]byte(name))
	}
	if got := strings.Join(n.union([]string{"z", "c"}), ""); got != "acdefghiz" {
		t.Errorf("got %s", got)
	}
}

func TestEvents(t *testing.T) {
	old := &addresses{primary: "a:1", replicas: []string{"b:1", "c:1"}, down: []string{"c:1"}}
	for _, tt := range []struct {
		now  addresses
		want []event
	}{
		{*old, nil},
		{addresses{primary: "a:1", replicas: []string{"b:1", "c:1"}, down: []string{"b:1"}},
			[]event{{"+sdown", "slave b:1 b 1 @ m a 1"}, {"-sdown", "slave c:1 c 1 @ m a 1"}}},
		{addresses{primary: "b:1", replicas: []string{"a:1"}},
			[]event{{"+switch-master", "m a 1 b 1"}, {"+slave", "slave a:1 a 1 @ m b 1"}, {"+sdown", "slave c:1 c 1 @ m b 1"}}},
	} {
		if got := tt.now.eventsSince(old, "m"); !slices.Equal(got, tt.want) {
			t.Errorf("%+v: got %q, want %q", tt.now, got, tt.want)
		}
	}
}

func TestHostsInUseAreNeverForgotten(t *testing.T) {
	a := NewAnnouncer(Config[*bool]{NewHub: func() *bool { return new(bool) }, Unused: func(used *bool) bool { return !*used }})
	remote := func(i int) string { return fmt.Sprintf("host%d:1", i) }
	for i := range hostsMax {
		*a.AnonymousAudience(remote(i)).Hub = true
	}
	if first := a.AnonymousAudience(remote(hostsMax)); a.AnonymousAudience(remote(hostsMax)) == first || a.HostCount() != hostsMax {
		t.Fatalf("a host beyond the limit is remembered: there are %d", a.HostCount())
	}
	*a.AnonymousAudience(remote(0)).Hub = false
	if first := a.AnonymousAudience(remote(hostsMax)); a.AnonymousAudience(remote(hostsMax)) != first || !*a.AnonymousAudience(remote(1)).Hub {
		t.Error("the new host has not replaced the unused one")
	}
}

func TestObserve(t *testing.T) {
	primary, leaseless := Role{Primary: true}, Role{Primary: true, Leaseless: true}
	newPrimary := Role{Primary: true, Leaseless: true, Grace: 2 * time.Second}
	var d Disconnector
	for _, step := range []struct {
		second          int64
		role            Role
		cutOff, demoted bool
	}{
		{1, primary, false, false},
		{2, leaseless, false, false},
		{4, leaseless, false, false},
		{5, leaseless, true, false},
		{6, leaseless, false, false}, // It is reported once.
		{7, primary, false, false},
		{8, leaseless, false, false},
		{20, leaseless, false, false}, // The process was frozen.
		{21, Role{Loading: true}, false, false},
		{22, Role{}, false, true},
		{23, newPrimary, false, false},
		{25, newPrimary, false, false},
		{27, newPrimary, false, false},
		{28, newPrimary, true, false},
	} {
		if cutOff, demoted := d.DetectRoleLoss(time.Unix(step.second, 0), step.role); cutOff != step.cutOff || demoted != step.demoted {
			t.Errorf("at second %d: cut off %v, demoted %v", step.second, cutOff, demoted)
		}
	}
}
