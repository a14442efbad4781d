package exectest

import (
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ChangeNamespace installs the next view, in which namespace A has its default record with change applied. Earlier changes are discarded.
func ChangeNamespace(t testing.TB, b *commandtest.Bench, change func(a *atollpb.Namespace)) {
	t.Helper()
	v := b.Node.Views.Current()
	a := &atollpb.Namespace{Id: commandtest.AID, Name: "a", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_ASYNC}
	change(a)
	b.InstallView(t, &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true, Namespaces: []*atollpb.Namespace{a}})
}

// SetLimits installs the next view, in which namespace A has the given limits.
func SetLimits(t testing.TB, b *commandtest.Bench, l *atollpb.Limits) {
	t.Helper()
	ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Limits = l })
}

// HardLimit returns a hard limit of n.
func HardLimit(n uint64) *atollpb.Limit { return &atollpb.Limit{Hard: n} }

// SetFormat installs a view with the given format version.
func SetFormat(t *testing.T, b *commandtest.Bench, format uint64) {
	view := commandtest.FullView(b.Node.Views.Current().Revision() + 1)
	view.Cluster.FormatVersion = format
	b.InstallView(t, view)
}

// AsCache returns the change that gives a namespace a policy and limits. A limit of 0 is none.
func AsCache(tb testing.TB, policy string, keys, bytes uint64) func(*atollpb.Namespace) {
	p, err := atollpb.ParseEvictionPolicy(policy)
	if err != nil {
		tb.Fatal(err)
	}
	return func(a *atollpb.Namespace) {
		a.Eviction, a.Limits, a.NotifyEvents = p, &atollpb.Limits{Keys: HardLimit(keys), Bytes: HardLimit(bytes)}, "Eex"
	}
}

// NewCache makes namespace A a cache, and returns a session in it. No background worker runs.
func NewCache(t *testing.T, policy string, keys, bytes uint64) (*commandtest.Bench, *command.Session) {
	b := commandtest.NewWith(t, command.All(), command.Limits{ForwardWrites: true, EvictTimeout: time.Hour})
	ChangeNamespace(t, b, AsCache(t, policy, keys, bytes))
	return b, b.Session(t, commandtest.AWriteSecret)
}

// LimitExecution limits namespace A to ms milliseconds of execution time per second.
func LimitExecution(t *testing.T, b *commandtest.Bench, ms uint64) {
	SetLimits(t, b, &atollpb.Limits{ExecutionMsPerSecond: HardLimit(ms)})
}

// StayInDebt charges namespace A, which has a limit of a tenth, as if long commands were queueing. It is out of debt for a few
// milliseconds every ten seconds.
func StayInDebt(t *testing.T, b *commandtest.Bench) {
	s := b.Session(t, commandtest.AWriteSecret)
	Expect(t, b, s, "EXISTS k", ":0") // This gives the meter its limit.
	b.Executor.ChargeConnection(s, time.Second)
	var commands sync.WaitGroup
	t.Cleanup(commands.Wait)
	commands.Go(func() {
		for t.Context().Err() == nil {
			b.Do(t, s, "EXISTS", "k")
			time.Sleep(time.Millisecond)
			b.Executor.ChargeConnection(s, time.Second)
		}
	})
}

// NamespaceFigure returns a number from INFO namespace of namespace A, which must not be in debt.
func NamespaceFigure(t *testing.T, b *commandtest.Bench, field string) int {
	t.Helper()
	_, rest, _ := strings.Cut(b.Do(t, b.Session(t, commandtest.AWriteSecret), "INFO", "namespace"), field+":")
	text, _, _ := strings.Cut(rest, "\r")
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// BytesOfA returns the stored bytes of namespace A.
func BytesOfA(b *commandtest.Bench) int64 { return b.Node.Data.Usage(commandtest.AID).Bytes }

// GroupOf returns a view in which the group has nodes at these addresses. The first is the primary, and self is the address of the node
// under test.
func GroupOf(revision uint64, self string, addresses ...string) *atollpb.ViewFrame {
	f := commandtest.FullView(revision)
	f.Nodes, f.Groups[0].Primary = nil, ""
	for i, a := range addresses {
		id := "node at " + a
		if a == self {
			id = commandtest.NodeID
		}
		f.Nodes = append(f.Nodes, &atollpb.Node{Id: id, RespAddr: a, ClusterAddr: "127.0.0.1:7379"})
		if i == 0 {
			f.Groups[0].Primary = id
		} else {
			f.Groups[0].Replicas = append(f.Groups[0].Replicas, id)
		}
	}
	return f
}
