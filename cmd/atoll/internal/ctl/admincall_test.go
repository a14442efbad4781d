package ctl

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// exitNotApplied is the documented exit code of a revocation that some data node has not applied.
const exitNotApplied = 4

// A revocation must name the nodes that have not applied it.
func TestP3LateNodesAreNamed(t *testing.T) {
	a := newAPI(t, answer(200, `{"revision":9,"lagging_nodes":["n1","n2"],"unreachable_nodes":["n2"]}`))
	_, stderr, code := a.cli("", "token", "revoke", "acme", "tok_1")
	late, silent, _ := strings.Cut(stderr, "\n")
	if code != exitNotApplied || !strings.Contains(late, "not yet applied by n1:") || !strings.Contains(silent, "can't reach n2:") ||
		!strings.Contains(silent, "not all data nodes have applied it yet: n1, n2 may") {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
	for _, c := range []struct {
		answer string
		code   int
	}{
		{`{"revision":9}`, 0},
		{`{"revision":9,"lagging_nodes":["n2"]}`, exitNotApplied},
		// A node that is down may restart without reaching the metadata service, and still accept the token.
		{`{"revision":9,"lagging_nodes":["n2"],"unreachable_nodes":["n2"]}`, exitNotApplied},
	} {
		a := newAPI(t, answer(200, `{"id":"tok_1",`+c.answer[1:]))
		stdout, stderr, code := a.cli("", "token", "revoke", "acme", "tok_1")
		if code != c.code || !strings.Contains(stdout, "tok_1") || code != 0 && !strings.Contains(stderr, "n2 may accept it") {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q", c.answer, code, stdout, stderr)
		}
	}
}

// A metadata node of an earlier release revokes only by id, and would store a secret that it got in place of one.
func TestRevokeAtAnEarlierRelease(t *testing.T) {
	for token, wantCode := range map[string]int{"0123abcd": 0, "a-secret": 1} {
		a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				answer(405, `{"status":405,"type":"`+adminapi.ProblemPrefix+adminapi.CodeMethod+`"}`)(w, r)
				return
			}
			answer(200, `{"revision":9,"tokens":[{"id":"0123abcd"}]}`)(w, r)
		})
		stdout, stderr, code := a.cli(token+"\n", "token", "revoke", "acme", "-")
		deleted := slices.Contains(a.bodies, "DELETE /v1/namespaces/acme/tokens/"+token+" ")
		if code != wantCode || deleted != (wantCode == 0) || strings.Contains(stdout+stderr, token) != deleted {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q, sent %q", token, code, stdout, stderr, a.bodies)
		}
	}
}

func TestArgumentsAreUTF8(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	for _, args := range [][]string{
		{"ns", "create", "a\xffb"}, {"ns", "delete", "\xff"},
		{"ns", "create", "a", "--secret", "0123456789abcdef\xff"}, {"token", "create", "a", "--label=\xff"},
	} {
		if _, stderr, code := a.cli("", args...); code != 1 || !strings.Contains(stderr, "not valid UTF-8") {
			t.Errorf("%q: exit code %d, stderr %q", args, code, stderr)
		}
	}
	if len(a.bodies) != 0 {
		t.Errorf("sent %q", a.bodies)
	}
}

func TestSecretFromStdin(t *testing.T) {
	a := newAPI(t, answer(200, `{"namespace":{},"token":{}}`))
	for _, args := range [][]string{{"ns", "create", "acme", "--secret", "-"}, {"token", "create", "acme", "--secret=-"}} {
		if _, stderr, code := a.cli("a-secret-of-stdin\r\nanother line\n", args...); code != 0 || !strings.Contains(a.bodies[len(a.bodies)-1], `"secret":"a-secret-of-stdin"`) {
			t.Errorf("%q: exit code %d, stderr %q, sent %q", args, code, stderr, a.bodies)
		}
	}
	sent := len(a.bodies)
	for _, stdin := range []string{"", "\n", "0123456789abcdef\xff\n"} {
		if _, stderr, code := a.cli(stdin, "token", "create", "acme", "--secret=-"); code != 1 || !strings.Contains(stderr, "--secret: stdin") {
			t.Errorf("stdin %q: exit code %d, stderr %q", stdin, code, stderr)
		}
	}
	for _, flag := range []string{"--secret=0123456789abcdef", "--role=read-only", "--token-label=x", "--ttl=1h"} {
		name, _, _ := strings.Cut(flag, "=")
		if _, stderr, code := a.cli("", "ns", "create", "acme", "--no-token", flag); code != 1 || !strings.Contains(stderr, "--no-token and "+name) {
			t.Errorf("--no-token %s: exit code %d, stderr %q", flag, code, stderr)
		}
	}
	if len(a.bodies) != sent {
		t.Errorf("sent %q", a.bodies[sent:])
	}
}

// The command keeps polling a switchover while the metadata service is unavailable.
func TestSwitchoverIsFollowed(t *testing.T) {
	const group = `{"id":1,"primary":"n1","replicas":["n2"],"in_sync":["n1"],"promotion":{"target":"n2"}}`
	answers := []http.HandlerFunc{
		answer(200, `{"revision":9,"group":`+group+`}`),
		answer(503, `{"type":"urn:atoll:problem:no_leader","status":503,"detail":"no leader"}`),
		answer(429, `{"status":429,"detail":"too many requests at once"}`),
		func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err == nil {
				err = conn.Close()
			}
			if err != nil {
				t.Error(err)
			}
		},
		answer(200, `{"groups":[`+group+`]}`),
		answer(200, `{"groups":[{"id":1,"primary":"n2"}]}`),
	}
	next := 0
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		answers[min(next, len(answers)-1)](w, r)
		next++
	})
	if stdout, stderr, code := a.cli("", "group", "set-primary", "1", "n2"); code != 0 || !strings.Contains(stdout, "n2") {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	answers, next = []http.HandlerFunc{answers[0], answer(401, `{"status":401,"detail":"the token is revoked"}`)}, 0
	if _, stderr, code := a.cli("", "group", "set-primary", "1", "n2"); code != 1 || !strings.Contains(stderr, "the token is revoked") {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
	if _, stderr, code := a.cli("", "group", "set-primary", "1", "n2", "--wait=1s"); code != 1 || !strings.Contains(stderr, "--wait") {
		t.Errorf("set-primary --wait: exit code %d, stderr %q", code, stderr)
	}
}

// The idempotency key must not include arguments, which could make it too long.
func TestKeyHoldsNoArguments(t *testing.T) {
	var key string
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		key = r.Header.Get("Idempotency-Key")
		answer(404, `{"status":404,"detail":"not found"}`)(w, r)
	})
	_, stderr, code := a.cli("", "group", "set-primary", "1", strings.Repeat("n", 200))
	if code != 1 || !strings.Contains(stderr, "not found") || key == "" || len(key) > 64 {
		t.Errorf("exit code %d, stderr %q, key %q", code, stderr, key)
	}
}

// The server replies to a change only after --wait, so the wait must extend --timeout.
func TestWaitBeyondTimeout(t *testing.T) {
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		late := 50 * time.Millisecond
		if r.Method == http.MethodGet { // Reply so late that even a stalled client times out first.
			late = waitSlack - time.Second
		}
		select {
		case <-r.Context().Done(): // The client has disconnected.
		case <-time.After(late):
			answer(200, `{"revision":9}`)(w, r)
		}
	})
	if _, stderr, code := a.cli("", "ns", "delete", "acme", "--timeout=1ms", "--wait=1ms"); code != 0 {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
	if _, _, code := a.cli("", "ns", "show", "acme", "--timeout=1ms"); code != 1 {
		t.Error("a command without a wait ignores its time-out")
	}
}

func TestMistypedVariableIsNamed(t *testing.T) {
	var out, errs bytes.Buffer
	a := newAPI(t, answer(200, `{"nodes":[]}`))
	code := run(t.Context(), []string{"node", "list"}, []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKEN=x", "ATOLL_OUTPT=json"}, strings.NewReader(""), &out, &errs)
	if code != 0 || !strings.Contains(errs.String(), "ATOLL_OUTPT") {
		t.Errorf("exit code %d, stderr %q", code, errs.String())
	}
	errs.Reset()
	code = run(t.Context(), []string{"node", "list", "--data-dir", t.TempDir()}, []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKN=x"}, strings.NewReader(""), &out, &errs)
	if code != 1 || !strings.Contains(errs.String(), "ATOLL_TOKN:") || !strings.Contains(errs.String(), "no admin token") {
		t.Errorf("a mistyped token: exit code %d, stderr %q", code, errs.String())
	}
}

func TestDottedArguments(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	_, stderr, code := a.cli("", "token", "rotate", "acme", "..")
	if code != 1 || !strings.Contains(stderr, `token id ".."`) || len(a.bodies) != 0 {
		t.Errorf("exit code %d, stderr %q, sent %q", code, stderr, a.bodies)
	}
}

// If a change's outcome is unknown, the error says how to retry it safely. If the request was never sent, it doesn't.
func TestUnknownOutcomeNamesIdempotencyKey(t *testing.T) {
	var keys []string
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		keys = append(keys, r.Header.Get("Idempotency-Key"))
		panic(http.ErrAbortHandler) // This breaks the connection.
	})
	_, stderr, code := a.cli("", "ns", "create", "acme")
	if code != 1 || len(keys) != 1 || !strings.Contains(stderr, "may or may not have been made") || !strings.Contains(stderr, "--idempotency-key "+keys[0]) {
		t.Fatalf("exit code %d, stderr %q", code, stderr)
	}
	first := keys[0]
	_, _, code = a.cli("", "ns", "create", "acme", "--idempotency-key", first)
	if code != 1 || len(keys) != 2 || keys[1] != first {
		t.Errorf("exit code %d, the keys were %q", code, keys)
	}
	a.url = "http://127.0.0.1:1"
	if _, stderr, code = a.cli("", "ns", "create", "acme"); code != 1 || strings.Contains(stderr, "may or may not") {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
	refusing := newAPI(t, answer(503, `{"type":"urn:atoll:problem:indeterminate","status":503,"detail":"who knows"}`))
	if _, stderr, code = refusing.cli("", "ns", "suspend", "acme"); code != 1 || !strings.Contains(stderr, "who knows; repeat the command with --idempotency-key cli-") {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
}

// A mistyped command gets a suggestion or a usage line.
func TestUsage(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	for line, want := range map[string]string{
		"ns show":            "received 0; usage: atoll ns show NAME",
		"ns crate x":         `unknown command "atoll ns crate": did you mean create?`,
		"ns nonsense":        "see atoll ns --help",
		"nonsense":           `unknown command "atoll nonsense": see atoll --help`,
		"meta add x":         "atoll node invite",
		"meta snapshot x":    "atoll meta backup",
		"tls init":           "when it starts",
		"ns lst --label a=b": `unknown command "atoll ns lst": did you mean list?`,
		"ns list --labl a=b": "unknown flag: --labl",
	} {
		if _, stderr, code := a.cli("", strings.Fields(line)...); code != 1 || !strings.Contains(stderr, want) {
			t.Errorf("atoll %s: exit code %d, stderr %q, want %q", line, code, stderr, want)
		}
	}
}
