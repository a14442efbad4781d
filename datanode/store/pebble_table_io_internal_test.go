package store

import (
	"errors"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/datanode/store/internal/disk/compaction"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// fullFile fails every write.
type fullFile struct {
	vfs.File
	closes int
}

func (*fullFile) Write([]byte) (int, error) { return 0, syscall.ENOSPC }
func (*fullFile) Fd() uintptr               { return vfs.InvalidFd }

func (f *fullFile) Close() error {
	f.closes++
	return nil
}

// An open file keeps its disk space after it has been removed.
func TestFailedTableIsClosed(t *testing.T) {
	file := new(fullFile)
	fs := &logFirstFS{guard: new(compaction.Guard)}
	table := vfs.NewSyncingFile(fs.wrapTable(file, "000001.sst"), vfs.SyncingFileOptions{})
	if _, err := table.Write([]byte("buffered")); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(table.Sync(), table.Close()); !errors.Is(err, syscall.ENOSPC) || file.closes != 1 {
		t.Errorf("the error is %v, and the file was closed %d times", err, file.closes)
	}
}
