package command_test

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// same sends a command and compares the formatted reply with want.
func same(t *testing.T, c compare.Conn, command, want string) {
	t.Helper()
	if got := exectest.Answer(t, c, strings.Fields(command)...).String(); got != want {
		t.Errorf("%s: got\n%s\nwant\n%s", command, got, want)
	}
}

const (
	nodeA, nodeB, nodeC = "10.0.0.1:6379", "10.0.0.2:6380", "[fd00::3]:6379"
	noAuth              = "(error) NOAUTH Authentication required."
)

// TestSentinelWithoutToken: a client without a Sentinel password can discover the primary and the replicas, and nothing else.
func TestSentinelWithoutToken(t *testing.T) {
	b := commandtest.New(t)
	b.InstallView(t, exectest.GroupOf(101, nodeA, nodeA, nodeB, nodeC))
	c := exectest.ConnectFrom(t, b, "192.0.2.9:1", false)
	for _, name := range []string{"mymaster", "whatever"} {
		same(t, c, "SENTINEL get-master-addr-by-name "+name, "array of 2\n  \"10.0.0.1\"\n  \"6379\"")
	}
	if got := exectest.Answer(t, c, "SENTINEL", "masters").List; len(got) != 1 || got[0].List[1].Text != "mymaster" {
		t.Errorf("masters: %v", got)
	}
	if got := exectest.Answer(t, c, "SENTINEL", "replicas", "x").List; len(got) != 2 || got[1].List[3].Text != "fd00::3" {
		t.Errorf("replicas: %v", got)
	}
	for _, line := range []string{
		"PING hi", "GET k", "INFO", "ROLE", "CLIENT ID", "CLIENT LIST", "CLIENT TRACKING ON", "SUBSCRIBE news", "SUBSCRIBE +switch-master news", "PSUBSCRIBE n*",
		"PSUBSCRIBE * n*", "PUBSUB CHANNELS", "UNSUBSCRIBE",
	} {
		same(t, c, line, noAuth)
	}
	same(t, c, "SUBSCRIBE +switch-master", "array of 3\n  \"subscribe\"\n  \"+switch-master\"\n  (integer) 1")
	same(t, c, "PING", "array of 2\n  \"pong\"\n  \"\"")
	same(t, c, "SUBSCRIBE news", noAuth)
}

// TestSentinelNames: redis-py looks for its service name in SENTINEL MASTERS, so the list includes the caller's namespace, but no other
// namespace.
func TestSentinelNames(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{SentinelNames: []string{"cache", "queue"}})
	for secret, want := range map[string]string{"": "cache queue", commandtest.AReadSecret: "cache queue a", commandtest.AdminSecret: "cache queue"} {
		c := &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, secret)}
		var names []string
		for _, m := range exectest.Answer(t, c, "SENTINEL", "MASTERS").List {
			names = append(names, m.List[1].Text)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%q is shown the names %q, want %q", secret, got, want)
		}
	}
}

func TestSentinelToken(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{SentinelToken: true})
	for _, sentinel := range []bool{false, true} {
		c := exectest.ConnectFrom(t, b, "192.0.2.9:1", sentinel)
		same(t, c, "SENTINEL get-master-addr-by-name x", noAuth)
		same(t, c, "SUBSCRIBE +switch-master", noAuth)
		for _, line := range []string{"HELLO", "HELLO 3", "PING", "PSUBSCRIBE *", "CLIENT SETNAME x"} {
			if got := exectest.Answer(t, c, strings.Fields(line)...); !strings.HasPrefix(got.Text, "NOAUTH") {
				t.Errorf("%s: %v", line, got)
			}
		}
		same(t, c, "AUTH "+commandtest.AReadSecret, "OK")
		same(t, c, "SENTINEL get-master-addr-by-name x", "array of 2\n  \"127.0.0.1\"\n  \"6379\"")
	}
}

// TestSentinelIsNoServerToStackExchange: StackExchange.Redis treats a node that answers SENTINEL MASTERS as a Sentinel and sends it no data
// commands, so a data port refuses that command for this client.
func TestSentinelIsNoServerToStackExchange(t *testing.T) {
	b := commandtest.New(t)
	b.InstallView(t, exectest.GroupOf(101, nodeA, nodeA, nodeB))
	for _, who := range []string{"CLIENT SETINFO lib-name SE.Redis", "CLIENT SETNAME host(SE.Redis-v2.6.122.38350)"} {
		for _, sentinel := range []bool{false, true} {
			c := exectest.ConnectFrom(t, b, "192.0.2.9:1", sentinel)
			same(t, c, "AUTH "+commandtest.AWriteSecret, "OK")
			same(t, c, who, "OK")
			if got := exectest.Answer(t, c, "SENTINEL", "MASTERS"); (got.Kind == '*') != sentinel {
				t.Errorf("%s, on a port of Sentinel's %v: %v", who, sentinel, got)
			}
			same(t, c, "SENTINEL SENTINELS x", "array of 0")
		}
	}
}

// TestSentinelPort: a Sentinel port needs no token and has no data commands.
func TestSentinelPort(t *testing.T) {
	b := commandtest.New(t)
	c := exectest.ConnectFrom(t, b, "192.0.2.9:1", true)
	same(t, c, "PING", "PONG")
	same(t, c, "ROLE", "array of 2\n  \"sentinel\"\n  array of 1\n    \"mymaster\"")
	same(t, c, "CLIENT SETNAME x", "OK")
	same(t, c, "CLIENT TRACKING ON OPTIN", "OK")
	same(t, c, "CLIENT LIST", noAuth)
	same(t, c, "GET k", "(error) ERR unknown command 'GET', with args beginning with: 'k' ")
	if got := exectest.Answer(t, c, "HELLO", "3"); got.Kind != '%' || !strings.Contains(got.String(), `"sentinel"`) {
		t.Errorf("HELLO: %v", got)
	}
	_, info := infoFields(t, c)
	if info["redis_mode"] != "sentinel" || info["master0"] != "name=mymaster,status=ok,address=127.0.0.1:6379,slaves=0,sentinels=1" {
		t.Errorf("INFO: %v", info)
	}
	same(t, c, "AUTH "+commandtest.AWriteSecret, "OK")
	same(t, c, "GET k", "(error) ERR unknown command 'GET', with args beginning with: 'k' ")
}

// heard returns a session's queued push messages, with spaces in place of line breaks.
func heard(s *command.Session) string { return strings.Join(strings.Fields(exectest.Pushed(s)), " ") }

// TestSwitchMaster changes the primary. Each subscriber gets +switch-master for the default name and for the name that a connection from
// its host has asked about, but not for other clients' names.
func TestSwitchMaster(t *testing.T) {
	b := commandtest.New(t)
	b.InstallView(t, exectest.GroupOf(101, nodeA, nodeA, nodeB))
	b.Executor.HandleTopologyChanges(b.Node.Views.Current())
	listen := func(remote, secret, name string) *command.Session {
		asks, listens := exectest.ConnectFrom(t, b, remote+":1", false), exectest.ConnectFrom(t, b, remote+":2", false)
		for _, c := range []*exectest.MemoryServer{asks, listens} {
			if secret != "" {
				same(t, c, "AUTH "+secret, "OK")
			}
		}
		exectest.Answer(t, asks, "SENTINEL", "get-master-addr-by-name", name)
		exectest.Answer(t, listens, "SUBSCRIBE", "+switch-master")
		return listens.Session
	}
	listeners := map[string]*command.Session{
		"shop": listen("192.0.2.1", "", "shop"), "bank": listen("192.0.2.2", "", "bank"), "own": listen("192.0.2.3", commandtest.AReadSecret, "own"),
	}
	b.InstallView(t, exectest.GroupOf(102, nodeA, nodeB, nodeA))
	b.Executor.HandleTopologyChanges(b.Node.Views.Current())
	for name, s := range listeners {
		got := heard(s)
		for _, other := range []string{"shop", "bank", "own", "mymaster"} {
			text := other + " 10.0.0.1 6379 10.0.0.2 6380"
			if want := other == name || other == "mymaster"; strings.Contains(got, text) != want {
				t.Errorf("%s is told %q, want %q: %v", name, got, text, want)
			}
		}
	}
	b.InstallView(t, exectest.GroupOf(103, nodeA, nodeB, nodeA)) // the primary stays the same
	b.Executor.HandleTopologyChanges(b.Node.Views.Current())
	for name, s := range listeners {
		if got := heard(s); got != "" {
			t.Errorf("%s is told %q", name, got)
		}
	}
}

// TestSentinelAnnouncesReplicas checks the events that make rueidis choose another replica.
func TestSentinelAnnouncesReplicas(t *testing.T) {
	b := commandtest.New(t)
	c := exectest.ConnectFrom(t, b, "192.0.2.9:1", true)
	exectest.Answer(t, c, "PSUBSCRIBE", "*")
	for i, step := range []struct {
		nodes []string
		want  string
	}{
		{[]string{nodeA, nodeB}, ""},
		{[]string{nodeA, nodeB, nodeC}, "+slave slave [fd00::3]:6379 fd00::3 6379 @ mymaster 10.0.0.1 6379"},
		{[]string{nodeA, nodeC}, "+sdown slave 10.0.0.2:6380 10.0.0.2 6380 @ mymaster 10.0.0.1 6379"},
	} {
		b.InstallView(t, exectest.GroupOf(uint64(101+i), nodeA, step.nodes...))
		b.Executor.HandleTopologyChanges(b.Node.Views.Current())
		got := heard(c.Session)
		if channel, text, _ := strings.Cut(step.want, " "); !strings.Contains(got, channel) || !strings.Contains(got, text) || (step.want == "") != (got == "") {
			t.Errorf("with %v: %q, want %q", step.nodes, got, step.want)
		}
	}
}

// TestAnonymousClientsLearnNothing: the commands that need no token reveal nothing about tenants' messages or the node's disk.
func TestAnonymousClientsLearnNothing(t *testing.T) {
	b := commandtest.New(t)
	c := exectest.ConnectFrom(t, b, "192.0.2.9:1", false)
	exectest.Answer(t, c, "HELLO", "3")
	if got := exectest.Answer(t, c, "PSUBSCRIBE", "*"); got.Kind == '-' {
		t.Fatal(got)
	}
	for _, secret := range []string{commandtest.AWriteSecret, commandtest.DefaultSecret, commandtest.AdminSecret} {
		exectest.Expect(t, b, b.Session(t, secret), "PUBLISH news secret", ":0", "PUBLISH +switch-master forged", ":0")
	}
	if got := heard(c.Session); got != "" {
		t.Errorf("it is sent %q", got)
	}
	b.Node.Data.SetReadOnlyIfCorrupt(store.Damage{Err: store.ErrDamage})
	same(t, c, "PING", "PONG")
}

// TestReplicaAsSentinel: a replica reports a node as up only if it has recent evidence of that.
func TestReplicaAsSentinel(t *testing.T) {
	roster := func(primary, other bool) []*atollpb.RosterEntry {
		return []*atollpb.RosterEntry{{NodeId: "node at " + nodeA, Serving: primary}, {NodeId: commandtest.NodeID, Serving: true}, {NodeId: "node at " + nodeC, Serving: other}}
	}
	for name, tt := range map[string]struct {
		facts command.Facts
		up    int // replicas reported as up; -1 if no primary is reported
	}{
		"all serve":                      {command.Facts{SourceUp: true, Roster: roster(true, true)}, 2},
		"the other replica loads":        {command.Facts{SourceUp: true, Roster: roster(true, false)}, 1},
		"the other replica is gone":      {command.Facts{SourceUp: true, Roster: roster(true, true)[:2]}, 1},
		"the primary sends no roster":    {command.Facts{SourceUp: true}, 1},
		"the metadata service is silent": {command.Facts{SourceUp: true, Roster: roster(true, true), ViewAge: time.Minute}, 2},
		"the primary is silent":          {command.Facts{Roster: roster(true, true)}, 0},
		"both are silent":                {command.Facts{Roster: roster(true, true), ViewAge: time.Minute}, -1},
		"the primary has no lease":       {command.Facts{SourceUp: true, Roster: roster(false, true)}, -1},
	} {
		b := commandtest.New(t)
		b.InstallView(t, exectest.GroupOf(101, nodeB, nodeA, nodeB, nodeC))
		b.Node.OnFacts = func(f *command.Facts) {
			f.SourceUp, f.Roster, f.ViewAge = tt.facts.SourceUp, tt.facts.Roster, tt.facts.ViewAge
		}
		c, up := exectest.ConnectFrom(t, b, "192.0.2.9:1", false), -1
		if len(exectest.Answer(t, c, "SENTINEL", "get-master-addr-by-name", "x").List) > 0 {
			up = 2 - strings.Count(exectest.Answer(t, c, "SENTINEL", "replicas", "x").String(), "s_down")
		}
		if up != tt.up {
			t.Errorf("%s: %d replicas are offered, want %d", name, up, tt.up)
		}
	}
}

// TestAnonymousClientsAreBounded: hosts without a subscriber are evicted, and a host over the limit still gets replies. An anonymous
// client's subscriptions are limited too.
func TestAnonymousClientsAreBounded(t *testing.T) {
	b := commandtest.New(t)
	for i := range 5000 {
		c := exectest.ConnectFrom(t, b, net.JoinHostPort(fmt.Sprintf("10.1.%d.%d", i/256, i%256), "1"), false)
		exectest.Answer(t, c, "SENTINEL", "get-master-addr-by-name", "x")
	}
	if n := b.Executor.AnonymousHosts(); n == 0 || n > 4096 {
		t.Errorf("%d hosts are remembered", n)
	}
	c := exectest.ConnectFrom(t, b, "192.0.2.9:1", true)
	for i := range 65 {
		want := i < 64
		if got := exectest.Answer(t, c, "SUBSCRIBE", fmt.Sprint(i)); (got.Kind != '-') != want {
			t.Fatalf("subscription %d: %v", i+1, got)
		}
	}
}

// TestFailover checks the arguments and errors of FAILOVER. TO identifies the new primary by its client address.
func TestFailover(t *testing.T) {
	b := commandtest.New(t)
	b.InstallView(t, exectest.GroupOf(101, nodeA, nodeA, nodeB, nodeC))
	var got command.Switchover
	b.Node.OnHandOver = func(call command.Switchover) (string, error) {
		got = call
		return "", nil
	}
	admin := b.Session(t, commandtest.AdminSecret)
	for line, want := range map[string]command.Switchover{
		"FAILOVER":                              {Timeout: 10 * time.Second},
		"FAILOVER ABORT":                        {Abort: true, Timeout: 10 * time.Second},
		"FAILOVER TO fd00::3 6379 TIMEOUT 1500": {To: "node at " + nodeC, Timeout: 1500 * time.Millisecond},
		"FAILOVER TIMEOUT 9223372036854775807":  {Timeout: 24 * time.Hour},
	} {
		want.TokenID, want.Client = "t-admin", "192.0.2.1:1"
		if exectest.Expect(t, b, admin, line, "+OK"); got != want {
			t.Errorf("%s: %+v, want %+v", line, got, want)
		}
	}
	exectest.Expect(t, b, admin, "MULTI", "+OK", "FAILOVER", "+QUEUED", "EXEC", "*1\r\n-ERR Command not allowed inside a transaction",
		"FAILOVER TO 10.0.0.2 6380 TIMEOUT 1 FORCE", "-ERR FAILOVER FORCE is not supported")
	for want, answer := range map[string]struct {
		refused string
		err     error
	}{"-ERR no other node": {"no other node is both in sync and reachable", nil}, "-MAYBE ": {"", io.ErrUnexpectedEOF}, "-ERR the metadata service can't": {"", command.ErrNotForwarded}} {
		b.Node.OnHandOver = func(command.Switchover) (string, error) { return answer.refused, answer.err }
		exectest.Expect(t, b, admin, "FAILOVER", want)
	}
	b.Node.OnHandOver = nil
	b.Node.SetReplica(true)
	exectest.Expect(t, b, admin, "FAILOVER", "-ERR FAILOVER is not valid when server is a replica.", "FAILOVER TO 10.0.0.2 6380", "-ERR the metadata service can't")
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "FAILOVER", "-ERR admin permission required")
}

// TestPingAfterRefusedToken: `redis-cli -a TOKEN ping` goes on after a refused AUTH, and health checks rely on its reply.
func TestPingAfterRefusedToken(t *testing.T) {
	b := commandtest.New(t)
	for _, attempt := range []string{"AUTH wrong", "HELLO 2 AUTH default wrong"} {
		c := exectest.ConnectFrom(t, b, "192.0.2.9:1", false)
		same(t, c, "PING", "PONG")
		exectest.Answer(t, c, strings.Fields(attempt)...)
		same(t, c, "PING", noAuth)
		same(t, c, "AUTH "+commandtest.AReadSecret, "OK")
		same(t, c, "RESET", "RESET")
		same(t, c, "PING", "PONG")
	}
}

// TestSentinelEventsFollowReplies covers a replica that recovers and fails again between two periodic checks. A client that
// was told in between that the replica is up must get +sdown.
func TestSentinelEventsFollowReplies(t *testing.T) {
	b := commandtest.New(t)
	b.InstallView(t, exectest.GroupOf(101, nodeB, nodeA, nodeB, nodeC))
	serving := false
	b.Node.OnFacts = func(f *command.Facts) {
		f.SourceUp = true
		f.Roster = []*atollpb.RosterEntry{
			{NodeId: "node at " + nodeA, Serving: true},
			{NodeId: commandtest.NodeID, Serving: true},
			{NodeId: "node at " + nodeC, Serving: serving},
		}
	}
	b.Executor.HandleTopologyChanges(b.Node.Views.Current())

	serving = true
	c := exectest.ConnectFrom(t, b, "192.0.2.9:1", true)
	if got := exectest.Answer(t, c, "SENTINEL", "replicas", "mymaster").String(); strings.Contains(got, "s_down") {
		t.Fatalf("a replica is reported down: %s", got)
	}
	exectest.Answer(t, c, "SUBSCRIBE", "+sdown")
	serving = false
	b.Executor.HandleTopologyChanges(b.Node.Views.Current())
	if got := heard(c.Session); !strings.Contains(got, nodeC) {
		t.Errorf("got %q, want +sdown for %s", got, nodeC)
	}
}

// TestSentinelPerGroup checks that a client with a token is told the group that owns its namespace, also after a
// failover there and after a move, and that other clients learn nothing of that group.
func TestSentinelPerGroup(t *testing.T) {
	b := commandtest.New(t)
	install := func(f *atollpb.ViewFrame) { b.Executor.HandleTopologyChanges(b.InstallView(t, f)) }
	install(withSecondGroup(exectest.GroupOf(101, nodeA, nodeA, nodeB), 2))
	client := func(secret string) *exectest.MemoryServer {
		c := exectest.ConnectFrom(t, b, "192.0.2.9:1", true)
		if secret != "" {
			same(t, c, "AUTH "+secret, "OK")
		}
		return c
	}
	a := client(commandtest.AReadSecret)
	same(t, a, "SENTINEL get-master-addr-by-name x", "array of 2\n  \"10.0.2.1\"\n  \"6379\"")
	if got := exectest.Answer(t, a, "SENTINEL", "replicas", "x").List; len(got) != 1 || got[0].List[3].Text != "10.0.2.2" || got[0].List[9].Text != "slave" {
		t.Errorf("replicas: %v", got)
	}
	if got := exectest.Answer(t, a, "SENTINEL", "sentinels", "x").List; len(got) != 2 || got[0].List[3].Text != "10.0.2.1" || got[1].List[3].Text != "10.0.2.2" {
		t.Errorf("sentinels: %v", got)
	}
	others := []*exectest.MemoryServer{client(""), client(commandtest.BWriteSecret)}
	for _, c := range others {
		same(t, c, "SENTINEL get-master-addr-by-name a", "array of 2\n  \"10.0.0.1\"\n  \"6379\"")
		exectest.Answer(t, c, "SUBSCRIBE", "+switch-master")
	}
	exectest.Answer(t, a, "SUBSCRIBE", "+switch-master")

	failedOver := withSecondGroup(exectest.GroupOf(102, nodeA, nodeA, nodeB), 2)
	failedOver.Groups[1].Primary, failedOver.Groups[1].Replicas = "r2", []string{"p2"}
	moved := withSecondGroup(exectest.GroupOf(103, nodeA, nodeA, nodeB), 1)
	moved.Groups[1] = failedOver.Groups[1]
	for _, step := range []struct {
		view *atollpb.ViewFrame
		want string
	}{
		{failedOver, "x 10.0.2.1 6379 10.0.2.2 6379"},
		{moved, "x 10.0.2.2 6379 10.0.0.1 6379"},
		{withSecondGroup(exectest.GroupOf(104, nodeA, nodeA, nodeB), 1), ""}, // The former owner fails over again.
	} {
		install(step.view)
		if got := heard(a.Session); !strings.Contains(got, step.want) || (got == "") != (step.want == "") {
			t.Errorf("revision %d: the namespace is told %q, want %q", step.view.GetRevision(), got, step.want)
		}
		for _, c := range others {
			if got := heard(c.Session); got != "" {
				t.Errorf("revision %d: another client is told %q", step.view.GetRevision(), got)
			}
		}
	}
}
