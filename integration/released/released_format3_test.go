package released

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// What the data of a release has from format version 3 on.
const (
	cacheNamespace   = "cache" // evicts keys that have an expiry
	cacheKeysMax     = 100
	movedNamespace   = "moved" // has every type, and in a cluster was moved to the second group
	secondGroupNode  = "second"
	filterItemsAdded = 500 // makes a default Bloom filter scale twice
)

// fillFormat3Types writes JSON documents and Bloom filters, small and large.
func fillFormat3Types(do func(args ...any)) {
	do("JSON.SET", "document", "$", `{"text":"é\n","numbers":[1,-2.5,1e300],"nested":{"null":null,"gone":true}}`)
	do("JSON.DEL", "document", "$.nested.gone")
	do("JSON.SET", "large document", "$", `["`+strings.Repeat("a document in pieces ", 60_000)+`"]`)
	do("JSON.ARRAPPEND", "large document", "$", 1)
	do("EXPIREAT", "large document", farAway)
	do("BF.RESERVE", "large filter", 0.001, 100_000, "NONSCALING")
	for _, key := range []string{"filter", "large filter"} {
		do(append([]any{"BF.MADD", key}, filterItems(filterItemsAdded)...)...)
	}
}

// filterItems returns the numbers below count, as arguments of a command.
func filterItems(count int) (items []any) {
	for i := range count {
		items = append(items, i)
	}
	return items
}

// fillCache writes more keys than the cache may hold, so that some of them are evicted.
func fillCache(do func(args ...any)) {
	for i := range cacheKeysMax * 3 / 4 { // in each of two databases
		do("SET", fmt.Sprint("cached:", i), i, "EXAT", farAway)
	}
}

// addSecondGroup starts the only node of a second group, with the program of meta, and moves a namespace to that group.
func addSecondGroup(t *testing.T, meta *cluster.Process) *cluster.Process {
	t.Helper()
	meta.MustCLI("group", "create", "2")
	p := cluster.NewProcess(t, "data", "--node-id", secondGroupNode, "--join", meta.ClusterAddr, "--group", "2")
	p.Program, p.HTTPAddr, p.TokenDir = meta.Program, meta.HTTPAddr, meta.Dir
	p.Restart()
	move := []string{"ns", "move", movedNamespace, "--to", "2", "--force"} // The first group has more members.
	meta.RetryUntil("ready to move", func(context.Context) error {
		if _, stderr, err := meta.CLI(append(move, "--dry-run")...); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
	meta.MustCLI(move...)
	cluster.Must(t, p.Redis(secretOf(movedNamespace)).Set(t.Context(), "after", "the move", 0).Err())
	return p
}

// checkEviction fills the cache with keys that have no expiry. They only fit if every key that the release wrote is evicted.
func checkEviction(t *testing.T, r release, p *cluster.Process) {
	t.Helper()
	if r.format < 3 {
		return
	}
	c := p.Redis(secretOf(cacheNamespace))
	for i := range cacheKeysMax {
		if err := c.Set(t.Context(), fmt.Sprint("new:", i), i, 0).Err(); err != nil {
			t.Fatalf("write %d to the full cache: %v", i, err)
		}
	}
	if left, err := c.Keys(t.Context(), "cached:*").Result(); err != nil || len(left) > 0 {
		t.Errorf("the cache has not evicted %q: %v", left, err)
	}
}
