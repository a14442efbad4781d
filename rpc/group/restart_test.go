package group

import (
	"errors"
	"testing"
)

func TestProcess(t *testing.T) {
	for name, tt := range map[string]struct {
		process  Process
		verified bool
	}{
		"just started":                      {Process{Joined: true, JoinEpoch: 5}, false},
		"followed a former primary":         {Process{Joined: true, JoinEpoch: 5, CaughtUp: 3}, false},
		"followed the primary of its start": {Process{Joined: true, JoinEpoch: 5, CaughtUp: 5}, true},
		"not joined, followed a former one": {Process{CaughtUp: 5}, false},
		"not joined, followed the last one": {Process{CaughtUp: 7}, true},
	} {
		if got := tt.process.IsVerified(7); got != tt.verified {
			t.Errorf("%s: verified is %v", name, got)
		}
	}
}

func TestDroppedAfter(t *testing.T) {
	r := Record{History: "h", Epochs: []EpochStart{{3, 5}, {9, 11}, {12, 21}}, UnverifiedEpoch: 9}
	for name, tt := range map[string]struct {
		own    Log
		shared uint64 // 0 if nothing was dropped.
	}{
		"a prefix":                {Log{"h", []EpochStart{{3, 5}}, 10}, 0},
		"a longer epoch":          {Log{"h", []EpochStart{{3, 5}}, 11}, 10},
		"a missing epoch":         {Log{"h", []EpochStart{{3, 5}, {6, 9}}, 9}, 8},
		"only a missing epoch":    {Log{"h", []EpochStart{{6, 40}}, 50}, 39},
		"a forgotten epoch":       {Log{"h", []EpochStart{{1, 1}}, 4}, 0},
		"an ordinary failover":    {Log{"h", []EpochStart{{3, 5}, {9, 11}}, 25}, 0},
		"after a forced failover": {Log{"g", []EpochStart{{3, 5}}, 11}, 0},
	} {
		shared, dropped := r.DroppedAfter(tt.own)
		if dropped != (tt.shared > 0) || dropped && shared != tt.shared {
			t.Errorf("%s: got %d, %v", name, shared, dropped)
		}
	}
}

func TestRebootedMemberIsNoCopy(t *testing.T) {
	primary, silent, rebooted := Member{Node: "a"}, Member{Node: "b"}, Member{Node: "c"}
	r := Record{Primary: primary, InSync: []Member{primary, silent, rebooted}, MinInSync: 2}
	r.Nodes = []Node{{Member: primary}, {Member: silent}, {Member: Member{Node: "c", Boot: "next"}}}
	if _, err := r.Apply(Change{Kind: Remove, Member: silent}, 1); !errors.Is(err, ErrFew) {
		t.Errorf("removing the only other member that is sure to have all entries gives %v", err)
	}
}
