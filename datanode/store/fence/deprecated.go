package fence

// Deprecated: Use AddScanCost.
func (x *Index) Owe(rows int64) { x.AddScanCost(rows) }

// Deprecated: Use ShouldSplit.
func (x *Index) Due() bool { return x.ShouldSplit() }

// Deprecated: Use BlockRows.
func (x *Index) Step() int64 { return x.BlockRows() }
