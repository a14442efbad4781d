package replication

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
)

// Config configures a Member. Every field except Lost, Joined, DirectConn, Replicated, TimeoutScale, and one of GroupID and
// JoinedGroup must be set.
type Config struct {
	FS          vfs.FS
	Dir         string        // The data directory, with generations/, checkpoints/, saves/ and CURRENT.
	GroupID     uint32        // The id of this node's replication group, if JoinedGroup is nil.
	JoinedGroup func() uint32 // Returns the id of this node's group, which is known once the node has joined.
	NodeID      string
	Incarnation string
	ClusterAddr string        // The address that this node registers with the metadata service.
	ClusterID   func() string // Returns "" until the node has joined a cluster.
	// BootID identifies the machine's current boot and the data directory. While it is unchanged, even writes that were
	// not fsynced are intact.
	BootID  string
	HadData bool // Whether NoteData was ever called. If so, a missing store is damage and not a first start.
	Views   *tenant.Views
	Options func(dir string) store.Options
	// Peers returns the group and its nodes, as this node received them when it joined. The result is used until the
	// node has a view that is at least as new.
	Peers func() Placement
	// Joined is closed once this process has joined, and Peers returns the answer. Nil means that it has joined before Run.
	Joined <-chan struct{}
	// NoteData durably records that the node has a store. It is called before the store is served.
	NoteData func() error
	// BeginEpoch asks the metadata service for a new epoch.
	BeginEpoch func(ctx context.Context, r *atollpb.BeginEpochRequest) error
	// Lease asks the metadata service to renew the primary's lease, and ChangeGroup asks it to change the in-sync set.
	// Both fill in the request's cluster id.
	Lease       func(ctx context.Context, r *atollpb.LeaseRequest) (confirmed bool, err error)
	ChangeGroup func(ctx context.Context, r *atollpb.ChangeGroupRequest) (*atollpb.ChangeGroupResponse, error)
	// Conn returns a shared connection to a cluster address. The Member doesn't close it.
	Conn func(address string) (grpc.ClientConnInterface, error)
	// DirectConn returns a client that gives each stream a connection of its own. The log uses it from format version 6 on.
	DirectConn func(address string) grpc.ClientConnInterface
	// DialTCP opens a plain connection to a cluster address, to learn whether a process listens there. It may be nil.
	DialTCP func(ctx context.Context, address string) (net.Conn, error)
	// Replicated is called when a replica's acknowledgement may have ended the wait of `replicated` replies. It reports whether
	// any reply was waiting, and must not block.
	Replicated func() (awaited bool)
	// SentinelAddr is the address of this node's Sentinel port for clients, or "" if it has none.
	SentinelAddr string
	// BytesPerSecond limits the rate at which each snapshot is sent; 0 means no limit.
	BytesPerSecond int64
	// SnapshotIdle is how long an unused checkpoint is kept, so that a follower can resume its download.
	SnapshotIdle time.Duration
	// ComparePerSecond is how many bytes of rows the primary and its replicas compare per second; 0 turns comparison
	// off.
	ComparePerSecond int64
	// SavesKept is the number of requested saves to retain. The oldest is removed once a new one is complete.
	SavesKept int
	// AutoSavesEvery is the interval between scheduled saves; 0 turns them off. AutoSavesKept is the number to retain.
	AutoSavesEvery time.Duration
	AutoSavesKept  int
	// If nil, writes that a failover has lost are preserved only as a snapshot of all data, and not key by key.
	Lost *lost.Values
	// TimeoutScale multiplies the timeouts after which the member gives up on a slow peer.
	TimeoutScale rpc.TimeoutScale
	Now          func() time.Time
	Logger       *slog.Logger
}
