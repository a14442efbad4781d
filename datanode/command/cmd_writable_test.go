package command_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// TestWritable checks that WRITABLE gives the reply that a write would get, on the primary and through a replica.
func TestWritable(t *testing.T) {
	primary, replica, _ := exectest.NewForwardingPair(t)
	agree := func(when, want string) {
		t.Helper()
		for name, b := range map[string]*commandtest.Bench{"primary": primary, "replica": replica} {
			answer, write := b.Do(t, b.Session(t, commandtest.AWriteSecret), "WRITABLE"), b.Do(t, b.Session(t, commandtest.AWriteSecret), "SET", "k", "v")
			if !strings.HasPrefix(answer, want) || answer != write {
				t.Errorf("%s, %s: WRITABLE answered %q, and a write %q", when, name, answer, write)
			}
		}
	}
	agree("at first", "+OK")
	before := primary.Node.Data.Log().State().Last
	primary.Do(t, primary.Session(t, commandtest.AWriteSecret), "WRITABLE")
	if after := primary.Node.Data.Log().State().Last; after != before {
		t.Errorf("it wrote: the log ends at %d, after %d", after, before)
	}
	primary.Node.SetLoading(true)
	if got := replica.Do(t, replica.Session(t, ""), "WRITABLE"); !strings.HasPrefix(got, "-NOAUTH") {
		t.Errorf("a stranger was answered %q", got)
	}
	near := replica.Registry.Open(command.Peer{SameHost: true}, 0, replica.Env.Clock(), nil)
	exectest.Expect(t, replica, near, "WRITABLE", "-TRYAGAIN the primary is loading", "SET k v", "-NOAUTH ")
	primary.Node.SetLoading(false)
	exectest.Expect(t, replica, near, "WRITABLE", "+OK")
	primary.Node.Data.StopWrites(store.Quiesced)
	agree("in a switchover", "-TRYAGAIN the group's primary is being moved")
	primary.Node.Data.SetReadOnlyIfCorrupt(store.Damage{Err: store.ErrDamage})
	agree("damaged", "-DAMAGED this node has damaged data")

	replica.Node.OnForward = nil
	exectest.Expect(t, replica, near, "WRITABLE", "-READONLY the primary \"node-1\" can't be reached from this replica: start it, or")
	replica.Node.OnForward = func(_ command.ForwardOrigin, _ [][][]byte, reply func(command.ForwardReply)) error {
		reply(command.ForwardReply{Refused: "the forwarded command is malformed"}) // the reply of a node without WRITABLE
		return nil
	}
	exectest.Expect(t, replica, near, "WRITABLE", "+OK")

	refusing := commandtest.NewWith(t, command.All(), command.Limits{ViewStaleMax: time.Minute})
	s := refusing.Session(t, commandtest.AWriteSecret)
	refusing.Node.SetReplica(true)
	exectest.Expect(t, refusing, s, "WRITABLE", "-READONLY You can't write against a read only replica")
	refusing.Node.ViewAge = 2 * time.Minute
	exectest.Expect(t, refusing, s, "WRITABLE", "-STALEVIEW ")
}

// forgotten is a group that has another primary, or is unreachable.
type forgotten struct{}

func (forgotten) Kept(uint64, store.Durability) bool  { return false }
func (forgotten) Takes() (now, soon bool)             { return false, false }
func (forgotten) Appending(uint64)                    {}
func (forgotten) Keep(uint64, store.Durability) error { return store.ErrMaybe }

// TestPrimaryOnlyByView: a node doesn't report the primary role merely because the view says so. A primary that its group doesn't confirm
// doesn't report that it is writable.
func TestPrimaryOnlyByView(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "ROLE", "*3\r\n$6\r\nmaster")
	b.Node.Data.SetCommitWaiter(forgotten{})
	exectest.Expect(t, b, s, "WRITABLE", "-TRYAGAIN this node can't reach its group")
	b.Node.Data.SetCommitWaiter(nil)
	b.Node.Data.StopWrites(store.Replica)
	exectest.Expect(t, b, s, "ROLE", "*5\r\n$5\r\nslave", "GETEX k", "-TRYAGAIN ", "SET k v XX", "-TRYAGAIN ")
}

// TestWritableWithTooFewMembers: a tenant is answered for its own namespace, and a health check for all of them, also through a replica.
func TestWritableWithTooFewMembers(t *testing.T) {
	primary, replica, _ := exectest.NewForwardingPair(t)
	primary.Node.Data.SetCommitWaiter(lonely{})
	benches := []*commandtest.Bench{primary, replica}
	check := func(b *commandtest.Bench, want string) {
		t.Helper()
		exectest.Expect(t, b, b.Registry.Open(command.Peer{SameHost: true}, 0, b.Env.Clock(), nil), "WRITABLE", want)
	}
	for _, b := range benches {
		check(b, "+OK") // no namespace needs other members yet
	}
	for _, b := range benches {
		ns := &atollpb.Namespace{Id: commandtest.AID, Name: "a", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_REPLICATED}
		at := b.Node.Views.Current().Revision()
		b.InstallView(t, &atollpb.ViewFrame{Last: true, FromRevision: at, Revision: at + 1, Namespaces: []*atollpb.Namespace{ns}})
	}
	for _, b := range benches {
		check(b, "-NOREPLICAS too few in-sync members")
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "WRITABLE", "-NOREPLICAS Not enough", "SET k v", "-NOREPLICAS Not enough")
		exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), "WRITABLE", "+OK")
	}
}

// lonely is the group of a primary that has its lease, but hears no other member.
type lonely struct{ forgotten }

func (lonely) Kept(uint64, store.Durability) bool { return true }
