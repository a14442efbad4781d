package metadata

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/metadata/admin"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/console"
	"github.com/atolldb/atoll/metadata/internal/recovery/witness"
	"github.com/atolldb/atoll/metadata/internal/region/lostchange"
	"github.com/atolldb/atoll/metadata/internal/region/promotion"
	"github.com/atolldb/atoll/metadata/internal/region/regionswitch"
	"github.com/atolldb/atoll/metadata/internal/region/succession"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/metadata/watch"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// drainWait bounds how long Run waits for HTTP requests after its context has ended.
const drainWait = 5 * time.Second

// Config configures a metadata node. The node takes ownership of the listeners.
type Config struct {
	Dir            string // <data-dir>/meta, which must exist
	NodeID         string
	ClusterAddr    string       // advertised host:port of the cluster listener
	HTTPAddr       string       // advertised host:port of the admin HTTP listener
	Zone           string       // the node's availability zone; may be empty
	Region         string       // empty: the cluster's first region
	HTTPHosts      []string     // further host names that the admin API and the console accept
	RaftListener   net.Listener // from rpc.Mux
	HTTPListener   net.Listener
	Join           []string      // cluster addresses of metadata nodes to join; empty: bootstrap a new cluster when Dir is new
	AdminTokenFile string        // written 0600 at bootstrap, before the cluster is initialised
	Version        string        // the program's version, shown in the OpenAPI document
	DeleteGrace    time.Duration // how long a deleted namespace can be undeleted; 0 disables that
	SecretBytesMin int           // minimum length of a caller-chosen secret; 0: adminapi.SecretBytesMin
	Log            *slog.Logger
	// Machine is the computer that the node runs on. The zero value is the real one. Any other needs an Identity
	// that was opened on it.
	Machine machine.Machine

	// Console serves the web console on the HTTP listener. ConsoleURL is the address at which a reverse proxy publishes
	// it, if one does.
	Console    bool
	ConsoleURL string
	// ClientURL and OwnClientURL are those of admin.Config.
	ClientURL, OwnClientURL string
	// SignIn describes the default OpenID Connect provider, and Issuers the named ones. Their zero values turn sign-in off.
	SignIn  SignInConfig
	Issuers []SignInConfig
	// TimeoutScale multiplies the election timeouts, and how long the leader waits for data nodes.
	TimeoutScale rpc.TimeoutScale
	// FailoverOnRefusal makes a refused connection end a primary's lease, although a firewall may have refused it.
	FailoverOnRefusal bool
	// UpgradeHold keeps the cluster from raising its format version until an operator finishes the upgrade.
	UpgradeHold bool

	// Expect is the number of metadata nodes that a new cluster must have before it admits its first data node, or 0.
	Expect int
	// Founders returns the value that Expect will have at the node's next start. The cluster can't grow to twice that number of
	// metadata nodes. If it is nil, Expect never changes.
	Founders func() int
	// Enrolled, if set, is closed once the process has got its certificate or has founded the cluster. Until then the
	// node doesn't ask to become a voter.
	Enrolled <-chan struct{}

	// Identity is the process's TLS identity, and Roles are its roles. If Identity is nil, the cluster port uses plain
	// text and invitations are unavailable.
	Identity *mtls.Identity
	Roles    []mtls.Role
	// HTTPCertificate, if set, returns the TLS certificate of the admin API, or nil if the API has no certificate.
	HTTPCertificate func() *x509.Certificate

	tune          func(*consensus.Config) // for tests
	switchoverMax time.Duration           // For tests: overrides how long a switchover may wait for its target.
	// For tests: overrides how long rejected connections are counted before an audit record is written.
	refusalWindow time.Duration
}

// Node is a metadata node.
type Node struct {
	config    Config
	consensus *consensus.Node
	control   *control.Controller
	watch     *watch.Server
	http      *http.Server
	metrics   *admin.Metrics
	refusals  *refusals
	proofs    *proofs
	branches  *branchCheck
	issuers   signin.Issuers // Includes the default issuer.

	succession  *succession.Service
	lostChanges *lostchange.Service
	promotions  *promotion.Coordinator
}

// Open opens the directory and starts Raft. It fails with consensus.ErrForeign on a directory of another
// node.
func Open(_ context.Context, c Config) (*Node, error) {
	provider, issuers, err := newProviders(c)
	if err != nil {
		return nil, fmt.Errorf("open metadata node: %w", err)
	}
	if c.Founders == nil {
		c.Founders = func() int { return c.Expect }
	}
	config := consensus.Config{
		Dir: c.Dir, NodeID: c.NodeID, ClusterAddr: c.ClusterAddr, HTTPAddr: c.HTTPAddr, Listener: c.RaftListener,
		Join: c.Join, AdminTokenFile: c.AdminTokenFile, Log: c.Log, TimeoutScale: c.TimeoutScale, Machine: c.Machine,
		Zone: c.Zone, Region: c.Region, Founders: c.Founders,
	}
	config.DialOptions = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	if c.Identity != nil {
		config.DialRaft, config.DialOptions = c.Identity.DialRaft, c.Identity.DialOptions()
		if err := renewOwnCertificate(c.Identity, time.Now()); err != nil {
			return nil, fmt.Errorf("open metadata node: %w", err)
		}
	}
	if c.tune != nil {
		c.tune(&config)
	}
	branches := newBranchCheck()
	config.DialOptions = append(config.DialOptions, branches.gate.DialOptions()...)
	raft, err := consensus.Open(config)
	if errors.Is(err, consensus.ErrDamage) {
		err = fmt.Errorf("%w: see docs/incidents.md#a-nodes-disk-is-lost-or-damaged", err)
	}
	if err != nil {
		return nil, fmt.Errorf("open metadata node: %w", err)
	}
	n := &Node{
		config: c, consensus: raft, branches: branches, issuers: issuers.WithDefault(provider),
		control: control.New(control.Config{
			Node: raft, Log: c.Log, PromotionMax: c.switchoverMax, TimeoutScale: c.TimeoutScale, DialOptions: config.DialOptions, Machine: c.Machine,
			Dir: c.Dir, DeleteGrace: c.DeleteGrace,
			FailoverOnRefusal: c.FailoverOnRefusal, UpgradeHold: c.UpgradeHold,
		}),
		watch: watch.New(committedSource{raft}, c.Log), metrics: admin.NewMetrics(), refusals: newRefusals(), proofs: newProofs(),
		succession: succession.New(raft, c.TimeoutScale, c.Log),
	}
	n.lostChanges = lostchange.New(raft, &branches.gate, c.Log)
	witnesses := witness.New(raft, n.control, c.TimeoutScale, c.Log)
	branches.connect(witnesses, n.succession)
	n.promotions = &promotion.Coordinator{Node: raft, Control: n.control, Succession: n.succession, Region: c.Region, TimeoutScale: c.TimeoutScale, Log: c.Log}
	switches := regionswitch.Observer{Node: raft, Control: n.control, Scale: c.TimeoutScale}
	handler, err := admin.New(admin.Config{
		Consensus: explainingConsensus{raft, n.lostChanges, n.promotions}, Control: n.control, HTTPAddr: c.HTTPAddr, Hosts: c.HTTPHosts, Version: c.Version, Now: time.Now, Log: c.Log,
		DeleteGrace: c.DeleteGrace, SecretBytesMin: c.SecretBytesMin, Metrics: n.metrics, Diagnose: n.diagnose,
		TimeoutScale: c.TimeoutScale, Recover: witnesses.Recover, VoterPrograms: n.voterPrograms, UsageSeries: n.control.UsageSeries,
		History: n.control.UsageHistory, ByPressure: n.control.NamespacesByPressure, ByLoad: n.control.NamespacesByLoad, Names: n.control.NameIndex(),
		ClientURL: c.ClientURL, OwnClientURL: c.OwnClientURL, SignIn: provider, Issuers: issuers, ConsoleURL: c.ConsoleURL,
		ShardLoads: n.control.ShardLoads, PlanPromotion: n.control.PlanPromotion, CheckSwitch: switches.Check, DescribeSwitch: switches.Describe,
		PromoteRegion: n.promotions.Promote, LocalState: n.promotions.LocalState, Rollbacks: n.promotions,
		DataConn: (&dataConnections{node: raft, region: c.Region, options: config.DialOptions, scale: c.TimeoutScale}).get,
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("make the admin API: %w", err), raft.Close())
	}
	if c.Console {
		handler, err = console.New(console.Config{
			API: handler, URL: c.ConsoleURL, SignIn: provider != nil && provider.OffersSignIn(), Issuers: issuers.NamesForSignIn(), Now: time.Now, Log: c.Log,
			KnowsHost: func(hostport string) bool { return admin.KnowsHost(hostport, c.HTTPAddr, c.HTTPHosts...) },
			Secret:    func() []byte { return tokenKey(raft) },
		})
		if err != nil {
			return nil, errors.Join(err, raft.Close())
		}
	}
	n.http = admin.NewServer(handler, c.Log)
	return n, nil
}

// tokenKey returns the cluster's token key, or nil if the node has not joined one. Until a restarted node has a leader, Raft doesn't
// apply its log.
func tokenKey(raft *consensus.Node) []byte {
	if key := raft.Committed().Cluster().GetTokenKey(); key != nil {
		return key
	}
	salvaged, err := raft.Salvaged()
	if err != nil {
		return nil
	}
	return salvaged.State.Cluster().GetTokenKey()
}

// Register adds the node's gRPC services to a server that doesn't serve yet.
func (n *Node) Register(s grpc.ServiceRegistrar) {
	guarded := n.branches.gate.Guard(s)
	atollpb.RegisterMetadataHistoryServer(guarded, lineageServer{witness.Server{Service: n.branches.witnesses.Load()}, n.promotions})
	atollpb.RegisterSuccessionServer(guarded, succession.Server{Node: n.consensus})
	atollpb.RegisterConsensusServer(guarded, &consensusService{node: n})
	atollpb.RegisterMetadataServer(guarded, &metadataService{node: n})
	atollpb.RegisterMetadataFailbackServer(guarded, n.lostChanges)
	atollpb.RegisterMoveControlServer(guarded, &moveService{node: n})
	atollpb.RegisterRecoveryServer(guarded, &recoveryService{node: n})
	atollpb.RegisterMetaSnapshotServer(guarded, &snapshotService{node: n})
	if n.config.Identity != nil {
		atollpb.RegisterEnrolmentServer(guarded, &enrolmentService{node: n, lookups: make(chan struct{}, lookupsMax)})
	}
}

// Run serves until the context ends, then ends the watch streams and drains HTTP requests. It returns nil after a clean
// shutdown, and otherwise the error that stopped the node.
func (n *Node) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	errs := make(chan error, 2)
	wg.Go(func() {
		defer cancel()
		if n.config.Enrolled != nil {
			select {
			case <-n.config.Enrolled:
			case <-ctx.Done():
			}
		}
		errs <- n.consensus.Run(ctx)
	})
	wg.Go(func() { n.succession.Run(ctx) })
	wg.Go(func() { regionswitch.Run(ctx, n.consensus, n.control, n.config.Log) })
	wg.Go(func() { n.lostChanges.Run(ctx) })
	wg.Go(func() { n.promotions.Run(ctx) })
	wg.Go(func() { n.endStaleSignIns(ctx) })
	wg.Go(func() { n.control.Run(ctx) })
	wg.Go(func() { n.branches.witnesses.Load().Run(ctx) })
	if n.config.Identity != nil {
		wg.Go(func() { n.runEnrolment(ctx) })
		wg.Go(func() { n.auditRefusals(ctx) })
		wg.Go(func() { n.runCertificateRecorder(ctx) })
		wg.Go(func() { n.disconnectRemovedNodes(ctx) })
	}
	wg.Go(func() {
		defer cancel()
		err := n.http.Serve(n.config.HTTPListener)
		if errors.Is(err, http.ErrServerClosed) {
			err = nil
		}
		errs <- err
	})
	<-ctx.Done()
	n.watch.Close()
	drain, stop := context.WithTimeout(context.WithoutCancel(ctx), drainWait)
	err := n.http.Shutdown(drain)
	stop()
	if errors.Is(err, context.DeadlineExceeded) {
		err = n.http.Close()
	}
	wg.Wait()
	return errors.Join(<-errs, <-errs, err)
}

// Close stops Raft and closes the directory. Run must have returned.
func (n *Node) Close() error {
	n.watch.Close()
	return errors.Join(n.http.Close(), n.consensus.Close())
}

// Status returns this node's Raft status, for the process that embeds it.
func (n *Node) Status() consensus.Status { return n.consensus.Status() }

// HasOtherNodeAt reports whether the local state lists another metadata or data node with this cluster address.
func (n *Node) HasOtherNodeAt(addr string) bool {
	state := n.consensus.State()
	return placement.OtherNodeAt(addr, n.config.NodeID, state.Cluster(), state.Nodes())
}
