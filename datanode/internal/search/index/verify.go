package index

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/document"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/store"
)

// Verify implements store.Catalog. It compares each index with what a rebuild would write, and holds one document in memory at a time.
func (c catalog) Verify(ctx context.Context, rows store.IndexRows) error {
	rows = rows.Snapshot()
	for _, ix := range c {
		v := verifier{Index: ix, rows: rows, table: ix.table(rows, &search.Meter{Check: ctx.Err})}
		if err := document.Catch(v.run); err != nil {
			return fmt.Errorf("index %q: %w", ix.Def.Name, err)
		}
	}
	return nil
}

type verifier struct {
	*Index
	rows     store.IndexRows
	table    table.Table
	document document.Document
	progress Progress

	want    Stats  // The sum of the receipts so far.
	vectors uint64 // The sum of a hash for each of their vectors.
}

func (v *verifier) run() error {
	tx, db := v.rows.Tx()
	v.progress = readProgress(v.table)
	pending := map[string]bool{}
	for key := range v.pendingKeys(v.rows, v.table.Meter) {
		pending[string(key)] = true
		v.countRows(key)
	}
	for key, row := range tx.Keys(db, store.KeyBounds{Expired: true}) {
		v.table.Meter.Spend(1)
		if v.Def.Covers(key) && !pending[string(key)] {
			due := tx.Expired(&row) || row.NextMS != 0 && row.NextMS <= tx.Now()
			if err := v.checkKey(key, due); err != nil {
				return fmt.Errorf("key %.100q: %w", key, err)
			}
		}
	}
	return errors.Join(v.checkTotals(), v.checkVectors())
}

// countRows adds a key's receipt to the sums, and returns it.
func (v *verifier) countRows(key []byte) receipt {
	stored, _ := readReceipt(v.table, key)
	v.want.add(stored.stats(), 1)
	for _, r := range stored.vectors {
		v.vectors += r.hash(stored.number)
	}
	return stored
}

// checkKey only counts the rows of a key that is due for the sweeper, because its indexed value can no longer be read.
func (v *verifier) checkKey(key []byte, due bool) error {
	stored := v.countRows(key)
	if stored.state == failed && stored.digest == failurePlan(key, errMemory).digest { // That depended on the node.
		return nil
	}
	pending := v.progress.Building && string(key) >= v.progress.cursor
	if due || stored.state == absent && (pending || v.Def.SkipInitialScan) {
		return nil
	}
	var p plan
	if v.document.Open(v.rows, v.table.Meter, key, v.Def) {
		p = v.withFields(stored.fields).plan(v.table.Meter, key, &v.document, new(receipt))
	}
	switch {
	case p.state != stored.state:
		return fmt.Errorf("its state is %d instead of %d", stored.state, p.state)
	case p.state < indexed:
		return nil
	case p.digest != stored.digest || p.textSize != stored.textSize || !slices.EqualFunc(p.vectors, stored.vectors, vectorReceipt.sameVectors):
		return errors.New("it is indexed with other values")
	}
	return errors.Join(v.checkRow(stored.rowName(), p.row),
		v.checkPostings(stored.number, stored.text, p.textPostings), v.checkPostings(stored.number, stored.values, p.valuePostings))
}

// withFields returns the index as it was with n fields, because FT.ALTER may skip its scan. With 0, it returns the current one.
func (ix *Index) withFields(n int) *Index {
	if n == 0 || n >= len(ix.Def.Fields) {
		return ix
	}
	earlier, def := *ix, *ix.Def
	earlier.Def, def.Fields = &def, def.Fields[:n]
	return &earlier
}

func (v *verifier) checkPostings(doc uint64, stored written, want []posting) error {
	if w := listPostings(v.table.Meter, want); w.count != stored.count || !bytes.Equal(w.list, stored.list) {
		return errors.New("its receipt lists other rows")
	}
	for _, p := range want {
		if err := v.checkRow(appendFixed(slices.Clip(p.name), doc), p.value); err != nil {
			return err
		}
	}
	return nil
}

func (v *verifier) checkRow(name, want []byte) error {
	if value, ok := v.table.Get(name); !ok || !bytes.Equal(value, want) {
		return fmt.Errorf("the row %.100q is missing or wrong", name)
	}
	return nil
}

// checkTotals finds surplus rows by counting.
func (v *verifier) checkTotals() error {
	rows := 0
	for name, value := range v.table.Scan(nil, nil) {
		d := decoder(name)
		kind := d.take(1)[0]
		if kind == rowStats || kind == rowBackfill {
			continue
		}
		if v.want.Bytes += len(v.prefix) + len(name) + len(value); kind != rowVector {
			rows++
		}
	}
	if want := 2*(v.want.Docs+v.want.Failures) + v.want.Postings; rows != want {
		return fmt.Errorf("it has %d rows, but its keys account for %d", rows, want)
	}
	if stored := readStats(v.table); stored != v.want {
		return fmt.Errorf("its totals are %+v instead of %+v", stored, v.want)
	}
	return nil
}

func (v *verifier) checkVectors() error {
	sum := uint64(0)
	for i := range v.Def.Fields {
		if v.Def.Fields[i].Type != schema.Vector {
			continue
		}
		f, t := v.Index.vectors(v.table, i)
		err := f.Verify(t, func(doc uint64, blobs [][]byte) {
			sum += vectorReceipt{field: i, digest: fieldValues{true, blobs}.digest()}.hash(doc)
		})
		if err != nil {
			return fieldError(&v.Def.Fields[i], err)
		}
	}
	if sum != v.vectors {
		return errors.New("its vectors differ from those of its keys")
	}
	return nil
}

func (r vectorReceipt) hash(doc uint64) uint64 {
	return combine(combine(doc, uint64(r.field)), r.digest)
}
