package index

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/store"
)

// Indexer is the store's hook for search indexes.
type Indexer struct {
	// HasRoom, if not nil, reports whether a namespace may grow. A backfill waits until it may.
	HasRoom func(*store.Namespace) bool
}

func (x Indexer) hasRoom(job *store.IndexJob) bool {
	return x.HasRoom == nil || x.HasRoom(job.Namespace())
}

// Maintain implements store.Indexer. Pending updates and the other work go on independently, so an error is returned only once
// neither makes progress.
func (x Indexer) Maintain(job *store.IndexJob) (store.Backlog, error) {
	pending, pendingErr := x.finishPending(job)
	other, otherErr := x.maintainIndexes(job)
	if otherErr != nil {
		other = store.Waiting
	}
	backlog := max(pending, other)
	if backlog >= store.Working {
		return backlog, nil
	}
	return backlog, cmp.Or(pendingErr, otherErr)
}

// maintainIndexes does one step each of deleting a dropped index, arranging vectors, and a backfill.
func (x Indexer) maintainIndexes(job *store.IndexJob) (backlog store.Backlog, err error) {
	var indexes catalog
	err = job.Run(nil, func(rows store.IndexRows) { indexes, backlog = catalogOf(rows), deleteDropped(rows.Snapshot()) })
	if err != nil || len(indexes) == 0 {
		return backlog, err
	}
	var next *batch
	err = job.Run(nil, func(rows store.IndexRows) {
		rows = rows.Snapshot()
		if backlog = max(backlog, maintainVectors(rows)); backlog == store.Behind {
			return
		}
		switch ix, progress := findBackfill(rows); {
		case ix == nil:
		case x.hasRoom(job):
			next = ix.listBatch(rows, progress, laterBatch())
		default:
			backlog = max(backlog, store.Waiting)
		}
	})
	if err != nil || next == nil {
		return backlog, err
	}
	run := func(rows store.IndexRows) {
		if slices.ContainsFunc(catalogOf(rows), next.index.sameDefinition) { // Otherwise the index was dropped or altered in the meantime.
			next.run(rows.Snapshot())
		}
	}
	err = job.Run(next.keys, run)
	if errors.Is(err, store.ErrTooLarge) {
		next.onlyMarks = true
		err = job.Run(next.keys, run)
	}
	return store.Working, err
}

func deleteDropped(rows store.IndexRows) store.Backlog {
	dropped := droppedIndexes(rows)
	for name := range dropped.Scan(nil, nil) {
		if rows.DeleteUnreachable(table.Name(table.Number(name))) {
			dropped.Delete(name, 0)
		}
		return store.Working
	}
	return store.Idle
}

// vectorStepBytes is the size of a transaction from which it maintains no further field.
const vectorStepBytes = 512 << 10

// maintainVectors does a step for the VECTOR fields. Their order is random, so that a busy field starves no other.
func maintainVectors(rows store.IndexRows) (backlog store.Backlog) {
	indexes, m := catalogOf(rows), writeMeter(rows)
	tx, _ := rows.Tx()
	for _, i := range rand.Perm(len(indexes)) {
		ix := indexes[i]
		for _, field := range rand.Perm(len(ix.Def.Fields)) {
			if ix.Def.Fields[field].Type != schema.Vector {
				continue
			}
			t, before := ix.table(rows, m), rows.Growth()
			f, vectors := ix.vectors(t, field)
			more, behind := f.Maintain(vectors)
			addStats(t, jobStripe, Stats{Bytes: int(rows.Growth() - before)})
			switch {
			case behind:
				return store.Behind
			case tx.SizeExceeds(vectorStepBytes):
				return store.Working
			case more:
				backlog = store.Working
			}
		}
	}
	return backlog
}

// findBackfill returns the newest index that is being built, or nil. A small, new index then doesn't wait for a large one.
func findBackfill(rows store.IndexRows) (*Index, Progress) {
	m := writeMeter(rows)
	for _, ix := range slices.Backward(catalogOf(rows)) {
		if p := readProgress(ix.table(rows, m)); p.Building {
			return ix, p
		}
	}
	return nil, Progress{}
}
