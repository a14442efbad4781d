package replication

import (
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// TestFencing checks how the primary answers a follower, given the follower's position and the highest epoch that it has seen.
func TestFencing(t *testing.T) {
	src := sourceState{log: group.Log{History: "h", Epochs: []group.EpochStart{{Epoch: 10, Index: 1}, {Epoch: 20, Index: 101}}, Last: 200}, epoch: 20, first: 50}
	for _, c := range []struct {
		name                        string
		history                     string
		seen, epoch, index, applied uint64
		want                        atollpb.FollowAction
		cut                         uint64
		diverged                    bool
	}{
		{"a higher epoch", "h", 21, 20, 200, 200, atollpb.FollowAction_FOLLOW_ACTION_REFUSE, 0, false},
		{"empty", "", 0, 0, 0, 0, atollpb.FollowAction_FOLLOW_ACTION_SNAPSHOT, 0, false},
		{"level", "h", 20, 20, 200, 200, atollpb.FollowAction_FOLLOW_ACTION_CONTINUE, 0, false},
		{"behind", "h", 10, 10, 60, 60, atollpb.FollowAction_FOLLOW_ACTION_CONTINUE, 0, false},
		{"at the end of its epoch", "h", 10, 10, 100, 100, atollpb.FollowAction_FOLLOW_ACTION_CONTINUE, 0, false},
		{"written beyond it", "h", 10, 10, 105, 100, atollpb.FollowAction_FOLLOW_ACTION_CUT, 100, false},
		{"shown beyond it", "h", 10, 10, 105, 101, atollpb.FollowAction_FOLLOW_ACTION_SNAPSHOT, 0, true},
		{"before the log", "h", 10, 10, 48, 48, atollpb.FollowAction_FOLLOW_ACTION_SNAPSHOT, 0, false},
		{"just at the log", "h", 10, 10, 49, 49, atollpb.FollowAction_FOLLOW_ACTION_CONTINUE, 0, false},
		{"an unknown epoch", "h", 15, 15, 90, 90, atollpb.FollowAction_FOLLOW_ACTION_SNAPSHOT, 0, true},
		{"another history", "g", 10, 10, 60, 60, atollpb.FollowAction_FOLLOW_ACTION_SNAPSHOT, 0, true},
	} {
		d := decide(src, &atollpb.SinkHello{Epoch: c.seen, AppliedIndex: c.applied, Written: &atollpb.Position{HistoryId: c.history, Epoch: c.epoch, Index: c.index}})
		if d.Action != c.want || d.CutIndex != c.cut || d.Diverged != c.diverged {
			t.Errorf("%s: %v", c.name, d)
		}
	}
}

// If both nodes know the checksum of the last common entry, it decides whether their logs match. Followers of earlier
// releases don't send it.
func TestSameEntries(t *testing.T) {
	x, y := new(uint32(1)), new(uint32(2))
	src := sourceState{log: group.Log{History: "h", Epochs: []group.EpochStart{{Epoch: 10, Index: 1}, {Epoch: 20, Index: 101}}, Last: 200}, epoch: 20, first: 50}
	const (
		goOn, cut, sync = atollpb.FollowAction_FOLLOW_ACTION_CONTINUE, atollpb.FollowAction_FOLLOW_ACTION_CUT, atollpb.FollowAction_FOLLOW_ACTION_SNAPSHOT
	)
	for _, c := range []struct {
		name                       string
		epoch, index, applied      uint64
		written, shown             *uint32 // The follower's checksums of its last written and last applied entry.
		sourceWritten, sourceShown *uint32
		want                       atollpb.FollowAction
		cut                        uint64
		diverged, unproven         bool
	}{
		{"the same", 20, 150, 150, x, x, x, x, goOn, 0, false, false},
		{"another", 20, 150, 150, x, x, y, y, sync, 0, true, false},
		{"another of an epoch before", 10, 90, 90, x, x, y, y, sync, 0, true, false},
		{"the follower doesn't say", 20, 150, 150, nil, nil, y, y, goOn, 0, false, false},
		{"the source doesn't know", 20, 150, 150, x, x, nil, nil, goOn, 0, false, false},
		{"another that wasn't shown", 20, 150, 140, x, y, y, y, cut, 140, false, false},
		{"another, shown before", 20, 150, 140, x, x, y, y, sync, 0, true, false},
		{"another, and it isn't known what was shown", 20, 150, 40, x, x, y, nil, sync, 0, true, false},
		{"beyond the epoch", 10, 105, 95, x, x, y, x, cut, 95, false, false},
		{"beyond the epoch, and another before", 10, 105, 95, x, x, y, y, sync, 0, true, false},
		{"beyond the log, which is another", 20, 205, 195, x, x, nil, y, sync, 0, true, false},
		{"below the log", 10, 40, 40, x, x, nil, nil, sync, 0, false, true},
		{"below the log, taken from this process", 10, 30, 30, x, x, nil, nil, sync, 0, false, false},
	} {
		s := src
		s.written, s.applied, s.acked = c.sourceWritten, c.sourceShown, 30
		d := decide(s, &atollpb.SinkHello{
			Epoch: c.epoch, AppliedIndex: c.applied, WrittenSum: c.written, AppliedSum: c.shown,
			Written: &atollpb.Position{HistoryId: "h", Epoch: c.epoch, Index: c.index},
		})
		if d.Action != c.want || d.CutIndex != c.cut || d.Diverged != c.diverged || d.Unproven != c.unproven {
			t.Errorf("%s: %v", c.name, d)
		}
	}
}
