package replication

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/atolldb/atoll/rpc/group"
)

const (
	// stalledAfter is how long a disk may hang, or crawl, before its node should not be the primary.
	stalledAfter = 10 * time.Second
	// crawlingProbe is how long each probe takes on a disk that crawls.
	crawlingProbe = 1500 * time.Millisecond
	// slowProbe is how long a probe takes on a disk that can't make a promise's three fsyncs within the pause of a switchover.
	slowProbe = 500 * time.Millisecond
)

const reasonStalled = "this node's disk doesn't answer"

// diskHealth is the state of the node's disk. Nothing that reads or changes it may take a lock that is held during disk I/O.
type diskHealth struct {
	wait    atomic.Int64           // The age of the oldest running operation.
	slowFor atomic.Int64           // For how long the disk has hung or crawled.
	streak  stall.Streak           // Only RecordDiskWait uses it.
	blocked atomic.Pointer[string] // Set while the stall keeps the node from serving.

	slowFsync  atomic.Bool  // The last probe has taken at least slowProbe.
	slowStreak stall.Streak // Only RecordDiskWait uses it.
}

func (m *Member) diskWait() time.Duration { return time.Duration(m.diskHealth.wait.Load()) }

func (m *Member) isStalled() bool { return m.diskWait() >= m.cfg.TimeoutScale.Scale(stalledAfter) }

func (m *Member) diskSlowFor() time.Duration { return time.Duration(m.diskHealth.slowFor.Load()) }

func (m *Member) hangsOrCrawls() bool {
	return m.diskSlowFor() >= m.cfg.TimeoutScale.Scale(stalledAfter)
}

// RecordDiskWait records the age of the oldest running disk operation. It must get each report of a stall.Detector, from one goroutine. stopped is true
// if the node has just stopped serving because of it.
//
// A stalled node tells the metadata leader, which replaces a primary if it can. The node goes on serving what it has cached until the
// group has left it behind, since shared storage may have stalled all nodes.
func (m *Member) RecordDiskWait(wait time.Duration) (stopped bool) {
	wasStalled := m.isStalled()
	m.diskHealth.wait.Store(int64(wait))
	m.diskHealth.slowFor.Store(int64(m.diskHealth.streak.Add(wait, m.cfg.TimeoutScale.Scale(crawlingProbe))))
	slowFor := m.diskHealth.slowStreak.Add(wait, m.cfg.TimeoutScale.Scale(slowProbe))
	m.diskHealth.slowFsync.Store(slowFor > 0)
	stalled := m.isStalled()
	if !stalled {
		m.diskHealth.blocked.Store(nil)
	} else if m.isLeftBehind() {
		stopped = m.diskHealth.blocked.CompareAndSwap(nil, new(reasonStalled))
	}
	// The log output may go to the same disk, so the caller must not wait for it.
	switch {
	case stalled && !wasStalled:
		go m.cfg.Logger.Error("the disk has stalled", "wait", wait)
	case wasStalled && !stalled:
		go m.cfg.Logger.Warn("the disk answers again")
	}
	return stopped
}

// isLeftBehind reports whether a stalled primary has lost its lease, or a stalled replica is out of sync or can't store a new view.
func (m *Member) isLeftBehind() bool {
	if r := m.leader.Load(); r != nil {
		return int64(r.clock()) >= r.leaseEnd.Load()
	}
	v := m.cfg.Views.Current()
	if v == nil || m.cfg.Views.Installing() {
		return true
	}
	self, _, _, _ := m.votes.state()
	record, ok := group.RecordOf(v.Group(m.GroupID()))
	return ok && !slices.Contains(record.InSync, self)
}
