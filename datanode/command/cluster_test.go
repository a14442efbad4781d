package command_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/porttest"
)

const (
	otherPrimary, otherReplica = "10.0.2.1:6379", "10.0.2.2:6379"
	crossSlot                  = "(error) CROSSSLOT Keys in request don't hash to the same slot"
	movedA                     = "(error) MOVED 15495 " + nodeA // The slot of the key "a".
	execAbort                  = "(error) EXECABORT Transaction discarded because of previous errors."
)

// withSecondGroup adds a group of two nodes to a view, and places namespace a in the group owner.
func withSecondGroup(f *atollpb.ViewFrame, owner uint32) *atollpb.ViewFrame {
	f.Nodes = append(f.Nodes, &atollpb.Node{Id: "p2", RespAddr: otherPrimary}, &atollpb.Node{Id: "r2", RespAddr: otherReplica})
	f.Groups = append(f.Groups, &atollpb.Group{Id: 2, Primary: "p2", Replicas: []string{"r2"}, InSync: []string{"p2", "r2"}, Epoch: 1})
	f.Namespaces[1].Placement = &atollpb.Placement{Owner: owner}
	return f
}

// inClusterMode turns cluster mode on for namespace a.
func inClusterMode(f *atollpb.ViewFrame) *atollpb.ViewFrame {
	f.Namespaces[1].ClusterMode = true
	return f
}

// clusterNode returns a client of namespace a in cluster mode, on the node self of a group whose primary is nodeA.
func clusterNode(t *testing.T, self string, owner uint32) *exectest.MemoryServer {
	t.Helper()
	b := commandtest.New(t)
	f := inClusterMode(withSecondGroup(exectest.GroupOf(101, self, nodeA, nodeB), owner))
	f.Groups[0].InSync = f.Groups[0].Replicas
	b.InstallView(t, f)
	b.Node.SetReplica(self != nodeA)
	return &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}
}

// onClusterPrimary and onClusterReplica are commands with Redis' replies. TestClusterModeAsRedis checks that they are.
var onClusterPrimary = [][2]string{
	{"SET a 1", "OK"},
	{"MSET a 1 b 2", crossSlot},
	{"MSET {a}1 1 {a}2 2", "OK"},
	{"SORT a STORE b", crossSlot},
	{"BLPOP a b 1", crossSlot},
	{"XREAD STREAMS a b 0 0", crossSlot},
	{"EVAL return(1) 2 a b", crossSlot},
	{"EVAL return(redis.call('get','b')) 1 a", "(nil)"},
	{"SSUBSCRIBE a b", crossSlot},
	{"WATCH a b", crossSlot},
	{"MULTI", "OK"}, {"SET a 2", "QUEUED"}, {"SET b 2", "QUEUED"}, {"EXEC", crossSlot}, {"EXEC", "(error) ERR EXEC without MULTI"},
	{"MULTI", "OK"}, {"MGET a b", crossSlot}, {"EXEC", execAbort},
	{"WATCH b", "OK"}, {"MULTI", "OK"}, {"GET a", "QUEUED"}, {"PING", "QUEUED"}, {"GET {a}2", "QUEUED"},
	{"EXEC", "array of 3\n  \"1\"\n  PONG\n  \"2\""},
	{"SELECT 0", "OK"},
	{"SELECT 1", "(error) ERR SELECT is not allowed in cluster mode"},
	{"SELECT 99", "(error) ERR SELECT is not allowed in cluster mode"},
	{"SELECT x", "(error) ERR value is not an integer or out of range"},
	{"MOVE a 0", "(error) ERR MOVE is not allowed in cluster mode"},
	{"SWAPDB 0 0", "(error) ERR SWAPDB is not allowed in cluster mode"},
	{"COPY a {a}3 DB 0", "(integer) 1"},
	{"COPY a {a}4 DB 1", "(error) ERR Copying to another database is not allowed in cluster mode"},
	{"COPY a {a}4 DB 99", "(error) ERR DB index is out of range"},
	{"MULTI", "OK"}, {"MOVE a 1", "QUEUED"}, {"EXEC", "array of 1\n  (error) ERR MOVE is not allowed in cluster mode"},
	{"EVAL return(redis.pcall('move','a',1)) 1 a", "(error) ERR MOVE is not allowed in cluster mode"},
	{"ASKING", "OK"}, {"READONLY", "OK"}, {"READWRITE", "OK"},
	{"CLUSTER KEYSLOT 123456789", "(integer) 12739"},
	{"CLUSTER KEYSLOT {a}{b}", "(integer) 15495"},
	{"CLUSTER KEYSLOT {}{a}", "(integer) 13650"},
	{"CLUSTER KEYSLOT", "(error) ERR wrong number of arguments for 'cluster|keyslot' command"},
	{"CLUSTER REPLICAS x", "(error) ERR Unknown node x"},
	{"CLUSTER NOSUCH", "(error) ERR unknown subcommand 'NOSUCH'. Try CLUSTER HELP."},
	{"CONFIG GET cluster-enabled", "array of 2\n  \"cluster-enabled\"\n  \"yes\""},
	{"INFO cluster", `"# Cluster\r\ncluster_enabled:1\r\n"`},
}

var onClusterReplica = [][2]string{
	{"GET a", movedA}, {"SET a 1", movedA}, {"WATCH a", movedA}, {"EVAL_RO return(1) 1 a", movedA},
	{"MGET a b", crossSlot},
	{"DBSIZE", "(integer) 0"},
	{"FLUSHALL", "(error) READONLY You can't write against a read only replica."},
	{"PUBLISH a m", "(integer) 0"}, {"SPUBLISH a m", "(integer) 0"},
	{"MULTI", "OK"}, {"GET a", movedA}, {"EXEC", execAbort},
	{"READONLY", "OK"},
	{"GET a", "(nil)"}, {"PFCOUNT a", "(integer) 0"}, {"EVAL_RO return(1) 1 a", "(integer) 1"},
	{"SET a 1", movedA}, {"BLPOP a 1", movedA},
	{"MULTI", "OK"}, {"GET a", "QUEUED"}, {"EXEC", "array of 1\n  (nil)"},
	{"MULTI", "OK"}, {"GET a", "QUEUED"}, {"SET a 1", movedA}, {"EXEC", execAbort},
	{"READWRITE", "OK"}, {"GET a", movedA},
}

func converse(t *testing.T, c compare.Conn, primary string, lines [][2]string) {
	t.Helper()
	for _, l := range lines {
		same(t, c, l[0], strings.ReplaceAll(l[1], nodeA, primary))
	}
}

func TestClusterMode(t *testing.T) {
	converse(t, clusterNode(t, nodeA, 1), nodeA, onClusterPrimary)
	c := clusterNode(t, nodeB, 1)
	converse(t, c, nodeA, onClusterReplica)
	if got := c.Bench.Pipeline(t, c.Session, []string{"READONLY"}, []string{"GET", "a"}); got != "+OK\r\n$-1\r\n" {
		t.Errorf("READONLY and GET in one pipeline: %q", got)
	}
	// Outside cluster mode, a replica forwards these.
	converse(t, c, nodeA, [][2]string{{"WATCH a", movedA}, {"XREAD BLOCK 1 STREAMS a 0", movedA}, {"EVAL return(1) 1 a", movedA}})
	converse(t, c, nodeA, [][2]string{{"RESET", "RESET"}, {"AUTH " + commandtest.AWriteSecret, "OK"}, {"GET a", movedA}})
}

// TestClusterModeAsRedis compares cluster mode with a Redis Cluster of one primary and one replica.
func TestClusterModeAsRedis(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	start := func() (c compare.Conn, port, bus string) {
		_, port, _ = net.SplitHostPort(porttest.Addr(t))
		_, bus, _ = net.SplitHostPort(porttest.Addr(t))
		return compare.Redis(t, "--bind", "127.0.0.1", "--port", port, "--cluster-enabled", "yes", "--cluster-port", bus,
			"--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1")(), port, bus
	}
	await := func(c compare.Conn, want string, words ...string) {
		for until := time.Now().Add(time.Minute); !strings.Contains(exectest.Answer(t, c, words...).String(), want); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(until) {
				t.Fatalf("%v never had %q", words, want)
			}
		}
	}
	primary, port, bus := start()
	replica, _, _ := start()
	same(t, primary, "CLUSTER ADDSLOTSRANGE 0 16383", "OK")
	same(t, replica, "CLUSTER MEET 127.0.0.1 "+port+" "+bus, "OK")
	await(replica, "OK", "CLUSTER", "REPLICATE", exectest.Answer(t, primary, "CLUSTER", "MYID").Text)
	await(replica, "master_link_status:up", "INFO")
	await(replica, "cluster_state:ok", "CLUSTER", "INFO")
	await(primary, "cluster_state:ok", "CLUSTER", "INFO")
	converse(t, replica, "127.0.0.1:"+port, onClusterReplica)
	converse(t, primary, "127.0.0.1:"+port, onClusterPrimary)

	atoll := clusterNode(t, nodeA, 1)
	for range 2000 {
		key := make([]byte, rand.IntN(12))
		for i := range key {
			key[i] = [...]byte{'{', '}', byte(rand.Uint32()), byte(rand.Uint32())}[rand.IntN(4)]
		}
		if want, got := exectest.Answer(t, primary, "CLUSTER", "KEYSLOT", string(key)), exectest.Answer(t, atoll, "CLUSTER", "KEYSLOT", string(key)); got.Text != want.Text {
			t.Fatalf("the slot of %q is %v, want %v", key, got, want)
		}
	}
	await(primary, exectest.Answer(t, replica, "CLUSTER", "MYID").Text, "CLUSTER", "SLOTS")
	await(primary, `"replica"`, "CLUSTER", "SHARDS")
	values := regexp.MustCompile(`[0-9a-f]{40}|[0-9.]+|loading|online`)
	for _, line := range []string{"CLUSTER SLOTS", "CLUSTER SHARDS", "HELLO 3", "CLUSTER SLOTS", "CLUSTER SHARDS"} {
		want, got := exectest.Answer(t, primary, strings.Fields(line)...).String(), exectest.Answer(t, atoll, strings.Fields(line)...).String()
		if values.ReplaceAllString(got, "_") != values.ReplaceAllString(want, "_") {
			t.Errorf("%s: got\n%s\nwant the form of\n%s", line, got, want)
		}
	}
}

func TestClusterModeWhileLoading(t *testing.T) {
	c := clusterNode(t, nodeA, 1)
	c.Bench.Node.SetLoading(true)
	converse(t, c, nodeA, [][2]string{{"MULTI", "OK"}, {"GET a", "(error) LOADING Atoll is loading the dataset in memory"}, {"DISCARD", "OK"}})
}

// TestClusterModeIsPerNamespace checks that other namespaces and admins see no Redis Cluster.
func TestClusterModeIsPerNamespace(t *testing.T) {
	b := commandtest.New(t)
	f := inClusterMode(commandtest.FullView(101))
	f.Namespaces[0].ClusterMode = true
	b.InstallView(t, f)
	for _, secret := range []string{commandtest.BWriteSecret, commandtest.AdminSecret} {
		c := &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}
		converse(t, c, nodeA, [][2]string{
			{"AUTH " + secret, "OK"}, {"MSET a 1 b 2", "OK"}, {"SELECT 1", "OK"},
			{"CLUSTER SLOTS", "(error) ERR This instance has cluster support disabled"},
			{"READONLY", "(error) ERR This instance has cluster support disabled"},
		})
	}
}

func TestClusterNodes(t *testing.T) {
	ids := regexp.MustCompile(`\b[0-9a-f]{40}\b`)
	for owner, want := range map[uint32]string{
		1: "ID 10.0.0.1:6379@0 myself,master - 0 0 1 connected 0-16383\nID 10.0.0.2:6380@0 slave ID 0 0 1 connected\n",
		2: "ID 10.0.2.1:6379@0 master - 0 0 1 connected 0-16383\nID 10.0.2.2:6379@0 slave ID 0 0 1 connected\n" +
			"ID 10.0.0.1:6379@0 myself,slave,fail - 0 0 1 connected\n",
	} {
		c := clusterNode(t, nodeA, owner)
		got := exectest.Answer(t, c, "CLUSTER", "NODES").Text
		if ids.ReplaceAllString(got, "ID") != want || !strings.Contains(got, exectest.Answer(t, c, "CLUSTER", "MYID").Text+" "+nodeA) {
			t.Errorf("with the owner %d:\n%s", owner, got)
		}
	}
}

// TestClusterModeOutsideShard sends every command to a node of another group. None may use that node's store or
// reveal the rest of its group.
func TestClusterModeOutsideShard(t *testing.T) {
	c := clusterNode(t, nodeA, 2)
	converse(t, c, otherPrimary, [][2]string{
		{"READONLY", "OK"}, {"GET a", movedA}, {"SPUBLISH a m", movedA}, {"MGET a b", crossSlot}, {"PING", "PONG"},
		{"DBSIZE", "(error) MOVED 0 " + nodeA}, {"SSUBSCRIBE a", movedA}, {"FUNCTION LIST", "(error) MOVED 0 " + nodeA},
		// Redisson probes a seed node with the first two, and Lettuce sends SCRIPT to every node that it knows.
		{"PUBSUB NUMPAT", "(integer) 0"}, {"PUBSUB SHARDNUMSUB 0", "array of 2\n  \"0\"\n  (integer) 0"},
		{"SCRIPT LOAD return(1)", `"930269f31393d0be681588b6ab08dccee7d6bb67"`}, {"SCRIPT FLUSH", "OK"},
		{"ROLE", "array of 5\n  \"slave\"\n  \"10.0.2.1\"\n  (integer) 6379\n  \"connect\"\n  (integer) -1"},
	})
	for _, info := range exectest.Answer(t, c, "COMMAND").List {
		flags, words := info.List[2].String(), []string{info.List[0].Text}
		if !strings.Contains(flags, "write") && !strings.Contains(flags, "readonly") {
			continue
		}
		var arity int
		_, _ = fmt.Sscan(info.List[1].Text, &arity)
		for len(words) < max(arity, -arity) {
			words = append(words, "1")
		}
		if got := exectest.Answer(t, c, words...).Text; !strings.HasPrefix(got, "MOVED ") && !strings.HasPrefix(got, "NOPERM") && !strings.Contains(got, "admin") {
			t.Errorf("%v: %s", words, got)
		}
	}
	replica := clusterNode(t, nodeB, 2)
	for _, line := range []string{"INFO everything", "ROLE", "CLUSTER NODES", "CLUSTER SLOTS", "CLUSTER SHARDS", "SENTINEL SENTINELS x"} {
		if got := exectest.Answer(t, replica, strings.Fields(line)...).String(); strings.Contains(got, "10.0.0.1") || !strings.Contains(got, "10.0.2.1") {
			t.Errorf("%s:\n%s", line, got)
		}
	}
}

// TestClusterModeTransactionAcrossMove checks that EXEC is redirected if the namespace has moved since MULTI or WATCH.
func TestClusterModeTransactionAcrossMove(t *testing.T) {
	for first, want := range map[string]string{"SET a 1": "15495", "WATCH a": "0"} {
		c := clusterNode(t, nodeA, 1)
		for _, line := range map[bool][]string{true: {first, "MULTI"}, false: {"MULTI", first}}[first == "WATCH a"] {
			exectest.Answer(t, c, strings.Fields(line)...)
		}
		c.Bench.InstallView(t, inClusterMode(withSecondGroup(exectest.GroupOf(102, nodeA, nodeA, nodeB), 2)))
		same(t, c, "EXEC", "(error) MOVED "+want+" "+otherPrimary)
		same(t, c, "DISCARD", "(error) ERR DISCARD without MULTI")
	}
}

// TestClusterModeTrackingAcrossMove checks that a move empties a client's cache once, and leaves its connection open.
func TestClusterModeTrackingAcrossMove(t *testing.T) {
	c := clusterNode(t, nodeA, 1)
	exectest.Answer(t, c, "HELLO", "3")
	converse(t, c, nodeA, [][2]string{{"CLIENT TRACKING ON", "OK"}, {"GET a", "(nil)"}})
	f := inClusterMode(withSecondGroup(exectest.GroupOf(102, nodeA, nodeA, nodeB), 2))
	f.Namespaces[1].Placement.PlacedBy = 102
	v := c.Bench.InstallView(t, f)
	for _, want := range []string{">2 $10 invalidate _", ""} {
		c.Bench.Executor.HandleNamespaceMoves(v, nil, true)
		if got := heard(c.Session); got != want {
			t.Errorf("the client is told %q, want %q", got, want)
		}
	}
	same(t, c, "GET a", "(error) MOVED 15495 "+otherPrimary)
}

// TestClusterModeHoldsRedirect checks that the target of a move doesn't send a client back to the source while the
// view with the switch is on its way, and that it redirects if no such view comes.
func TestClusterModeHoldsRedirect(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := clusterNode(t, nodeA, 2)
		f := inClusterMode(withSecondGroup(exectest.GroupOf(102, nodeA, nodeA, nodeB), 2))
		f.Namespaces[1].Placement.Move = &atollpb.Move{Id: 102, Target: 1}
		c.Bench.InstallView(t, f)
		same(t, c, "GET a", "(error) MOVED 15495 "+otherPrimary)
		reply := make(chan string)
		go func() { reply <- c.Bench.Do(t, c.Session, "GET", "a") }()
		bubbletest.Wait()
		c.Bench.InstallView(t, inClusterMode(withSecondGroup(exectest.GroupOf(103, nodeA, nodeA, nodeB), 1)))
		if got := <-reply; got != "$-1\r\n" {
			t.Errorf("GET: %q", got)
		}
	})
}

// A replica in cluster mode redirects each data command without keys, unless clients address it to one node.
func TestClusterReplicaRedirectsCommandsWithoutKeys(t *testing.T) {
	const moved = "-MOVED 0 " + nodeA + "\r\n"
	perNode := exectest.Line("dbsize keys randomkey scan flushall flushdb swapdb unflush function import")
	c := clusterNode(t, nodeB, 1)
	for _, l := range exectest.Leaves() {
		flags := l.Spec.Flags
		keyless := !l.Spec.Keys.MayHaveKeys() || flags&family.FlagScript != 0
		if !keyless || flags&(family.FlagReadOnly|family.FlagWrite) == 0 || l.Spec.Scope != family.ScopeTenant {
			continue
		}
		args := exectest.Line(strings.ReplaceAll(l.String(), "|", " "))
		for !l.Spec.ArityOK(len(args)) {
			args = append(args, "0")
		}
		for _, mode := range []string{"READWRITE", "READONLY"} {
			want := !slices.Contains(perNode, args[0]) && (mode == "READWRITE" || flags&family.FlagWrite != 0)
			for _, lines := range [][][]string{{{mode}, args}, {{mode}, {"MULTI"}, args, {"EXEC"}}} {
				if got := c.Bench.Pipeline(t, c.Session, lines...); strings.Contains(got, moved) != want {
					t.Errorf("%q: got %q, want a redirection: %t", lines, got, want)
				}
			}
		}
	}
}
