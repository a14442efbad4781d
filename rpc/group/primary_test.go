package group

import (
	"testing"
	"time"
)

// leading returns the state of the primary a, whose log ends at index 10. b has acknowledged all of it.
func leading(t *testing.T) Primary {
	t.Helper()
	p, ok := Begin(a, trio(), logOf(0, EpochStart{5, 1}), 0, Vote{}, Note{}, Given{})
	if !ok {
		t.Fatal("a may not lead")
	}
	return p.RecordLocalWrite(10, 8).RecordAck(b, 10, 9, time.Second)
}

func TestCommits(t *testing.T) {
	for _, tt := range []struct{ written, synced, durable, want uint64 }{
		{10, 4, 0, 10},
		{10, 4, 12, 10},
		{10, 4, 7, 6},
		{10, 4, 5, 4},
		{4, 4, 5, 4},
	} {
		if got := Commits(tt.written, tt.synced, tt.durable); got != tt.want {
			t.Errorf("written %d, fsynced %d, first durable entry %d: %d is committed, want %d", tt.written, tt.synced, tt.durable, got, tt.want)
		}
	}
}

func TestGuaranteedWrites(t *testing.T) {
	p := leading(t)
	if p.MayAcknowledge(1, false, 0) {
		t.Error("acknowledged without c")
	}
	p = p.RecordAck(c, 7, 6, time.Second)
	if !p.MayAcknowledge(7, false, 0) || p.MayAcknowledge(8, false, 0) {
		t.Error("`replicated` isn't what all have written")
	}
	if !p.MayAcknowledge(6, true, 0) || p.MayAcknowledge(7, true, 0) {
		t.Error("`durable` isn't what all have fsynced")
	}
	if late := p.RecordAck(c, 3, 3, 0); !late.MayAcknowledge(7, false, 0) {
		t.Error("a late answer takes back what a member has")
	}
	if !p.MarkUnresponsive(c).HasWriteQuorum() || p.MarkUnresponsive(c).MarkUnresponsive(b).HasWriteQuorum() {
		t.Error("writes aren't refused as soon as fewer than min_insync answer, or are before")
	}
}

func TestSilentMember(t *testing.T) {
	p := leading(t).RecordAck(c, 7, 6, time.Second)
	if _, _, ask := p.NextInSyncChange(); ask {
		t.Error("all are there, and the primary asks for a change")
	}
	next, change, ask := p.MarkUnresponsive(c).NextInSyncChange()
	if !ask || change.Kind != Remove || change.Revision != 8 || change.Member != c {
		t.Errorf("asks for %v", change)
	}
	if next.MayAcknowledge(10, false, 0) {
		t.Error("doesn't wait for c any more, whose removal isn't committed")
	}
	r, err := trio().Apply(change, 9)
	if err != nil {
		t.Fatal(err)
	}
	if next = next.UpdateRecord(r); !next.MayAcknowledge(10, false, 0) {
		t.Error("waits for c, whose removal is known")
	}
}

func TestLease(t *testing.T) {
	p := leading(t)
	if p.HoldsLease(time.Second) {
		t.Error("answers without c")
	}
	p = p.RecordAck(c, 7, 6, 2*time.Second)
	if !p.HoldsLease(3*time.Second) || p.HoldsLease(3250*time.Millisecond) {
		t.Error("the members' lease isn't three quarters of failover_after from the first question on")
	}
	if !p.RenewLease(2 * time.Second).HoldsLease(4 * time.Second) {
		t.Error("the metadata service's lease doesn't count")
	}
	alone := trio()
	alone.InSync, alone.MinInSync = []Member{a}, 1
	if p, _ := Begin(a, alone, Log{}, 0, Vote{}, Note{}, Given{}); !p.HoldsLease(time.Hour) {
		t.Error("a group of one stops")
	}
}

// A primary that was alone in the in-sync set, and was already serving, must not wait out an earlier lease after each power cut.
func TestOpensAfterAPowerCut(t *testing.T) {
	r := trio()
	r.InSync, r.MinInSync = []Member{a}, 1
	a2 := member("a", "2")
	r, err := r.Register(Node{Member: a2}, 9).Apply(Change{Kind: Lead, Revision: 9, Member: a2, Log: logOf(4, EpochStart{5, 1}), Ended: true}, 10)
	if err != nil {
		t.Fatal(err)
	}
	for _, settled := range []bool{true, false} {
		note := Note{Self: a, Epoch: 5, Settled: settled}
		p, ok := Begin(a2, r, logOf(4, EpochStart{5, 1}), 4, Vote{}, note, Began(time.Minute))
		if !ok || p.HoldsLease(time.Minute) != settled || !p.HoldsLease(time.Minute+r.FailoverAfter) {
			t.Errorf("had answered before the power cut: %v; opens at %v", settled, p.Opens)
		}
	}
}

// BenchmarkAcknowledge measures the primary's work for each acknowledgement from a member.
func BenchmarkAcknowledge(b *testing.B) {
	p, _ := Begin(a, trio(), Log{History: "h"}, 0, Vote{}, Note{}, Given{})
	p = p.RecordAck(c, 1, 1, 1)
	at := uint64(1)
	for b.Loop() {
		at++
		p = p.RecordLocalWrite(at, at).RecordAck(member("b", "1"), at, at, 1)
		if p.MayAcknowledge(at, false, 1) {
			b.Fatal("acknowledged without c")
		}
	}
}
