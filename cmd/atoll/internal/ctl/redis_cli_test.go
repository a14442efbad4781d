package ctl

import (
	"crypto/tls"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A token is sent only to a server whose certificate is valid for the address, or is the local node's own.
func TestTokenIsSentOnlyToVerifiedServers(t *testing.T) {
	web := httptest.NewTLSServer(http.NotFoundHandler()) // Only its certificate is used, which is for 127.0.0.1 and example.com.
	defer web.Close()
	own := filepath.Join(t.TempDir(), "own.pem")
	if err := os.WriteFile(own, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: web.TLS.Certificates})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	heard := make(chan string, 10)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			b := make([]byte, 100)
			n, _ := c.Read(b) // n is 0 if the handshake fails.
			heard <- string(b[:n])
			_, _ = io.WriteString(c, "+OK\r\n+PONG\r\n")
			_ = c.Close()
		}
	}()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	a := newAPI(t, nil)
	for _, c := range []struct{ addr, args, want string }{
		{"127.0.0.1", "", "use --ca to name the PEM file"},
		{"localhost", "--ca " + own, "set --resp-tls-addr to a host name"},
		{"127.0.0.1", "--ca " + own, ""},
		{"localhost", "--resp-tls-cert " + own, ""},
	} {
		args := append([]string{"cli", "--resp-tls-addr", c.addr + ":" + port}, strings.Fields(c.args)...)
		_, stderr, code := a.cli("", append(args, "PING")...)
		got := <-heard
		if c.want == "" && (code != 0 || !strings.Contains(got, "admin-token")) || c.want != "" && (code != 1 || got != "" || !strings.Contains(stderr, c.want)) {
			t.Errorf("%v: exit code %d, stderr %q, the server got %q", c, code, stderr, got)
		}
	}
}
