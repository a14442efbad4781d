package consensus

import (
	"context"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/raftfsm"
)

const (
	reserveBytes = 2 << 20
	// Bytes of the ballast file that are freed at a time. Few, because other processes may take the freed space.
	reservePiece    = 128 << 10
	reserveForTerms = 256 << 10 // Bytes of the ballast file that are freed only to store Raft's term and vote.
)

// diskReserve is a file whose only purpose is to reserve disk space. Without it, a full disk would keep a leader from
// starting its term or recording a failover, and the metadata could not even be read.
type diskReserve struct {
	machine machine.Machine
	path    string
	held    int64       // Size of the file in bytes.
	full    atomic.Bool // The disk is too full for the whole reserve.
}

// release shrinks the file by one piece, but not below leave bytes. It reports whether it freed any space.
func (s *diskReserve) release(leave int64) bool {
	s.full.Store(true)
	s.held = 0 // In case the file was removed.
	if info, err := s.machine.Stat(s.path); err == nil {
		s.held = info.Size()
	}
	if s.held <= leave {
		return false
	}
	s.held = max(s.held-reservePiece, leave)
	return s.machine.Truncate(s.path, s.held) == nil
}

// refill grows the file to its full size, or as far as the disk allows. The content doesn't matter, so it is not
// fsynced, and an error only means a smaller reserve. The bytes are random so that the filesystem can't compress them.
func (s *diskReserve) refill() {
	f, err := s.machine.OpenFile(s.path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		s.full.Store(isDiskFull(err))
		return
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return
	}
	s.held = info.Size()
	random := rand.NewChaCha8([32]byte{})
	b := make([]byte, reservePiece)
	for s.held < reserveBytes && err == nil {
		_, _ = random.Read(b) // it never fails
		var n int
		n, err = f.WriteAt(b, s.held)
		s.held += int64(n)
	}
	s.full.Store(isDiskFull(err))
}

// runDiskReserve periodically regrows the ballast file, which reserves disk space, until Close. If this node is the
// leader and its disk is full, it transfers the leadership. It does so only once each time that the disk fills up,
// because the other nodes' disks may be full too.
func (n *Node) runDiskReserve() {
	triedTransfer := false
	tick := time.NewTicker(reserveRefillEvery)
	defer tick.Stop()
	for {
		if n.store.refillReserve() {
			triedTransfer = false
		} else if !triedTransfer && n.raft.State() == raft.Leader {
			triedTransfer = true
			n.log.Error("the disk of the metadata is full: changes are refused until it has room again", "dir", n.config.Dir)
			if len(n.raftVoters()) > 1 {
				if err := n.awaitRaft(context.Background(), n.raft.LeadershipTransfer); err != nil {
					n.log.Warn("the leadership was not transferred", "err", err)
				}
			}
		}
		select {
		case <-tick.C:
		case <-n.closing:
			return
		}
	}
}

// refillReserve regrows the ballast file, which reserves disk space. It returns false if the disk is too full.
func (d *disk) refillReserve() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reserve.held < reserveBytes && d.broken == nil {
		d.reserve.refill()
	}
	return !d.reserve.full.Load()
}

// releaseReserve shrinks the ballast file to make room for another file of this node. It reports whether any space was
// freed.
func (d *disk) releaseReserve() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reserve.release(reserveForTerms)
}

// deferrable reports whether the cluster can keep working without the command. Such commands are refused on a full
// disk, so that the reserved disk space remains for failovers, revocations and deletions.
func deferrable(c raftfsm.Command) bool {
	switch c.(type) {
	case *raftfsm.CreateNamespace, *raftfsm.UpdateNamespace, *raftfsm.UndeleteNamespace, *raftfsm.ReserveShardID,
		*raftfsm.CreateToken, *raftfsm.ReplaceTokens, *raftfsm.CreateInvite, *raftfsm.RecordRefusals, *raftfsm.RecordAccess:
		return true
	}
	return false
}
