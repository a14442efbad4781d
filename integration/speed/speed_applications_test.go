package speed

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// application is a line of the subtest applications.
type application struct {
	name, label string
	workload    string
	floor       float64 // The least ratio of the rates; 0 means no target.

	namespaces int
	tls        bool
	large      bool // Values have 100 KB, and redis-server has appendonly yes.
	group      bool // Three nodes at replicated, beside a primary with two replicas.
	pipelined  bool // The load of the subtest commands with -P 16, beside Valkey.

	async      bool // The group's namespaces are at async instead.
	balancer   bool // Clients connect to a replica's listener for balancers.
	appendOnly bool // redis-server and its replicas have appendonly yes.
}

func applications() []application {
	return []application{
		{name: "cache", label: "`SET EX` and `GET` in one namespace", workload: "cache", floor: 1.16},
		{name: "tenants", label: "`SET EX` and `GET`, each connection in its own namespace", workload: "cache", floor: 1, namespaces: 50},
		{name: "tls", label: "`SET EX` and `GET` over TLS", workload: "cache", floor: 1.05, tls: true},
		{name: "limiter", label: "rate limiter: `MULTI`, `INCR`, `EXPIRE`, `EXEC`", workload: "limiter", floor: 1},
		{name: "list-queue", label: "jobs: `LPUSH` and `BRPOP`", workload: "list-queue", floor: 0.95},
		{name: "stream-queue", label: "jobs: `XADD`, `XREADGROUP` and `XACK`", workload: "stream-queue", floor: 0.85},
		{name: "pubsub", label: "pub/sub: messages delivered to subscribers", workload: "pubsub", floor: 0.95},
		{name: "large", label: "`SET` and `GET` of 100 KB, beside Redis with `appendonly yes`", workload: "set-get", floor: 0.8, large: true},
		{name: "mixed", label: "1,000 tenants with caches, rate limiters, locks and queues", workload: "mixed", namespaces: 1000},
		{name: "mixed-group", workload: "mixed", namespaces: 1000, group: true,
			label: "1,000 tenants on three nodes at `replicated`, beside Redis, which doesn't wait for its two replicas"},
		{name: "hset", label: "pipelines of 16 `HSET`, beside Valkey", workload: "hset", floor: 0.8, pipelined: true},
		{name: "mset", label: "pipelines of 16 `MSET`, beside Valkey", workload: "mset", floor: 0.8, pipelined: true},
		{name: "incr", label: "pipelines of 16 `INCR`, beside Valkey", workload: "incr", floor: 0.8, pipelined: true},
	}
}

// published returns the line's result in testdata.
func (a application) published(t *testing.T) benchLine {
	rival := "redis-server"
	if a.pipelined {
		rival = "Valkey"
	}
	return publishedResults[benchLine](t, "applications/"+a.name, rival).Rows[0]
}

// load returns the flags of `atoll bench` that describe the line's load.
func (a application) load() []string {
	args := []string{"--workloads", a.workload, "--namespaces", strconv.Itoa(max(a.namespaces, 1))}
	switch {
	case a.pipelined:
		return append(args, "--pipelines", "16", "--keys", strconv.Itoa(*speedBenchKeys))
	case a.large:
		return append(args, "--pipelines", "1", "--distinct", "--keys", "2000", "--size", "102400")
	}
	return append(args, "--pipelines", "1", "--distinct", "--keys", "100000")
}

// testSpeedApplications compares Atoll with redis-server under the loads that applications send, using `atoll bench`.
//
// Each line is a subtest with new servers and its own file of results. Fifty connections use 100,000 keys with distinct values of 100 bytes,
// or 2,000 keys of 100 KB. On redis-server, key prefixes are used instead of namespaces. It persists nothing except beside large values,
// and doesn't wait for its replicas, while Atoll at replicated does. With -speed.beside, the other build takes its place in every line.
func testSpeedApplications(t *testing.T) {
	const p99RatioMax = 2
	w := table(t, "workload\tbeside\tatoll/s\tpeer/s\tratio (least-most)\tfloor\tatoll p99 us\tpeer p99 us\tratio\tatoll cpu us\tpeer cpu us\tmisses")
	for _, a := range applications() {
		t.Run(a.name, func(t *testing.T) {
			cert := newCertificate(t)
			peer, peerName := a.startPeer(t, cert)
			args := slices.Concat(a.load(), peer.flags("--b"), []string{"--rounds", strconv.Itoa(*speedRounds), "--duration", speedRun.String()})
			if a.tls {
				args = append(args, "--ca", cert.file)
			}
			p, atoll := a.startAtoll(t, "", cert)
			l := bench(p, append(args, atoll.flags("--a")...)...)[0]

			floor, misses := "-", []string{}
			if *speedBeside == "" {
				saveResults(t, "applications/"+a.name, peer.addr, []benchLine{l})
				if a.floor > 0 {
					floor = fmt.Sprintf("%.2f", a.floor)
				}
				if l.Ratio.Median < a.floor {
					misses = append(misses, "floor")
				}
			}
			if l.P99Ratio.Median > p99RatioMax {
				misses = append(misses, "p99")
			}
			fmt.Fprintf(w, "%s\t%s\t%.0f\t%.0f\t%.2f (%.2f-%.2f)\t%s\t%.0f\t%.0f\t%.2f\t%.1f\t%.1f\t%s\n", a.name, peerName, l.A.Rate, l.B.Rate,
				l.Ratio.Median, l.Ratio.Least, l.Ratio.Most, floor, l.A.P99, l.B.P99, l.P99Ratio.Median, l.A.CPU, l.B.CPU, strings.Join(misses, ", "))
		})
	}
}

// endpoint says how clients reach a server. tlsAddr and tokensFile are empty if the line doesn't use them.
type endpoint struct{ addr, tlsAddr, tokensFile string }

// flags returns the flags of `atoll bench` for the server, which is --a or --b.
func (e endpoint) flags(side string) []string {
	args := []string{side, e.addr}
	if e.tlsAddr != "" {
		args = []string{side, e.tlsAddr, side + "-tls"}
	}
	if e.tokensFile != "" {
		args = append(args, side+"-tokens", e.tokensFile)
	}
	return args
}

// startAtoll starts this build, or another program, and returns the node that serves the load.
func (a application) startAtoll(t *testing.T, program string, cert certificate, args ...string) (*cluster.Process, endpoint) {
	var e endpoint
	if a.tls {
		e.tlsAddr = porttest.Addr(t)
		args = append(args, "--resp-tls-addr", e.tlsAddr, "--resp-tls-cert", cert.file, "--resp-tls-key", cert.keyFile)
	}
	prepare := func(kind string, args ...string) *cluster.Process {
		p := cluster.NewProcess(t, kind, args...)
		p.Program = program
		return p
	}
	p, durability := (*cluster.Process)(nil), "async"
	if a.group {
		g := &cluster.Group{T: t, ID: 1, Meta: prepare("meta")}
		g.Meta.Restart()
		for range 3 {
			n := prepare("data", append([]string{"--join", g.Meta.ClusterAddr}, args...)...)
			n.HTTPAddr, n.TokenDir = g.Meta.HTTPAddr, g.Meta.TokenDir
			if a.balancer {
				n.BalancerAddr = porttest.Addr(t)
				n.Args = append(n.Args, "--balancer-addr", n.BalancerAddr)
			}
			n.Restart()
			g.Nodes, g.IDs = append(g.Nodes, n), append(g.IDs, g.Meta.AwaitNodeID(n))
		}
		primary := g.AwaitInSync()
		p = g.Nodes[primary]
		if !a.async {
			durability = "replicated"
		}
		if a.balancer {
			e.addr = g.Nodes[(primary+1)%len(g.Nodes)].BalancerAddr
		}
	} else {
		p = prepare("server", args...)
		p.Restart()
	}
	if !a.balancer {
		e.addr = p.RESPAddr
	}
	if a.namespaces > 0 {
		e.tokensFile = createTokensFile(t, p, a.namespaces, durability)
	}
	return p, e
}

// createTokensFile creates namespaces, and returns a file of their tokens.
func createTokensFile(t *testing.T, p *cluster.Process, count int, durability string) string {
	admin, tokens := p.Admin(), make([]string, count)
	const callers = 25
	var wg sync.WaitGroup
	for first := range callers {
		wg.Go(func() {
			for i := first; i < count; i += callers {
				in := adminapi.CreateNamespace{Name: fmt.Sprint("tenant-", i), Durability: durability, Token: &adminapi.CreateToken{}}
				out, err := admin.CreateNamespace(t.Context(), in, adminapi.WaitApplied(cluster.ReadyWait))
				if err != nil {
					t.Error(err)
					return
				}
				tokens[i] = out.Token.Secret
			}
		})
	}
	if wg.Wait(); t.Failed() {
		t.FailNow()
	}
	file := filepath.Join(t.TempDir(), "tokens")
	cluster.Must(t, os.WriteFile(file, []byte(strings.Join(tokens, "\n")), 0o600))
	return file
}

// startPeer starts the server that the line compares Atoll with, and returns it with the name of its program.
func (a application) startPeer(t *testing.T, cert certificate) (endpoint, string) {
	program := *speedRedis
	switch {
	case *speedBeside != "":
		_, e := a.startAtoll(t, *speedBeside, cert)
		return e, filepath.Base(*speedBeside)
	case a.pipelined:
		program = *speedValkey
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs -speed.valkey: %v", err)
		}
	}
	return a.startRedis(t, program, cert), filepath.Base(program)
}

func (a application) startRedis(t *testing.T, program string, cert certificate, args ...string) (e endpoint) {
	if a.large || a.appendOnly {
		args = append(args, "--appendonly", "yes")
	}
	if a.tls {
		e.tlsAddr = porttest.Addr(t)
		_, port, _ := net.SplitHostPort(e.tlsAddr)
		args = append(args, "--tls-port", port, "--tls-cert-file", cert.file, "--tls-key-file", cert.keyFile, "--tls-auth-clients", "no")
	}
	e.addr, _ = cluster.StartRedis(t, program, append(args, "--repl-diskless-sync-delay", "0")...)
	c, err := cluster.DialRaw(e.addr)
	cluster.Must(t, err)
	t.Cleanup(func() {
		_, _ = c.Do("SHUTDOWN", "NOSAVE") // Unlike a kill, it also ends the child that rewrites the log. There is no reply.
		c.Close()
	})
	if a.group {
		host, port, _ := net.SplitHostPort(e.addr)
		for range 2 {
			application{appendOnly: a.appendOnly}.startRedis(t, program, cert, "--replicaof", host, port)
		}
		cluster.WaitFor(t, func() bool {
			info, err := c.Do("INFO", "replication")
			return err == nil && strings.Count(info[0], "state=online") == 2
		})
	}
	return e
}

// certificate is a self-signed certificate for 127.0.0.1, in PEM files.
type certificate struct{ file, keyFile string }

func newCertificate(t *testing.T) certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	cluster.Must(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	cluster.Must(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	cluster.Must(t, err)
	c := certificate{filepath.Join(t.TempDir(), "tls.crt"), filepath.Join(t.TempDir(), "tls.key")}
	cluster.Must(t, os.WriteFile(c.file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	cluster.Must(t, os.WriteFile(c.keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
	return c
}
