package index

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/internal/search/vector"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	// One call of finishPending ends after this many keys, or once its transactions have this size.
	pendingKeysMax  = 64
	pendingBytesMax = 256 << 10
	// smallDocumentBytes is the size up to which a pending document may replace larger index rows even beyond the quota. A
	// namespace that is full can then replace a large document by a small one.
	smallDocumentBytes = 4 << 10
	// staleDigest is the digest of a receipt that has lost some of its rows.
	staleDigest = math.MaxUint64
)

// errMemory is the failure of a pending document whose rows for one index don't fit into a transaction.
var errMemory = errors.New("indexing the document needs more memory than the node allows")

// errNoRoom discards a step whose rows have to wait for room on the disk or in the quota.
var errNoRoom = errors.New("no room for the document's index rows")

// finishPending does one step for each of a few marked keys.
func (x Indexer) finishPending(job *store.IndexJob) (backlog store.Backlog, err error) {
	var list []marker
	err = job.FindPending(func(rows store.IndexRows) bool {
		list = sampleMarkers(rows)
		return len(list) > 0
	})
	if err != nil {
		return backlog, err
	}
	size := 0
	for _, m := range list {
		step := pendingStep{marker: m, mode: updateAlways, hasRoom: func() bool { return !job.DiskFull() && x.hasRoom(job) }}
		err = job.Run([][]byte{m.key}, step.run)
		if errors.Is(err, store.ErrTooLarge) {
			step.mode = updateAsFailure
			err = job.Run([][]byte{m.key}, step.run)
		}
		switch {
		case errors.Is(err, errNoRoom), errors.Is(err, store.ErrDiskFull):
			backlog = max(backlog, store.Waiting)
		case err != nil:
			return backlog, err
		default:
			backlog = store.Working
		}
		size += step.size
		if size > pendingBytesMax {
			break
		}
	}
	return backlog, nil
}

// sampleMarkers begins at a random marker, so that keys that wait or fail don't hold up the others.
func sampleMarkers(rows store.IndexRows) (list []marker) {
	markers := markersOf(rows, writeMeter(rows))
	start, size := table.Name(rand.Uint64()), 0
	for _, bounds := range [...]struct{ from, to []byte }{{from: start}, {to: start}} {
		for _, value := range markers.Scan(bounds.from, bounds.to) {
			list = append(list, decodeMarker(bytes.Clone(value)))
			size += len(value)
			if len(list) == pendingKeysMax || size > pendingBytesMax {
				return list
			}
		}
	}
	return list
}

// pendingStep is one transaction for a marked key, in its first pending index. It either deletes some old rows, or completes the update.
type pendingStep struct {
	marker  marker
	mode    updateMode
	hasRoom func() bool

	size int // Of the transaction, in bytes.
}

func (s *pendingStep) run(rows store.IndexRows) {
	rows = rows.Snapshot()
	m, found := readMarker(rows, s.marker.key)
	if !found || m.stamp != s.marker.stamp { // The key was written in the meantime.
		return
	}
	indexes := catalogOf(rows)
	if i := slices.IndexFunc(indexes, m.isPendingIn); i >= 0 && s.advance(rows, indexes[i]) {
		m.indexes = slices.DeleteFunc(m.indexes, func(id uint64) bool { return id == indexes[i].ID })
	}
	if slices.ContainsFunc(indexes, m.isPendingIn) {
		m.write(rows)
	} else {
		m.delete(rows)
	}
	tx, _ := rows.Tx()
	s.size = tx.Size()
}

// advance reports whether the index is now up to date. A large document is indexed only after all its old rows are gone, so that
// it needs no more memory than in a backfill.
func (s *pendingStep) advance(rows store.IndexRows, ix *Index) (done bool) {
	key := s.marker.key
	tx, db := rows.Tx()
	row, exists := tx.Get(db, key)
	isDocument := exists && row.Type == ix.keyType()
	large := isDocument && len(row.Data)+int(row.Bytes) > smallDocumentBytes

	old, oldSize := readReceipt(ix.table(rows, writeMeter(rows)), key)
	removal := new(plan).cost(&old)
	if large && removal.rows > 0 || rows.Memory(removal.rows, removal.bytes) > rows.StepBytes() {
		ix.strip(rows, key, old, oldSize)
		return false
	}
	if large {
		s.requireRoom()
	}
	ix.update(rows, key, s.mode)
	stripped := old.digest == staleDigest // Earlier steps have freed room for a small document.
	if isDocument && !stripped && rows.Growth() > 0 {
		s.requireRoom()
	}
	return true
}

// requireRoom aborts the transaction with errNoRoom if the disk or the quota is full.
func (s *pendingStep) requireRoom() {
	if !s.hasRoom() {
		panic(store.Refusal{Err: errNoRoom})
	}
}

// strip deletes as many of a key's postings and vectors as fit into a step, and at least one. size is that of the receipt's row.
func (ix *Index) strip(rows store.IndexRows, key []byte, old receipt, size int) {
	t, before := ix.table(rows, writeMeter(rows)), rows.Growth()
	var spent cost
	hasBudget := func() bool { return rows.Memory(spent.rows, spent.bytes) <= rows.StepBytes() }
	rest := old
	var buffer []byte
	for _, w := range [...]*written{&rest.text, &rest.values} {
		d := decoder(w.list)
		for ; len(d) > 0 && hasBudget(); w.count-- {
			name, valueSize := d.string(), d.int()
			buffer = appendFixed(append(buffer[:0], name...), old.number)
			t.Delete(buffer, valueSize)
			spent.addPosting(len(name))
		}
		w.list = d
	}
	for ; len(rest.vectors) > 0 && hasBudget(); rest.vectors = rest.vectors[1:] {
		v := rest.vectors[0]
		f, vectors := ix.vectors(t, v.field)
		f.Remove(vectors, old.number, v.receipt)
		spent.addVectors(vector.Count(v.receipt), 0)
	}
	rest.digest = staleDigest
	rest.textDigest = staleDigest
	t.Replace(receiptName(key), rest.encode(), size)
	addStats(t, rows.Stripe(key), rest.statsSince(&old, rows.Growth()-before))
}
