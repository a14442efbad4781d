// Package trim decides how a transaction deletes the oldest rows of streams and time series.
//
// A trim is usually a side effect of a small write, but after an outage it may cover a whole value, and a transaction may have
// thousands of such writes. Deleting row by row would exceed the transaction's memory. A range deletion needs none, but slows down
// reads until it is compacted away, and the time to apply many of them grows quadratically. So all trims of a transaction share a budget
// for each method. Once both are spent, a trim whose result is optional is left to the key's next write.
package trim

const (
	// RowsMax is the most rows that one trim deletes one by one.
	RowsMax = 256
	// freeRows is the size of a trim that costs no more than the write that causes it.
	freeRows = 4

	// The budgets of a transaction. Optional trims leave most range deletions to the required ones.
	txRowsMax           = 16 << 10
	txOptionalRangesMax = 2 << 10
	txRangesMax         = 16 << 10
)

// Budget is what the trims of one transaction have used. The zero value is unused.
type Budget struct{ rows, ranges int }

// AllowsOptional reports whether a trim of that many rows should be done, although it could be postponed.
func (b *Budget) AllowsOptional(rows uint64) bool {
	return b.hasRows(rows) || b.ranges < txOptionalRangesMax
}

func (b *Budget) hasRows(rows uint64) bool {
	return rows <= freeRows || rows <= RowsMax && b.rows < txRowsMax
}

// Spend records a trim of that many rows, and reports whether it must use a range deletion.
func (b *Budget) Spend(rows uint64) (byRange bool) {
	switch {
	case b.hasRows(rows):
		b.rows += int(rows)
		return false
	case b.ranges < txRangesMax:
		b.ranges++
		return true
	}
	return rows > RowsMax
}

// Ranges returns the number of range deletions that the budget has covered. They don't count towards the transaction's own limit.
func (b *Budget) Ranges() int { return b.ranges }
