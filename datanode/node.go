package datanode

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/internal/forwarding/forward"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/internal/recovery/viewtrust"
	"github.com/atolldb/atoll/datanode/internal/region/adoption"
	"github.com/atolldb/atoll/datanode/internal/region/regionfence"
	"github.com/atolldb/atoll/datanode/internal/scripting/scriptsync"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/shard/move"
	"github.com/atolldb/atoll/datanode/internal/storage/machinefs"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/relay"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/datanode/restore"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/internal/network/connlimit"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/tlsfiles"
	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/grpc"
)

// Node is a data node. Call Open, Register, Run and Close, in this order.
type Node struct {
	cfg    Config
	cache  *pebble.Cache
	tables *pebble.FileCache
	files  connlimit.Budget

	// The node's place in the cluster, and its data.
	identity *membership.Identity
	conns    *membership.Conns
	meta     *membership.Client
	joined   chan struct{} // Closed when this process has joined the cluster.
	views    *tenant.Views
	member   *replication.Member
	trust    *viewtrust.Monitor
	gate     *gate.Gate
	adopter  *adoption.Adopter
	fence    *regionfence.Fence

	// The parts that serve clients.
	server        *resp.Server
	certificates  *tlsfiles.Certificates // For the TLS port, or nil if there is none.
	executor      *command.Executor
	forwardClient *forward.Client
	forwardServer *forward.Server
	scripts       *scriptsync.Syncer
	relay         *relay.Relay
	liveness      membership.Liveness

	moves    *move.Worker
	restores *restore.Jobs
	backups  *backupjob.Scheduler

	retention *retention.StoredClock

	// The store's background work reaches the server and the executor through these pointers. The store is opened
	// first, so the pointers are nil until the server and the executor are built.
	hookServer   atomic.Pointer[resp.Server]
	hookExecutor atomic.Pointer[command.Executor]

	lastHandle atomic.Pointer[storeHandle] // Cached for the next Acquire.
	disk       atomic.Pointer[diskReading] // Nil until the first measurement.
}

// Open opens the node's data directory. It uses the network only if Config.DiscardData is set, to ask whether the
// cluster accepts the data.
func Open(ctx context.Context, c Config) (*Node, error) {
	if err := c.applyDefaults(); err != nil {
		return nil, err
	}
	if err := prepareDir(c.Machine, c.Dir); err != nil {
		return nil, err
	}
	id, err := membership.OpenIdentityOn(c.Machine, c.Dir, c.NodeID)
	if err != nil {
		return nil, err
	}
	if joined := id.LastJoin().GetGroup().GetId(); joined != 0 && c.Group != 0 && joined != c.Group {
		return nil, fmt.Errorf("group: the data directory %s belongs to group %d, not %d: set that group or omit the setting, or use an empty data directory", c.Dir, joined, c.Group)
	}
	files, err := connlimit.Current()
	if err != nil {
		return nil, err
	}
	n := &Node{
		cfg: c, identity: id, files: files, joined: make(chan struct{}),
		cache: pebble.NewCache(c.BlockCacheBytes), tables: pebble.NewFileCache(min(runtime.GOMAXPROCS(0), 1+files.Tables/64), files.Tables),
	}
	n.retention = retention.Open(c.Machine, c.Dir, time.Now, c.Log)
	n.openGate()
	if _, err := backup.ParseKey(c.Backup.Key); err != nil { // Fail now, and not when the first backup is due.
		return nil, errors.Join(err, n.Close())
	}
	if err := n.openViewAndStore(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	if c.DiscardData && (id.HasData() || id.ClusterID() != "") {
		if err := n.discardDataIfRefused(ctx); err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}
	if err := n.buildServer(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	n.backups = n.newBackupScheduler()
	n.restores = n.newRestoreJobs()
	n.moves = n.newMoveWorker()
	return n, nil
}

// openViewAndStore opens the view that is stored on disk, and then the store.
func (n *Node) openViewAndStore() error {
	var err error
	if n.views, err = tenant.OpenViewsOn(n.cfg.Machine, machinefs.New(n.cfg.Machine), n.cfg.Dir); err != nil {
		return err
	}
	n.views.ReserveDiskSpace()
	if err := n.openAdopter(); err != nil {
		return err
	}
	n.fence, err = regionfence.Open(machinefs.New(n.cfg.Machine), n.cfg.Dir, n.views)
	if err != nil {
		return err
	}
	n.meta = membership.NewClient(n.conns, n.views, n.seeds())
	n.meta.SetRegion(n.cfg.Region)
	n.member = replication.NewMember(replication.Config{
		FS: machinefs.New(n.cfg.Machine), Dir: n.cfg.Dir, JoinedGroup: n.groupID, NodeID: n.cfg.NodeID, Incarnation: n.identity.Incarnation(),
		ClusterAddr: n.cfg.ClusterAddr, ClusterID: n.identity.ClusterID, SentinelAddr: n.cfg.sentinelAddr(),
		BootID: bootID(n.cfg.Machine, n.cfg.Dir), HadData: n.identity.HasData(), Views: n.views, Options: n.storeOptions,
		Peers: n.joinedGroup, NoteData: n.identity.RecordHasData, BeginEpoch: n.beginEpoch, Lease: n.requestLease, TimeoutScale: n.cfg.TimeoutScale,
		ChangeGroup: n.changeInSyncSet, Conn: n.conns.Get, DirectConn: n.directConnFunc(), Replicated: n.sendReplicated, Joined: n.joined,
		BytesPerSecond: n.cfg.SyncRateBytes, SnapshotIdle: n.cfg.SnapshotIdle, ComparePerSecond: n.cfg.CompareRateBytes, SavesKept: n.cfg.SavesKept, Now: time.Now, Logger: n.cfg.Log,
		AutoSavesEvery: n.cfg.AutoSavesEvery, AutoSavesKept: n.cfg.AutoSavesKept, Lost: n.lostWriteCallbacks(),
	})
	return n.member.Open()
}

// seeds returns the cluster addresses of the metadata nodes that are known without a view.
func (n *Node) seeds() []string {
	list := slices.Clone(n.cfg.Join)
	for _, m := range n.identity.LastJoin().GetMetadataNodes() {
		list = append(list, m.GetClusterAddr())
	}
	return list
}

func (n *Node) storeOptions(dir string) store.Options {
	return store.Options{
		FS: machinefs.New(n.cfg.Machine), Dir: dir, BlockCache: n.cache, FileCache: n.tables, RowCacheBytes: n.cfg.RowCacheBytes, WriteBufferBytes: n.cfg.WriteBufferBytes, RunsBytes: n.cfg.RunsBytes,
		DirectReadsAbove: n.cfg.DirectReadsAbove, SegmentBytes: n.cfg.SegmentBytes, RetainBytes: n.cfg.RetainBytes, RetainAge: n.cfg.RetainAge,
		ReserveBytes: n.cfg.ReserveBytes, SyncEvery: syncEvery, Now: time.Now, Logger: n.cfg.Log, Fatal: n.cfg.Fatal,
		Retention: n.retention.Clock,
		PrimaryTime: func(s *store.Store, t time.Time) {
			if s == n.member.Store() { // A restore replays old entries into a store of its own.
				n.retention.Observe(t)
			}
		},
		TenantOf: n.tenantOf,
		DiskUsed: func(namespace, read, logged uint64) {
			if ex := n.hookExecutor.Load(); ex != nil {
				ex.CountDiskUse(namespace, read, logged)
			}
		},
		Meter: func() work.Meter {
			if ex := n.hookExecutor.Load(); ex != nil {
				return ex.WorkMeter()
			}
			return nil
		},
		Expired: func(namespace uint64, keys, fields int) {
			if ex := n.hookExecutor.Load(); ex != nil {
				ex.CountExpired(namespace, keys, fields)
			}
		},
		Swept: func(swept store.Swept) {
			if ex, v := n.hookExecutor.Load(), n.views.Current(); ex != nil && v != nil {
				ex.NotifyBackgroundDeletes(v, swept)
			}
		},
		Paused: func(namespace uint64) bool {
			ex := n.hookExecutor.Load()
			return ex != nil && ex.WritesPaused(namespace)
		},
		Listeners: func() (func(uint64) store.Listener, func()) {
			if ex := n.hookExecutor.Load(); ex != nil {
				return ex.StoreListeners()
			}
			return nil, nil
		},
		FlushGrace: func() time.Duration {
			// A flush can't be undone below cluster format 2, because nodes of that older release delete the data at
			// once.
			if v := n.views.Current(); v == nil || !feature.FlushUndo.EnabledAt(v.FormatVersion()) {
				return 0
			}
			return n.cfg.FlushGrace
		},
		FlushesByTime: func() bool {
			v := n.views.Current()
			return v != nil && feature.FlushesByTime.EnabledAt(v.FormatVersion())
		},
		DefersIndexUpdates: func() bool {
			v := n.views.Current()
			return v != nil && feature.PendingIndexUpdates.EnabledAt(v.FormatVersion())
		},
		DropFields: datatype.DropFields, CountFields: datatype.CountFields,
		Indexer:    index.Indexer{HasRoom: func(ns *store.Namespace) bool { return command.HasRoomForBackfill(n.views.Current(), ns) }},
		Yield:      n.yield,
		WriteDelay: func(bytes int) time.Duration { return n.member.WriteDelay(bytes) },
	}
}

// sendReplicated implements replication.Config.Replicated.
func (n *Node) sendReplicated() (awaited bool) {
	server := n.hookServer.Load()
	return server != nil && server.SendReplicated()
}

// yield gives up the processor during long work, preferably to waiting clients.
func (n *Node) yield() {
	if server := n.hookServer.Load(); server != nil {
		server.Yield()
	} else {
		runtime.Gosched()
	}
}

// discardDataIfRefused tries to join the cluster. If the cluster refuses the node's data, it deletes the data and reopens the
// empty directory.
func (n *Node) discardDataIfRefused(ctx context.Context) error {
	_, err := n.registration().Join(ctx)
	if !membership.Discardable(err) {
		return nil // Either the cluster accepted the data, or Run will retry the join.
	}
	n.cfg.Log.Warn("discarding this node's data, as asked for", "err", err)
	if err := errors.Join(n.member.Close(), n.views.Close()); err != nil {
		return err
	}
	if err := discardData(n.cfg.Machine, n.cfg.Dir); err != nil {
		return err
	}
	if n.identity, err = membership.OpenIdentityOn(n.cfg.Machine, n.cfg.Dir, n.cfg.NodeID); err != nil {
		return err
	}
	return n.openViewAndStore()
}

// Register adds the node's gRPC services to s.
func (n *Node) Register(s grpc.ServiceRegistrar) {
	s = n.gate.Guard(s)
	atollpb.RegisterDataHistoryServer(s, historyServer{n: n})
	atollpb.RegisterReplicationServer(s, &replicationServer{n: n})
	atollpb.RegisterDataFailbackServer(s, failbackServer{n: n})
	atollpb.RegisterTransferServer(s, transferServer{n: n})
	atollpb.RegisterArrivalsServer(s, move.ArrivalsServer{Worker: n.moves})
	atollpb.RegisterScriptsServer(s, scriptsync.Server{Syncer: n.scripts})
	atollpb.RegisterPastDataServer(s, pastDataServer{n: n})
	atollpb.RegisterLostWritesServer(s, lostWritesServer{n: n})
	atollpb.RegisterTenantDataServer(s, tenantDataServer{n: n})
}

// startupViewWait is how long a starting node waits for its view to reach the revision at which it joined.
const startupViewWait = 5 * time.Second

// run starts the node's tasks, and waits until ctx ends or one of them fails.
func (n *Node) run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var all sync.WaitGroup
	start := func(what string, f func(context.Context) error) {
		all.Go(func() {
			if err := f(ctx); err != nil {
				cancel(fmt.Errorf("%s: %w", what, err))
			}
		})
	}
	if !n.cfg.KeepJoining {
		start("cluster membership", n.meta.AwaitRemoval)
		start("cluster membership", n.adopter.AwaitFailure)
	}
	if n.cfg.Identity != nil {
		start("disconnect removed nodes", unfailing(n.disconnectRemovedNodes))
	}
	start("serve RESP", n.server.Run)
	start("save the retention clock", unfailing(n.saveRetentionClock))
	start("follow a promoted region", unfailing(n.adopter.Run))
	start("announce promotions", unfailing(n.announcePromotions))
	start("relay", n.relay.Run)
	start("copy cached scripts", unfailing(n.scripts.Run))
	start("watch the disk", unfailing(n.watchDisk))
	start("measure disk use", unfailing(n.measureDisk))
	start("cancel calls to former primaries", unfailing(n.forwardClient.Run))
	start("publish the events of committed writes", unfailing(n.executor.RunPublishQueue))
	start("evict keys", unfailing(n.executor.RunEviction))
	start("data node", func(ctx context.Context) error { return n.joinAndReplicate(ctx, start) })
	all.Wait()
	if err := context.Cause(ctx); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	n.scripts.Linger()
	return nil
}

func (n *Node) saveRetentionClock(ctx context.Context) {
	n.retention.Run(ctx, func() bool {
		v := n.views.Current()
		return v != nil && feature.OlderDisks.EnabledAt(v.FormatVersion())
	})
}

// joinAndReplicate joins the cluster, starts the tasks that need a joined node, and then runs replication.
func (n *Node) joinAndReplicate(ctx context.Context, start func(string, func(context.Context) error)) error {
	registration, before := n.registration(), n.identity.ClusterID() != ""
	if before {
		start("watch", n.watchMetadata)
	}
	reply, err := n.joinAtStart(ctx, registration, before)
	if err != nil || ctx.Err() != nil {
		return err
	}
	if !before {
		start("watch", n.watchMetadata)
	}
	report := unfailing(n.newReporter().Run)
	start("report flushes", unfailing(n.flushReporter().Run))
	start("move namespaces", unfailing(n.moves.Run))
	start("make backups", unfailing(n.backups.Run))
	if reply != nil {
		close(n.joined)
		n.awaitView(ctx, reply.GetRevision())
		start("report", report)
		start("stay registered", registration.KeepRegistered)
	} else {
		n.cfg.Log.Warn("not joined yet; continuing with the stored view", "revision", n.views.Revision())
		// Join before reporting, because another process may be running with this node's id.
		start("join and report", func(ctx context.Context) error {
			if reply, err := registration.JoinWithRetry(ctx, false); reply == nil {
				return err
			}
			close(n.joined)
			start("stay registered", registration.KeepRegistered)
			return report(ctx)
		})
	}
	if n.cfg.Identity != nil {
		start("renew the certificate", unfailing(n.newCertificateRenewer().Run))
	}
	return n.member.Run(ctx)
}

// unfailing adapts a task that can't fail to the signature of one that can.
func unfailing(run func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error {
		run(ctx)
		return nil
	}
}

// awaitView waits up to startupViewWait for the view to reach a revision, so that the node doesn't take its role from
// an outdated stored view. Without a stored view it returns at once.
func (n *Node) awaitView(ctx context.Context, revision uint64) {
	if n.views.Current() == nil {
		return
	}
	wait, stop := context.WithTimeout(ctx, startupViewWait)
	defer stop()
	if _, err := n.views.Wait(wait, revision); err != nil && ctx.Err() == nil {
		n.cfg.Log.Warn("the view has not reached the revision of the join yet; continuing with the stored view", "revision", revision)
	}
}

func (n *Node) watchMetadata(ctx context.Context) error {
	w := &tenant.Watcher{
		Views: n.views, NodeID: n.cfg.NodeID, Incarnation: n.identity.Incarnation(), ClusterID: n.identity.ClusterID(),
		Seeds: n.seeds(), Region: n.cfg.Region, Newer: n.trust.Newer, Dial: n.conns.Dial, Log: n.cfg.Log,
	}
	return w.Run(ctx)
}

// Close releases everything that Open opened. Run must have returned, or never have been called.
func (n *Node) Close() error {
	var err error
	if n.restores != nil {
		n.restores.Close()
		n.backups.Close()
	}
	if n.member != nil {
		err = n.member.Close()
	}
	if n.views != nil {
		err = errors.Join(err, n.views.Close())
	}
	err = errors.Join(err, n.conns.Close())
	n.cache.Unref()
	n.tables.Unref()
	return err
}
