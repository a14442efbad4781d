package store_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/store/storetest"
)

// sizelessDisk answers statfs with zeros.
type sizelessDisk struct{ vfs.FS }

func (sizelessDisk) GetDiskUsage(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{}, nil }

func TestDiskWithoutSizeIsNotFull(t *testing.T) {
	o := storetest.Options(t, sizelessDisk{vfs.NewMem()}, "data")
	o.ReserveBytes = 1 << 20
	s := storetest.OpenReplica(t, o)
	if s.CheckSpace(); s.DiskFull() {
		t.Error("the disk counts as full")
	}
}
