// Package commandtest provides an in-memory data node for tests: a store, a view with a few namespaces, and an executor
// that uses them.
package commandtest

import (
	"context"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/tidwall/redcon"
)

// The ids of the namespaces, the node and the cluster in the test view.
const (
	DefaultID = 1
	AID       = 10
	BID       = 20
	NodeID    = "node-1"
	clusterID = "cluster"
)

// Secrets of the tokens in the view.
const (
	AdminSecret     = "admin-secret"
	AWriteSecret    = "a-write-secret"
	AReadSecret     = "a-read-secret"
	BWriteSecret    = "b-write-secret"
	DefaultSecret   = "default-secret"
	tokenKeyOfTests = "0123456789abcdef0123456789abcdef"
)

// Node is an in-memory command.Node. It is the primary until SetReplica is called. Its fields may be set between
// commands.
type Node struct {
	Views *tenant.Views
	Data  *store.Store

	mu      sync.Mutex
	loading bool
	replica bool
	// acquired is the namespace of the last call of Acquire.
	acquired uint64
	handles  atomic.Int64
	Calls    []command.NamespaceCall
	// OnForward, OnVisit, OnNamespaces and OnHandOver, if set, implement the methods Forward, Visit, Namespaces and
	// HandOver. Without OnVisit, the primary doesn't support forwarded sessions.
	OnForward    func(command.ForwardOrigin, [][][]byte, func(command.ForwardReply)) error
	OnVisit      func(command.ForwardOrigin) command.PrimarySession
	OnNamespaces func(command.NamespaceCall) (command.NamespaceResult, error)
	OnHandOver   func(command.Switchover) (refused string, err error)
	// OnForwardContext, if set, replaces OnForward, and also gets the context of the call.
	OnForwardContext func(context.Context, command.ForwardOrigin, [][][]byte, func(command.ForwardReply)) error
	WaitedFor        []uint64
	Syncs            atomic.Int64 // Number of calls of Settled.
	// OnWaitApplied, if set, implements WaitApplied.
	OnWaitApplied func(index uint64) error
	// OnPublish, if set, receives the messages that would be relayed to other nodes.
	OnPublish func(*command.Message)
	// If Stalled is set, each call that contacts or waits for another node sends on it, and then blocks until its
	// context ends.
	Stalled chan struct{}
	// ViewAge is the age of the view that Facts reports.
	ViewAge time.Duration
	// OnFacts, if set, may modify the result of Facts.
	OnFacts func(*command.Facts)
	// SaveFails, if set, is the error that Save returns.
	SaveFails error
	saves     command.Saves
	acked     command.Acks
	changed   chan struct{} // Closed by the next call of SetReplicaAcks.
}

// Bench is a test fixture: a Node with an executor.
type Bench struct {
	Node     *Node
	Executor *command.Executor
	Registry *command.Registry
	Env      *command.Env
}

// New returns a test node with an executor and an empty in-memory store. Its namespaces are the default namespace
// (__namespace), a and b.
func New(tb testing.TB) *Bench {
	return NewWith(tb, command.All(), command.Limits{ForwardWrites: true})
}

// NewFrozen is like New, but the store's clock is frozen, so that no key expires.
func NewFrozen(tb testing.TB) *Bench {
	tb.Helper()
	now := time.Now()
	return NewClocked(tb, func() time.Time { return now })
}

// NewClocked is like New, but the store uses now as its clock.
func NewClocked(tb testing.TB, now func() time.Time) *Bench {
	tb.Helper()
	return newIn(tb, now, command.All(), command.Limits{ForwardWrites: true})
}

// NewWith is like New, with the given command specs and limits.
func NewWith(tb testing.TB, specs []family.Spec, limits command.Limits) *Bench {
	tb.Helper()
	return newIn(tb, nil, specs, limits)
}

// newIn builds a bench over a new in-memory store. If now is not nil, it is the store's clock.
func newIn(tb testing.TB, now func() time.Time, specs []family.Spec, limits command.Limits) (b *Bench) {
	tb.Helper()
	o := storetest.Options(tb, vfs.NewMem(), "data")
	o.FlushGrace = func() time.Duration { return time.Hour }
	o.DefersIndexUpdates = func() bool { return true }
	o.FlushesByTime = func() bool { return true }
	if now != nil {
		o.Now = now
	}
	o.Expired = func(namespace uint64, keys, fields int) { b.Executor.CountExpired(namespace, keys, fields) }
	o.DiskUsed = func(namespace, read, logged uint64) { b.Executor.CountDiskUse(namespace, read, logged) }
	o.Swept = func(swept store.Swept) { b.Executor.NotifyBackgroundDeletes(b.Node.Views.Current(), swept) }
	o.Paused = func(namespace uint64) bool { return b.Executor != nil && b.Executor.WritesPaused(namespace) }
	o.Listeners = func() (func(uint64) store.Listener, func()) { return b.Executor.StoreListeners() }
	o.DropFields, o.CountFields, o.Indexer = datatype.DropFields, datatype.CountFields, index.Indexer{
		HasRoom: func(ns *store.Namespace) bool { return command.HasRoomForBackfill(b.Node.Views.Current(), ns) },
	}
	b = newOn(tb, storetest.OpenWith(tb, o), specs, limits)
	return b
}

// NewOver is like New, but uses an existing store.
func NewOver(tb testing.TB, data *store.Store) *Bench {
	tb.Helper()
	return NewOverWithBudget(tb, data, 0)
}

// NewOverWithBudget is like NewOver, with a memory budget for commands. A real node's budget equals its store's RunsBytes.
func NewOverWithBudget(tb testing.TB, data *store.Store, bytes int) *Bench {
	tb.Helper()
	return newOn(tb, data, command.All(), command.Limits{ForwardWrites: true, BudgetBytes: bytes})
}

func newOn(tb testing.TB, data *store.Store, specs []family.Spec, limits command.Limits) *Bench {
	tb.Helper()
	views, err := tenant.OpenViews(vfs.NewMem(), "")
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := views.Close(); err != nil {
			tb.Error(err)
		}
	})
	b := &Bench{Node: &Node{saves: command.Saves{Took: -1}, Views: views, Data: data}, Registry: command.NewRegistry()}
	b.InstallView(tb, FullView(100))
	began := time.Now()
	if limits.HoldTimeout == 0 {
		limits.HoldTimeout = -1 // Return refusals at once, instead of waiting for a new primary.
	}
	b.Env = &command.Env{
		Clock:   time.Now,
		Elapsed: func() time.Duration { return time.Since(began) },
		// With a stopped clock, budgets go by estimates alone, so a slow machine interrupts the same requests as a fast one.
		BudgetClock: func() time.Duration { return time.Second },
	}
	b.Executor = command.NewExecutor(command.Config{
		Node: b.Node, Sessions: b.Registry, Specs: specs, Env: b.Env, Limits: limits,
		View: views.Current, Version: "test", Yield: runtime.Gosched, Log: slog.New(slog.DiscardHandler),
	})
	return b
}

// InstallView applies a view frame to the node, and returns the new view.
func (b *Bench) InstallView(tb testing.TB, f *atollpb.ViewFrame) *tenant.View {
	tb.Helper()
	return tenanttest.Install(tb, b.Node.Views, f)
}

// Hash returns the hash under which the test cluster stores a token's secret.
func Hash(secret string) []byte {
	var a tenant.Assembler
	c, err := a.Add(&atollpb.ViewFrame{Full: true, Last: true, Revision: 1, Cluster: cluster()})
	if err != nil {
		panic(err)
	}
	return c.View().HashSecret([]byte(secret))
}

func cluster() *atollpb.ClusterInfo {
	return &atollpb.ClusterInfo{ClusterId: clusterID, MetadataHistoryId: "h", TokenKey: []byte(tokenKeyOfTests), DefaultNamespaceId: DefaultID, FormatVersion: rpc.FormatNewest}
}

// FullView returns a complete view at the given revision, with three namespaces, their tokens, one node and its group.
func FullView(revision uint64) *atollpb.ViewFrame {
	ns := func(id uint64, name string) *atollpb.Namespace {
		return &atollpb.Namespace{Id: id, Name: name, State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_ASYNC}
	}
	return &atollpb.ViewFrame{
		Full: true, Last: true, Revision: revision, Cluster: cluster(),
		Namespaces: []*atollpb.Namespace{ns(DefaultID, "__namespace"), ns(AID, "a"), ns(BID, "b")},
		Tokens: []*atollpb.Token{
			Token("t-admin", DefaultID, AdminSecret, atollpb.Role_ROLE_ADMIN),
			Token("t-default", DefaultID, DefaultSecret, atollpb.Role_ROLE_READ_WRITE),
			Token("t-a-rw", AID, AWriteSecret, atollpb.Role_ROLE_READ_WRITE),
			Token("t-a-ro", AID, AReadSecret, atollpb.Role_ROLE_READ_ONLY),
			Token("t-b-rw", BID, BWriteSecret, atollpb.Role_ROLE_READ_WRITE),
		},
		Nodes:  []*atollpb.Node{{Id: NodeID, RespAddr: "127.0.0.1:6379", ClusterAddr: "127.0.0.1:7379"}},
		Groups: []*atollpb.Group{{Id: 1, Primary: NodeID, Epoch: 1, HistoryId: "history"}},
	}
}

// Token returns a token's record for a view.
func Token(id string, namespace uint64, secret string, role atollpb.Role) *atollpb.Token {
	return &atollpb.Token{Id: id, NamespaceId: namespace, Hash: Hash(secret), Role: role}
}

// SetLoading sets whether the node acts as if it had no view or data yet.
func (n *Node) SetLoading(v bool) { n.withLock(func() { n.loading = v }) }

// LastAcquiredNamespace returns the namespace of the last call of Acquire.
func (n *Node) LastAcquiredNamespace() (namespace uint64) {
	n.withLock(func() { namespace = n.acquired })
	return namespace
}

// SetReplica makes the node a replica.
func (n *Node) SetReplica(v bool) { n.withLock(func() { n.replica = v }) }

func (n *Node) withLock(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

type storeHandle struct {
	node *Node
	view *tenant.View
	in   *store.ReaderEpoch
}

func (l *storeHandle) View() *tenant.View    { return l.view }
func (l *storeHandle) Group() *atollpb.Group { return l.view.GroupOf(0) }
func (l *storeHandle) Store() *store.Store   { return l.node.Data }
func (l *storeHandle) Newest() *tenant.View  { return l.node.Views.Current() }
func (l *storeHandle) Release() {
	l.node.handles.Add(-1)
	l.in.Leave()
}

func (l *storeHandle) Primary() bool {
	l.node.mu.Lock()
	defer l.node.mu.Unlock()
	return !l.node.replica
}

// Acquire implements command.Node.
func (n *Node) Acquire(namespace uint64) (command.StoreHandle, error) {
	n.mu.Lock()
	loading := n.loading
	n.acquired = namespace
	n.mu.Unlock()
	v := n.Views.Current()
	if loading || v == nil {
		return nil, command.ErrLoading
	}
	in := n.Data.Enter()
	if in == nil {
		return nil, command.ErrLoading
	}
	n.handles.Add(1)
	return &storeHandle{n, v, in}, nil
}

// OpenHandleCount returns the number of store handles that have not been released.
func (n *Node) OpenHandleCount() int { return int(n.handles.Load()) }

// Changed implements command.Node.
func (n *Node) Changed() <-chan struct{} { return n.Views.Changed() }

// WaitApplied implements command.Node.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	n.withLock(func() { n.WaitedFor = append(n.WaitedFor, index) })
	if n.OnWaitApplied != nil {
		return n.OnWaitApplied(index)
	}
	return n.stall(ctx)
}

// stall blocks until ctx ends if Stalled is set. It returns the error of ctx.
func (n *Node) stall(ctx context.Context) error {
	if n.Stalled != nil {
		n.Stalled <- struct{}{}
		<-ctx.Done()
	}
	return ctx.Err()
}

// Forward implements command.Node.
func (n *Node) Forward(ctx context.Context, s command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
	if err := n.stall(ctx); err != nil {
		return err
	}
	if n.OnForwardContext != nil {
		return n.OnForwardContext(ctx, s, calls, reply)
	}
	if n.OnForward == nil {
		return command.ErrNotForwarded
	}
	return n.OnForward(s, calls, reply)
}

// Publish implements command.Node.
func (n *Node) Publish(m *command.Message) {
	if n.OnPublish != nil {
		n.OnPublish(m)
	}
}

// Namespaces implements command.Node.
func (n *Node) Namespaces(ctx context.Context, call command.NamespaceCall) (command.NamespaceResult, error) {
	n.withLock(func() { n.Calls = append(n.Calls, call) })
	if err := n.stall(ctx); err != nil {
		return command.NamespaceResult{}, err
	}
	if n.OnNamespaces == nil {
		return command.NamespaceResult{}, nil
	}
	return n.OnNamespaces(call)
}

// SetReplicaAcks sets how many replicas have acknowledged everything.
func (n *Node) SetReplicaAcks(written, synced int) {
	n.withLock(func() {
		n.acked.Written, n.acked.Synced = written, synced
		if n.changed != nil {
			close(n.changed)
			n.changed = nil
		}
	})
}

// Acks implements command.Node.
func (n *Node) Acks(index uint64) command.Acks {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	a := n.acked
	a.Primary, a.Changed = !n.replica, n.changed
	a.LocalSynced = n.Data.Log().State().SyncedIndex >= index
	return a
}

// Settled implements command.Node.
func (n *Node) Settled(index uint64, d store.Durability) error {
	n.Syncs.Add(1)
	return n.Data.WaitDurable(index, d)
}

// Save implements command.Node. It starts a save, which the test ends with SetSaves, or it fails with SaveFails.
func (n *Node) Save(_ context.Context, wait bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.saves.Busy:
		return command.ErrSaving
	case n.SaveFails != nil:
		n.saves.Failed = true
		return n.SaveFails
	}
	n.saves.Busy, n.saves.Began = !wait, time.Now()
	return nil
}

// HandOver implements command.Node.
func (n *Node) HandOver(ctx context.Context, call command.Switchover) (refused string, err error) {
	if err := n.stall(ctx); err != nil {
		return "", err
	}
	if n.OnHandOver == nil {
		return "", command.ErrNotForwarded
	}
	return n.OnHandOver(call)
}

// SetSaves sets the state that Saves returns.
func (n *Node) SetSaves(s command.Saves) { n.withLock(func() { n.saves = s }) }

// Saves implements command.Node.
func (n *Node) Saves() command.Saves {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.saves
}

// Facts implements command.Node.
func (n *Node) Facts() command.Facts {
	a := n.Data.Applied()
	f := command.Facts{NodeID: NodeID, State: "serving", RESPAddr: "127.0.0.1:6379", Written: command.Position{Index: a.Index}, AppliedIndex: a.Index, ViewAge: n.ViewAge}
	if n.OnFacts != nil {
		n.OnFacts(&f)
	}
	return f
}

// Session opens a session, authenticated by secret unless it is empty.
func (b *Bench) Session(tb testing.TB, secret string) *command.Session {
	tb.Helper()
	s := b.Registry.Open(command.Peer{Remote: "192.0.2.1:1", Local: "192.0.2.2:6379"}, 0, time.Now(), nil)
	tb.Cleanup(func() { b.Registry.Remove(s) })
	if secret != "" {
		if got := b.Do(tb, s, "AUTH", secret); got != "+OK\r\n" {
			tb.Fatalf("AUTH answered %q", got)
		}
	}
	return s
}

// Do executes one command and returns its reply as RESP.
func (b *Bench) Do(tb testing.TB, s *command.Session, words ...string) string {
	tb.Helper()
	return b.Pipeline(tb, s, words)
}

// Pipeline executes commands as one pipeline and returns all replies as RESP.
func (b *Bench) Pipeline(tb testing.TB, s *command.Session, lines ...[]string) string {
	tb.Helper()
	cmds := make([]redcon.Command, len(lines))
	for i, words := range lines {
		for _, w := range words {
			cmds[i].Args = append(cmds[i].Args, []byte(w))
			cmds[i].Raw = append(cmds[i].Raw, w...)
		}
	}
	s.Out.Reset(1 << 20)
	if err := b.Executor.Execute(tb.Context(), s, cmds, func() error { return nil }); err != nil {
		tb.Fatal(err)
	}
	if p := s.PushQueue(); p != nil {
		p.ResumeDelivery() // The server does this after it has sent the replies.
	}
	return string(s.Out.Bytes())
}
