package command

import (
	"iter"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	// prefetchKeysMin is the number of keys that a batch needs for prefetching to be worth its cost.
	prefetchKeysMin = 4
	// prefetchKeysMax limits the keys in one round of prefetching. A session's commands are never split, so a round may
	// exceed the limit. If a batch's thousands of keys were prefetched at once, the first rows would be evicted from
	// the CPU's caches before their commands run.
	prefetchKeysMax = 128
)

// prefetchIntoCPUCache loads the rows that the next commands will need into the CPU's caches. Each element of parts holds one
// session's commands, and n is the number of elements covered. Each key's main row is loaded first, because it says
// where a collection's members are stored. Prefetching a wrong row only costs time.
func (sc *scratch) prefetchIntoCPUCache(parts []batchPart) (n int) {
	if sc.ctx.Tx == nil || len(sc.hashes) < prefetchKeysMin {
		return len(parts)
	}
	for keys := 0; n < len(parts) && keys < prefetchKeysMax; n++ {
		keys += parts[n].keys
	}
	parts = parts[:n]
	tx, members := &sc.tx, false
	var last []byte // Consecutive commands often use the same key.
	for db, c := range dataCalls(tx, parts) {
		members = members || c.cmd.Members.First > 0
		sc.positions = c.cmd.Keys.Positions(c.args, sc.positions[:0])
		for _, at := range sc.positions {
			if key := c.args[at]; string(key) != string(last) {
				tx.QueuePrefetch(db, key)
				last = key
			}
		}
	}
	tx.Prefetch()
	if !members {
		return n
	}
	for db, c := range dataCalls(tx, parts) {
		sc.positions = c.cmd.Members.Positions(c.args, sc.positions[:0])
		if len(sc.positions) > 0 {
			datatype.ExpectMembers(tx, db, c.args[1], c.args, sc.positions)
		}
	}
	tx.Prefetch()
	return n
}

// prefetchSmallGroups prefetches for the groups that have too few keys to do that themselves, as most have if there are many tenants.
// It takes each command's first argument for its key.
func (b *Batcher) prefetchSmallGroups() {
	for i := range b.groups {
		g := &b.groups[i]
		for k := 0; k < len(g.parts) && g.ns != nil && g.commands < prefetchKeysMin; k++ {
			part := &g.parts[k]
			for n := range part.plan {
				if p, args := &part.plan[n], part.cmds[n].Args; p.kind == kindData && p.script == nil && len(args) > 1 {
					b.prefetch.Add(g.ns, part.session.DB, args[1])
				}
			}
		}
	}
	b.prefetch.Run()
}

// dataCall is a command that uses the store, with its arguments.
type dataCall struct {
	cmd  *command
	args [][]byte
}

// dataCalls yields a batch's commands that use the store, each with the database that its session has selected.
func dataCalls(tx *store.Tx, parts []batchPart) iter.Seq2[store.DB, dataCall] {
	return func(yield func(store.DB, dataCall) bool) {
		for i := range parts {
			part := &parts[i]
			db := tx.DB(part.session.DB)
			for k := range part.plan {
				if p := &part.plan[k]; p.kind == kindData && !yield(db, dataCall{p.cmd, part.cmds[k].Args}) {
					return
				}
			}
		}
	}
}
