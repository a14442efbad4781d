package replication

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/broadcast"
	"github.com/atolldb/atoll/rpc/group"
)

// voteStore holds this node's persisted vote: the epochs that it has fenced (promised to accept no more entries of),
// and the primary that it follows. It also holds the node's identity in the group: its node id, data directory id
// (incarnation) and boot id.
//
// A replica appends entries and grants leases only while it holds mu. So once fence has returned, the log gets no more
// entries from the fenced epoch's primary, and the end of the log can be reported as final.
type voteStore struct {
	disk  generation.Dir
	clock func() time.Duration

	// open sets these three fields, and they don't change afterwards.
	self    group.Member
	machine string // The machine's boot id, which is self.Boot without the count of losses.
	losses  int    // How often the disk may have lost written data during this boot. See voteFile.

	// mu orders a change of the vote against the actions that the vote permits. An append holds it shared, from the
	// check of the vote until the entry is in the log. A change of the vote holds it exclusively, until the vote is
	// fsynced.
	mu sync.RWMutex
	// stateMu guards the remaining fields. Unlike mu, it is never held during disk I/O, so the node can report its
	// state while its disk hangs. It is taken after mu.
	stateMu sync.Mutex
	// vote is the content of voteFile. It is assigned only after the file is fsynced, and with both locks held. Either
	// lock is therefore enough to read it.
	vote    group.Vote
	granted group.Given      // The leases that this process has granted. They aren't stored.
	process group.Process    // What this process has learned since its start.
	changed broadcast.Signal // Wakes the waiters when the vote changes, or the node becomes a witness.
}

// voteFile stores which epochs the node has fenced and which primary it follows. Its field Losses counts how often the
// disk may have lost written data during the current boot. The count is appended to the boot id, so that the group
// treats the node as a new member after each loss.
const (
	voteFile   = "vote.json"
	voteFormat = 1
)

type voteNote struct {
	Format   int    `json:"format"`
	Machine  string `json:"machine"` // The machine's boot id.
	Losses   int    `json:"losses"`
	Promised uint64 `json:"promised"`
	Followed uint64 `json:"followed"`
	Node     string `json:"node"` // Node, Disk and Boot identify the primary that was followed.
	Disk     string `json:"disk"`
	Boot     string `json:"boot"`
}

type sealedVote struct {
	voteNote
	Checksum string `json:"checksum"` // CRC-32C of the JSON encoding of voteNote, in hex.
}

func (n voteNote) encodeWithChecksum() ([]byte, error) {
	b, err := json.Marshal(n)
	if err != nil {
		return nil, err
	}
	return json.Marshal(sealedVote{n, fmt.Sprintf("%08x", replog.Checksum(b))})
}

// parseVote parses the content of voteFile. intact is false if the file is damaged, and the vote is then unknown.
func parseVote(b []byte) (note voteNote, intact bool, err error) {
	var sealed sealedVote
	if json.Unmarshal(b, &sealed) != nil {
		return note, false, nil
	}
	if sealed.Format > voteFormat {
		return note, false, fmt.Errorf("%w: %s has format %d, this program reads format %d", store.ErrFormat, voteFile, sealed.Format, voteFormat)
	}
	want, err := sealed.encodeWithChecksum()
	intact = err == nil && string(want) == string(b)
	return sealed.voteNote, intact, err
}

// open loads the vote. lost means that the disk may have lost written data since the machine booted. In that case, or
// if the vote is damaged, the node gets a new boot id, so that the group doesn't rely on its earlier acknowledgements.
func (b *voteStore) open(cfg *Config, lost bool) error {
	b.granted = group.Began(b.clock())
	machine := cfg.BootID
	if machine == "" { // Without a boot id, every start must count as a reboot.
		machine = rand.Text()
	}
	raw, err := diskfile.Read(b.disk.FS, b.disk.Path(voteFile))
	var note voteNote
	switch {
	case errors.Is(err, os.ErrNotExist):
	case err != nil:
		return fmt.Errorf("read %s: %w", voteFile, err)
	default:
		intact := false
		note, intact, err = parseVote(raw)
		if err != nil {
			return err
		}
		lost = lost || !intact
	}
	if note.Machine != machine {
		note.Losses = 0
	}
	if lost {
		note.Losses++
	}
	b.machine = machine
	b.losses = note.Losses
	b.self = group.Member{Node: cfg.NodeID, Incarnation: cfg.Incarnation, Boot: machine}
	if note.Losses > 0 {
		b.self.Boot = fmt.Sprintf("%s+%d", machine, note.Losses)
	}
	b.vote = group.Vote{Promised: note.Promised, Followed: note.Followed, Source: group.Member{Node: note.Node, Incarnation: note.Disk, Boot: note.Boot}}
	if !lost {
		return nil
	}
	return b.write(b.vote)
}

// write persists a vote, and then makes it the current vote. The caller must hold b.mu, except during startup.
func (b *voteStore) write(v group.Vote) error {
	raw, err := voteNote{
		Format: voteFormat, Machine: b.machine, Losses: b.losses, Promised: v.Promised, Followed: v.Followed,
		Node: v.Source.Node, Disk: v.Source.Incarnation, Boot: v.Source.Boot,
	}.encodeWithChecksum()
	if err != nil {
		return err
	}
	err = diskfile.Write(b.disk.FS, b.disk.Path(voteFile), raw)
	if errors.Is(err, diskfile.ErrNoSync) {
		return fmt.Errorf("persist the vote: %w", err) // Not fatal: the vote stays unchanged.
	}
	if err != nil {
		return fmt.Errorf("%w: persist the vote: %w", errLocal, err)
	}
	b.stateMu.Lock()
	defer b.stateMu.Unlock()
	b.vote = v
	b.changed.Wake()
	return nil
}

// fence durably makes this node refuse all further entries of the given epoch and earlier ones.
func (b *voteStore) fence(epoch uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if next := b.vote.Fence(epoch); next != b.vote {
		return b.write(next)
	}
	return nil
}

// errFenced rejects the primary of an epoch that this node has fenced.
var errFenced = errors.New("this node no longer accepts entries from the primary's epoch, because a change of the primary has begun")

// recordFollowing persists that this node follows source in the given epoch. It returns errFenced if the epoch is fenced.
func (b *voteStore) recordFollowing(epoch uint64, source group.Member) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.vote.AcceptsEpoch(epoch) {
		return errFenced
	}
	if next := b.vote.WithFollowedSource(epoch, source); next != b.vote {
		return b.write(next)
	}
	return nil
}

// runUnlessFenced calls f, and keeps the epoch from being fenced until f returns. If the epoch is already fenced, it
// returns errFenced instead.
func (b *voteStore) runUnlessFenced(epoch uint64, f func() error) error {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if !b.vote.AcceptsEpoch(epoch) {
		return errFenced
	}
	return f()
}

// grantLease records a lease for the primary of an epoch. It returns false if the epoch is fenced.
func (b *voteStore) grantLease(epoch uint64) (granted bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.vote.AcceptsEpoch(epoch) {
		return false
	}
	b.stateMu.Lock()
	defer b.stateMu.Unlock()
	b.granted = b.granted.RecordLease(epoch, b.clock())
	return true
}

// state returns this node's identity, its vote, the leases that it has granted, and a channel that is closed when the
// vote changes.
func (b *voteStore) state() (self group.Member, v group.Vote, g group.Given, changed <-chan struct{}) {
	b.stateMu.Lock()
	defer b.stateMu.Unlock()
	return b.self, b.vote, b.granted, b.changed.Next()
}

// sinceStart returns what this process has learned since its start.
func (b *voteStore) sinceStart() group.Process {
	b.stateMu.Lock()
	defer b.stateMu.Unlock()
	return b.process
}

// recordJoin records the group's epoch at the time when this process joined.
func (b *voteStore) recordJoin(epoch uint64) {
	b.stateMu.Lock()
	defer b.stateMu.Unlock()
	b.process.Joined = true
	b.process.JoinEpoch = epoch
}

// recordCaughtUp records that the log has all entries that the primary of an epoch had at some time after this process began.
func (b *voteStore) recordCaughtUp(epoch uint64) {
	b.stateMu.Lock()
	defer b.stateMu.Unlock()
	b.process.CaughtUp = max(b.process.CaughtUp, epoch)
}
