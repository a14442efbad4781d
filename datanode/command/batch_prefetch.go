package command

import (
	"iter"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	// prefetchKeysMin is the number of keys that a batch needs for prefetching to be worth its cost.
	prefetchKeysMin = 4
	// prefetchKeysMax is the number of keys after which one round of prefetching ends, at the next boundary between
	// parts. A batch may have thousands of keys. If all were prefetched at once, the first rows would leave the CPU's
	// nearest caches before their commands run.
	prefetchKeysMax = 128
)

// prefetch asks the transaction to load the rows of the leading parts into the CPU's caches, and returns the number of
// parts covered. Key rows come first, because they say where a collection's members are stored. A wrong guess, as after
// a SELECT inside MULTI, only costs time.
func (sc *scratch) prefetch(parts []batchPart) (n int) {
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
				tx.Expect(db, key)
				last = key
			}
		}
	}
	if tx.Gather(); !members {
		return n
	}
	for db, c := range dataCalls(tx, parts) {
		if sc.positions = c.cmd.Members.Positions(c.args, sc.positions[:0]); len(sc.positions) > 0 {
			datatype.ExpectMembers(tx, db, c.args[1], c.args, sc.positions)
		}
	}
	tx.Gather()
	return n
}

// dataCall is a data command with its arguments.
type dataCall struct {
	cmd  *command
	args [][]byte
}

// dataCalls yields the data commands of the parts, each with the database that its session has selected.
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
