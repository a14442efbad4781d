package fence

// Deprecated: Use AddScanCost.
func (x *Index) Owe(rows int64) { x.AddScanCost(rows) }

// Deprecated: Use ResetScanCostIfSplitDue.
func (x *Index) Due() bool { return x.ResetScanCostIfSplitDue() }

// Deprecated: Use TargetBlockRows.
func (x *Index) Step() int64 { return x.TargetBlockRows() }

// Deprecated: Use RecordInsertOrDelete.
func (x *Index) Add(name []byte, came bool) { x.RecordInsertOrDelete(name, came) }

// Deprecated: Use RowCount.
func (x *Index) Rows() int64 { return x.RowCount() }
