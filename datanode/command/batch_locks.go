package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// buildTxOptions returns the options of the batch's store transaction, including the hashes of all keys to lock.
func (sc *scratch) buildTxOptions(parts []batchPart, handle StoreHandle) store.TxOptions {
	sc.hashes = sc.hashes[:0]
	r := store.TxOptions{Revision: handle.View().Revision(), Frees: true, Gathered: sc.crossConnection, Waits: sc.onWait, Memory: parts[0].session.MemoryAccount()}
	sc.admission = parts[0].session.place.admission // A copy, because AUTH in a transaction changes the session's.
	r.Work = sc.work
	r.Flush = parts[0].session.sharedFlush
	r.Admission = &sc.admission
	if sc.work == nil {
		sc.yielding.StartYielding(sc.ctx.ex.yield)
		r.Work = &sc.yielding
		r.Yields = true
	}
	for i := range parts {
		part := &parts[i]
		db := part.session.DB
		if part.isMulti {
			sc.hashes = part.appendWatchLocks(sc.hashes)
		}
		part.keys = 0
		for k := range part.plan {
			p, args := &part.plan[k], part.cmds[k].Args
			r.Bytes += len(part.cmds[k].Raw)
			if p.kind != kindData {
				db = part.dbAfter(p, db, args)
				continue
			}
			r.Write = r.Write || p.flags&family.FlagWrite != 0
			r.Script = r.Script || p.script != nil
			r.Exclusive = r.Exclusive || p.flags&family.FlagExclusive != 0 || part.session.request.exclusive
			r.Frees = r.Frees && !p.cmd.needsDiskSpace()
			sc.positions = p.cmd.Keys.Positions(args, sc.positions[:0])
			r.Walks = r.Walks || len(sc.positions) == 0
			part.keys += len(sc.positions)
			for _, at := range sc.positions {
				sc.hashes = append(sc.hashes, store.HashKey(db, args[at]))
			}
			if p.cmd.Other == nil {
				continue
			}
			if other, ok := p.cmd.Other(args); ok {
				for _, at := range sc.positions {
					sc.hashes = append(sc.hashes, store.HashKey(other, args[at]))
				}
			}
		}
	}
	if b := &parts[0].session.ns.shard.blocked; r.Write && !r.Exclusive && b.HasDestinations() {
		sc.hashes = b.AppendDestinationLocks(sc.hashes, sc.plannedKeys(parts))
	}
	r.Hashes = sc.hashes
	return r
}

// appendWatchLocks appends the hashes of the session's watched keys, which EXEC must lock too.
func (part *batchPart) appendWatchLocks(dst []uint64) []uint64 {
	return part.session.multi.watched.AppendHashes(dst)
}
