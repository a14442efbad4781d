// Package admin is the HTTP API of the metadata service. It manages namespaces, tokens, data nodes, replication groups
// and the cluster. The operations are under /v1, and /openapi.json describes them. Every metadata node serves the API,
// and its reads are linearizable.
package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"google.golang.org/grpc"

	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/internal/network/connlimit"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/region/promotion"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/metadata/internal/tenancy/nameindex"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/guess"
	"github.com/atolldb/atoll/rpc/outage"
)

// Consensus gives the API access to the metadata that Raft replicates.
type Consensus interface {
	Propose(context.Context, raftfsm.Command, consensus.ProposeOptions) (raftfsm.Result, error)
	Read(context.Context) (*raftfsm.State, error) // linearizable
	State() *raftfsm.State                        // the local state, which may be stale
	Feed() *raftfsm.Feed                          // recent changes to the local state
	RemoveVoter(ctx context.Context, id string, o consensus.ProposeOptions) error
	Transfer(ctx context.Context, id string) error
	Silent(context.Context) (map[string]time.Duration, error) // metadata nodes that don't answer the leader
	Status() consensus.Status
}

// Control gives the API access to the data nodes' reports, and performs switchovers and forced failovers.
type Control interface {
	Reports(context.Context) ([]control.Report, error)
	ReportsNow(context.Context) ([]control.Report, error)
	Uses(ctx context.Context, namespaceID uint64) ([]control.Report, error)
	UsesOf(ctx context.Context, namespaceIDs []uint64) ([]control.Report, error)
	WaitApplied(ctx context.Context, revision uint64, d time.Duration) control.Lag
	Promote(ctx context.Context, target string, acceptLoss bool, o consensus.ProposeOptions) (raftfsm.Result, error)
	Behind(context.Context) ([]control.Behind, error)
	Group(ctx context.Context, id uint32) (*control.GroupState, error)
}

// Config configures the API. Fields are required unless their comment describes the zero value.
type Config struct {
	Consensus      Consensus
	Control        Control
	DataConn       func(addr string) (grpc.ClientConnInterface, error) // shared connections to data nodes
	HTTPAddr       string                                              // advertised host:port; its host is accepted in the Host header
	Hosts          []string                                            // further names that are accepted there
	Version        string                                              // the program's version
	Now            func() time.Time                                    // nil: time.Now
	Log            *slog.Logger
	DeleteGrace    time.Duration // how long a deleted namespace can be undeleted; 0 disables that
	SecretBytesMin int           // minimum length of a caller-chosen secret; 0: adminapi.SecretBytesMin
	Metrics        *Metrics      // nil: requests are not counted
	// ClientURL is the address at which Redis clients reach the cluster; empty: unknown. OwnClientURL, which may be empty too, is that
	// of the data node in this process. It takes the place of ClientURL while the cluster has no other data node.
	ClientURL, OwnClientURL string
	// TimeoutScale multiplies how long a request for a namespace's data waits for the data node; 0: 1.
	TimeoutScale rpc.TimeoutScale
	// Diagnose finds the cluster's problems; nil: the verdict is always unknown.
	Diagnose func(context.Context, *raftfsm.State) (adminapi.Diagnosis, error)
	// UsageSeries is that of control.Controller; nil: only History is available.
	UsageSeries func(context.Context, *atollpb.UsageQuery) (*atollpb.UsageSeries, error)
	// ShardLoads is that of control.Controller; nil: moves are planned by size alone.
	ShardLoads func(ctx context.Context, namespaceIDs []uint64) ([]*atollpb.ShardLoad, error)
	// PlanPromotion is that of control.Controller; nil: dry runs of switchovers and forced failovers are refused.
	PlanPromotion func(ctx context.Context, target string, acceptLoss bool, o consensus.ProposeOptions) (raftfsm.Command, error)
	// CheckSwitch and DescribeSwitch are those of regionswitch.Observer; nil: the nodes' health isn't checked, and no progress is shown.
	CheckSwitch    func(ctx context.Context, target string) (warnings []string, err error)
	DescribeSwitch func(context.Context, *raftfsm.State) (*adminapi.RegionSwitch, error)
	// VoterPrograms asks the metadata nodes for their releases; nil: only data nodes are listed.
	VoterPrograms func(context.Context) []adminapi.NodeProgram
	// Recover continues from the newest metadata that any node has; nil: such requests are refused.
	Recover func(context.Context, *atollpb.RecoverRequest) (*atollpb.RecoverResponse, error)
	// PromoteRegion and LocalState are those of promotion.Coordinator; nil: such requests are refused.
	PromoteRegion func(context.Context, promotion.Request) (adminapi.RegionPromotion, error)
	LocalState    func() (*raftfsm.State, error)
	// Rollbacks recovers a service whose voters have older disks, and elect no leader; nil: such requests wait for a leader.
	Rollbacks *promotion.Coordinator
	// History returns a namespace's past usage. It, ByPressure, ByLoad and Names are those of control.Controller. Nil: the past usage is
	// empty, the orders by pressure and load are that of the names, and the API builds its own index.
	History    func(ctx context.Context, namespaceID uint64) ([]*atollpb.UsagePoint, error)
	ByPressure func(ctx context.Context, search string, labels []raftfsm.SetLabel, limit int) ([]uint64, error)
	ByLoad     func(ctx context.Context, sort, search string, labels []raftfsm.SetLabel, limit int) ([]uint64, error)
	Names      *nameindex.Index
	SignIn     *signin.Provider // the default issuer, or nil
	Issuers    signin.Issuers   // the named issuers
	ConsoleURL string           // where a reverse proxy publishes the console; empty: there is none
}

// The HTTP server's limits and timeouts.
const (
	headerBytesMax = 16 << 10
	headerWait     = 5 * time.Second
	requestWait    = 15 * time.Second // timeout for reading a whole request
	replyWait      = 90 * time.Second // timeout for the response; exceeds the largest wait_ms plus a proposal's timeout
	idleWait       = 2 * time.Minute
)

type api struct {
	Config
	lookups chan struct{} // Semaphore that limits how many tokens this node checks with the Raft leader at once.
	streams streamSlots
	access  *fairshare.Pool[slotOwner] // The requests for namespaces' data.
	guesses *guess.Guard
	tenants tenantLimiter
	audited recentAccesses

	signInFailuresMu sync.Mutex
	signInFailures   outage.Teller

	usesMu     sync.Mutex
	uses       map[string]int64 // when each viewer, operator or admin token was last used here, in Unix milliseconds
	tenantUses map[string]int64 // the same for tenants' tokens, kept apart so that they can't displace the others
}

// New returns the handler of the whole HTTP listener.
func New(c Config) (http.Handler, error) {
	if _, _, err := net.SplitHostPort(c.HTTPAddr); err != nil {
		return nil, errors.Join(errors.New("the advertised HTTP address must have the form host:port"), err)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if proxy, err := url.Parse(c.ConsoleURL); err == nil && proxy.Host != "" { // atoll login calls the API through the console's proxy.
		c.Hosts = append([]string{proxy.Hostname()}, c.Hosts...)
	}
	c.Names = cmp.Or(c.Names, nameindex.New(c.Consensus))
	c.SecretBytesMin = cmp.Or(c.SecretBytesMin, adminapi.SecretBytesMin)
	a := &api{Config: c, lookups: make(chan struct{}, lookupsMax), guesses: guess.NewGuard()}
	a.tenants.slots = fairshare.NewPool[uint64](fairshare.APIRequests)
	a.access = fairshare.NewPool[slotOwner](fairshare.DataRequests)

	mux := http.NewServeMux()
	a.registerAll(mux)
	// A web page of another origin can't set the Authorization header. Its requests are rejected here as a second line
	// of defence.
	origins := http.NewCrossOriginProtection()
	origins.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeProblem(w, newProblem(adminapi.CodeForbidden, "cross-origin requests from browsers are not allowed"))
	}))
	handler := origins.Handler(a.authMiddleware(mux))
	if a.Metrics != nil {
		handler = a.Metrics.Instrument(handler, func(r *http.Request) string {
			_, pattern := mux.Handler(r)
			return pattern
		})
	}
	return handler, nil
}

// registerAll registers every operation, and returns the OpenAPI document.
func (a *api) registerAll(mux *http.ServeMux) *huma.OpenAPI {
	config := huma.DefaultConfig("Atoll admin API", a.Version)
	config.DocsPath, config.SchemasPath, config.CreateHooks = "", "", nil
	config.Transformers = []huma.Transformer{problemTransformer, a.explainHold}
	config.RejectUnknownQueryParameters = true
	config.Components.SecuritySchemes = map[string]*huma.SecurityScheme{
		"token": {Type: "http", Scheme: "bearer", Description: "a token of the default namespace with the role viewer, operator or admin, a tenant's own token, a person's session, or a JWT of the identity provider"},
	}
	config.Info.Description = introduction
	addTags(config.OpenAPI)
	h := humago.New(mux, config)
	a.registerHealth(h)
	a.registerCaller(h)
	a.registerSignIn(h, mux)
	a.registerNamespaces(h)
	a.registerDeletedNamespaces(h)
	a.registerTokens(h)
	a.registerNodes(h)
	a.registerLostWrites(h)
	a.registerLostChanges(h)
	a.registerUndoFlush(h)
	a.registerTenantData(h)
	a.registerRestores(h)
	a.registerMoves(h)
	a.registerReshards(h)
	a.registerMovePlans(h)
	a.registerInvites(h)
	a.registerGroups(h)
	a.registerCluster(h)
	a.registerUpgrade(h)
	a.registerRegionSwitch(h)
	a.registerRegionPromotion(h)
	a.registerAuthority(h)
	a.registerAudit(h)
	a.registerMetadataBackup(h)
	a.registerBackups(h)
	a.registerMetadataNodes(h)
	a.registerStreams(h)
	a.registerProfiles(mux)
	addExamples(h.OpenAPI())
	return h.OpenAPI()
}

// NewServer returns an HTTP server for h with the API's timeouts. The error messages of net/http go to log.
func NewServer(h http.Handler, log *slog.Logger) *http.Server {
	stop := make(chan struct{})
	s := &http.Server{
		Handler: h,
		BaseContext: func(net.Listener) context.Context {
			return context.WithValue(context.Background(), stoppingKey{}, stop)
		},
		ConnContext:       connlimit.ConnContext,
		ReadHeaderTimeout: headerWait,
		ReadTimeout:       requestWait,
		WriteTimeout:      replyWait,
		IdleTimeout:       idleWait,
		MaxHeaderBytes:    headerBytesMax,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	s.RegisterOnShutdown(sync.OnceFunc(func() { close(stop) }))
	return s
}

type stoppingKey struct{}

// stopping returns a channel that is closed when the request's server begins to shut down, so that handlers such as
// streams can end. It returns nil if the server was not created by NewServer.
func stopping(ctx context.Context) <-chan struct{} {
	stop, _ := ctx.Value(stoppingKey{}).(chan struct{})
	return stop
}

// register adds an operation with its method, path, id and one-line summary.
func register[I, O any](h huma.API, method, path, id, summary string, f func(context.Context, *I) (*O, error)) {
	registerOperation(h, operation(method, path, id, summary), f)
}

// registerOperation is huma.Register for a handler whose request may have to yield its slot.
func registerOperation[I, O any](h huma.API, op huma.Operation, f func(context.Context, *I) (*O, error)) {
	huma.Register(h, op, func(ctx context.Context, in *I) (*O, error) {
		out, err := f(ctx, in)
		return out, explainYield(ctx, err)
	})
}

// operation returns an operation's definition, with the security scheme, middleware and error responses that follow
// from its method and path.
func operation(method, path, id, summary string) huma.Operation {
	op := huma.Operation{
		Method: method, Path: path, OperationID: id, Summary: summary,
		Errors: []int{http.StatusBadRequest, http.StatusUnauthorized, http.StatusServiceUnavailable},
		// takeBody has read the body by the time Huma would set its deadline. That deadline would then cancel a slow
		// request, and every later request on its connection.
		BodyReadTimeout: -1,
	}
	if secured(path) {
		op.Security = []map[string][]string{{"token": {}}}
		op.Errors = append(op.Errors, http.StatusForbidden)
		if allowed(principal{role: atollpb.Role_ROLE_OWNER, tenant: anyNamespace}, id, anyNamespace) {
			op.Errors = append(op.Errors, http.StatusTooManyRequests)
		}
		op.Description = describeRoles(id, path)
		op.Middlewares = huma.Middlewares{requireRole(id), checkNamespacePin, refuseMisplacedSecrets, refuseIgnoredInput}
	}
	if strings.Contains(path, "{") {
		op.Errors = append(op.Errors, http.StatusNotFound)
	}
	if method == http.MethodPost || method == http.MethodPatch {
		op.Errors = append(op.Errors, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType)
	}
	if method != http.MethodGet {
		op.Errors = append(op.Errors, http.StatusConflict, http.StatusPreconditionFailed, http.StatusGatewayTimeout)
	}
	return op
}

// propose submits a command to Raft on behalf of the caller. It converts a failure to an HTTP error response.
func (a *api) propose(ctx context.Context, c raftfsm.Command, p ChangeParams) (raftfsm.Result, error) {
	result, err := a.Consensus.Propose(ctx, c, a.proposeOptions(ctx, p))
	if err != nil {
		return result, a.explainUpgradePending(ctx, a.writeErrorToProblem(err))
	}
	return result, nil
}

// proposeAndRead is like propose, but also returns a state that includes the change.
func (a *api) proposeAndRead(ctx context.Context, c raftfsm.Command, p ChangeParams) (raftfsm.Result, *raftfsm.State, error) {
	result, err := a.propose(ctx, c, p)
	if err != nil {
		return result, nil, err
	}
	state, err := a.stateAt(ctx, result.Revision)
	return result, state, err
}

// proposeOrDryRun is like propose, but for a dry run it applies the command to a copy of the state instead. The
// returned context then carries that copy, which stateAt returns.
func (a *api) proposeOrDryRun(ctx context.Context, c raftfsm.Command, p ChangeParams, t TrialParams) (context.Context, raftfsm.Result, error) {
	if !t.DryRun {
		result, err := a.propose(ctx, c, p)
		return ctx, result, err
	}
	caller := callerOf(ctx)
	result, state, refusal := caller.state.DryRun(c, a.Now().UnixMilli())
	if refusal != nil {
		return ctx, result, a.explainUpgradePending(ctx, a.toProblem(refusal))
	}
	caller.dryRun = state
	return context.WithValue(ctx, callerKey{}, caller), result, nil
}

func (a *api) proposeOptions(ctx context.Context, p ChangeParams) consensus.ProposeOptions {
	c := callerOf(ctx)
	o := consensus.ProposeOptions{Actor: c.tokenID, Source: c.source, TokenID: c.proofID()}
	if p.IdempotencyKey != "" {
		o.RequestID, o.Digest = requestID(p.IdempotencyKey), c.digest
	}
	return o
}

// requestID hashes an Idempotency-Key for the Raft log and the state. The key itself is not stored, because token
// secrets are derived from it.
func requestID(key string) string {
	sum := sha256.Sum256([]byte(key))
	return "http:" + hex.EncodeToString(sum[:])
}

// changeResponse builds the fields that all responses to a successful write share. If the request has wait=applied, it first
// waits until the data nodes have applied the write.
func (a *api) changeResponse(ctx context.Context, result raftfsm.Result, p ChangeParams) adminapi.Change {
	change := adminapi.Change{Revision: result.Revision, Repeated: result.Repeated}
	if callerOf(ctx).dryRun != nil {
		return adminapi.Change{Revision: callerOf(ctx).state.Revision(), DryRun: true}
	}
	change.NarrowsAccess = a.narrowedAccess(ctx, result, callerOf(ctx).state)
	if p.Wait == "" {
		return change
	}
	lag := a.Control.WaitApplied(ctx, result.Revision, time.Duration(p.WaitMs)*time.Millisecond)
	change.LaggingNodes, change.UnreachableNodes = lag.Nodes, lag.Unreachable
	if callerOf(ctx).isTenant() {
		hideNodeNames(&change)
	}
	return change
}

// narrowedAccess reports whether a command that was proposed after the state before has ended or narrowed access, or may have.
func (a *api) narrowedAccess(ctx context.Context, result raftfsm.Result, before *raftfsm.State) bool {
	if _, err := a.stateAt(ctx, result.Revision); err != nil {
		return true
	}
	return a.Consensus.Feed().NarrowedAccess(result, before.Revision())
}

// stateAt returns a metadata state at or after the given revision. In a dry run it returns the simulated state instead.
func (a *api) stateAt(ctx context.Context, revision uint64) (*raftfsm.State, error) {
	if s := callerOf(ctx).dryRun; s != nil {
		return s, nil
	}
	if s := a.Consensus.State(); s.AppliedIndex() >= revision {
		return s, nil
	}
	s, err := a.Consensus.Read(ctx)
	if err != nil {
		return nil, a.writeErrorToProblem(errors.Join(consensus.ErrIndeterminate, err))
	}
	return s, nil
}
