package integration

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// rawSession is a connection whose failures end the test.
type rawSession struct {
	*cluster.RawClient
	t *testing.T
}

// openSession connects to a node, and authenticates unless token is empty.
func openSession(t *testing.T, p *cluster.Process, token string) rawSession {
	t.Helper()
	c, err := cluster.DialRaw(p.RESPAddr)
	cluster.Must(t, err)
	t.Cleanup(c.Close)
	s := rawSession{c, t}
	if token != "" {
		s.expect("AUTH "+token, "OK")
	}
	return s
}

// send writes inline commands, and expects no reply yet.
func (s rawSession) send(text string) {
	s.t.Helper()
	_ = s.Conn.SetDeadline(time.Now().Add(2 * cluster.ReadyWait))
	_, err := io.WriteString(s.Conn, text)
	cluster.Must(s.t, err)
}

// read returns the next reply, with its elements separated by spaces.
func (s rawSession) read() string {
	s.t.Helper()
	words, err := s.Reply()
	cluster.Must(s.t, err)
	return strings.Join(words, " ")
}

// requireNext reads one reply or message for each of the texts, which it must equal.
func (s rawSession) requireNext(texts ...string) {
	s.t.Helper()
	for _, want := range texts {
		if got := s.read(); got != want {
			s.t.Fatalf("got %.500q, want %.500q", got, want)
		}
	}
}

func (s rawSession) ask(line string) string {
	s.t.Helper()
	s.send(line + "\r\n")
	return s.read()
}

// expect takes pairs of a command and a text that its reply must contain.
func (s rawSession) expect(pairs ...string) {
	s.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if got := s.ask(pairs[i]); !strings.Contains(got, pairs[i+1]) {
			s.t.Errorf("%s: got %.500q, want %q", pairs[i], got, pairs[i+1])
		}
	}
}

// await repeats a command until its reply contains want.
func (s rawSession) await(line, want string) {
	s.t.Helper()
	cluster.WaitFor(s.t, func() bool { return strings.Contains(s.ask(line), want) })
}

func (s rawSession) expectClosed() {
	s.t.Helper()
	_ = s.Conn.SetDeadline(time.Now().Add(2 * cluster.ReadyWait))
	if words, err := s.Reply(); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		s.t.Errorf("the connection is not closed: %q, %v", words, err)
	}
}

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
	openSession(t, h.entry, h.meta.AdminToken()).await("INFO node", "handoff_proxies:0\r")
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
	openSession(t, h.entry, h.far).expect(loadEndlessLibrary, "FUNCTION LOAD timeout")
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
	s, direct := openSession(t, h.entry, h.near), openSession(t, h.owner, h.far)
	s.expect("HELLO 3 SETNAME traveller", "proto 3", "CLIENT SETINFO lib-name ours", "OK")
	id := s.ask("CLIENT ID")
	s.expect("AUTH wrong", "-WRONGPASS", "AUTH "+h.far, "OK", "CLIENT ID", id, "INFO namespace", "connection_proxies:1")
	address := s.Conn.LocalAddr().String()
	for _, want := range []string{"addr=" + address + " laddr=" + h.entry.RESPAddr, "name=traveller", "resp=3", "lib-name=ours"} {
		direct.expect("CLIENT LIST ID "+id, want)
	}
	s.expect("SUBSCRIBE news", "subscribe news 1")
	direct.expect("PUBLISH news hello", "1")
	s.requireNext("message news hello")
	direct.expect("CLIENT KILL ADDR "+address, "1") // Only now, because it discards what hasn't been sent yet.
	s.expectClosed()

	s = openSession(t, h.entry, h.far)
	s.expect("AUTH "+h.near, "OK", "INFO namespace", "connection_proxies:0")
	for n := range 5 { // Each round hands the session off and takes it back, in the middle of a pipeline.
		s.send("AUTH " + h.far + "\r\nINCR trips\r\nAUTH " + h.near + "\r\nINCRBY trips 10\r\nECHO par")
		s.requireNext("OK", fmt.Sprint(n+1), "OK", fmt.Sprint(10*(n+1)))
		s.send("tial\r\n")
		s.requireNext("partial")
	}
	s.expect("AUTH "+h.far, "OK", "AUTH "+h.meta.AdminToken(), "OK", "INFO node", "resp_addr:"+h.entry.RESPAddr)
}

// testPipelines switches the namespace in the middle of a pipeline, which hands the session off or returns it.
func (h handoffCluster) testPipelines(t *testing.T) {
	for _, tokens := range [][2]string{{h.near, h.far}, {h.far, h.near}} {
		// The client reads nothing before it has sent everything, and both nodes' replies exceed the sockets' buffers.
		s, value := openSession(t, h.entry, tokens[0]), strings.Repeat("v", 50_000)
		const rounds = 200
		s.send("SET big " + value + "\r\n" + strings.Repeat("GET big\r\n", rounds) + "AUTH " + tokens[1] + "\r\nSET quoted \"a b\\x21\"\r\n" +
			strings.Repeat("ECHO "+value+"\r\n", rounds) + "GET quoted\r\n")
		cluster.Must(t, s.Conn.(interface{ CloseWrite() error }).CloseWrite())
		values := slices.Repeat([]string{value}, rounds)
		s.requireNext(slices.Concat([]string{"OK"}, values, []string{"OK", "OK"}, values, []string{"a b!"})...)
		s.expectClosed()

		s = openSession(t, h.entry, tokens[0])
		s.send("AUTH " + tokens[1] + "\r\nPING\r\nSET \"unbalanced\r\nSET after 1\r\n")
		s.requireNext("OK", "PONG", "-ERR Protocol error: unbalanced quotes in request")
		s.expectClosed()
		openSession(t, h.owner, tokens[1]).expect("EXISTS after", "0")
	}
}

func (h handoffCluster) testBlocking(t *testing.T) {
	dead, live, direct := openSession(t, h.entry, h.far), openSession(t, h.entry, h.far), openSession(t, h.owner, h.far)
	dead.send("BLPOP jobs 0\r\n")
	direct.await("INFO clients", "blocked_clients:1")
	live.send("BLPOP jobs 0\r\n")
	direct.await("INFO clients", "blocked_clients:2")
	dead.Close()
	direct.await("INFO clients", "blocked_clients:1")
	direct.expect("RPUSH jobs one", "1")
	live.requireNext("jobs one")
}

func (h handoffCluster) testAdmins(t *testing.T) {
	refusal := "in group 1: connect to " + h.entry.RESPAddr
	openSession(t, h.owner, "").expect("PING", "PONG", "WRITABLE", "OK", "SET k v", refusal)
	openSession(t, h.owner, h.meta.AdminToken()).expect("INFO node", "resp_addr:"+h.owner.RESPAddr, "GET k", refusal, "PUBLISH c m", refusal, "SAVE", "OK")
	openSession(t, h.entry, h.meta.AdminToken()).expect("EXISTS k", "0")
}

func (h handoffCluster) testRevocation(t *testing.T) {
	const secret = "a-token-that-is-revoked"
	id := h.meta.CreateToken("far", secret)
	s := openSession(t, h.entry, secret)
	renewed := openSession(t, h.entry, secret)
	renewed.expect("AUTH "+h.far, "OK")
	_, err := h.meta.Admin().RevokeToken(t.Context(), "far", id, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(t, err)
	s.expectClosed()
	renewed.expect("PING", "PONG")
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
		old := openSession(t, entry, token)
		old.send("BLPOP jobs 0\r\n")
		primary.Signal(syscall.SIGSTOP)
		old.expectClosed()
		openSession(t, entry, token).expect("SET k v", "OK")

		for _, n := range groups[1].Nodes {
			n.Kill()
		}
		s := openSession(t, entry, "")
		s.send("AUTH " + token + "\r\nSET stray 1\r\n")
		if got := s.read(); !strings.HasPrefix(got, "-TRYAGAIN the namespace is in group 2") {
			t.Errorf("AUTH got %q", got)
		}
		openSession(t, entry, "").expect("EXISTS stray", "0")
	})
}
