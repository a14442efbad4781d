package failover

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// replicaRead is a write, and a read whose reply must then contain want. Commands are separated by semicolons.
type replicaRead struct{ write, read, want string }

func replicaReads(sharded bool) []replicaRead {
	reads := []replicaRead{
		{"SET k new", "GET k", "new"},
		{"MULTI; RPUSH list new; EXEC", "MULTI; LINDEX list 0; EXEC", "new"},
		{`EVAL "redis.call('set', KEYS[1], 'new')" 1 script`, `EVAL_RO "return redis.call('get', KEYS[1])" 1 script`, "new"},
		{"SET listed v", "KEYS listed", "listed"},
		{"TS.ADD series 1 1 LABELS a b", "TS.QUERYINDEX a=b", "series"},
		{`FUNCTION LOAD "#!lua name=library\nredis.register_function{function_name='f',callback=function() return 'new' end,flags={'no-writes'}}"`, "FCALL_RO f 1 k", "new"},
		{"HSET doc tag new", "DBSIZE", "6"},
		{"PING", "FUNCTION LIST", "library"},
		{"PING", "MEMORY STATS", "keys.count 6"},
	}
	if !sharded {
		reads = append(reads, replicaRead{"FT.CREATE index SCHEMA tag TAG", "FT.SEARCH index @tag:{new}", "doc"})
	}
	return reads
}

// sendAfterAuth sends AUTH and inline commands in one packet, and waits for the reply to AUTH. By then the node has either executed
// the commands or made one wait. The function that it returns reads their replies, and returns the last.
func sendAfterAuth(t *testing.T, node *cluster.Process, token, commands string) (lastReply func() string) {
	t.Helper()
	s := cluster.OpenSession(t, node, "")
	s.Expect("AUTH "+token+"\r\n"+strings.ReplaceAll(commands, "; ", "\r\n"), "OK")
	return func() (reply string) {
		for range strings.SplitSeq(commands, "; ") {
			reply = s.Next()
		}
		return reply
	}
}

// TestCountedReplicaShowsTheWrite stops one member of a group that can't do without it. The other replica then receives writes, but
// can't apply them.
func TestCountedReplicaShowsTheWrite(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 3)
		at := g.AwaitInSync()
		g.Update(adminapi.UpdateGroup{MinInSync: 3})
		primary, replica, slow := g.Nodes[at], g.Nodes[(at+1)%3], g.Nodes[(at+2)%3]
		neighbour := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "neighbour", Durability: "async"})
		expect := func(t *testing.T, node *cluster.Process, token, commands, want string) {
			t.Helper()
			if got := sendAfterAuth(t, node, token, commands)(); !strings.HasSuffix(got, want) {
				t.Errorf("%s: got %q, want %q", commands, got, want)
			}
		}
		for _, tt := range []struct {
			namespace adminapi.CreateNamespace
			wait      string
		}{
			{adminapi.CreateNamespace{Name: "async", Durability: "async"}, "WAIT 1 0"},
			{adminapi.CreateNamespace{Name: "local", Durability: "local"}, "WAITAOF 0 1 0"},
			{adminapi.CreateNamespace{Name: "sharded", Durability: "async", Shards: 4, ClusterMode: true}, "WAIT 1 0"},
		} {
			t.Run(tt.namespace.Name, func(t *testing.T) {
				token := g.Meta.CreateNamespaceWith(tt.namespace)
				reads := replicaReads(tt.namespace.Shards > 1)
				var writes []string
				for _, r := range reads {
					writes = append(writes, r.write)
				}
				slow.Signal(syscall.SIGSTOP)
				resume := func() { slow.Signal(syscall.SIGCONT) }
				defer resume()
				expect(t, primary, neighbour, "SET "+t.Name()+" v", "OK")
				expect(t, primary, token, strings.Join(writes, "; ")+"; "+tt.wait, "1")
				var replies []func() string
				for _, r := range reads {
					replies = append(replies, sendAfterAuth(t, replica, token, "READONLY; "+r.read))
				}
				// The neighbour's read doesn't wait, and shows no uncommitted write. A session that has left the namespace sets no barrier.
				expect(t, primary, neighbour, "SET k v; AUTH "+token+"; WAIT 1 50", "0")
				expect(t, replica, neighbour, "GET "+t.Name(), "(nil)")
				resume()
				for i, r := range reads {
					if got := replies[i](); !strings.Contains(got, r.want) {
						t.Errorf("%s: got %q, want %q in it", r.read, got, r.want)
					}
				}
			})
		}
		// These writes need all members. Without a barrier, a replica learns a millisecond later that they are committed.
		for _, durability := range []string{"replicated", "durable"} {
			t.Run(durability, func(t *testing.T) {
				token := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: durability, Durability: durability})
				g.AwaitInSync()
				for i, writer := range slices.Repeat([]*cluster.Process{primary, slow}, 10) {
					expect(t, writer, token, fmt.Sprintf("SET k %d; WAIT 2 0", i), "2")
					expect(t, replica, token, "GET k", fmt.Sprint(i))
				}
			})
		}
	})
}
