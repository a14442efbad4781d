package security

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// startWithFiles starts a server that may have the given number of files open.
func startWithFiles(t *testing.T, files int, args ...string) *cluster.Process {
	p := cluster.NewProcess(t, "server", args...)
	p.Program = filepath.Join(t.TempDir(), "atoll")
	script := fmt.Sprintf("#!/bin/sh\nulimit -n %d && exec '%s' \"$@\"\n", files, programtest.Path(t))
	cluster.Must(t, os.WriteFile(p.Program, []byte(script), 0o700))
	p.Start()
	p.WaitReady()
	return p
}

// leaveOpen opens a connection that stays open until the test ends. If request isn't empty, it sends that and reads the
// response.
func leaveOpen(t *testing.T, addr, request string) {
	conn, err := net.DialTimeout("tcp", addr, cluster.ReadyWait)
	cluster.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	if request == "" {
		return
	}
	cluster.Must(t, conn.SetDeadline(time.Now().Add(cluster.ReadyWait)))
	_, err = io.WriteString(conn, request)
	cluster.Must(t, err)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	cluster.Must(t, err)
	_, err = io.Copy(io.Discard, response.Body)
	cluster.Must(t, err)
	cluster.Must(t, response.Body.Close())
}

// Each port in turn gets more idle connections than the process may have files. Other tenants and the operator don't notice.
func TestIdleConnectionsDontUseUpFiles(t *testing.T) {
	sizetest.MediumOrLong(t)
	const files = 512
	addrs := porttest.Addrs(t, 4)
	p := startWithFiles(t, files, "--metrics-addr", addrs[0], "--probe-addr", addrs[1], "--pprof-addr", addrs[2], "--balancer-addr", addrs[3],
		"--timeout-scale", fmt.Sprint(cluster.TimeoutScale))
	greedy, neighbour := p.CreateNamespace("greedy"), p.CreateNamespace("neighbour")
	get := func(path, header string) string {
		return "GET " + path + " HTTP/1.1\r\nHost: localhost\r\n" + header + "\r\n"
	}
	for _, port := range []struct{ name, addr, request string }{
		{"admin API with a token", p.HTTPAddr, get("/v1/namespaces/greedy", "Authorization: Bearer "+greedy+"\r\n")},
		{"admin API without a token", p.HTTPAddr, get("/nothing", "")},
		{"admin API without a request", p.HTTPAddr, ""},
		{"metrics", addrs[0], get("/nothing", "")},
		{"probes", addrs[1], ""},
		{"profiles", addrs[2], get("/nothing", "")},
		{"cluster port", p.ClusterAddr, ""},
		{"Redis", addrs[3], ""}, // Unlike on the other Redis port, local clients aren't trusted here.
	} {
		t.Run(port.name, func(t *testing.T) {
			for range files + 50 {
				leaveOpen(t, port.addr, port.request)
			}
			_, err := p.Do(t.Context(), neighbour, "SET", "k", port.name)
			cluster.Must(t, err)
			cluster.Save(t, p)
			if _, stderr, err := p.CLI("ns", "list"); err != nil {
				t.Errorf("ns list: %v: %s", err, stderr)
			}
			if strings.Contains(p.Log(), "too many open files") {
				t.Fatal("the process has run out of file descriptors")
			}
		})
	}
}

func TestTenantLeavesConnectionsToOthers(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		addr := porttest.Addrs(t, 1)[0]
		p := cluster.StartServer(t, "--max-clients", "32", "--balancer-addr", addr)
		greedy := p.CreateNamespace("greedy")
		connect := func(token string) string {
			c, err := cluster.DialRaw(addr)
			cluster.Must(t, err)
			t.Cleanup(c.Close)
			reply, err := c.Do("AUTH", token)
			return fmt.Sprint(reply, err)
		}
		neighbour := p.CreateNamespace("neighbour")
		for i := range 40 {
			if got := connect(greedy); strings.Contains(got, "LIMIT connections") != (i >= 28) {
				t.Fatalf("connection %d of a tenant got %s, and the tenant may have 28", i+1, got)
			}
		}
		for range 4 {
			if got := connect(neighbour); !strings.Contains(got, "OK") {
				t.Errorf("the neighbour got %s", got)
			}
		}
	})
}

// A viewer opens event streams until it gets no more. An admin can still connect, and revoke the viewer's token.
func TestStreamsLeaveConnectionsToAdmins(t *testing.T) {
	sizetest.LongOnly(t)
	const files = 512
	p := startWithFiles(t, files, "--timeout-scale", fmt.Sprint(cluster.TimeoutScale))
	viewer, err := p.Admin().CreateToken(t.Context(), "default", adminapi.CreateToken{Role: "viewer"})
	cluster.Must(t, err)
	for range files {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+p.HTTPAddr+"/v1/events", nil)
		cluster.Must(t, err)
		request.Header.Set("Authorization", "Bearer "+viewer.Token.Secret)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Errorf("a stream was refused without a response: %v", err)
			break
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			break
		}
	}
	p.MustCLI("token", "revoke", "default", viewer.Token.ID)
}
