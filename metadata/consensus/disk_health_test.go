package consensus

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// badEntryLog is a log with one entry whose read hangs or fails.
type badEntryLog struct {
	raft.LogStore
	index uint64
	read  func() error
}

func (l badEntryLog) GetLog(index uint64, _ *raft.Log) error {
	if index == l.index {
		return l.read()
	}
	return nil
}

// One operation can hang while the probes succeed.
func TestHangingOperationIsAFault(t *testing.T) {
	t.Parallel()
	for name, operation := range map[string]func(*disk, *diskHealth, func() error) error{
		"append": func(d *disk, _ *diskHealth, _ func() error) error { return d.StoreLog(&raft.Log{}) },
		"vote":   func(d *disk, _ *diskHealth, _ func() error) error { return d.Set([]byte("k"), nil) },
		"read": func(_ *disk, h *diskHealth, hang func() error) error {
			return monitoredLog{badEntryLog{read: hang}, h}.GetLog(0, nil)
		},
		"snapshot": func(_ *disk, h *diskHealth, hang func() error) error {
			return libraryPath{operations: &h.operations}.access(appends, hang)
		},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			health := &diskHealth{limit: defaultStallMax}
			go health.operations.Run(t.Context(), health.recordTick)
			thawed := make(chan struct{})
			d, fatal := diskOf(t, &badStore{hang: thawed})
			d.operations = &health.operations
			done := make(chan error)
			go func() { done <- operation(d, health, func() error { <-thawed; return nil }) }()
			time.Sleep(defaultStallMax - time.Second)
			if health.fault() != nil || !health.isSuspect() {
				t.Errorf("%s: before the limit, the fault is %v, and suspect is %t", name, health.fault(), health.isSuspect())
			}
			time.Sleep(time.Minute)
			if health.fault() == nil {
				t.Errorf("%s: no fault", name)
			}
			close(thawed)
			time.Sleep(time.Second)
			if err := errors.Join(<-done, health.fault()); err != nil || len(fatal) > 0 {
				t.Errorf("%s: after the stall: %v, and %d fatal errors", name, err, len(fatal))
			}
		})
	}
}

func TestWriteBehindTheDiskReserveIsTimed(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		health := &diskHealth{}
		d, _ := diskOf(t, &badStore{})
		d.operations = &health.operations
		d.mu.Lock() // as the disk reserve does while it is written
		done := make(chan error)
		go func() { done <- d.StoreLog(&raft.Log{}) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		health.operations.Run(ctx, func(longest time.Duration) {
			health.recordTick(longest)
			if longest > 0 {
				cancel()
			}
		})
		d.mu.Unlock()
		if err := <-done; err != nil || health.fault() == nil {
			t.Errorf("the write returned %v, and the fault is %v", err, health.fault())
		}
	})
}

func TestUnreadableEntryIsAFaultUntilItIsRead(t *testing.T) {
	t.Parallel()
	for _, later := range []error{nil, raft.ErrLogNotFound} {
		health := &diskHealth{limit: defaultStallMax}
		faultAfterProbes := func() error {
			for range 2 * defaultStallMax / stall.Tick {
				health.probeReads(func() error { return nil })
				health.recordTick(0)
			}
			return health.fault()
		}
		var result error = syscall.EIO
		_ = monitoredLog{badEntryLog{index: 7, read: func() error { return result }}, health}.GetLog(7, nil)
		if err := faultAfterProbes(); !errors.Is(err, syscall.EIO) {
			t.Errorf("with an unreadable entry, the fault is %v", err)
		}
		result = later
		if err := faultAfterProbes(); err != nil {
			t.Errorf("after the read has returned %v, the fault is %v", later, err)
		}
	}
}
