package hosttest

import (
	"io/fs"
	"os"

	"github.com/atolldb/atoll/internal/host/machine"
)

// WithInstantDisk is like Machine, but a simulated fsync takes no time. It is for a node that must make
// progress while the clock stands still, as it does when a goroutine spins, or waits for a mutex in a plain bubble.
func WithInstantDisk() machine.Machine {
	host := simulated.Load()
	if host == nil {
		return machine.Machine{}
	}
	return machine.Simulated(instantDisk{host.process})
}

type instantDisk struct{ machine.Host }

func (instantDisk) Access(_ machine.AccessKind, _ string, operation func() error) error {
	return operation()
}

func (instantDisk) OpenFile(name string, flag int, perm fs.FileMode) (machine.File, error) {
	f, err := os.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

type unsyncedFile struct{ *os.File }

func (unsyncedFile) Sync() error { return nil }
