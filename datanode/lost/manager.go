package lost

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
)

// Config configures a Manager. Only Values is optional.
type Config struct {
	FS        vfs.FS
	Dir       string // The data node's directory.
	NodeID    string
	ClusterID func() string
	Views     *tenant.Views
	Options   func(dir string) store.Options
	// Store returns the node's current store, or nil if there is none.
	Store func() *store.Store
	// Primary returns the node id of the group's primary and a client of it.
	Primary func() (nodeID string, client atollpb.ReplicationClient, err error)
	// Conn returns a shared connection to a cluster address. It is used to reach the group's other nodes, and the primaries of other groups.
	Conn func(address string) (grpc.ClientConnInterface, error)
	// Saves owns the directory in which the lists of lost writes and the snapshots are stored.
	Saves *save.Manager
	// Values is nil if lost writes are preserved only as a snapshot of all data, and not key by key.
	Values *Values
	Now    func() time.Time
	Logger *slog.Logger
}

// Values reads and writes values for the lists of lost writes.
type Values struct {
	// Read returns a key's type, its value in the format of DUMP, and its expiry time in Unix milliseconds. The type is
	// 0 if the key doesn't exist. The value is empty if it is larger than most bytes.
	Read func(s *store.Store, e store.Edit, most int) (t store.Type, value []byte, expireMS int64, err error)
	// Preview formats the beginning of a DUMP-encoded value as one line of text.
	Preview func(dump []byte) (string, error)
	// Write writes a value on the primary as a client of the namespace would, unless changed reports that a client has
	// written the key since the failover. Write calls changed while it holds the key's lock, so that no other write can
	// intervene.
	Write func(ctx context.Context, v *atollpb.LostValue, changed func() (bool, error)) (result atollpb.PutBackResult, refused string)
}

// Manager preserves a node's lost writes before the primary's data replaces them, and serves them to an operator.
type Manager struct {
	cfg       Config
	lists     lists
	refresher job.Runner
	undone    undoneSplits
	tidied    time.Time // When RunMaintenance last did its work. Only RunMaintenance uses it.

	preservedEnd atomic.Pointer[string] // The end of the log that PreserveDivergedData has last dealt with, as namePrefix formats it.

	counting sync.Mutex // Keeps an older count from replacing a newer one, and guards listing.
	diverged atomic.Int64
	listing  string // The name of the snapshot from which a list is being built. DivergedSaves doesn't count it.
}

// lists is the state of a node's lists of lost writes.
type lists struct {
	mu                   sync.Mutex           // Held while a list is read or changed. It also guards counts.
	counts               map[string]keyCounts // By list name.
	keys, unacknowledged atomic.Int64         // The sums of counts.
	// The moved namespaces whose listed keys have been marked as Unknown. It is guarded by mu.
	markedMoved map[listedNamespace]bool
	snapshotEnd Position // The last entry of the last full sync that this process has begun. It is guarded by mu.

	// When the primary was last asked which listed keys have changed, and the end offset of this node's log at that
	// time. Only RunMaintenance uses these fields.
	refreshed time.Time
	logEnd    uint64
}

// keyCounts counts the keys of a list that were not written back.
type keyCounts struct{ lost, unacknowledged int64 }

// NewManager returns a Manager. The caller calls RunMaintenance periodically, and Close at the end.
func NewManager(c Config) *Manager {
	return &Manager{
		cfg:    c,
		lists:  lists{markedMoved: make(map[listedNamespace]bool)},
		undone: undoneSplits{preserved: map[string]bool{}, retryAt: map[string]time.Time{}},
	}
}

// Close cancels the background jobs, and waits for them.
func (m *Manager) Close() {
	m.refresher.Close()
	m.undone.Close()
}

// DivergedSaves returns the number of snapshots that preserve data which only this node had.
func (m *Manager) DivergedSaves() int64 { return m.diverged.Load() }
