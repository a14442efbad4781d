package cluster

import (
	"fmt"
	"os"
	"syscall"
	"testing"
)

// UseMemoryDisk puts the test's temporary directories, and so its nodes' data, on a file system in memory that other tests
// don't fill or empty meanwhile. It returns the free bytes, which are at least neededBytes and half of the capacity. The test
// must not be parallel, and must not have called TempDir yet.
func UseMemoryDisk(t *testing.T, neededBytes uint64) (freeBytes uint64) {
	t.Helper()
	const path = "/dev/shm"
	dir, err := os.Open(path)
	Need(t, path, err)
	t.Cleanup(func() { _ = dir.Close() })
	Must(t, syscall.Flock(int(dir.Fd()), syscall.LOCK_EX)) // Tests of other packages run in other processes.
	var disk syscall.Statfs_t
	err = syscall.Statfs(path, &disk)
	freeBytes = disk.Bavail * uint64(disk.Bsize)
	if err == nil && (freeBytes < neededBytes || disk.Bavail < disk.Blocks/2) {
		err = fmt.Errorf("it has only %d bytes free", freeBytes)
	}
	Need(t, path, err)
	t.Setenv("GOTMPDIR", path)
	return freeBytes
}
