package sessions

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestHandoff uses the tenants of two groups through the other group's node.
func TestHandoff(t *testing.T) {
	t.Parallel()
	t.Run("simulation", func(t *testing.T) { simulation.Run(t, checkHandoff) })
	t.Run("real processes", func(t *testing.T) {
		sizetest.MediumOrLong(t)
		cluster.TolerateStalls(t)
		checkHandoff(t)
	})
}

func checkHandoff(t *testing.T) {
	groups := cluster.StartGroups(t, 1, 1)
	h := handoffCluster{meta: groups[0].Meta, entry: groups[0].Nodes[0], owner: groups[1].Nodes[0]}
	h.near, h.far = groups[0].CreateNamespace("near"), groups[1].CreateNamespace("far")
	t.Run("clients", h.testClients)
	t.Run("state", h.testState)
	t.Run("pipelines", h.testPipelines)
	t.Run("blocking", h.testBlocking)
	t.Run("admins", h.testAdmins)
	t.Run("revocation", h.testRevocation)
	cluster.OpenSession(t, h.entry, h.meta.AdminToken()).Await("INFO node", "handoff_proxies:0\r")
}

// handoffCluster has the namespace near on the node entry, and far on the node owner.
type handoffCluster struct {
	meta, entry, owner *cluster.Process
	near, far          string // The namespaces' tokens.
}

func (h handoffCluster) testClients(t *testing.T) {
	for _, token := range []string{h.near, h.far} {
		count := int64(0)
		for _, p := range []*cluster.Process{h.entry, h.owner} {
			for _, proto := range []int{2, 3} {
				c := p.Redis(token, func(o *redis.Options) { o.Protocol, o.DB = proto, 3 })
				var incr *redis.IntCmd
				_, err := c.TxPipelined(t.Context(), func(p redis.Pipeliner) error { incr = p.Incr(t.Context(), "n"); return nil })
				count++
				if err != nil || incr.Val() != count {
					t.Errorf("INCR at %s: %v, %v, want %d", p.RESPAddr, incr, err, count)
				}
				cluster.Must(t, c.Close())
			}
		}
	}
	if cluster.Simulated() {
		return
	}
	cluster.OpenSession(t, h.entry, h.far).Expect(loadEndlessLibrary, "FUNCTION LOAD timeout")
	cluster.NeedProgram(t, "redis-cli")
	for _, p := range []*cluster.Process{h.entry, h.owner} {
		for _, token := range []string{h.near, h.far} {
			url := "redis://default:" + token + "@" + p.RESPAddr + "/3"
			if out, err := exec.Command("redis-cli", "--no-auth-warning", "-u", url, "GET", "n").CombinedOutput(); err != nil || string(out) != "4\n" {
				t.Errorf("redis-cli at %s: %q, %v", p.RESPAddr, out, err)
			}
		}
	}
}

func (h handoffCluster) testState(t *testing.T) {
	s, direct := cluster.OpenSession(t, h.entry, h.near), cluster.OpenSession(t, h.owner, h.far)
	s.Expect("HELLO 3 SETNAME traveller", "proto 3", "CLIENT SETINFO lib-name ours", "OK")
	id := s.Ask("CLIENT ID")
	s.Expect("AUTH wrong", "-WRONGPASS", "AUTH "+h.far, "OK", "CLIENT ID", id, "INFO namespace", "connection_proxies:1")
	address := s.Conn.LocalAddr().String()
	for _, want := range []string{"addr=" + address + " laddr=" + h.entry.RESPAddr, "name=traveller", "resp=3", "lib-name=ours"} {
		direct.Expect("CLIENT LIST ID "+id, want)
	}
	s.Expect("SUBSCRIBE news", "subscribe news 1")
	direct.Expect("PUBLISH news hello", "1")
	s.RequireNext("message news hello")
	direct.Expect("CLIENT KILL ADDR "+address, "1") // Only now, because it discards what hasn't been sent yet.
	s.ExpectClosed()

	s = cluster.OpenSession(t, h.entry, h.far)
	s.Expect("AUTH "+h.near, "OK", "INFO namespace", "connection_proxies:0")
	for n := range 5 { // Each round hands the session off and takes it back, in the middle of a pipeline.
		s.SendInline("AUTH " + h.far + "\r\nINCR trips\r\nAUTH " + h.near + "\r\nINCRBY trips 10\r\nECHO par")
		s.RequireNext("OK", fmt.Sprint(n+1), "OK", fmt.Sprint(10*(n+1)))
		s.SendInline("tial\r\n")
		s.RequireNext("partial")
	}
	s.Expect("AUTH "+h.far, "OK", "AUTH "+h.meta.AdminToken(), "OK", "INFO node", "resp_addr:"+h.entry.RESPAddr)
}

// testPipelines switches the namespace in the middle of a pipeline, which hands the session off or returns it.
func (h handoffCluster) testPipelines(t *testing.T) {
	for _, tokens := range [][2]string{{h.near, h.far}, {h.far, h.near}} {
		// The client reads nothing before it has sent everything, and both nodes' replies exceed the sockets' buffers.
		s, value := cluster.OpenSession(t, h.entry, tokens[0]), strings.Repeat("v", 50_000)
		const rounds = 200
		s.SendInline("SET big " + value + "\r\n" + strings.Repeat("GET big\r\n", rounds) + "AUTH " + tokens[1] + "\r\nSET quoted \"a b\\x21\"\r\n" +
			strings.Repeat("ECHO "+value+"\r\n", rounds) + "GET quoted\r\n")
		cluster.Must(t, s.Conn.(interface{ CloseWrite() error }).CloseWrite())
		values := slices.Repeat([]string{value}, rounds)
		s.RequireNext(slices.Concat([]string{"OK"}, values, []string{"OK", "OK"}, values, []string{"a b!"})...)
		s.ExpectClosed()

		s = cluster.OpenSession(t, h.entry, tokens[0])
		s.SendInline("AUTH " + tokens[1] + "\r\nPING\r\nSET \"unbalanced\r\nSET after 1\r\n")
		s.RequireNext("OK", "PONG", "-ERR Protocol error: unbalanced quotes in request")
		s.ExpectClosed()
		cluster.OpenSession(t, h.owner, tokens[1]).Expect("EXISTS after", "0")
	}
}

func (h handoffCluster) testBlocking(t *testing.T) {
	dead, live, direct := cluster.OpenSession(t, h.entry, h.far), cluster.OpenSession(t, h.entry, h.far), cluster.OpenSession(t, h.owner, h.far)
	dead.SendInline("BLPOP jobs 0\r\n")
	direct.Await("INFO clients", "blocked_clients:1")
	live.SendInline("BLPOP jobs 0\r\n")
	direct.Await("INFO clients", "blocked_clients:2")
	dead.Close()
	direct.Await("INFO clients", "blocked_clients:1")
	direct.Expect("RPUSH jobs one", "1")
	live.RequireNext("jobs one")
}

func (h handoffCluster) testAdmins(t *testing.T) {
	refusal := "in group 1: connect to " + h.entry.RESPAddr
	cluster.OpenSession(t, h.owner, "").Expect("PING", "PONG", "WRITABLE", "OK", "SET k v", refusal)
	cluster.OpenSession(t, h.owner, h.meta.AdminToken()).Expect("INFO node", "resp_addr:"+h.owner.RESPAddr, "GET k", refusal, "PUBLISH c m", refusal, "SAVE", "OK")
	cluster.OpenSession(t, h.entry, h.meta.AdminToken()).Expect("EXISTS k", "0")
}

func (h handoffCluster) testRevocation(t *testing.T) {
	const secret = "a-token-that-is-revoked"
	id := h.meta.CreateToken("far", secret)
	s := cluster.OpenSession(t, h.entry, secret)
	renewed := cluster.OpenSession(t, h.entry, secret)
	renewed.Expect("AUTH "+h.far, "OK")
	_, err := h.meta.Admin().RevokeToken(t.Context(), "far", id, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(t, err)
	s.ExpectClosed()
	renewed.Expect("PING", "PONG")
}

// A proxy closes when its frozen owner is replaced, and a new client waits for the next primary. Without any primary, a
// client gets an error.
func TestHandoffDuringFailover(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 3)
		entry, token := groups[0].Nodes[0], groups[1].CreateNamespace("acme")
		primary := groups[1].Nodes[groups[1].AwaitInSync()]
		old := cluster.OpenSession(t, entry, token)
		old.SendInline("BLPOP jobs 0\r\n")
		primary.Signal(syscall.SIGSTOP)
		old.ExpectClosed()
		cluster.OpenSession(t, entry, token).Expect("SET k v", "OK")

		for _, n := range groups[1].Nodes {
			n.Kill()
		}
		s := cluster.OpenSession(t, entry, "")
		s.SendInline("AUTH " + token + "\r\nSET stray 1\r\n")
		if got := s.Next(); !strings.HasPrefix(got, "-TRYAGAIN the namespace is in group 2") {
			t.Errorf("AUTH got %q", got)
		}
		cluster.OpenSession(t, entry, "").Expect("EXISTS stray", "0")
	})
}
