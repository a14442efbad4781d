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
	"github.com/atolldb/atoll/datanode/internal/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/group"
)

// voteStore is what this node has promised to its group, and by which disk and boot it counts there.
//
// An entry of an epoch is taken, and a question for a lease answered, under its lock. So once a promise to take nothing more of that epoch is told, along with
// the log's end, the log has that end.
type voteStore struct {
	disk  generation.Dir
	clock func() time.Duration

	mu      sync.RWMutex
	self    group.Member
	vote    group.Vote
	granted group.Given
	losses  int
	changed chan struct{} // closed with the next promise; nil while nobody waits
}

// voteFile holds the last promise. The node counts as another member once its disk may have lost written bytes without another boot: so often in losses.
const (
	voteFile   = "vote.json"
	voteFormat = 1
)

type voteNote struct {
	Format   int    `json:"format"`
	Machine  string `json:"machine"` // its boot
	Losses   int    `json:"losses"`
	Promised uint64 `json:"promised"`
	Followed uint64 `json:"followed"`
	Node     string `json:"node"` // the primary that was followed
	Disk     string `json:"disk"`
	Boot     string `json:"boot"`
}

type sealedVote struct {
	voteNote
	Checksum string `json:"checksum"` // CRC-32C in hex of the fields before, as JSON
}

func (n voteNote) seal() ([]byte, error) {
	b, err := json.Marshal(n)
	if err != nil {
		return nil, err
	}
	return json.Marshal(sealedVote{n, fmt.Sprintf("%08x", replog.Checksum(b))})
}

// parseVote returns false for a file that is damaged: what was promised is unknown then.
func parseVote(b []byte) (n voteNote, whole bool, err error) {
	var sealed sealedVote
	if json.Unmarshal(b, &sealed) != nil {
		return n, false, nil
	}
	if sealed.Format > voteFormat {
		return n, false, fmt.Errorf("%w: %s has format %d, this program reads format %d", store.ErrFormat, voteFile, sealed.Format, voteFormat)
	}
	want, err := sealed.seal()
	return sealed.voteNote, err == nil && string(want) == string(b), err
}

// open reads the last promise. lost says that the disk may have lost written bytes since the machine's boot: then, and where the promise can't be read, the
// node is another member, of which nobody waits for anything yet.
func (b *voteStore) open(c *Config, lost bool) error {
	b.granted = group.Began(b.clock())
	machine := c.BootID
	if machine == "" { // nobody can tell whether it is the same
		machine = rand.Text()
	}
	raw, err := diskfile.Read(b.disk.FS, b.disk.Path(voteFile))
	var n voteNote
	switch {
	case errors.Is(err, os.ErrNotExist):
	case err != nil:
		return fmt.Errorf("read %s: %w", voteFile, err)
	default:
		whole := false
		if n, whole, err = parseVote(raw); err != nil {
			return err
		}
		lost = lost || !whole
	}
	if n.Machine != machine {
		n.Losses = 0
	}
	if lost {
		n.Losses++
	}
	b.losses = n.Losses
	b.self = group.Member{Node: c.NodeID, Incarnation: c.Incarnation, Boot: machine}
	if n.Losses > 0 {
		b.self.Boot = fmt.Sprintf("%s+%d", machine, n.Losses)
	}
	b.vote = group.Vote{Promised: n.Promised, Followed: n.Followed, Source: group.Member{Node: n.Node, Incarnation: n.Disk, Boot: n.Boot}}
	if !lost {
		return nil
	}
	return b.write(b.vote)
}

// write makes a promise durable, and then the node's. The lock is held, or nobody else has the voteStore yet.
func (b *voteStore) write(v group.Vote) error {
	machine := b.self.Boot
	if b.losses > 0 {
		machine = machine[:len(machine)-len(fmt.Sprintf("+%d", b.losses))]
	}
	raw, err := voteNote{
		Format: voteFormat, Machine: machine, Losses: b.losses, Promised: v.Promised, Followed: v.Followed,
		Node: v.Source.Node, Disk: v.Source.Incarnation, Boot: v.Source.Boot,
	}.seal()
	if err != nil {
		return err
	}
	if err := diskfile.Write(b.disk.FS, b.disk.Path(voteFile), raw); errors.Is(err, diskfile.ErrNoSync) {
		return fmt.Errorf("note a promise: %w", err) // it isn't made
	} else if err != nil {
		return fmt.Errorf("%w: note a promise: %w", errLocal, err)
	}
	b.vote = v
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
	return nil
}

// fence has the node take nothing more of an epoch.
func (b *voteStore) fence(epoch uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if next := b.vote.End(epoch); next != b.vote {
		return b.write(next)
	}
	return nil
}

// errFenced refuses the primary of an epoch that the node has promised to end.
var errFenced = errors.New("this node has promised to take nothing more of the primary's epoch")

// follow has the node follow the primary of an epoch.
func (b *voteStore) follow(epoch uint64, source group.Member) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.vote.Obeys(epoch) {
		return errFenced
	}
	if next := b.vote.Follow(epoch, source); next != b.vote {
		return b.write(next)
	}
	return nil
}

// unlessFenced calls f unless the node has promised to take nothing more of the epoch, and makes no promise meanwhile.
func (b *voteStore) unlessFenced(epoch uint64, f func() error) error {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if !b.vote.Obeys(epoch) {
		return errFenced
	}
	return f()
}

// grantLease confirms an epoch to its primary.
func (b *voteStore) grantLease(epoch uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.vote.Obeys(epoch) {
		return false
	}
	b.granted = b.granted.Give(epoch, b.clock())
	return true
}

// state returns what the node has promised, and a channel that is closed once that is more.
func (b *voteStore) state() (self group.Member, v group.Vote, g group.Given, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.changed == nil {
		b.changed = make(chan struct{})
	}
	return b.self, b.vote, b.granted, b.changed
}
