package raftfsm

import (
	"errors"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	local   = atollpb.Durability_DURABILITY_LOCAL
	written = atollpb.Durability_DURABILITY_REPLICATED
	durable = atollpb.Durability_DURABILITY_DURABLE
)

// The replicated and durable levels need the group's failover configuration. Without it, there is no in-sync set for a write to wait for.
func TestGuaranteesNeedARecord(t *testing.T) {
	m := newCluster(t)
	a := m.do(&CreateNamespace{Name: "a"}).NamespaceID
	all := []Command{
		&CreateNamespace{Name: "b", Durability: written}, &UpdateNamespace{ID: a, Durability: durable}, &UpdateCluster{DefaultDurability: written},
	}
	for _, c := range all {
		m.refused(CodePrecondition, c)
	}
	m.do(registers("n1", "1"))
	for _, c := range all {
		m.do(c)
	}
	if n := m.State().Namespace(a); n.Durability != durable {
		t.Errorf("it is %v", n)
	}
	old := clusterOf(t, 1)
	for _, c := range append(all, &CreateNamespace{Name: "b", IgnoreSelect: true}, &UpdateNamespace{ID: a, IgnoreSelect: On}) {
		if _, err := old.Encode(Proposal{Command: c}); !errors.Is(err, &Error{Code: CodeUpgradePending}) {
			t.Errorf("%T in a cluster of format version 1: %v", c, err)
		}
	}
}

// The cluster's default durability applies to namespaces that are created without one.
func TestDefaultDurability(t *testing.T) {
	m := newCluster(t)
	made := func(name string, d atollpb.Durability) atollpb.Durability {
		id := m.do(&CreateNamespace{Name: name, Durability: d}).NamespaceID
		return m.State().Namespace(id).Durability
	}
	if d := made("a", 0); d != atollpb.Durability_DURABILITY_ASYNC {
		t.Errorf("at first it is %v", d)
	}
	m.do(&UpdateCluster{DefaultDurability: local})
	m.do(&UpdateCluster{RequireToken: On})
	if one, other := made("b", 0), made("c", atollpb.Durability_DURABILITY_ASYNC); one != local || other != atollpb.Durability_DURABILITY_ASYNC {
		t.Errorf("they are %v without one, and %v with async", one, other)
	}
	m.refused(CodeInvalid, &UpdateCluster{DefaultDurability: 5})
}
