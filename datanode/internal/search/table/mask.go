package table

import (
	"bytes"
	"iter"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/storage/liverows"
)

const (
	// A range is copied if it has at least hiddenMin hidden rows, and at most visibleSurplus more visible rows than hidden ones.
	hiddenMin, visibleSurplus = 32, 16
	rangeBytesMax             = 4 << 20
	rangeOverheadBytes        = 256
)

// Mask hides rows from scans, such as those of expired documents. The zero value hides nothing.
//
// Like tombstones, hidden rows may lie between all others, so seeking past them wouldn't help. A scan copies the visible rows of a
// range that has mostly hidden ones, and later scans read the copy.
type Mask struct {
	Hides   func(name, value []byte) bool
	Copy    *VisibleRows         // May be nil.
	Reserve func(bytes int) bool // Reports whether Copy may grow by that much.
}

// VisibleRows is the copied ranges. All scans that share it must see the same rows, and hide the same. It is safe for concurrent use.
type VisibleRows struct {
	mu   sync.Mutex
	rows liverows.Map
}

func (v *VisibleRows) snapshot() liverows.Map {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.rows.Copy()
}

// ScanVisible is like Scan, without the rows that the mask hides. The table must have a prefix.
func (t Table) ScanVisible(from, to []byte, mask Mask) iter.Seq2[[]byte, []byte] {
	if mask.Hides == nil {
		return t.Scan(from, to)
	}
	return func(yield func(name, value []byte) bool) {
		var copied liverows.Map
		if mask.Copy != nil {
			copied = mask.Copy.snapshot()
		}
		yieldName := func(fullName, value []byte) bool {
			t.Meter.Spend(1 + len(value)/bytesPerStep)
			return yield(fullName[len(t.prefix):], value)
		}
		scanStored := func(span liverows.Range) bool { return t.scanAndCopy(span, mask, yieldName) }
		copied.Scan(t.span(from, to), t.reversed, scanStored, yieldName)
	}
}

// scanAndCopy yields the visible rows of a range that the copy lacks, with their full names. It returns false if yield has.
func (t Table) scanAndCopy(span liverows.Range, mask Mask, yield func(fullName, value []byte) bool) bool {
	t.Meter.Spend(seekSteps)
	c := copier{table: t, mask: mask, span: span, active: mask.Copy != nil}
	for name, value := range t.rows.Scan(span.From, span.To) {
		if mask.Hides(name[len(t.prefix):], value) {
			t.Meter.Spend(1 + len(value)/bytesPerStep)
			c.addHidden(name, span)
			continue
		}
		c.addVisible(name, value)
		if !yield(name, value) {
			c.finishAtLastRow()
			return false
		}
	}
	c.finish()
	return true
}

// copier collects the visible rows of one range after another, in the direction of a scan.
type copier struct {
	table Table
	mask  Mask

	active        bool           // A range has begun.
	span          liverows.Range // From its beginning to the end of the scan.
	rows          []liverows.Row
	hidden, bytes int
	charged       int // The bytes of the largest range so far.
}

func successor(name []byte) []byte { return append(bytes.Clone(name), 0) }

func (c *copier) addHidden(name []byte, scan liverows.Range) {
	c.hidden++
	if c.active || c.mask.Copy == nil {
		return
	}
	c.active = true
	c.span = scan
	if c.table.reversed {
		c.span.To = successor(name)
	} else {
		c.span.From = bytes.Clone(name)
	}
}

func (c *copier) addVisible(name, value []byte) {
	if !c.active {
		return
	}
	c.bytes += liverows.Row{Key: name, Value: value}.Bytes()
	if c.bytes > c.charged {
		c.table.Meter.ChargeWorking(c.bytes - c.charged)
		c.charged = c.bytes
	}
	c.rows = append(c.rows, liverows.NewRow(name, value))
	if len(c.rows) > c.hidden+visibleSurplus || c.bytes > rangeBytesMax {
		c.finishAtLastRow()
	}
}

func (c *copier) finishAtLastRow() {
	if !c.active {
		return
	}
	if last := c.rows[len(c.rows)-1].Key; c.table.reversed {
		c.span.From = last
	} else {
		c.span.To = successor(last)
	}
	c.finish()
}

func (c *copier) finish() {
	if c.active && c.hidden >= hiddenMin {
		c.save()
	}
	*c = copier{table: c.table, mask: c.mask, charged: c.charged}
}

// save adds the range to the copy, unless another scan has added a part of it meanwhile.
func (c *copier) save() {
	if c.table.reversed {
		slices.Reverse(c.rows)
	}
	v := c.mask.Copy
	v.mu.Lock()
	defer v.mu.Unlock()
	_, _, overlaps := v.rows.Next(c.span, false)
	if !overlaps && c.mask.Reserve(c.bytes+len(c.span.From)+len(c.span.To)+rangeOverheadBytes) {
		v.rows.Cover(c.span, c.rows)
	}
}
