package index

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/document"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/store"
)

// An update makes the rows that an index has for one key agree with the key's value. It doesn't know which command has changed the
// key, or how, so one function serves for writes, deletions, expiry and the backfill, and calling it again changes nothing.
//
// It has two steps. The first computes the new rows and writes nothing, because any value may turn out to be invalid. As in Redis,
// the write then succeeds, and the whole document leaves the index. The second step compares the new rows with the key's receipt,
// and writes the difference. Digests in the receipt spare the work for the text and the vectors that haven't changed.
//
// Every row that an update changes belongs to its key or to its key's stripe, so the key's lock is enough.

// plan is the result of an update's first step.
type plan struct {
	receipt                            // Without the number, and without the lists of written rows.
	row                         []byte // The Record or the Failure.
	source                      source
	textPostings, valuePostings []posting
}

var documents = sync.Pool{New: func() any { return new(document.Document) }}

// writeMeter returns the meter for writing index rows. It has no time limit, because the size of a document is limited.
func writeMeter(rows store.IndexRows) *search.Meter {
	tx, _ := rows.Tx()
	return &search.Meter{Memory: tx, Check: func() error {
		rows.Yield()
		return nil
	}}
}

// roleChangeGrace is how long a transaction may go on indexing while a role change or the shutdown waits for it. The work for one
// document in one index is bounded, but a key may be in a thousand indexes.
const roleChangeGrace = time.Second

// updateMode selects a variant of Index.update.
type updateMode int

const (
	updateAlways    updateMode = iota
	updateNew                  // The key has no receipt.
	updateIfFits               // Nothing is written if the transaction has no room for the rows.
	updateAsFailure            // The document fails with errMemory.
)

func (ix *Index) update(rows store.IndexRows, key []byte, mode updateMode) (done bool) {
	rows.FreeReads()
	tx, _ := rows.Tx()
	if tx.ShouldEndSoon() && rows.Elapsed() > roleChangeGrace {
		panic(store.Refusal{Err: store.ErrQuiesced})
	}
	doc, working := documents.Get().(*document.Document), tx.WorkingBytes()
	defer func() {
		doc.Close()
		documents.Put(doc)
		tx.ReleaseWorking(tx.WorkingBytes() - working)
	}()
	t := ix.table(rows, writeMeter(rows))
	old, oldSize := receipt{}, store.NoRow
	if mode != updateNew {
		old, oldSize = readReceipt(t, key)
	}
	var p plan
	fits := rows.Fits
	switch {
	case !doc.Open(rows, t.Meter, key, ix.Def):
		fits = rows.FitsStep
	case mode == updateAsFailure:
		p = failurePlan(key, errMemory)
	default:
		p = ix.plan(t.Meter, key, doc, &old)
	}
	if p.digest == old.digest {
		return true
	}
	if mode == updateIfFits {
		if c := p.cost(&old); !fits(c.rows, c.bytes) {
			return false
		}
	}

	before := rows.Growth()
	if ix.write(t, &old, &p); p.state == absent {
		t.Delete(receiptName(key), oldSize)
	} else {
		t.Replace(receiptName(key), p.encode(), oldSize)
	}
	addStats(t, rows.Stripe(key), p.statsSince(&old, rows.Growth()-before))
	return true
}

// plan computes a document's rows, except for those that have the same digest in old.
func (ix *Index) plan(m *search.Meter, key []byte, doc *document.Document, old *receipt) (p plan) {
	err := jsondoc.Catch(func() (err error) {
		if !ix.passesFilter(m, key, doc) {
			return nil
		}
		if p.source, err = ix.extract(doc); err != nil {
			return err
		}
		if p.computeDigests(ix.Def); p.digest == old.digest {
			return nil
		}
		return ix.planRows(m, key, &p, old)
	})
	if err != nil {
		return failurePlan(key, err)
	}
	return p
}

func failurePlan(key []byte, err error) plan {
	row := appendString(appendString(nil, key), err.Error())
	return plan{receipt: receipt{state: failed, digest: xxh3.Hash(row)}, row: row}
}

func (p *plan) computeDigests(def *schema.Index) {
	language := xxh3.HashString(p.source.language)
	p.digest = combine(language, math.Float64bits(p.source.score))
	for i, field := range p.source.fields {
		digest := field.digest()
		p.digest = combine(p.digest, digest)
		switch f := &def.Fields[i]; {
		case len(field.values) == 0:
		case isIndexedText(f):
			p.textDigest = combine(combine(p.textDigest, language+uint64(i)), digest)
		case f.Type == schema.Vector:
			p.vectors = append(p.vectors, vectorReceipt{field: i, digest: digest})
		}
	}
}

func (ix *Index) planRows(m *search.Meter, key []byte, p *plan, old *receipt) (err error) {
	for _, v := range p.vectors {
		for _, blob := range p.source.fields[v.field].values {
			if err := ix.vectorField(v.field).Check(blob); err != nil {
				return fieldError(&ix.Def.Fields[v.field], err)
			}
		}
	}
	if p.valuePostings, err = ix.valuePostings(m, &p.source); err != nil {
		return err
	}
	if p.textDigest == old.textDigest {
		p.textSize = old.textSize
	} else if p.textPostings, p.textSize, err = ix.textPostings(m, &p.source); err != nil {
		return err
	}
	if p.state, p.row = indexed, ix.encodeRecord(key, &p.source, p.textSize); p.source.score != ix.Def.Score {
		p.state = scored
	}
	return nil
}

// write replaces the rows in old by those of p, and completes p's receipt.
func (ix *Index) write(t table.Table, old *receipt, p *plan) {
	p.number, p.fields, p.rowSize = old.number, len(ix.Def.Fields), len(p.row)
	if old.state >= indexed && p.state >= indexed {
		t.Replace(p.rowName(), p.row, old.rowSize)
	} else {
		if old.state != absent {
			t.Delete(old.rowName(), old.rowSize)
		}
		if p.state != absent {
			p.number = t.NewNumber()
			t.Insert(p.rowName(), p.row)
		}
	}
	doc := p.number
	if old.state >= indexed {
		doc = old.number
	}
	if p.text = old.text; p.textDigest != old.textDigest {
		p.text = old.text.replace(t, doc, p.textPostings)
	}
	p.values = old.values.replace(t, doc, p.valuePostings)
	ix.writeVectors(t, doc, old.vectors, p)
}

func (ix *Index) writeVectors(t table.Table, doc uint64, old []vectorReceipt, p *plan) {
	for _, v := range old {
		if !slices.ContainsFunc(p.vectors, v.sameVectors) {
			f, rows := ix.vectors(t, v.field)
			f.Remove(rows, doc, v.receipt)
		}
	}
	for i, v := range p.vectors {
		if same := slices.IndexFunc(old, v.sameVectors); same >= 0 {
			p.vectors[i] = old[same]
		} else {
			f, rows := ix.vectors(t, v.field)
			p.vectors[i].receipt = f.Add(rows, doc, p.source.fields[v.field].values)
		}
	}
}
