package raftfsm

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const allKeysLRU = atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LRU

func TestEvictionNeedsAHardLimit(t *testing.T) {
	m := newCluster(t)
	plain := m.do(&CreateNamespace{Name: "plain", Limits: []SetLimit{{LimitBytes, 5, 0}, {LimitConnections, 0, 5}}}).NamespaceID
	cache := m.do(&CreateNamespace{Name: "cache", Eviction: allKeysLRU, Limits: []SetLimit{{LimitKeys, 0, 5}}}).NamespaceID
	for _, tt := range []struct {
		command     Command
		field, text string
	}{
		{&CreateNamespace{Name: "new", Eviction: allKeysLRU}, "eviction", "allkeys-lru needs a hard limit on bytes or keys"},
		{&CreateNamespace{Name: "new", Eviction: 8, Limits: []SetLimit{{LimitKeys, 0, 5}}}, "eviction", "policy 8 is unknown"},
		{&UpdateNamespace{ID: plain, SetEviction: true, Eviction: allKeysLRU}, "eviction", "needs a hard limit"},
		{&UpdateNamespace{ID: cache, SetEviction: true, Eviction: 8}, "eviction", "policy 8 is unknown"},
		{&UpdateNamespace{ID: cache, Limits: []SetLimit{{LimitKeys, 0, 0}}}, "limits", "needs a hard limit"},
		{&UpdateNamespace{ID: cache, Limits: []SetLimit{{LimitKeys, 5, 0}}}, "limits", "needs a hard limit"},
	} {
		if err := m.refused(CodeInvalid, tt.command); err.Field != tt.field || !strings.Contains(err.Message, tt.text) {
			t.Errorf("%+v: %q in the field %q", tt.command, err.Message, err.Field)
		}
	}

	m.do(&UpdateNamespace{ID: cache, Limits: []SetLimit{{LimitKeys, 0, 0}, {LimitBytes, 0, 5}}})
	if err := m.Restore(bytes.NewReader(dump(t, m.State()))); err != nil || m.State().Namespace(cache).Eviction != allKeysLRU {
		t.Fatalf("after a change of limits and a snapshot: %v, %v", m.State().Namespace(cache), err)
	}
	m.do(&UpdateNamespace{ID: cache, SetEviction: true, Limits: []SetLimit{{LimitBytes, 0, 0}}})
	if n := m.State().Namespace(cache); n.Eviction.Evicts() || n.Limits != nil {
		t.Errorf("after removing the policy with its limit: %v", n)
	}
}

// A data node of format version 2 would ignore the policy, and refuse the cache's writes at its limit.
func TestEvictionNeedsFormat3(t *testing.T) {
	m := clusterOf(t, 2)
	limits := []SetLimit{{LimitKeys, 0, 5}}
	id := m.do(&CreateNamespace{Name: "a", Limits: limits}).NamespaceID
	m.do(&UpdateNamespace{ID: id, IgnoreSelect: On})
	for _, c := range []Command{&CreateNamespace{Name: "b", Limits: limits, Eviction: allKeysLRU}, &UpdateNamespace{ID: id, SetEviction: true, Eviction: allKeysLRU}} {
		if _, err := m.Encode(Proposal{Command: c}); !errors.Is(err, &Error{Code: CodeUpgradePending}) || !strings.Contains(err.Error(), "needs cluster format version 3") {
			t.Errorf("%T: %v", c, err)
		}
	}
}
