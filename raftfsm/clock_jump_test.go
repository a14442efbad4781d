package raftfsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

var clockJumps = []time.Duration{48 * time.Hour, 10 * 365 * 24 * time.Hour}

// doAt applies a command whose proposer's clock shows timeMs.
func (m *machine) doAt(timeMs int64, c Command) {
	m.t.Helper()
	if err := m.propose(Proposal{Command: c, TimeMs: timeMs}).Err(); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) enrolAndRemove(timeMs int64, id string) {
	m.t.Helper()
	m.doAt(timeMs, &EnrollNode{NodeID: id, KeySHA256: sum(id), Roles: []atollpb.NodeRole{roleData}})
	m.doAt(timeMs, &RemoveNode{ID: id})
}

func TestP3ClockJumpGivesNoAccessBack(t *testing.T) {
	for _, jump := range clockJumps {
		m := newCluster(t)
		session, _ := parseGrant(m.signIn())
		m.doAt(2, &RevokePerson{Name: "ada"})
		m.enrolAndRemove(2, "removed")

		ahead := jump.Milliseconds()
		m.doAt(ahead, &RevokePerson{Name: "bob"})
		m.doAt(ahead, &BeginSession{ID: "other", Person: "eve", Subject: "3", ExpiresMs: ahead + 1})
		m.enrolAndRemove(ahead, "other")

		if m.State().CheckSignIn(SignInGrant{Person: "ada", IssuedMs: 1}) == nil {
			t.Errorf("after a jump of %v, a revoked person's token is valid", jump)
		}
		if m.State().CheckSignIn(session) == nil {
			t.Errorf("after a jump of %v, an ended session is valid", jump)
		}
		if m.State().NodeKey("removed") == nil {
			t.Errorf("after a jump of %v, a node's removal is forgotten", jump)
		}
	}
}

func TestP9RevocationsAreBounded(t *testing.T) {
	m := newCluster(t)
	for i := range revocationsMax {
		m.doAt(1, &RevokePerson{Name: fmt.Sprint(i)})
	}
	m.refused(CodePrecondition, &RevokePerson{Name: "early"})
	m.doAt(2*revocationLifeMs, &RevokePerson{Name: "late"})
	kept := m.State().Cluster().PersonRevocations
	if len(kept) != revocationsMax || kept[0].Names[0] != "1" {
		t.Errorf("%d revocations are kept, beginning with %v", len(kept), kept[0])
	}
	for issuedMs, want := range map[int64]bool{1: true, 2: false} {
		if m.State().MayHaveDroppedRevocation(issuedMs, 2*revocationLifeMs) != want {
			t.Errorf("a token of the time %d must be refused: %v", issuedMs, want)
		}
	}
}

func TestP9KeysOfRemovedNodesAreBounded(t *testing.T) {
	for format, want := range map[uint64]int{4: 1, 5: removedKeysKept} {
		m := newMachine(t)
		cluster := initCluster()
		cluster.FormatVersion = format
		m.do(cluster)
		m.enrolAndRemove(1, "oldest")
		for i := range removedKeysKept {
			m.enrolAndRemove(2, fmt.Sprint("n", i))
		}
		if m.State().NodeKey("oldest") == nil {
			t.Errorf("format %d: a key is forgotten while its certificate may be valid", format)
		}
		m.enrolAndRemove(2*removedMs, "newest")
		state := m.State()
		kept := len(slices.Collect(state.NodeKeys()))
		if kept != want || state.NodeKey("oldest") != nil || state.NodeKey("newest") == nil {
			t.Errorf("format %d: %d keys are kept, want the newest %d", format, kept, want)
		}
	}
}
