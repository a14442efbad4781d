package speed

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

var speedProgram = flag.String("speed.program", "", "a build of the program to measure instead of this one, where a subtest can")

// setup says how the servers of a measurement are started.
type setup struct {
	tls   bool
	group bool // A primary with two replicas.

	// These fields apply only to Atoll.
	namespaces int    // With 0, clients use the default namespace without a token.
	durability string // The default is async.
	balancer   bool   // Clients connect to a replica's listener for balancers.
	forwarded  bool   // Clients connect to a replica's own port.

	// These fields apply only to Redis and Valkey.
	appendFsync string // If it is empty, there is no append-only file.
	password    bool   // New connections must authenticate.
	wait        bool   // Clients follow each SET with WAIT 2 0.
}

// endpoint says how clients reach a server. Only addr is always set.
type endpoint struct{ addr, tlsAddr, caFile, password, tokensFile string }

// flags returns the flags of `atoll bench` for the server.
func (e endpoint) flags() []string {
	args := []string{"--a", e.addr}
	if e.tlsAddr != "" {
		args = []string{"--a", e.tlsAddr, "--a-tls", "--ca", e.caFile}
	}
	if e.password != "" {
		args = append(args, "--a-token", e.password)
	}
	if e.tokensFile != "" {
		args = append(args, "--a-tokens", e.tokensFile)
	}
	return args
}

// startAtoll starts this build, or another program, and returns the node that serves the load.
func (s setup) startAtoll(t *testing.T, program string, args ...string) (*cluster.Process, endpoint) {
	var e endpoint
	if s.tls {
		cert := newCertificate(t)
		e.caFile = cert.file
		e.tlsAddr = porttest.Addr(t)
		args = append(args, "--resp-tls-addr", e.tlsAddr, "--resp-tls-cert", cert.file, "--resp-tls-key", cert.keyFile)
	}
	var p *cluster.Process
	if s.group {
		g := s.startGroup(t, program, args...)
		primary := g.AwaitInSync()
		p = g.Nodes[primary]
		e.addr = s.entryAddr(p, g.Nodes[(primary+1)%len(g.Nodes)])
	} else {
		p = newProcess(t, program, "server", args...)
		p.Restart()
		e.addr = p.RESPAddr
	}
	if s.namespaces > 0 {
		e.tokensFile = createTokensFile(t, p, s.namespaces, cmp.Or(s.durability, "async"))
	}
	return p, e
}

// entryAddr returns the address at which clients enter a group.
func (s setup) entryAddr(primary, replica *cluster.Process) string {
	switch {
	case s.balancer:
		return replica.BalancerAddr
	case s.forwarded:
		return replica.RESPAddr
	default:
		return primary.RESPAddr
	}
}

// startGroup starts a metadata node and three data nodes. It doesn't wait until they are in sync.
func (s setup) startGroup(t *testing.T, program string, args ...string) *cluster.Group {
	g := &cluster.Group{T: t, ID: 1, Meta: newProcess(t, program, "meta")}
	g.Meta.Restart()
	for range 3 {
		n := newProcess(t, program, "data", append([]string{"--join", g.Meta.ClusterAddr}, args...)...)
		n.HTTPAddr = g.Meta.HTTPAddr
		n.TokenDir = g.Meta.TokenDir
		if s.balancer {
			n.BalancerAddr = porttest.Addr(t)
			n.Args = append(n.Args, "--balancer-addr", n.BalancerAddr)
		}
		n.Restart()
		g.Nodes = append(g.Nodes, n)
		g.IDs = append(g.IDs, g.Meta.AwaitNodeID(n))
	}
	return g
}

// newProcess prepares a node of a program, or of this build if program is empty.
func newProcess(t *testing.T, program, kind string, args ...string) *cluster.Process {
	p := cluster.NewProcess(t, kind, args...)
	p.Program = program
	return p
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
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
	file := filepath.Join(t.TempDir(), "tokens")
	cluster.Must(t, os.WriteFile(file, []byte(strings.Join(tokens, "\n")), 0o600))
	return file
}

// startPeer starts the build that -speed.beside names, or else -speed.redis.
func startPeer(t *testing.T) endpoint {
	if *speedBeside == "" {
		return setup{}.startRedis(t, *speedRedis)
	}
	_, peer := setup{}.startAtoll(t, *speedBeside)
	return peer
}

// startRedis starts a Redis or a Valkey.
func (s setup) startRedis(t *testing.T, program string, args ...string) (e endpoint) {
	if s.appendFsync != "" {
		args = append(args, "--appendonly", "yes", "--appendfsync", s.appendFsync)
	}
	if s.tls {
		cert := newCertificate(t)
		e.caFile = cert.file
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
	if s.group {
		host, port, _ := net.SplitHostPort(e.addr)
		for range 2 {
			setup{appendFsync: s.appendFsync}.startRedis(t, program, "--replicaof", host, port)
		}
		cluster.WaitFor(t, func() bool {
			info, err := c.Do("INFO", "replication")
			return err == nil && strings.Count(info[0], "state=online") == 2
		})
	}
	if s.password {
		e.password = "the-password-of-the-peer"
		expectReply(t, c, "CONFIG", "SET", "requirepass", e.password)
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

// infoNumber returns a field of INFO as an admin sees it.
func infoNumber(t *testing.T, p *cluster.Process, section, field string) float64 {
	t.Helper()
	text, err := p.Do(t.Context(), p.AdminToken(), "INFO", section)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(fmt.Sprint(text), "\r\n") {
		if v, ok := strings.CutPrefix(line, field+":"); ok {
			n, err := strconv.ParseFloat(v, 64)
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			return n
		}
	}
	t.Fatalf("INFO %s has no %s", section, field)
	return 0
}
