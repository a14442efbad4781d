package consensus

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/atolldb/atoll/metadata/internal/voting/fence"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

const (
	promotionDir   = "promotion" // The fence, and the states that the node has accepted.
	fenceFile      = "fence.json"
	acceptedSuffix = ".accepted"
)

// FencedError says that a node takes no part in its Raft log, because of a region's promotion. It wraps ErrNoLeader.
type FencedError struct {
	NodeID string
	// Coordinator is the node that has begun the promotion. It is empty once the promotion has taken effect.
	Coordinator string
}

func (e *FencedError) Error() string {
	if e.Coordinator == "" {
		return fmt.Sprintf("metadata node %s has metadata from before a region's promotion, and is waiting to reach that region", e.NodeID)
	}
	return fmt.Sprintf("metadata node %s is fenced for the promotion that node %s has begun (repeat atoll region promote if that was interrupted)", e.NodeID, e.Coordinator)
}

// Unwrap returns ErrNoLeader.
func (*FencedError) Unwrap() error { return ErrNoLeader }

// fenceState keeps a node out of its Raft log. It works as a withdrawal does, but survives a restart.
type fenceState struct {
	mu     sync.Mutex // Serialises the changes of the files, and the replacement of the log.
	stored atomic.Pointer[fence.Record]
	staged atomic.Bool // The next log's snapshot is stored, and the current log may be gone.

	// The successor takes effect before it is stored, so that a full or hanging disk can't keep a superseded node in service.
	// If it couldn't be stored, a restarted node serves until its next contact with the successor.
	successorMu sync.Mutex
	successor   atomic.Pointer[lineage.Claim]

	connectionsMu sync.Mutex
}

// sealedFence is the content of fenceFile.
type sealedFence struct {
	Record   []byte `json:"record"`
	Checksum string `json:"checksum"`
}

// readFence returns the stored fence, or nil if there is none.
func (c *Config) readFence() (*fence.Record, error) {
	path := filepath.Join(c.Dir, promotionDir, fenceFile)
	data, err := c.Machine.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the fence: %w", err)
	}
	var sealed sealedFence
	if json.Unmarshal(data, &sealed) != nil || !atomicfile.Sealed(&sealed, &sealed.Checksum) {
		return nil, fmt.Errorf("%w: the checksum of %s doesn't match", ErrDamage, path)
	}
	record := new(fence.Record)
	return record, proto.Unmarshal(sealed.Record, record)
}

// loadFence finishes an interrupted replacement of the log, and reads the fence. Raft must not be running yet.
func (n *Node) loadFence() (replaced bool, err error) {
	replaced, err = n.installStaged(checkedLog{n.store})
	if err != nil {
		return false, err
	}
	if err := n.removeStagedDir(); err != nil {
		return false, err
	}
	record, err := n.config.readFence()
	n.fence.stored.Store(record)
	n.fence.successor.Store(record.GetSuccessor())
	return replaced, err
}

// storeFence makes a record durable, and then effective. The caller holds fence.mu.
func (n *Node) storeFence(record *fence.Record) error {
	encoded, err := proto.Marshal(record)
	if err != nil {
		return err
	}
	sealed := sealedFence{Record: encoded}
	err = n.writeIn(promotionDir, func(dir string) error {
		return atomicfile.WriteSealedOn(n.config.Machine, filepath.Join(dir, fenceFile), &sealed, &sealed.Checksum)
	})
	if err != nil {
		return fmt.Errorf("store the fence: %w", err)
	}
	n.fence.stored.Store(record)
	n.updateConnections()
	return nil
}

// writeIn durably creates a subdirectory, and calls write with its path. On a full disk it uses the disk reserve, and tries again.
func (n *Node) writeIn(subdir string, write func(dir string) error) error {
	dir := filepath.Join(n.config.Dir, subdir)
	for {
		err := n.config.Machine.MkdirAll(dir, 0o700)
		if err == nil {
			err = write(dir)
		}
		if err == nil {
			return atomicfile.SyncDirOn(n.config.Machine, n.config.Dir)
		}
		if !isDiskFull(err) || !n.store.releaseReserve() {
			return err
		}
	}
}

// CheckWrite returns nil once the node has written to its disk as it does for a fence. It blocks while the disk hangs.
func (n *Node) CheckWrite() error {
	if err := n.health.fault(); err != nil {
		return err
	}
	return n.writeIn(".", func(dir string) error { return stall.CheckWrite(n.config.Machine, dir) })
}

// writeBackup stores a state in a subdirectory, in the format of a metadata backup.
func (n *Node) writeBackup(subdir, name string, state *raftfsm.State) error {
	var backup bytes.Buffer
	if err := state.WriteSnapshot(&backup); err != nil {
		return err
	}
	return n.writeIn(subdir, func(dir string) error {
		return atomicfile.WriteOn(n.config.Machine, filepath.Join(dir, name), backup.Bytes())
	})
}

func (n *Node) readBackup(subdir, name string) (*raftfsm.State, error) {
	path := filepath.Join(n.config.Dir, subdir, name)
	data, err := n.config.Machine.ReadFile(path)
	if err != nil {
		return nil, err
	}
	fsm, err := raftfsm.Backup(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return fsm.State(), nil
}

// CheckNotFenced returns a *FencedError while the node is bound to an attempt to promote its region, or has a Successor.
func (n *Node) CheckNotFenced() error {
	if n.Successor() != nil {
		return &FencedError{NodeID: n.config.NodeID}
	}
	if record := n.fence.stored.Load(); fence.Holds(record) {
		return &FencedError{NodeID: n.config.NodeID, Coordinator: record.Promised.GetNode()}
	}
	return nil
}

// LogID returns the id of this node's Raft log, or "" if it is unknown.
func (n *Node) LogID() string {
	return cmp.Or(lineage.RaftLogID(n.newestKnownState().Cluster()), n.lineageID())
}

// Vote describes this node to the coordinator of a promotion.
func (n *Node) Vote() *atollpb.SuccessionVote {
	vote := &atollpb.SuccessionVote{Node: n.config.NodeID, Incarnation: n.incarnation, Fence: fence.Copy(n.fence.stored.Load())}
	vote.Fence.Successor = n.Successor()
	vote.LastTerm, vote.LastIndex = n.logEnd()
	vote.Leader = n.recentLeader()
	vote.Claim = n.ClaimOf(n.Committed())
	vote.LogId = n.LogID() // Last, so that no part of the next log is described under the former id.
	return vote
}

// silentHeartbeatsMax is the number of heartbeat timeouts within which a running Raft forgets a silent leader.
const silentHeartbeatsMax = 3

// recentLeader returns the id of the leader, or "" if there is none or it has fallen silent. Raft forgets a silent leader on its main
// goroutine, which may be waiting for a hung disk. Heartbeats don't need that goroutine, so the time of the last one stays true.
func (n *Node) recentLeader() string {
	id, _, _ := n.Leader()
	silence := time.Since(n.raft.LastContact())
	if id != n.config.NodeID && silence > silentHeartbeatsMax*n.raft.ReloadableConfig().HeartbeatTimeout {
		return ""
	}
	return id
}

// TakeStep takes a step of an attempt, unless the rules of package fence forbid that. Vote shows the outcome. state is nil except for
// fence.Accept.
func (n *Node) TakeStep(r *atollpb.SuccessionRequest, state *raftfsm.State) error {
	if r.Step == fence.Describe {
		return nil
	}
	if r.Step == fence.Accept {
		if err := n.checkPromoted(state); err != nil {
			return err
		}
	}
	n.fence.mu.Lock()
	defer n.fence.mu.Unlock()
	if r.LogId != n.LogID() || n.fence.staged.Load() {
		return nil
	}
	nextLogID := ""
	if r.Step == fence.Accept {
		nextLogID = state.Claim().PromotionId
	}
	stored := n.fence.stored.Load()
	next := fence.Step(stored, r.Step, r.Ballot, nextLogID)
	if next == stored {
		return nil
	}
	if r.Step == fence.Accept {
		if err := n.writeBackup(promotionDir, nextLogID+acceptedSuffix, state); err != nil {
			return fmt.Errorf("store the promoted metadata: %w", err)
		}
	}
	if err := n.storeFence(next); err != nil {
		return err
	}
	n.log.Warn("took a step of a region's promotion", "step", r.Step, "coordinator", r.Ballot.Node, "round", r.Ballot.Round, "fenced", fence.Holds(next))
	return nil
}

// Accepted returns the state that this node has accepted last, if that begins the given Raft log.
func (n *Node) Accepted(logID string) (*raftfsm.State, error) {
	if logID != n.fence.stored.Load().GetAcceptedLogId() {
		return nil, fmt.Errorf("metadata node %q has not accepted the promotion %s", n.config.NodeID, logID)
	}
	return n.readBackup(promotionDir, logID+acceptedSuffix)
}

// Successor returns a claim of the promoted lineage that has stopped this node, or nil.
func (n *Node) Successor() *atollpb.HistoryClaim { return n.fence.successor.Load() }

// Supersede stops this node if the claim's lineage has replaced its own through a promotion, and reports whether that is news. It doesn't
// wait for the disk: call StoreSuccessor next.
func (n *Node) Supersede(claim *atollpb.HistoryClaim) (news bool) {
	n.fence.successorMu.Lock()
	defer n.fence.successorMu.Unlock()
	if !lineage.Promoted(claim, cmp.Or(n.Successor(), n.newestKnownState().Claim())) {
		return false
	}
	n.fence.successor.Store(lineage.Brief(claim))
	n.announceLeaderChange()
	return true
}

// newestKnownState returns the committed state. A restarted node that has lost its note of that state uses what it has salvaged.
func (n *Node) newestKnownState() *raftfsm.State {
	state := n.Committed()
	if salvaged := n.salvaged.Load(); state.Cluster() == nil && salvaged != nil {
		return salvaged.State
	}
	return state
}

// StoreSuccessor makes the effect of Supersede durable.
func (n *Node) StoreSuccessor() error {
	n.fence.mu.Lock()
	defer n.fence.mu.Unlock()
	stored := n.fence.stored.Load()
	if stored.GetSuccessor().GetPromotionId() == n.Successor().GetPromotionId() || n.fence.staged.Load() {
		return nil
	}
	n.updateConnections()
	next := fence.Copy(stored)
	next.Successor = n.Successor()
	return n.storeFence(next)
}
