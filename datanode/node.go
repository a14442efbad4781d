package datanode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/internal/recovery/viewtrust"
	"github.com/atolldb/atoll/datanode/internal/shard/move"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/restore"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/internal/network/connlimit"
	"google.golang.org/grpc"
)

// Node is a data node. Call Open, Register, Run and Close, in this order.
type Node struct {
	cfg   Config
	files connlimit.Budget // Divides the process's limit on open files.

	// The parts that nearly every feature uses. Open replaces identity, meta, views and member if it discards the data. None
	// changes after Open has returned.
	identity *membership.Identity
	conns    *membership.Conns  // Connections to other nodes.
	meta     *membership.Client // Calls the metadata service.
	views    *tenant.Views
	member   *replication.Member // Owns the store, which a full sync replaces.

	// joined is closed when the metadata service has admitted this process. A node that has joined before may already serve with
	// its stored view while the channel is open.
	joined chan struct{}

	// The state of single features, each of which has its own file.
	trust      *viewtrust.Monitor          // view.go
	gate       *gate.Gate                  // view.go
	caches     storeCaches                 // store.go
	retention  *retention.StoredClock      // store.go
	lastHandle atomic.Pointer[storeHandle] // storehandle.go; cached for the next Acquire.
	disk       atomic.Pointer[diskReading] // disk.go; nil until the first measurement.
	sessions   sessionParts                // sessions.go
	forwarding forwardingParts             // forwarding.go
	moves      *move.Worker                // shards.go
	regions    regionParts                 // regions.go
	backups    *backupjob.Scheduler        // backup.go
	restores   *restore.Jobs               // backup.go
	liveness   membership.Liveness         // status_report.go
}

// Open opens the node's data directory. It uses the network only if Config.DiscardData is set, to ask whether the
// cluster accepts the data.
func Open(ctx context.Context, c Config) (*Node, error) {
	if err := c.applyDefaults(); err != nil {
		return nil, err
	}
	identity, err := openDataDir(&c)
	if err != nil {
		return nil, err
	}
	files, err := connlimit.Current()
	if err != nil {
		return nil, err
	}
	n := &Node{cfg: c, files: files, identity: identity, joined: make(chan struct{})}
	if err := n.openParts(ctx); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// openParts opens and builds the node's parts, each after those that it uses.
func (n *Node) openParts(ctx context.Context) error {
	// These steps can't fail. They come first because Close expects the caches and the connections.
	n.openCaches()
	n.openRetentionClock()
	n.buildGate()
	n.openConns()

	if err := n.checkBackupKey(); err != nil {
		return err
	}
	if err := n.openViewAndStore(); err != nil {
		return err
	}
	// Discarding replaces the identity, the views and the member, so it must precede the parts that keep pointers to them.
	if err := n.discardDataIfRefused(ctx); err != nil {
		return err
	}
	if err := n.buildSessions(); err != nil {
		return err
	}
	n.buildBackups()
	n.buildMoves()
	return nil
}

// openViewAndStore opens the state that is stored on disk. The store comes last: its background work starts at once, and reads
// the view. By then, a fence or a promotion that an earlier process has stored must be in force again.
func (n *Node) openViewAndStore() error {
	if err := n.openView(); err != nil {
		return err
	}
	if err := n.openRegions(); err != nil {
		return err
	}
	n.buildMetadataClient()
	return n.openMember()
}

// Register adds the node's gRPC services to s.
func (n *Node) Register(s grpc.ServiceRegistrar) {
	s = n.gate.Guard(s)
	n.registerView(s)
	n.registerReplication(s)
	n.registerRegions(s)
	n.registerMoves(s)
	n.registerForwarding(s)
	n.registerRestores(s)
	n.registerLostWrites(s)
	n.registerNamespaces(s)
}

// Run serves until ctx ends, and then drains the client connections. After an error the process should exit.
func (n *Node) Run(ctx context.Context) error {
	// No task may start before this, because a removed node must not serve from its stored view.
	mayServe, err := n.rejoinIfRemoved(ctx)
	if !mayServe {
		return err
	}
	err = runTasks(ctx, n.startTasks)
	if err == nil {
		n.forwarding.scripts.Linger() // The clients have moved to other nodes, which may still fetch cached scripts from this one.
	}
	if n.mustRecordRemoval() {
		err = errors.Join(err, n.identity.RecordRemoved())
	}
	return err
}

// startTasks starts the join, and the tasks that needn't wait for it. Clients get LOADING until the node has a view and data.
func (n *Node) startTasks(start startFunc) {
	n.startRemovalChecks(start)
	n.startRegions(start)
	n.startSessions(start)
	n.startRetentionClock(start)
	n.startForwarding(start)
	n.startDiskChecks(start)
	start("data node", func(ctx context.Context) error { return n.joinAndReplicate(ctx, start) })
}

// joinAndReplicate joins the cluster, starts the tasks that need a joined node, and then runs replication.
func (n *Node) joinAndReplicate(ctx context.Context, start startFunc) error {
	// The watch needs the cluster's id, which a new node learns from its first join. Any other node watches at once, so that its
	// view advances even if the join takes long.
	joinedBefore := n.identity.ClusterID() != ""
	if joinedBefore {
		n.startViewWatch(start)
	}
	registration := n.registration()
	reply, err := n.joinAtStart(ctx, registration, joinedBefore)
	if err != nil || ctx.Err() != nil {
		return err
	}
	if !joinedBefore {
		n.startViewWatch(start)
	}

	reporter := n.newReporter()
	n.startFlushReports(start)
	n.startMoves(start)
	n.startBackups(start)
	if reply != nil {
		close(n.joined)
		n.awaitView(ctx, reply.GetRevision()) // This must precede member.Run, which takes its role from the view.
		startReporting(start, registration, reporter)
	} else {
		n.startLateJoin(start, registration, reporter)
	}
	n.startCertificateRenewal(start)
	return n.member.Run(ctx)
}

// Close releases everything that Open opened. Run must have returned, or never have been called.
func (n *Node) Close() error {
	// Each part is closed before those that it uses: restores use the store, and the store uses the view and the caches. After a
	// failed Open, some parts are nil.
	n.closeBackups()
	var err error
	if n.member != nil {
		err = n.member.Close()
	}
	if n.views != nil {
		err = errors.Join(err, n.views.Close())
	}
	err = errors.Join(err, n.conns.Close())
	n.caches.close()
	return err
}

// startFunc runs a task on a goroutine of its own. The task must return when its context ends. If it fails, the node stops, and
// Run returns the error with the task's name as a prefix. A running task may start further ones.
type startFunc func(name string, task func(context.Context) error)

// runTasks calls startAll, and waits until all tasks have returned. The first error cancels the other tasks.
func runTasks(ctx context.Context, startAll func(startFunc)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var tasks sync.WaitGroup
	startAll(func(name string, task func(context.Context) error) {
		tasks.Go(func() {
			if err := task(ctx); err != nil {
				cancel(fmt.Errorf("%s: %w", name, err))
			}
		})
	})
	tasks.Wait()
	if err := context.Cause(ctx); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// unfailing adapts a task that can't fail to the signature of one that can.
func unfailing(run func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error {
		run(ctx)
		return nil
	}
}
