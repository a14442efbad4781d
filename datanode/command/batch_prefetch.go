package command

import (
	"iter"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	// prefetchKeysMin is how many keys a run has at least if naming them ahead is to pay.
	prefetchKeysMin = 4
	// prefetchKeysMax keys end a part of a run that is named at once; a share isn't divided. A run may have thousands, and the first ones would have left
	// the processor's nearest caches before their commands are called.
	prefetchKeysMax = 128
)

// prefetch tells the run's transaction which rows the first shares will ask for, and returns the number of these shares. The keys come first, since their rows say
// where members are. A wrong guess, as after a SELECT in a transaction, costs only time.
func (sc *scratch) prefetch(parts []batchPart) (n int) {
	if sc.ctx.Tx == nil || len(sc.hashes) < prefetchKeysMin {
		return len(parts)
	}
	for keys := 0; n < len(parts) && keys < prefetchKeysMax; n++ {
		keys += parts[n].keys
	}
	parts = parts[:n]
	tx, members := &sc.tx, false
	var last []byte // commands on one key often follow each other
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

// dataCall is a planned command on rows.
type dataCall struct {
	cmd  *command
	args [][]byte
}

// dataCalls yields a run's commands on rows, each with its session's database.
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
