package datanode

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/peer/proxyproto"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/mtls"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// WriteBuffers is the number of write buffers, of Config.WriteBufferBytes each, that a node may hold besides its
// caches.
const WriteBuffers = store.WriteBuffers

// CommandBytes is roughly the memory that one large command may use if Config.RunsBytes is 0.
const CommandBytes = store.MaxTxBytes

// Config configures a data node.
type Config struct {
	// Machine is the computer that the node runs on. The zero value is the real one. Any other needs an Identity
	// that was opened on it.
	Machine machine.Machine

	Dir         string // The data directory. It must exist, and no other process may use it.
	NodeID      string
	Zone        string // The node's availability zone. It may be empty.
	Region      string // If it is empty, the node is in the cluster's first region.
	Group       uint32 // The group to join. 0 means the data directory's group, else the invitation's, else group 1.
	Version     string
	UpgradeHold bool   // Only an operator may raise the cluster's format version.
	RESPAddr    string // The host:port that is advertised to clients.
	RESPTLSAddr string // The host:port that is advertised to clients with TLS, if that isn't RESPAddr.
	ClusterAddr string // The host:port that is advertised to other nodes.
	// The listeners for clients: plain TCP, TLS, and a Unix socket. At least one must be set.
	RESPListener, RESPTLSListener, RESPSocket net.Listener
	// SentinelListener is an optional port that serves only Sentinel commands. It uses TLS if RESPListener is nil,
	// because a Sentinel client uses TLS either for both the Sentinel and the data port or for neither.
	SentinelListener net.Listener
	// The optional listeners for load balancers, without and with TLS. Tenants' sessions on them run on the primary of
	// their namespace's owner, and follow it (guarantee P12).
	BalancerListener, BalancerTLSListener net.Listener
	// HandoffListener is the part of the cluster port on which other nodes hand off their clients (rpc.Mux).
	HandoffListener net.Listener
	// DirectLog says that the cluster ports of the data nodes serve rpc.PartDirect, on which a replica then receives the log.
	DirectLog bool
	// OpenHere treats clients of RESPListener that are on the same host as loopback clients, whatever address the
	// listener is bound to. Loopback clients may use the default namespace without a token, unless the cluster requires
	// tokens.
	OpenHere bool
	RESPTLS  tlsfiles.Files
	Join     []string       // Cluster addresses of metadata nodes.
	Identity *mtls.Identity // The process's certificate. If it is nil, the cluster port doesn't use TLS.
	// TrustedProxies lists the IP addresses, CIDR ranges and host names of peers that may send a PROXY protocol header.
	TrustedProxies []string
	// DiscardData deletes the node's data if the cluster refuses it as belonging to another cluster or log history.
	DiscardData bool
	// BeginEmpty lets this node start over with no data and a new log history, if it is the primary and its disk is
	// empty.
	BeginEmpty bool
	// KeepJoining retries when the cluster refuses this node, instead of failing. Set it if the process also runs a
	// metadata node, which the operator may need in order to fix the cause.
	KeepJoining bool

	// DirectReadsAbove is the size of the data on disk, in bytes, above which point reads bypass the kernel's page cache.
	// 0 means never.
	DirectReadsAbove int64
	// AvailableMemoryBytes is the memory of the container or the machine, which the node only reports. 0 means unknown.
	AvailableMemoryBytes int64
	// MemoryBudgetBytes is the memory that the operator has given the process, which the node only reports. 0 means that none is set.
	MemoryBudgetBytes int64

	BlockCacheBytes  int64
	RowCacheBytes    int
	WriteBufferBytes int
	RunsBytes        int           // Memory budget for commands and scripts. 0 means budget.DefaultBytes.
	EvictionBytes    int           // Memory for the access records of namespaces with an eviction policy. 0 means 64 MiB.
	SegmentBytes     int64         // Size of a log segment.
	RetainBytes      int64         // Retention limit of the log, by size.
	RetainAge        time.Duration // Retention limit of the log, by age.
	FlushGrace       time.Duration // How long FLUSHDB and FLUSHALL can be undone. 0 disables undo.
	ReserveBytes     uint64        // With less free disk space, growing namespaces are refused.
	SyncRateBytes    int64         // Bytes per second that one full sync may send. 0 means no limit.
	// Read rate of the background check that the replicas have the same data. In bytes per second; 0 disables the
	// check.
	CompareRateBytes int64
	SnapshotIdle     time.Duration // How long a full sync's checkpoint is kept for a replica to reconnect.
	SavesKept        int           // Number of manual saves to retain.
	AutoSavesEvery   time.Duration // Interval between scheduled saves. 0 disables them.
	AutoSavesKept    int           // Number of scheduled saves to retain.
	Backup           BackupConfig
	Packed           datatype.Limits
	Edge             resp.Limits
	Run              command.Limits // Limits of command execution, including ForwardWrites.
	// TimeoutScale multiplies the timeouts of calls to other nodes. The zero value means 1.
	TimeoutScale rpc.TimeoutScale

	Log *slog.Logger
	// Shutdown starts to stop the process. The SHUTDOWN command calls it, and is refused if it is nil.
	Shutdown func()
	Fatal    func(error) // Ends the process after an error that leaves the state of the disk unknown.
}

// Defaults holds the values that replace zero fields of a Config.
var Defaults = Config{
	BlockCacheBytes:  256 << 20,
	RowCacheBytes:    512 << 20,
	WriteBufferBytes: 64 << 20,
	SegmentBytes:     64 << 20,
	RetainBytes:      1 << 30,
	RetainAge:        24 * time.Hour,
	ReserveBytes:     256 << 20,
	SnapshotIdle:     2 * time.Minute,
	SavesKept:        2,
	AutoSavesKept:    4,
}

// syncEvery is the interval between background fsyncs of the log. Async durability promises one within a second.
const syncEvery = 200 * time.Millisecond

func orDefault[T comparable](v *T, d T) { *v = cmp.Or(*v, d) }

// applyDefaults fills in the defaults and validates the configuration.
func (c *Config) applyDefaults() error {
	orDefault(&c.BlockCacheBytes, Defaults.BlockCacheBytes)
	orDefault(&c.RowCacheBytes, Defaults.RowCacheBytes)
	orDefault(&c.WriteBufferBytes, Defaults.WriteBufferBytes)
	orDefault(&c.SegmentBytes, Defaults.SegmentBytes)
	orDefault(&c.RetainBytes, Defaults.RetainBytes)
	orDefault(&c.RetainAge, Defaults.RetainAge)
	orDefault(&c.ReserveBytes, Defaults.ReserveBytes)
	orDefault(&c.SnapshotIdle, Defaults.SnapshotIdle)
	orDefault(&c.SavesKept, Defaults.SavesKept)
	orDefault(&c.AutoSavesKept, Defaults.AutoSavesKept)
	orDefault(&c.Backup.LogEvery, time.Minute)
	orDefault(&c.Packed, datatype.DefaultLimits)
	orDefault(&c.Packed.WholeFactor, datatype.DefaultLimits.WholeFactor)
	c.Backup.Machine = c.Machine
	switch {
	case c.Dir == "", c.NodeID == "", c.RESPAddr == "", c.ClusterAddr == "", c.RESPListener == nil && c.RESPTLSListener == nil && c.RESPSocket == nil, c.Log == nil, c.Fatal == nil:
		return errors.New("data node: the configuration is incomplete")
	case c.WriteBufferBytes < 1<<20 || c.WriteBufferBytes > 1<<30:
		return fmt.Errorf("data node: the write buffer is %d bytes, and must be between 1 MiB and 1 GiB", c.WriteBufferBytes)
	case c.SegmentBytes < 1<<20:
		return fmt.Errorf("data node: the log segment size is %d bytes, and must be at least 1 MiB", c.SegmentBytes)
	}
	return CheckTrustedProxies(c.TrustedProxies)
}

// CheckTrustedProxies returns an error that names the first invalid entry for Config.TrustedProxies. It resolves no
// names.
func CheckTrustedProxies(entries []string) error {
	_, err := proxyproto.NewTrust(entries, nil)
	return err
}
