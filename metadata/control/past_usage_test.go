package control

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A restarted node takes several reports to list its namespaces. Until then, a missing namespace is not an empty one.
func TestSizeIsUnknownAfterARestart(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newUsageLeader(t)
		l.report("n1", true)
		id := l.do(&raftfsm.CreateNamespace{Name: "a"})
		n := l.node.State().Namespace(id)
		if size := l.reportedNamespaceSize(n, "n1"); size == nil || size.Keys != 0 {
			t.Errorf("a new namespace has the size %v", size)
		}
		l.report("n1", false, &atollpb.NamespaceUse{NamespaceId: id, Keys: 7})
		time.Sleep(time.Millisecond) // The restart must be in a later millisecond.
		l.report("n1", false)
		l.report("n1", true)
		if size := l.reportedNamespaceSize(n, "n1"); size != nil {
			t.Errorf("after a restart, a namespace of 7 keys has the size %v", size)
		}
	})
}

// Commands count on every node, but only the primary of the owning group knows the size.
func TestPastUsageTakesTheSizeFromTheOwner(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newUsageLeader(t)
		l.register("replica", 1)
		l.do(&raftfsm.CreateGroup{ID: 2})
		l.register("other-primary", 2)
		id := l.do(&raftfsm.CreateNamespace{Name: "a", Group: 1})
		for i, node := range []string{"n1", "n1", "replica", "other-primary"} {
			l.report(node, false, &atollpb.NamespaceUse{NamespaceId: id, Keys: uint64(1 + i), Activity: &atollpb.NamespaceActivity{Commands: 10}})
		}
		l.report("n1", false) // A new step may have begun, which has no point until the primary reports.
		var commands, keys uint64
		for _, p := range l.localPastUsage(id) {
			commands, keys = commands+p.Activity.Commands, p.Keys
		}
		if commands != 40 || keys != 2 {
			t.Errorf("%d commands and %d keys, want 40 and 2", commands, keys)
		}
	})
}
