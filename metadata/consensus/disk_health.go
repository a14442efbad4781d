package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/host/stall"
)

// defaultStallMax is the default of Config.StallMax, before TimeoutScale. It is half of what a data node allows its disk, so that a
// new leader is in office when a primary on the same disk needs a failover.
const defaultStallMax = 5 * time.Second

// diskHealth knows for how long the node's disk has not worked, because an operation hangs or because reads fail. Failed writes
// stop the node instead (see disk). Its lock is never held during I/O.
type diskHealth struct {
	operations stall.Detector
	limit      time.Duration // The disk is faulty once it has not worked for longer than this.

	mu            sync.Mutex
	stalledFor    time.Duration
	unreadableFor time.Duration
	readErr       error        // The result of the last probe's reads.
	failedRead    func() error // Repeats a read of Raft's that has failed. It is nil once that has succeeded.
}

// recordTick is called after each tick of the detector.
func (h *diskHealth) recordTick(longest time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stalledFor = longest
	if h.readErr == nil {
		h.unreadableFor = 0
	} else {
		h.unreadableFor += stall.Tick
	}
}

// fault returns an error that describes the disk if it is faulty.
func (h *diskHealth) fault() error { return h.faultLongerThan(h.limit) }

// isSuspect reports whether the disk is well on its way to being faulty. Nodes that share their storage notice its stall up to one
// probe apart, and the first of them must not take the others for healthy.
func (h *diskHealth) isSuspect() bool { return h.faultLongerThan(h.limit/2) != nil }

func (h *diskHealth) faultLongerThan(limit time.Duration) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stalledFor > limit {
		return fmt.Errorf("its disk has not responded for %v", h.stalledFor.Round(time.Second))
	}
	if h.unreadableFor > limit && h.readErr != nil {
		return fmt.Errorf("its disk can't be read: %w", h.readErr)
	}
	return nil
}

// recordFailedRead makes the probes repeat a read until it succeeds, because the fault may affect only a part of one file.
func (h *diskHealth) recordFailedRead(repeat func() error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failedRead == nil {
		h.failedRead = repeat
	}
}

// probeReads repeats the read that has failed. If there is none, it calls usual.
func (h *diskHealth) probeReads(usual func() error) {
	h.mu.Lock()
	read := h.failedRead
	h.mu.Unlock()
	repeated := read != nil
	if !repeated {
		read = usual
	}
	err := read()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.readErr = err
	if repeated && err == nil {
		h.failedRead = nil
	}
}

// DiskFaultError says that a node can't serve a request, because its disk hangs or can't be read. It comes together with ErrNoLeader.
type DiskFaultError struct {
	NodeID string
	Err    error
}

func (e *DiskFaultError) Error() string { return fmt.Sprintf("metadata node %s: %v", e.NodeID, e.Err) }

// Unwrap returns Err.
func (e *DiskFaultError) Unwrap() error { return e.Err }

// checkDisk returns a *DiskFaultError if this node's disk is faulty.
func (n *Node) checkDisk() error {
	if err := n.health.fault(); err != nil {
		return &DiskFaultError{NodeID: n.config.NodeID, Err: err}
	}
	return nil
}

// monitorDisk keeps n.health up to date until ctx ends. The probes also cover the files whose operations are not timed, such as the
// identity and the disk reserve, since those are in the same directory.
func (n *Node) monitorDisk(ctx context.Context) {
	readNewestEntry := func() error {
		_ = n.store.logFile.checkPresent() // Only its duration matters here. watchLogFile handles the error.
		return checkEntryReadable(checkedLog{n.store}, n.raft.LastIndex())
	}
	detector := &n.health.operations
	var probes sync.WaitGroup
	probes.Go(func() { detector.ProbeDisk(ctx, n.config.Machine, n.config.Dir) })
	probes.Go(func() { detector.RunProbe(ctx, func() { n.health.probeReads(readNewestEntry) }) })
	detector.Run(ctx, n.health.recordTick)
	probes.Wait()
}

// checkEntryReadable reads one entry. An entry that has been compacted away is no error.
func checkEntryReadable(logs raft.LogStore, index uint64) error {
	err := logs.GetLog(index, new(raft.Log))
	if errors.Is(err, raft.ErrLogNotFound) {
		return nil
	}
	return err
}

// monitoredLog reports the reads of a log store to a diskHealth.
type monitoredLog struct {
	raft.LogStore
	health *diskHealth
}

// GetLog implements raft.LogStore.
func (l monitoredLog) GetLog(index uint64, entry *raft.Log) error {
	end := l.health.operations.Begin()
	defer end()
	err := l.LogStore.GetLog(index, entry)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		l.health.recordFailedRead(func() error { return checkEntryReadable(l.LogStore, index) })
	}
	return err
}
