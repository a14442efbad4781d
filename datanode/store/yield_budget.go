package store

import (
	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

const (
	// yieldBudgetBytes is the size of the rows that a scan processes between two calls of Options.Yield. Reading that
	// much from sstables takes about 100 µs.
	yieldBudgetBytes = 64 << 10
	// rowCostBytes is the fixed cost of processing a row, expressed as an equivalent number of bytes.
	rowCostBytes = 128
)

// yieldBudget makes a long scan yield the CPU at regular intervals. It counts bytes as well as rows, because a thousand
// large rows can take milliseconds.
type yieldBudget struct {
	yield func()
	bytes int
}

// countRowAndYield counts a row whose key and value total size bytes, and yields if the budget is used up. It reports whether it
// yielded.
func (s *yieldBudget) countRowAndYield(size int) (yielded bool) {
	s.bytes += rowCostBytes + size
	if s.bytes < yieldBudgetBytes {
		return false
	}
	s.bytes = 0
	s.yield()
	return true
}

// Yield lets other clients' commands run. Long work calls it regularly. After a client's first call, background work no longer
// waits long for the namespace's locks. A request that has a budget of work is interrupted instead.
func Yield(tx *Tx) {
	tx.opts.Work.RequireUnlimited()
	if !tx.opts.background {
		tx.ns.hasLongWork.Store(true)
	}
	tx.opts.beforeWait()
	tx.yieldUntimed()
}

// WorkBudget returns TxOptions.Work, for work that the store doesn't see.
func WorkBudget(tx *Tx) *work.Budget { return tx.opts.Work }
