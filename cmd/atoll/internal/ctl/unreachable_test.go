package ctl

import (
	"bufio"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/porttest"
)

// If the admin API can't be reached, the error says what was found at the address.
func TestUnreachableAdminAPI(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	a.url = porttest.Addr(t)
	for _, line := range []string{"ns create acme", "status"} {
		if _, stderr, code := a.cli("", strings.Fields(line)...); code != 1 || !strings.Contains(stderr, "nothing answers at "+a.url+": start a server") {
			t.Errorf("%s: exit code %d, stderr %q", line, code, stderr)
		}
	}
	if _, stderr, code := a.cli("", "ns", "list", "--token=", "--data-dir", t.TempDir()); code != 1 || !strings.Contains(stderr, "nothing answers at") {
		t.Errorf("without a token: exit code %d, stderr %q", code, stderr)
	}

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() { // A minimal Redis server that answers PING.
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if line, err := bufio.NewReader(conn).ReadString('\n'); err == nil && line == "PING\r\n" {
				_, _ = conn.Write([]byte("+PONG\r\n"))
			}
			_ = conn.Close()
		}
	}()
	a.url = l.Addr().String()
	for _, line := range []string{"ns create acme", "status"} {
		if _, stderr, code := a.cli("", strings.Fields(line)...); code != 1 || !strings.Contains(stderr, a.url+" is for Redis clients") {
			t.Errorf("%s: exit code %d, stderr %q", line, code, stderr)
		}
	}

	silent := newAPI(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	if _, stderr, code := silent.cli("", "status", "--timeout=10ms"); code != 1 || !strings.Contains(stderr, "has not answered within --timeout 10ms") {
		t.Errorf("a silent one: exit code %d, stderr %q", code, stderr)
	}
}

// If the server dies while it handles a change, the outcome must be reported as unknown, not as an unreachable server.
func TestServerDiesDuringChange(t *testing.T) {
	var server *httptest.Server
	server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			answer(200, `{"namespaces":[{"id":7,"name":"acme","state":"in-grace"}]}`)(w, r)
			return
		}
		_ = server.Listener.Close()
		panic(http.ErrAbortHandler)
	}))
	t.Cleanup(server.Close)
	a := &api{t: t, url: server.URL}
	if _, stderr, code := a.cli("", "ns", "undelete", "acme"); code != 1 || !strings.Contains(stderr, "may or may not have been made") {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
}
