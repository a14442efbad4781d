package command_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/tidwall/redcon"
)

// unleased is a group whose members have every entry, but whose primary has lost its lease.
type unleased struct{}

func (unleased) Kept(_ uint64, d store.Durability) bool {
	return d&store.Seen == 0 && d >= store.Replicated
}
func (unleased) Takes() (now, soon bool)                 { return true, true }
func (unleased) Appending(uint64)                        {}
func (unleased) Keep(_ uint64, _ store.Durability) error { return store.ErrMaybe }

// TestNoOpWritesNeedTheLease: the reply to a write that changes nothing reflects this node's data, as a read's does. So the node must still
// hold the lease.
func TestNoOpWritesNeedTheLease(t *testing.T) {
	b := commandtest.New(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	b.Node.Data.SetCommitWaiter(unleased{})
	for _, line := range []string{"DEL nothing", "GET k"} {
		j, session := b.Executor.NewBatcher(), b.Session(t, commandtest.AWriteSecret)
		if !j.Begin() || !added(j, session, pipelineOf(line)) {
			t.Fatalf("%s doesn't join", line)
		}
		j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) {
			if r.Unsettled == nil || r.Unsettled.Wait() == nil {
				t.Errorf("%s is answered by a node that may not answer", line)
			}
		})
		j.End()
	}
}

// gathering is the group of a new primary that waits for its members. here means that they have connected, late that the wait has timed
// out.
type gathering struct{ here, late atomic.Bool }

func (*gathering) Kept(uint64, store.Durability) bool      { return true }
func (g *gathering) Takes() (now, soon bool)               { return g.here.Load(), !g.late.Load() }
func (*gathering) Appending(uint64)                        {}
func (*gathering) Keep(_ uint64, _ store.Durability) error { return nil }

// TestWritesWaitForMembers: a new primary holds a replicated write, and doesn't refuse it, while its members are still connecting.
func TestWritesWaitForMembers(t *testing.T) {
	bubbletest.Run(t, testWritesWaitForMembers) // the group must not change between two checks of one write
}

func testWritesWaitForMembers(t *testing.T) {
	for _, come := range []bool{true, false} {
		b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: time.Minute})
		exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
		group := new(gathering)
		b.Node.Data.SetCommitWaiter(group)
		s := b.Session(t, commandtest.AWriteSecret)
		got := make(chan string, 1)
		go func() { got <- b.Do(t, s, "SET", "k", "v") }()
		select {
		case early := <-got:
			t.Fatalf("answered %q while the members are on their way", early)
		case <-time.After(25 * time.Millisecond): // between two tries of the held write
		}
		want := "+OK\r\n"
		if group.here.Store(come); !come {
			group.late.Store(true)
			want = "-NOREPLICAS Not enough good replicas to write.\r\n"
		}
		if reply := <-got; reply != want {
			t.Errorf("the members come: %v, and the reply is %q", come, reply)
		}
	}
}

// On a former or future primary, a read of an uncommitted write waits without a store handle, so it delays no change of the role.
func TestUncommittedReadsAreRetried(t *testing.T) {
	for request, want := range map[string]string{
		"GET k":            "$1\r\nv\r\n",
		"PING;GET k;PING":  "+PONG\r\n$1\r\nv\r\n+PONG\r\n",
		"KEYS *":           "*1\r\n$1\r\nk\r\n",
		"MULTI;GET k;EXEC": "+OK\r\n+QUEUED\r\n*1\r\n$1\r\nv\r\n",
		"EVAL_RO return(redis.call('GET',KEYS[1])) 1 k": "$1\r\nv\r\n",
	} {
		t.Run(request, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) { testUncommittedRead(t, request, want) })
		})
	}
}

func testUncommittedRead(t *testing.T, request, want string) {
	var commands [][]string
	for line := range strings.SplitSeq(request, ";") {
		commands = append(commands, strings.Fields(line))
	}
	const holdTimeout = 10 * time.Second
	b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: holdTimeout})
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	group := new(exectest.LaggingGroup)
	b.Node.Data.SetCommitWaiter(group)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET k v", "+OK")
	b.Node.Data.StopWrites(store.Replica)
	b.Node.SetReplica(true)

	batcher, parked := b.Executor.NewBatcher(), b.Session(t, commandtest.AWriteSecret)
	parked.Out.Truncate(0) // The reply to AUTH.
	if !batcher.Begin() || !added(batcher, parked, pipelineOf("GET k")) {
		t.Fatal("the read doesn't join a batch")
	}
	unanswered := 0
	batcher.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { unanswered += len(r.Rests[0]) })
	batcher.End()
	if unanswered != 1 || parked.Out.Len() > 0 {
		t.Errorf("an event loop leaves %d commands to retry, and replies %q", unanswered, parked.Out.Bytes())
	}

	got := make(chan string, 1)
	go func() { got <- b.Pipeline(t, s, commands...) }()
	time.Sleep(time.Second)
	bubbletest.Wait()
	if handles := b.Node.OpenHandleCount(); len(got) > 0 || handles > 0 {
		t.Errorf("before the commit, there are %d replies and %d store handles", len(got), handles)
	}
	group.Index.Store(b.Node.Data.Applied().Index)
	if reply := <-got; reply != want {
		t.Errorf("after the commit: got %q, want %q", reply, want)
	}

	group.Index.Store(0)
	for range 2 { // The first timeout must not count as an outage, after which commands fail at once.
		began := time.Now()
		reply := b.Pipeline(t, s, commands...)
		if waited := time.Since(began); waited < holdTimeout || !strings.Contains(reply, "TRYAGAIN the command would read a write") {
			t.Errorf("without a commit: got %q after %v", reply, waited)
		}
	}
}

// While the group's primary can't take its role, its uncommitted reads share the timeout of that outage with the writes.
func TestUncommittedReadDuringAnOutage(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const holdTimeout = 10 * time.Second
		b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: holdTimeout})
		exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
		b.Node.Data.SetCommitWaiter(new(exectest.LaggingGroup))
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, b, s, "SET k v", "+OK")
		b.Node.Data.StopWrites(store.Quiesced)

		began := time.Now()
		exectest.Expect(t, b, s, "GET k", "-TRYAGAIN", "SET k w", "-TRYAGAIN", "GET k", "-TRYAGAIN")
		if waited := time.Since(began); waited != holdTimeout {
			t.Errorf("the commands have waited for %v in total, want %v", waited, holdTimeout)
		}
	})
}

// A rule writes its destination while other clients do so too. Whether or not a request gets that lock at once, it must take effect
// exactly once, and lose none of the others' writes.
func TestRuleCompetesForItsDestination(t *testing.T) {
	const rounds, direct = 300, 1_000_000
	for name, form := range map[string]func(add string) []string{
		"pipeline": func(add string) []string { return []string{"INCR n", add, "GET b"} },
		"shared":   func(add string) []string { return []string{"INCR n", add} },
		"MULTI":    func(add string) []string { return []string{"INCR n", "MULTI", add, "EXEC"} },
		"script": func(add string) []string {
			return []string{"INCR n", "EVAL return(redis.call(unpack(ARGV))) 1 {a}raw " + add}
		},
	} {
		for _, sharded := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",sharded=", sharded), func(t *testing.T) {
				b := commandtest.New(t)
				if sharded {
					b.InstallShards(t, nil, 1, 1, 1, 1)
				}
				s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
				b.Pipeline(t, s, exectest.Words("TS.CREATE {a}raw", "TS.CREATE {a}sum", "TS.CREATERULE {a}raw {a}sum AGGREGATION sum 1")...)
				var writer sync.WaitGroup
				writer.Go(func() {
					for i := range 4 * rounds {
						b.Do(t, other, "TS.ADD", "{a}sum", fmt.Sprint(direct+i), "1")
					}
				})
				for i := range rounds + 1 {
					lines, got := form(fmt.Sprint("TS.ADD {a}raw ", i, " 1")), ""
					if name == "shared" { // A shared batch leaves the commands that it must restart to the connection.
						got = executeShared(t, b.Executor.NewBatcher(), []*command.Session{s}, [][]redcon.Command{pipelineOf(lines...)})[0]
						lines = lines[strings.Count(got, "\n"):]
					}
					if got += b.Pipeline(t, s, exectest.Words(lines...)...); !strings.HasPrefix(got, fmt.Sprintf(":%d\r\n", i+1)) || !strings.Contains(got, fmt.Sprintf(":%d\r\n", i)) {
						t.Errorf("round %d: %q", i, got)
					}
				}
				writer.Wait()
				if got := b.Do(t, s, "TS.RANGE", "{a}sum", "-", "+"); !strings.HasPrefix(got, fmt.Sprintf("*%d\r\n", 5*rounds)) {
					t.Errorf("the destination has %.8q samples, want %d", got, 5*rounds)
				}
			})
		}
	}
}
