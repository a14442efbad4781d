package admin

import (
	"bufio"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func postFrom(h http.Handler, source, url, body string) *httptest.ResponseRecorder {
	r, out := httptest.NewRequest(http.MethodPost, url, strings.NewReader(body)), httptest.NewRecorder()
	r.RemoteAddr = source
	r.Header.Set("Content-Type", "application/json")
	h.ServeHTTP(out, r)
	return out
}

func TestSignInBodiesAreChecked(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		server := hosttest.NewUnstartedServer(t, w.handler)
		server.Config.ReadHeaderTimeout, server.Config.ReadTimeout = time.Minute, 50*time.Millisecond
		server.Start()
		for _, path := range []string{adminapi.BeginSignInPath, adminapi.FinishSignInPath} {
			for body, want := range map[string]string{`{"code":"a","code":"b"}`: "appears twice", strings.Repeat(" ", signInBodyBytesMax+1): "larger than 16384 bytes"} {
				if out := postFrom(w.handler, "192.0.2.1:1", "http://localhost"+path, body); !strings.Contains(out.Body.String(), want) {
					t.Errorf("%s: got %s, want %q", path, out.Body, want)
				}
			}
			conn, err := hosttest.Machine().DialTCP(t.Context(), server.Listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			conn.SetDeadline(time.Now().Add(10 * time.Second))
			fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{", path)
			if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(line, " 400 ") {
				t.Errorf("%s with a body that never ends: %q, %v", path, line, err)
			}
			conn.Close()
		}
	})
}

func TestP9FailedSignInsOfOneAddress(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, log := newWorld(t), new(strings.Builder)
		p, now := w.startProvider(), time.Now()
		w.setRule("shop", "groups=shop", "viewer")
		clock := func() time.Time { return now }
		provider, _ := signin.New(w.signIn.Config, clock)
		h, err := New(Config{Consensus: w, Control: w, HTTPAddr: "localhost:1", Now: clock, SignIn: provider, Log: slog.New(slog.NewTextHandler(log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		authURL, verifier, _ := provider.Begin(t.Context(), testRedirectURI, "state")
		finish := func(source, code string) int {
			return postFrom(h, source, "http://localhost"+adminapi.FinishSignInPath, fmt.Sprintf(`{"code":%q,"redirect_uri":%q,"verifier":%q}`, code, testRedirectURI, verifier)).Code
		}
		code := func() string { return p.LogIn(authURL, oidctest.Bob).Query().Get("code") }
		for i := range 200 {
			finish("192.0.2.1:1", "wrong")
			if i == 30 && finish("192.0.2.1:2", code()) != http.StatusOK { // The address may be that of a proxy.
				t.Error("an address is refused although the node has room")
			}
		}
		if failing, other := finish("192.0.2.1:1", "wrong"), finish("192.0.2.2:1", code()); failing != http.StatusTooManyRequests || other != http.StatusOK {
			t.Errorf("the failing address gets %d, and another %d", failing, other)
		}
		provider.ClientSecret = "wrong"
		finish("192.0.2.2:1", code())
		p.Intercept(func(out http.ResponseWriter, _ *http.Request) bool {
			out.WriteHeader(http.StatusBadGateway)
			return true
		})
		finish("192.0.2.2:1", "any")
		for text, want := range map[string]int{"invalid_grant": 1, "invalid_client": 1, "provider is unavailable": 1, "sub=subject-1": 2} {
			if got := strings.Count(log.String(), text); got != want {
				t.Errorf("the log has %s %d times, want %d", text, got, want)
			}
		}
	})
}

func TestHostOfConsoleURLIsAccepted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.startProvider()
		h, err := New(Config{Consensus: w, Control: w, HTTPAddr: "localhost:1", SignIn: w.signIn, ConsoleURL: "https://atoll.example.com:8443/", Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		for host, want := range map[string]int{"atoll.example.com": http.StatusOK, "other.example.com": http.StatusMisdirectedRequest} {
			if out := postFrom(h, "192.0.2.1:1", "http://"+host+adminapi.BeginSignInPath, `{"redirect_uri":"https://a.example/","state":"0123456789abcdef"}`); out.Code != want {
				t.Errorf("%s: %d %s", host, out.Code, out.Body)
			}
		}
	})
}
