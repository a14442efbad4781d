package consensus

import (
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/raftfsm"
)

const (
	spareBytes = 2 << 20
	sparePiece = 128 << 10 // is given up at once: what is free others may take
	spareTerms = 256 << 10 // of it, for Raft's term and votes alone
)

// diskReserve is a file that only holds room on the disk. Where others have filled it, a leader could neither begin its
// term nor store that a node leads a group, and nobody could read the metadata.
type diskReserve struct {
	path string
	held int64       // bytes of the file
	full atomic.Bool // it holds less than it should
}

// release gives a piece of the room up, down to so many bytes, and reports whether it did.
func (s *diskReserve) release(leave int64) bool {
	s.full.Store(true)
	s.held = 0 // of a file that somebody has removed
	if info, err := os.Stat(s.path); err == nil {
		s.held = info.Size()
	}
	if s.held <= leave {
		return false
	}
	s.held = max(s.held-sparePiece, leave)
	return os.Truncate(s.path, s.held) == nil
}

// refill has the file hold as much as it should, or as the disk has room for. What it holds is nobody's, so it isn't fsynced, and an
// error of it is only less room. Its bytes are random, or a filesystem could keep them in fewer.
func (s *diskReserve) refill() {
	f, err := os.OpenFile(s.path, os.O_RDWR|os.O_CREATE, 0o600)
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
	b := make([]byte, sparePiece)
	for s.held < spareBytes && err == nil {
		_, _ = random.Read(b) // it never fails
		var n int
		n, err = f.WriteAt(b, s.held)
		s.held += int64(n)
	}
	s.full.Store(isDiskFull(err))
}

// refillReserve keeps the spare whole until Close. A leader without room hands the leadership over, once each time: the others may be
// as full.
func (n *Node) runDiskReserve() {
	handed := false
	tick := time.NewTicker(reserveRefillEvery)
	defer tick.Stop()
	for {
		if n.store.refillReserve() {
			handed = false
		} else if !handed && n.raft.State() == raft.Leader {
			handed = true
			n.log.Error("the disk of the metadata is full: changes are refused until it has room again", "dir", n.config.Dir)
			if len(n.servers()) > 1 {
				if err := n.awaitRaft(func() raft.Future { return n.raft.LeadershipTransfer() }); err != nil {
					n.log.Warn("the leadership was not handed over", "err", err)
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

// refillReserve reports whether the spare is whole.
func (d *disk) refillReserve() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.room.held < spareBytes && d.broken == nil {
		d.room.refill()
	}
	return !d.room.full.Load()
}

// releaseReserve gives a piece of the spare to another file of the node.
func (d *disk) releaseReserve() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.room.release(spareTerms)
}

// mayWait says of a command that the cluster goes on without it. On a full disk such ones are refused, so that what is left serves a
// failover, a revoked token or a deleted namespace.
func mayWait(c raftfsm.Command) bool {
	switch c.(type) {
	case *raftfsm.CreateNamespace, *raftfsm.UpdateNamespace, *raftfsm.UndeleteNamespace,
		*raftfsm.CreateToken, *raftfsm.ReplaceTokens, *raftfsm.CreateInvite, *raftfsm.RecordRefusals:
		return true
	}
	return false
}
