package console

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/html"
	"google.golang.org/grpc"

	"github.com/atolldb/atoll/internal/testkit/maintest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/metadata/admin"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func TestMain(m *testing.M) { maintest.Run(m) }

// simulate runs body on a simulated network and in simulated time. The test must not be parallel, and body can't have subtests.
func simulate(t *testing.T, body func(*testing.T)) {
	t.Helper()
	now := time.Now()
	bubbletest.Run(t, func(t *testing.T) {
		time.Sleep(time.Until(now)) // A bubble begins in the year 2000.
		hosttest.Begin(t)
		body(t)
	})
}

// node is a console in front of the real admin API and a Raft group of one voter. There are no data nodes, so the API
// answers requests for keys with the status 503.
type node struct {
	*testing.T
	raft       *consensus.Node
	api        http.Handler
	apiConfig  admin.Config
	admin      *adminapi.Client // Bypasses the console.
	adminToken string
	url        string       // Of a console without a proxy.
	ahead      atomic.Int64 // How far the clock of the console and the API is ahead, in nanoseconds.

	mu        sync.Mutex
	log       bytes.Buffer
	intercept http.HandlerFunc // If set, it receives the console's API calls.
}

func newNode(t *testing.T) *node {
	n, dir := &node{T: t}, t.TempDir()
	l := hosttest.Listen(t, "127.0.0.1:0")
	addr, tokenFile := l.Addr().String(), filepath.Join(dir, "admin-token")
	var err error
	n.raft, err = consensus.Open(consensus.Config{
		Dir: dir, NodeID: "m1", ClusterAddr: addr, HTTPAddr: addr, Listener: l, AdminTokenFile: tokenFile, Log: n.logger(),
		Machine: hosttest.WithInstantDisk(), DialRaft: hosttest.DialRaft, DialOptions: hosttest.DialOptions(),
	})
	n.must(err)
	controller := control.New(control.Config{Node: n.raft, Log: n.logger(), Machine: hosttest.WithInstantDisk()})
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { controller.Run(ctx) })
	running.Go(func() {
		if err := n.raft.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		stop()
		running.Wait()
		n.must(n.raft.Close())
	})
	for deadline := time.Now().Add(time.Minute); n.raft.Status().Ready() != nil; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal(n.raft.Status().Ready())
		}
	}
	n.apiConfig = admin.Config{
		Consensus: n.raft, Control: controller, HTTPAddr: addr, Version: "test", Now: n.now, Log: n.logger(), DeleteGrace: time.Hour,
		PlanPromotion: controller.PlanPromotion,
		DataConn:      func(string) (grpc.ClientConnInterface, error) { return nil, net.ErrClosed },
	}
	n.api, err = admin.New(n.apiConfig)
	n.must(err)
	token, err := os.ReadFile(tokenFile)
	n.must(err)
	n.adminToken = strings.TrimSpace(string(token))
	n.admin, n.url = n.apiClient(n.adminToken), n.serve(n.console(""))
	return n
}

func (n *node) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *node) now() time.Time          { return time.Now().Add(time.Duration(n.ahead.Load())) }
func (n *node) advance(d time.Duration) { n.ahead.Add(int64(d)) }

func (n *node) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(n, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// Write receives the log.
func (n *node) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(p)
}

func (n *node) logged() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.String()
}

// interceptAPI passes the console's API calls to a handler. Nil restores the direct calls.
func (n *node) interceptAPI(h http.HandlerFunc) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.intercept = h
}

func (n *node) consoleConfig(externalURL string) Config {
	return Config{
		URL: externalURL, SignIn: n.apiConfig.SignIn != nil, Issuers: n.apiConfig.Issuers.NamesForSignIn(), Now: n.now, Log: n.logger(),
		KnowsHost: func(host string) bool { return admin.KnowsHost(host, "meta.example:8379") },
		Secret:    func() []byte { return n.raft.State().Cluster().GetTokenKey() },
		API: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			n.mu.Lock()
			h := n.intercept
			n.mu.Unlock()
			if h == nil {
				h = n.api.ServeHTTP
			}
			h(w, r)
		}),
	}
}

func (n *node) console(externalURL string) *Console {
	c, err := New(n.consoleConfig(externalURL))
	n.must(err)
	return c
}

// serve returns the URL of a new server.
func (n *node) serve(h http.Handler) string { return hosttest.Serve(n, h) }

func (n *node) apiClient(token string) *adminapi.Client {
	return adminapi.NewClientWithTransport(handlerTransport{handler: n.api, remoteAddr: "127.0.0.1:1"}, token)
}

func (n *node) visitor() *webtest.Client { return webtest.NewClientOn(n, hosttest.Machine(), n.url) }

// signIn returns a browser with a session. An empty token means the admin's.
func (n *node) signIn(token string) *webtest.Client {
	n.Helper()
	b := n.visitor()
	b.Get("/sign-in").Submit("token", cmp.Or(token, n.adminToken)).WantRedirect("/")
	return b
}

func (n *node) createNamespace(name string) adminapi.CreatedNamespace {
	n.Helper()
	created, err := n.admin.CreateNamespace(n.Context(), adminapi.CreateNamespace{Name: name, Token: &adminapi.CreateToken{}})
	n.must(err)
	return created
}

func (n *node) createToken(namespace, role string) adminapi.CreatedToken {
	n.Helper()
	created, err := n.admin.CreateToken(n.Context(), namespace, adminapi.CreateToken{Role: role})
	n.must(err)
	return created.Token
}

func (n *node) deleteNamespace(name string) {
	n.Helper()
	_, err := n.admin.DeleteNamespace(n.Context(), name)
	n.must(err)
}

// unchanged fails the test if f changes the metadata.
func (n *node) unchanged(what string, f func()) {
	n.Helper()
	before := n.raft.State().Revision()
	f()
	if after := n.raft.State().Revision(); after != before {
		n.Errorf("%s has changed the metadata from revision %d to %d", what, before, after)
	}
}

// fakeReplies answers the console's requests for some paths of the API, in place of the data nodes that the test lacks.
func (n *node) fakeReplies(jsonByPath map[string]string) {
	n.interceptAPI(func(w http.ResponseWriter, r *http.Request) {
		if reply, ok := jsonByPath[r.URL.Path]; ok {
			w.Write([]byte(reply))
			return
		}
		n.api.ServeHTTP(w, r)
	})
}

// linksIn returns the targets of the links with this class in an element.
func linksIn(element *html.Node, class string) (targets []string) {
	for e := range element.Descendants() {
		if e.Data == "a" && webtest.Attr(e, "class") == class {
			targets = append(targets, webtest.Attr(e, "href"))
		}
	}
	return targets
}
