// Package server implements the commands "atoll server", "atoll meta" and "atoll data". They open the data directory
// and the listeners, obtain the node's cluster certificate, and run a metadata node, a data node or both. The package
// also has the commands that build a new cluster's data directories from a backup.
package server

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"google.golang.org/grpc"

	"github.com/atolldb/atoll/cmd/atoll/internal/bootstrap"
	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/cmd/atoll/internal/logqueue"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/network/directrpc"
	"github.com/atolldb/atoll/metadata"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/mtls"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// node is one process of the cluster: a metadata node, a data node or both, behind one cluster port.
type node struct {
	program *cli.Program
	config  *config.Config
	log     *slog.Logger
	dir     *datadir.Dir
	lis     listeners
	mux     *rpc.Mux
	grpc    *grpc.Server
	direct  *directrpc.Server
	meta    *metadata.Node
	data    *datanode.Node
	stop    context.CancelFunc // Makes run return.

	logQueue  *logqueue.Queue // Stands between log and stderr.
	container int64           // The memory limit of the process's cgroups, or 0 if there is none.

	opened     atomic.Bool    // open has succeeded, so the probes may use the other fields.
	stopping   atomic.Bool    // The shutdown has begun.
	background sync.WaitGroup // Servers that run from open to close: for probes and for bootstrap requests.
	endServers context.CancelFunc

	secret      *mtls.ClusterSecret // nil unless the node joins with a cluster secret
	bootstrap   *bootstrap.Node     // nil without a cluster secret
	needsJoin   bool                // The node must obtain a certificate with the cluster secret.
	enrolled    chan struct{}       // Closed once enroll has succeeded in run.
	foundsAlone bool                // This start creates a cluster without other nodes.

	identity   *mtls.Identity
	roles      []mtls.Role
	invitation *mtls.Invitation // nil unless the node must obtain a certificate with a join token
	emptied    bool             // This metadata node has lost its directory, and rejoins with a new join token.
	rejections *rejectionLog
	signIn     issuerConfigs
	httpCerts  *tlsfiles.Certificates // nil: the admin API is plain text
}

// open locks the data directory, then opens the listeners, and then the metadata and data nodes.
func (n *node) open(ctx context.Context, meta, data bool) (err error) {
	c := n.config
	n.enrolled = make(chan struct{})
	if n.secret, err = clusterSecret(c); err != nil {
		return err
	}
	if err := datanode.CheckTrustedProxies(c.List("trusted-proxies")); data && err != nil {
		return err
	}
	if meta {
		if n.signIn, err = readIssuers(c); err != nil {
			return err
		}
	}
	adminToken := ""
	if meta && !metaBegun(c) { // The file may have been deleted after the cluster was founded.
		n.foundsAlone = len(c.List("join")) == 0
		if adminToken, err = firstAdminToken(c); err != nil {
			return err
		}
	}
	var source *restoreJob
	if data {
		if source, err = n.openRestoreSource(ctx, meta); err != nil {
			return err
		}
	}
	if err := datadir.CheckExpanded(c.Machine, c.Text("data-dir"), n.log); err != nil {
		return err
	}
	if n.dir, err = datadir.Open(c.Machine, c.Text("data-dir"), c.Text("node-id")); err != nil {
		return err
	}
	if source == nil {
		if err := n.dir.CheckComplete(); err != nil {
			return err
		}
	}
	if err := n.loadIdentity(meta, data); err != nil {
		return err
	}
	if n.lis, err = n.listen(ctx, meta, data); err != nil {
		if taken, ok := errors.AsType[*addrInUseError](err); ok {
			n.findOtherAddrsInUse(ctx, taken, meta, data)
		}
		return err
	}
	servers, end := context.WithCancel(context.WithoutCancel(ctx))
	if n.endServers = end; n.lis.probes != nil {
		n.background.Go(func() { n.serveProbes(servers) })
	}
	n.setUpClusterPort(data)
	if err := n.startBootstrap(ctx, meta); err != nil {
		return err
	}
	if source != nil {
		if err := n.restore(ctx, source); err != nil {
			return config.KeyError("from", err)
		}
	}
	if err := n.storeAdminToken(adminToken); err != nil {
		return err
	}
	return n.openNodes(ctx, meta, data)
}

// openNodes opens the metadata node and then the data node.
func (n *node) openNodes(ctx context.Context, meta, data bool) error {
	if meta {
		if err := n.openMetadataNode(ctx); err != nil {
			return err
		}
		n.rejections.meta.Store(n.meta)
		if n.bootstrap != nil {
			n.bootstrap.SetMetadata(n.meta)
		}
	} else if err := n.mux.RaftListener().Close(); err != nil {
		return err
	}
	if data {
		// Discarding data needs a call to the cluster, so obtain the node's certificate first. A metadata node that
		// joins with the secret can't wait for that, since the cluster may need it to run first.
		if n.config.Bool("discard-data") && !(meta && n.needsJoin) {
			if err := n.enroll(ctx); err != nil {
				return err
			}
		}
		return n.openDataNode(ctx, meta)
	}
	return nil
}

func (n *node) openMetadataNode(ctx context.Context) error {
	dir, err := n.dir.EnsureSubdir("meta")
	if err != nil {
		return err
	}
	var enrolled <-chan struct{}
	if !metaBegun(n.config) { // The node would otherwise ask to join before it has its invitation, and be rejected.
		enrolled = n.enrolled
	}
	n.meta, err = metadata.Open(ctx, metadata.Config{
		Machine: n.config.Machine, Dir: dir, NodeID: n.dir.NodeID, Zone: n.config.Text("zone"), Region: n.config.Text("region"),
		ClusterAddr: n.lis.advertised.cluster, HTTPAddr: n.lis.advertised.http,
		RaftListener: n.mux.RaftListener(), HTTPListener: n.lis.http,
		Join:   n.config.List("join"),
		Expect: founderCount(n.config), Founders: n.foundersAtNextStart, Enrolled: enrolled,
		AdminTokenFile: filepath.Join(n.dir.Path, datadir.AdminTokenFile),
		Version:        cli.Version,
		UpgradeHold:    n.config.UpgradeHold,
		TimeoutScale:   rpc.TimeoutScale(n.config.Int("timeout-scale")),

		FailoverOnRefusal: n.config.Bool("failover-on-refusal"),
		DeleteGrace:       n.config.Duration("delete-grace"),
		HTTPHosts:         n.config.List("http-hosts"),
		Console:           n.config.Bool("console"),
		ConsoleURL:        n.config.Text("console-url"),
		ClientURL:         n.config.Text("client-url"),
		OwnClientURL:      n.lis.clientURL(),
		SignIn:            n.signIn.defaultIssuer,
		Issuers:           n.signIn.named,
		SecretBytesMin:    int(n.config.Int("secret-bytes-min")),
		Identity:          n.identity, Roles: n.roles,
		HTTPCertificate: func() *x509.Certificate { return leafOf(n.httpCerts) },
		Log:             n.log.With("part", "metadata"),
	})
	if err != nil {
		return err
	}
	n.meta.Register(n.grpc)
	return nil
}

// run serves until the context ends or a component fails. The data node is stopped first, since its shutdown still
// needs the metadata node.
func (n *node) run(ctx context.Context) error {
	n.opened.Store(true)
	n.logStart()
	signalled := ctx.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n.stop = cancel
	// The data node and the metadata node are stopped one after the other, so each has its own context.
	dataCtx, stopData := context.WithCancel(context.WithoutCancel(ctx))
	defer stopData()
	metaCtx, stopMeta := context.WithCancel(context.WithoutCancel(ctx))
	defer stopMeta()

	profiled := closed()
	if n.lis.profiles != nil {
		profiled = n.startTask(cancel, "serve profiles", func() error { return n.serveProfiles(metaCtx) })
	}
	scraped := closed()
	if n.lis.metrics != nil {
		scraped = n.startTask(cancel, "serve metrics", func() error { return n.serveMetrics(metaCtx) })
	}
	served := n.startTask(cancel, "serve the cluster port", func() error { return n.grpc.Serve(n.mux.GRPCListener()) })
	enrolled := n.startTask(cancel, "join the cluster", func() error { return n.enrollAndVerifyCluster(ctx) })
	reloaded := n.startTask(cancel, "reload certificates", func() error { n.runCertificateReloader(metaCtx); return nil })
	metaDone, dataDone, streamed := closed(), closed(), closed()
	var warning sync.WaitGroup
	defer warning.Wait()
	if n.meta != nil {
		metaDone = n.startTask(cancel, "run the metadata node", func() error { return n.meta.Run(metaCtx) })
		warning.Go(func() { n.warnNoBackupSchedule(ctx) })
	}
	if n.data != nil {
		dataDone = n.startTask(cancel, "run the data node", func() error { return n.data.Run(dataCtx) })
		streamed = n.startTask(cancel, "serve direct streams", func() error { n.direct.Run(metaCtx, n.mux.DirectListener()); return nil })
	}
	n.notifyReady(ctx)
	<-ctx.Done()
	n.notify(daemon.SdNotifyStopping)
	n.log.Info("stopping")
	if n.stopping.Store(true); n.meta != nil {
		n.meta.AnnounceStop()
	}
	delay := time.After(n.config.Duration("shutdown-delay"))
	n.switchOver(dataCtx, dataDone)
	select {
	case <-signalled:
		<-delay
	default: // A component has failed, or a client has sent SHUTDOWN.
	}
	stopData()
	err := <-dataDone
	n.transferLeadership(metaCtx, metaDone)
	stopMeta()
	err = errors.Join(<-enrolled, <-reloaded, err, <-metaDone, <-profiled, <-scraped, <-streamed)
	n.grpc.Stop()
	return errors.Join(err, <-served)
}

// enrollAndVerifyCluster obtains the node's certificate if it needs one, and then waits for the context to end. It fails if the cluster
// refuses the node or its certificate, or if the peers turn out to belong to another cluster.
func (n *node) enrollAndVerifyCluster(ctx context.Context) error {
	err := n.enroll(ctx)
	if err == nil {
		close(n.enrolled)
		if n.bootstrap != nil {
			err = n.bootstrap.VerifyCluster(ctx)
		}
	}
	if ctx.Err() == nil && err != nil {
		return err
	}
	// A node that is locked out would learn neither of revocations nor of its own removal.
	return n.identity.AwaitCertRejected(ctx)
}

// switchoverWait is how long a primary's shutdown waits for a replica to take over.
const switchoverWait = 5 * time.Second

// switchOver makes another data node the primary before this one stops, so that clients see only a pause. It does
// nothing if the data node has already exited.
func (n *node) switchOver(ctx context.Context, done <-chan error) {
	if n.data == nil || len(done) > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, switchoverWait)
	defer cancel()
	if err := n.data.PrepareShutdown(ctx); err != nil {
		n.log.Warn("stopping, although no other node has taken over as the primary yet", "err", err)
	}
}

// transferLeadership makes another metadata node the leader before this one stops. It does nothing if the metadata node
// has already exited.
func (n *node) transferLeadership(ctx context.Context, done <-chan error) {
	if n.meta == nil || len(done) > 0 {
		return
	}
	if err := n.meta.PrepareShutdown(ctx); err != nil {
		n.log.Warn("stopping, although no other metadata node has taken over as the leader", "err", err)
	}
}

// runCertificateReloader reloads the certificates when their files change, and on SIGHUP, which would otherwise kill the
// process.
func (n *node) runCertificateReloader(ctx context.Context) {
	hup := make(chan os.Signal, 1)
	stop := n.config.Machine.Notify(hup, syscall.SIGHUP)
	defer stop()
	var watching sync.WaitGroup
	defer watching.Wait()
	if n.httpCerts != nil {
		watching.Go(func() { n.httpCerts.Watch(ctx, n.log) })
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-hup:
		}
		n.log.Info("SIGHUP: reading certificates again")
		_, err := n.identity.Reload()
		if n.httpCerts != nil {
			_, httpErr := n.httpCerts.Reload()
			err = errors.Join(err, httpErr)
		}
		if err != nil {
			n.log.Error("the changed TLS files are invalid; keeping the last valid ones", "err", err)
		}
	}
}

// startTask runs f in a goroutine. When f returns, for any reason, it calls cancel and sends the error on the returned
// channel.
func (n *node) startTask(cancel context.CancelFunc, what string, f func() error) <-chan error {
	done := make(chan error, 1)
	go func() {
		defer cancel()
		err := f()
		if errors.Is(err, grpc.ErrServerStopped) {
			err = nil
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", what, err)
		}
		done <- err
		close(done)
	}()
	return done
}

// closed returns a closed channel, which stands in for the result of a component that isn't running.
func closed() <-chan error {
	c := make(chan error)
	close(c)
	return c
}

func (n *node) logStart() {
	args := []any{"version", cli.Version, "node_id", n.dir.NodeID, "data_dir", n.dir.Path, "cluster", n.lis.cluster.Addr().String()}
	if n.data != nil {
		for _, l := range []struct {
			name string
			net.Listener
		}{
			{"resp", n.lis.resp}, {"resp_tls", n.lis.respTLS}, {"resp_socket", n.lis.respSocket}, {"sentinel", n.lis.sentinel},
			{"balancer", n.lis.balancer}, {"balancer_tls", n.lis.balancerTLS},
		} {
			if l.Listener != nil {
				args = append(args, l.name, l.Addr().String())
			}
		}
	}
	if n.meta != nil {
		args = append(args, "http", n.lis.http.Addr().String(), "admin_token_file", filepath.Join(n.dir.Path, datadir.AdminTokenFile))
	}
	n.log.Info("atoll runs", args...)
	if n.meta != nil && n.config.Bool("console") {
		n.log.Info("the web console is on: atoll console prints a link that signs you in", "url", n.consoleURL())
	}
	switch {
	case n.meta == nil:
	case len(n.config.Exposed) > 0:
		n.logContainerHint()
	case n.dir.Created && len(n.config.List("join")) == 0:
		n.log.Info("this is a new cluster: atoll ns create NAME creates a namespace and a token for Redis clients")
	}
}

// close releases everything that open acquired, in reverse order. It may be called after open has failed halfway.
func (n *node) close() error {
	var errs []error
	if n.endServers != nil {
		n.endServers()
		_ = n.mux.BootstrapListener().Close() // This never fails.
		n.background.Wait()
	}
	if n.data != nil {
		errs = append(errs, n.data.Close())
	}
	if n.meta != nil {
		errs = append(errs, n.meta.Close())
	}
	if n.grpc != nil {
		n.grpc.Stop()
	}
	if n.mux != nil {
		errs = append(errs, n.mux.Close())
	}
	n.lis.close()
	if n.dir != nil {
		errs = append(errs, n.dir.Close())
	}
	return errors.Join(errs...)
}

// logContainerHint logs how to get a token for clients outside the container.
func (n *node) logContainerHint() {
	name := config.ContainerName()
	n.log.Info("clients outside this container need a token: this command creates a namespace and prints its token",
		"command", "docker exec "+name+" /atoll ns create NAME", "admin_token", "docker cp "+name+":"+filepath.Join(n.dir.Path, datadir.AdminTokenFile)+" .")
}
