package raftfsm

import "github.com/atolldb/atoll/rpc/atollpb"

// WrittenBackMax limits the namespaces in one RecordWrittenBack, so that all their fields fit in one audit record.
const WrittenBackMax = 12

// WrittenBack counts the keys of one namespace that an operator recovered after a failover had lost them.
type WrittenBack struct {
	NamespaceID uint64
	Keys        uint64
}

// RecordWrittenBack records in the audit log that an operator has written lost writes back to the primary. Lost writes
// are data that only one data node had after a failover. The command changes nothing else.
type RecordWrittenBack struct {
	NodeID     string // the node that held the lost writes
	Namespaces []WrittenBack
}

func (c *RecordWrittenBack) fields(f *fields) {
	f.str(&c.NodeID)
	list(f, &c.Namespaces, func(n *WrittenBack) {
		f.u64(&n.NamespaceID)
		f.u64(&n.Keys)
	})
}

func (c *RecordWrittenBack) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if err := validateID("node_id", c.NodeID); err != nil {
		return Result{}, err
	}
	if len(c.Namespaces) == 0 || len(c.Namespaces) > WrittenBackMax {
		return Result{}, refuse(CodeInvalid, "namespaces", "namespaces takes 1 to %d", WrittenBackMax)
	}
	for _, n := range c.Namespaces {
		t.note("namespace", number(n.NamespaceID), nil, &atollpb.WrittenBack{Count: n.Keys, NodeId: c.NodeID})
	}
	return t.done(), nil
}
