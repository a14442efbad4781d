package resp

import (
	"slices"
	"testing"
)

// An iteration serves each namespace up to its cost limit, takes the longest-waiting connections first, and skips none
// forever.
func TestFairShare(t *testing.T) {
	l := &loop{tenants: make(map[uint64]*loopTenant)}
	conns := func(namespace uint64, n, cost int) []*conn {
		tenant := &loopTenant{namespace: namespace, conns: n}
		l.tenants[namespace] = tenant
		list := make([]*conn, n)
		for i := range list {
			list[i] = &conn{tenant: tenant, cost: cost}
		}
		return list
	}
	ration := func(claimed []*conn) []*conn {
		w := &worker{claimed: claimed}
		l.schedule(w)
		l.releaseNamespaces(w)
		return w.claimed
	}
	loud := conns(1, 100, iterationCost/10)
	if got := ration(slices.Clone(loud)); !slices.Equal(got, loud) || len(l.requeued) > 0 {
		t.Errorf("%d connections of the only namespace are served, %d wait", len(got), len(l.requeued))
	}
	quiet := conns(2, 2, connCost)
	most := 11 // the number of connections that start before the cost limit is reached
	claimed := slices.Concat(loud, quiet)
	for turn := 0; len(claimed) > 0; turn++ {
		got := ration(claimed)
		want := loud[turn*most : min((turn+1)*most, len(loud))]
		if turn == 0 {
			want = append(slices.Clone(want), quiet...)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("turn %d serves %d connections, want %d", turn, len(got), len(want))
		}
		claimed, l.requeued = l.requeued, nil
	}
}

// A second worker serves only other namespaces. The connections that it skips are served after the first worker's
// iteration.
func TestOneWorkerPerNamespace(t *testing.T) {
	busy, other := &loopTenant{namespace: 1}, &loopTenant{namespace: 2}
	l := &loop{tenants: map[uint64]*loopTenant{1: busy, 2: other}}
	late, quiet := &conn{tenant: busy}, &conn{tenant: other}
	first, second := &worker{claimed: []*conn{{tenant: busy}}}, &worker{claimed: []*conn{late, quiet}}
	l.schedule(first)
	l.schedule(second)
	if !slices.Equal(second.claimed, []*conn{quiet}) || l.releaseNamespaces(second) || len(l.requeued) > 0 {
		t.Fatalf("the second worker serves %d connections, and %d are due", len(second.claimed), len(l.requeued))
	}
	if !l.releaseNamespaces(first) || !slices.Equal(l.requeued, []*conn{late}) {
		t.Fatalf("after the first turn %d connections are due", len(l.requeued))
	}
	second.claimed, l.requeued = l.requeued, nil
	if l.schedule(second); !slices.Equal(second.claimed, []*conn{late}) {
		t.Errorf("the next turn serves %d connections", len(second.claimed))
	}
}

func TestHeavyConnectionsOfRivalsTakeTurns(t *testing.T) {
	large, small := &loopTenant{namespace: 1}, &loopTenant{namespace: 2}
	l := &loop{tenants: map[uint64]*loopTenant{1: large, 2: small}}
	serve := func(ready ...*conn) []*conn {
		w := &worker{claimed: ready}
		l.schedule(w)
		l.releaseNamespaces(w)
		return w.claimed
	}
	first, second := &conn{tenant: large, heavy: true}, &conn{tenant: large, heavy: true}
	light, rival := &conn{tenant: large}, &conn{tenant: small, heavy: true}
	if got := serve(first, second, &conn{tenant: small}); len(got) != 3 {
		t.Errorf("beside a light neighbour, %d of 3 connections are served", len(got))
	}
	serve(rival)
	if got := serve(first, second, light, rival); !slices.Equal(got, []*conn{rival, first, light}) {
		t.Errorf("beside a rival, %d connections are served, or not the rival's first", len(got))
	}
	if !slices.Equal(l.requeued, []*conn{second}) {
		t.Errorf("%d connections wait, want 1", len(l.requeued))
	}
	for range rivalryIterations {
		serve(first)
	}
	if got := serve(first, second); len(got) != 2 {
		t.Errorf("after the rival has left, %d of 2 connections are served", len(got))
	}
}
