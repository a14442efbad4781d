package control

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A restarted node takes several reports to list its namespaces. Until then, a missing namespace is not an empty one.
func TestSizeIsUnknownAfterARestart(t *testing.T) {
	l := newUsageLeader(t)
	l.report("n1", true)
	id := l.do(&raftfsm.CreateNamespace{Name: "a"})
	n := l.node.State().Namespace(id)
	if size := l.sizeOf(n, "n1"); size == nil || size.Keys != 0 {
		t.Errorf("a new namespace has the size %v", size)
	}
	l.report("n1", false, &atollpb.NamespaceUse{NamespaceId: id, Keys: 7})
	for time.Now().UnixMilli() <= n.CreatedMs { // The restart must be in a later millisecond.
		l.report("n1", false)
	}
	l.report("n1", true)
	if size := l.sizeOf(n, "n1"); size != nil {
		t.Errorf("after a restart, a namespace of 7 keys has the size %v", size)
	}
}
