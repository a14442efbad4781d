package storetest

import "testing"

// Deprecated: Use BlockReads.
func (d *SlowDisk) Hold(tb testing.TB) (release func()) { return d.BlockReads(tb) }
