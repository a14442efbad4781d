package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/metadata/internal/region/promotion"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

const adminSecret = "atoll_test-admin-secret"

// fake implements Consensus with a single state machine and no Raft, and Control with values that the test sets.
type fake struct {
	mu        sync.Mutex
	fsm       *raftfsm.FSM
	index     uint64
	behind    *raftfsm.State // if set, State returns this stale state
	role      string
	catching  bool // the leader has not applied the entries of earlier terms yet
	before    error
	readErr   error
	readAfter error // becomes readErr once a proposal has been applied
	status    error
	reports   []control.Report
	lag       control.Lag
	twice     bool // each proposal is applied and then retried, as if its reply was lost
	proposed  []consensus.ProposeOptions
	reads     int
	voters    []string // the requested changes of voters
	voterErr  error    // the outcome of RemoveVoter
	usesOf    []uint64 // namespaces whose usage was requested
	waitsFor  []control.Behind
	group     *control.GroupState
}

func (f *fake) Propose(_ context.Context, c raftfsm.Command, o consensus.ProposeOptions) (raftfsm.Result, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.proposed = append(f.proposed, o)
	if f.before != nil {
		return raftfsm.Result{}, f.before
	}
	data, err := f.fsm.Encode(raftfsm.Proposal{Command: c, RequestID: o.RequestID, Digest: o.Digest, Actor: o.Actor, Source: o.Source, TokenID: o.TokenID, TimeMs: time.Now().UnixMilli()})
	if err != nil {
		return raftfsm.Result{}, err
	}
	f.index++
	out, err := f.fsm.Apply(f.index, data)
	if f.twice {
		f.index++
		out, err = f.fsm.Apply(f.index, data)
	}
	if err == nil {
		err = out.Err()
	}
	if err == nil && f.readAfter != nil {
		f.readErr = f.readAfter
	}
	return out.Result, err
}

func (f *fake) Read(context.Context) (*raftfsm.State, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reads++
	return f.fsm.State(), f.readErr
}

func (f *fake) State() *raftfsm.State {
	if f.behind != nil {
		return f.behind
	}
	return f.fsm.State()
}

func (f *fake) RemoveVoter(_ context.Context, id string, _ consensus.ProposeOptions) error {
	f.voters = append(f.voters, "remove "+id)
	if f.readAfter != nil {
		f.readErr = f.readAfter
	}
	return f.voterErr
}

func (f *fake) Transfer(_ context.Context, id string) error {
	f.voters = append(f.voters, "transfer "+id)
	return f.before
}

func (f *fake) Silent(context.Context) (map[string]time.Duration, error) { return nil, f.before }

func (f *fake) Feed() *raftfsm.Feed { return f.fsm.Feed() }

func (f *fake) Status() consensus.Status {
	return consensus.Status{
		NodeID: "m1", Role: f.role, CatchingUp: f.catching, LeaderID: "m1", Initialised: true, Err: f.status,
		Voters: []consensus.Voter{{ID: "m1", ClusterAddr: "127.0.0.1:7379"}},
	}
}

func (f *fake) Reports(context.Context) ([]control.Report, error) { return f.reports, f.readErr }

func (f *fake) ReportsNow(ctx context.Context) ([]control.Report, error) { return f.Reports(ctx) }

func (f *fake) Uses(_ context.Context, id uint64) ([]control.Report, error) {
	f.usesOf = append(f.usesOf, id)
	return f.reports, f.readErr
}

func (f *fake) UsesOf(context.Context, []uint64) ([]control.Report, error) {
	return f.reports, f.readErr
}

func (f *fake) Group(_ context.Context, id uint32) (*control.GroupState, error) {
	if f.group == nil {
		return &control.GroupState{GroupId: id}, f.readErr
	}
	return f.group, f.readErr
}

func (f *fake) Behind(context.Context) ([]control.Behind, error) { return f.waitsFor, f.readErr }

func (f *fake) WaitApplied(context.Context, uint64, time.Duration) control.Lag { return f.lag }

func (f *fake) Promote(ctx context.Context, target string, acceptLoss bool, o consensus.ProposeOptions) (raftfsm.Result, error) {
	if acceptLoss {
		return f.Propose(ctx, &raftfsm.ForcePromotion{Target: target, NewHistoryID: "h2"}, o)
	}
	return f.Propose(ctx, &raftfsm.BeginPromotion{Target: target}, o)
}

type world struct {
	*fake
	t       *testing.T
	url     string
	handler http.Handler
	client  *adminapi.Client
	lost    lostNode
	signIn  *signin.Provider // set by startProvider
	issuers signin.Issuers   // set by startIssuers

	configure func(*Config) // if set, it changes the configuration of the next call of serve
}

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

// newWorld serves the API of an initialised cluster with two data nodes, n1 the primary.
func newWorld(t *testing.T) *world { return newWorldOf(t, rpc.FormatNewest) }

// newWorldOf is like newWorld, for a cluster of the given format version.
func newWorldOf(t *testing.T, format uint64) *world {
	t.Helper()
	fsm, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, fake: &fake{fsm: fsm, role: "leader"}}
	key := []byte(strings.Repeat("k", raftfsm.HashBytes))
	w.must(&raftfsm.InitCluster{
		ClusterID: "c1", MetadataHistoryID: "mh1", TokenKey: key,
		AdminToken:    raftfsm.NewToken{ID: "root", Hash: consensus.HashSecret(key, adminSecret), Role: atollpb.Role_ROLE_ADMIN},
		MetadataNode:  raftfsm.MetadataNode{ID: "m1", Incarnation: "i1", ClusterAddr: "127.0.0.1:7379"},
		FormatVersion: format,
	})
	for i, id := range []string{"n1", "n2"} {
		w.must(&raftfsm.RegisterNode{
			NodeID: id, Incarnation: "i1", RESPAddr: fmt.Sprintf("127.0.0.1:%d", 6379+i), ClusterAddr: fmt.Sprintf("127.0.0.1:%d", 7379+i),
			Version: "1", NewHistoryID: "h1", FormatVersion: fsm.State().FormatVersionForCommand(format), Boot: fsm.State().BootIDForCommand("b1"),
		})
	}
	w.serve(0)
	return w
}

// serve starts the API with the given grace period for deleted namespaces.
func (w *world) serve(grace time.Duration) { w.serveWith(w, w, grace) }

// serveWith is like serve, for a test that wraps the fake.
func (w *world) serveWith(raft Consensus, controller Control, grace time.Duration) {
	t := w.t
	t.Helper()
	config := Config{
		PromoteRegion: func(context.Context, promotion.Request) (adminapi.RegionPromotion, error) {
			return adminapi.RegionPromotion{Region: "west", Repeated: true, Groups: []adminapi.PromotedGroup{}}, nil
		},
		Recover: func(context.Context, *atollpb.RecoverRequest) (*atollpb.RecoverResponse, error) {
			return &atollpb.RecoverResponse{From: "data-1"}, nil
		},
		Consensus: raft, Control: controller, HTTPAddr: "admin.example:8379", Version: "test", Log: slog.New(slog.NewTextHandler(io.Discard, nil)),
		SignIn: w.signIn, Issuers: w.issuers, DeleteGrace: grace, DataConn: func(string) (grpc.ClientConnInterface, error) { return &w.lost, nil },
	}
	if w.configure != nil {
		w.configure(&config)
	}
	// Registering the operations takes longer than most tests, and many servers are replaced before their first request.
	newHandler := sync.OnceValues(func() (http.Handler, error) { return New(config) })
	w.handler = http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		handler, err := newHandler()
		if err != nil {
			t.Error(err)
			return
		}
		handler.ServeHTTP(out, r)
	})
	w.url = hosttest.Serve(t, w.handler)
	w.client = w.clientFor(adminSecret)
}

func (w *world) clientFor(token string) *adminapi.Client {
	w.t.Helper()
	c, err := adminapi.NewClient(w.url, token, hosttest.Connect)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(c.Close)
	return c
}

func (w *world) must(c raftfsm.Command) raftfsm.Result {
	w.t.Helper()
	r, err := w.Propose(w.t.Context(), c, consensus.ProposeOptions{})
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

// request sends one raw request; header lines are "Name: value".
func (w *world) request(method, path, body string, headers ...string) (*http.Response, *adminapi.Problem) {
	w.t.Helper()
	req, err := http.NewRequestWithContext(w.t.Context(), method, w.url+path, strings.NewReader(body))
	if err != nil {
		w.t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+adminSecret)
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		if value == "" {
			req.Header.Del(name)
			continue
		}
		if name == "Host" {
			req.Host = value
		}
		req.Header.Set(name, value)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		w.t.Fatal(err)
	}
	p := &adminapi.Problem{}
	if resp.StatusCode >= 300 {
		if err := json.Unmarshal(data, p); err != nil {
			w.t.Fatalf("%s %s answered %d with %q, which is no problem record: %v", method, path, resp.StatusCode, data, err)
		}
		if got := resp.Header.Get("Content-Type"); got != "application/problem+json" {
			w.t.Errorf("%s %s: content type %q", method, path, got)
		}
		if p.Status != resp.StatusCode {
			w.t.Errorf("%s %s: status %d in the record, %d in the answer", method, path, p.Status, resp.StatusCode)
		}
	}
	return resp, p
}

// codeOf returns the problem code of a client's error.
func codeOf(err error) string {
	if p, ok := errors.AsType[*adminapi.Problem](err); ok {
		return p.Code()
	}
	return fmt.Sprintf("not a problem: %v", err)
}

func TestRefusals(t *testing.T) {
	simulate(t, func(t *testing.T) {
		long := strings.Repeat("n", raftfsm.NameBytesMax+1)
		tests := []struct {
			name         string
			method, path string
			body         string
			header       string
			status       int
			detail       string // a substring that names the field and its bound
		}{
			{"no such path", "GET", "/v1/nothing", "", "", 404, "/v1/nothing"},
			{"token that is dots", "DELETE", "/v1/namespaces/acme/tokens/..", "", "", 404, "/v1/namespaces/acme/tokens/.."},
			{"token that is escaped dots", "DELETE", "/v1/namespaces/acme/tokens/%2e%2e", "", "", 404, "no endpoint at"},
			{"token that is a dot", "DELETE", "/v1/namespaces/acme/.", "", "", 404, "no endpoint at"},
			{"doubled slash", "DELETE", "/v1//namespaces/acme", "", "", 404, "no endpoint at"},
			{"dots before the API", "DELETE", "/x/../v1/namespaces/acme", "", "", 404, "no endpoint at"},
			{"slash at the end", "DELETE", "/v1/namespaces/acme/", "", "", 404, "no endpoint at"},
			{"no such method", "PUT", "/v1/namespaces", "", "", 405, "PUT"},
			{"no token", "GET", "/v1/namespaces", "", "Authorization: ", 401, "Bearer"},
			{"basic authentication", "GET", "/v1/namespaces", "", "Authorization: Basic eDp5", 401, "Bearer"},
			{"unknown token", "GET", "/v1/namespaces", "", "Authorization: Bearer nope", 401, "unknown"},
			{"endless token", "GET", "/v1/namespaces", "", "Authorization: Bearer " + strings.Repeat("x", 513), 401, "Bearer"},
			{"foreign host", "GET", "/v1/namespaces", "", "Host: evil.example", 421, "evil.example"},
			{"foreign host of a public path", "GET", "/healthz", "", "Host: evil.example:80", 421, "evil.example"},
			{"not JSON", "POST", "/v1/namespaces", "{", "", 400, "body"},
			{"not JSON in a list", "POST", "/v1/namespaces", "[x", "", 400, "body"},
			{"list without an end", "POST", "/v1/namespaces", strings.Repeat("[", 60000), "", 400, "body"},
			{"deep body", "POST", "/v1/namespaces", `{"name":` + strings.Repeat("[", 5000) + strings.Repeat("]", 5000) + "}", "", 422, "body.name"},
			{"key that is no text", "POST", "/v1/namespaces", `{1:2}`, "", 400, "body"},
			{"value that is no JSON", "POST", "/v1/namespaces", `{"name":x,"name":x}`, "", 400, "body"},
			{"brackets that don't match", "POST", "/v1/namespaces", `{"name":[}`, "", 400, "body"},
			{"key twice in a list", "POST", "/v1/namespaces", `{"name":[{"a":1,"a":2}]}`, "", 422, "body.name.a: the key appears twice"},
			{"wrong content type", "POST", "/v1/namespaces", "name=x", "Content-Type: text/plain", 415, "application/json"},
			{"oversized body", "POST", "/v1/namespaces", `{"name":"` + strings.Repeat("x", adminapi.BodyBytesMax) + `"}`, "", 413, "65536 bytes"},
			{"name that is not UTF-8", "POST", "/v1/namespaces", "{\"name\":\"x\xff\"}", "", 400, "not valid UTF-8"},
			{"name with half a pair", "POST", "/v1/namespaces", `{"name":"x\ud800"}`, "", 422, "name contains U+FFFD"},
			{"label with half a pair", "POST", "/v1/namespaces/acme/tokens", `{"label":"x\ud800"}`, "", 422, "label contains U+FFFD"},
			{"secret with half a pair", "POST", "/v1/namespaces/acme/tokens", `{"secret":"0123456789abcdef\ud800"}`, "", 422, "secret contains U+FFFD"},
			{"key twice", "POST", "/v1/namespaces", `{"name":"x","name":"y"}`, "", 422, "body.name: the key appears twice"},
			{"key twice within", "POST", "/v1/namespaces", `{"name":"x","token":{"label":"a","label":"b"}}`, "", 422, "body.token.label: the key appears twice"},
			{"key of another case", "POST", "/v1/namespaces", `{"Name":"x"}`, "", 422, "body.Name"},
			{"no content type", "POST", "/v1/namespaces", `{"name":"x"}`, "Content-Type: ", 415, "application/json"},
			{"no name", "POST", "/v1/namespaces", `{}`, "", 422, "name"},
			{"empty name", "POST", "/v1/namespaces", `{"name":""}`, "", 422, "1 to 255 bytes"},
			{"long name", "POST", "/v1/namespaces", `{"name":"` + long + `"}`, "", 422, "1 to 255 bytes"},
			{"name with a space", "POST", "/v1/namespaces", `{"name":"a b"}`, "", 422, "space"},
			{"reserved name", "POST", "/v1/namespaces", `{"name":"__x"}`, "", 422, "reserved"},
			{"name of a wrong type", "POST", "/v1/namespaces", `{"name":1}`, "", 422, "body.name"},
			{"unknown field", "POST", "/v1/namespaces", `{"name":"x","nmae":"y"}`, "", 422, "body.nmae"},
			{"null for a text", "POST", "/v1/namespaces", `{"name":"x","durability":null}`, "", 422, "body.durability: null is not allowed"},
			{"null for a time", "PATCH", "/v1/namespaces/acme/tokens/tok", `{"expires_at":null}`, "", 422, "body.expires_at: null"},
			{"null within a limit", "PATCH", "/v1/namespaces/acme", `{"limits":{"keys":{"hard":null}}}`, "", 422, "body.limits.keys.hard: null"},
			{"empty durability", "PATCH", "/v1/namespaces/acme", `{"durability":""}`, "", 422, "body.durability"},
			{"number with an exponent", "PATCH", "/v1/namespaces/acme", `{"limits":{"keys":{"hard":1e3}}}`, "", 422, "body.limits.keys.hard: the value must be an integer"},
			{"body of a deletion", "DELETE", "/v1/namespaces/acme", `{"now":true}`, "", 422, "body: this operation doesn't accept a request body"},
			{"condition that isn't read", "POST", "/v1/namespaces", `{"name":"x"}`, `If-Match: "1"`, 422, "header.If-Match"},
			{"parameter twice", "GET", "/v1/namespaces?limit=1&limit=2", "", "", 422, "query.limit: the parameter is given more than once"},
			{"refusal that is asked for", "POST", "/v1/namespaces?dry_run=true", `{"name":"acme"}`, "", 409, `"acme" exists`},
			{"switch without a value", "DELETE", "/v1/namespaces/acme?dry_run&now=true", "", "", 422, "query.dry_run: the parameter has no value"},
			{"switch with an empty value", "DELETE", "/v1/namespaces/acme?dry_run=", "", "", 422, "query.dry_run: the parameter has no value"},
			{"query that can't be read", "DELETE", "/v1/namespaces/acme?dry_run=true%", "", "", 422, "query: the query string is malformed"},
			{"unknown profile", "GET", "/v1/pprof/nothing", "", "", 404, `no pprof profile named "nothing"`},
			{"unknown parameter", "GET", "/v1/namespaces?lmit=1", "", "", 422, "query.lmit"},
			{"page too long", "GET", "/v1/namespaces?limit=1001", "", "", 422, "query.limit: expected number <= 1000"},
			{"unknown durability", "POST", "/v1/namespaces", `{"name":"x","durability":"paper"}`, "", 422, "use async, local, replicated or durable"},
			{"short secret", "POST", "/v1/namespaces/acme/tokens", `{"secret":"short"}`, "", 422, "16 to 512 bytes"},
			{"long secret", "POST", "/v1/namespaces/acme/tokens", `{"secret":"` + strings.Repeat("s", 513) + `"}`, "", 422, "16 to 512 bytes"},
			{"secret with a line end", "POST", "/v1/namespaces/acme/tokens", `{"secret":"0123456789abcdef\n"}`, "", 422, "control character"},
			{"unknown role", "POST", "/v1/namespaces/acme/tokens", `{"role":"king"}`, "", 422, "read-only, read-write, owner, viewer, operator or admin"},
			{"admin of a tenant", "POST", "/v1/namespaces/acme/tokens", `{"role":"admin"}`, "", 422, "tokens of the default namespace"},
			{"long label", "POST", "/v1/namespaces/acme/tokens", `{"label":"` + strings.Repeat("l", 129) + `"}`, "", 422, "the maximum is 128 bytes"},
			{"expired token", "POST", "/v1/namespaces/acme/tokens", `{"expires_at":"2001-01-01T00:00:00Z"}`, "", 422, "not in the future"},
			{"no date", "POST", "/v1/namespaces/acme/tokens", `{"expires_at":"tomorrow"}`, "", 422, "body.expires_at"},
			{"token of nobody", "POST", "/v1/namespaces/nobody/tokens", `{}`, "", 404, `"nobody" was not found`},
			{"duplicate name", "POST", "/v1/namespaces", `{"name":"acme"}`, "", 409, `"acme" exists`},
			{"delete the default", "DELETE", "/v1/namespaces/__namespace", "", "", 403, "default namespace"},
			{"the default by its other name", "DELETE", "/v1/namespaces/default", "", "", 403, "default namespace"},
			{"delete the unknown", "DELETE", "/v1/namespaces/nobody", "", "", 404, `"nobody" was not found`},
			{"stale change", "PATCH", "/v1/namespaces/acme", `{"durability":"local"}`, `If-Match: "1"`, 412, "changed by another request at revision"},
			{"wait for what", "DELETE", "/v1/namespaces/acme?wait=forever", "", "", 422, "query.wait"},
			{"wait for ever", "DELETE", "/v1/namespaces/acme?wait=applied&wait_ms=60001", "", "", 422, "query.wait_ms"},
			{"long key", "DELETE", "/v1/namespaces/acme", "", "Idempotency-Key: " + strings.Repeat("k", 129), 400, "16 to 128 bytes"},
			{"short key", "DELETE", "/v1/namespaces/acme", "", "Idempotency-Key: " + strings.Repeat("k", 15), 400, "16 to 128 bytes"},
			{"revoke another's token", "DELETE", "/v1/namespaces/acme/tokens/root", "", "", 404, "no such token"},
			{"revoke the last admin", "DELETE", "/v1/namespaces/__namespace/tokens/root", "", "", 409, "last admin token"},
			{"unknown node", "GET", "/v1/nodes/n9", "", "", 404, `"n9" was not found`},
			{"remove the primary", "DELETE", "/v1/nodes/n1", "", "", 409, "promote another node first"},
			{"unknown group", "POST", "/v1/groups/7/promote", `{"target":"n2"}`, "", 404, "group 7"},
			{"no group", "POST", "/v1/groups/x/promote", `{"target":"n2"}`, "", 422, "path.id"},
			{"promote the primary", "POST", "/v1/groups/1/promote", `{"target":"n1"}`, "", 409, "primary already"},
			{"promote nobody", "POST", "/v1/groups/1/promote", `{"target":"n9"}`, "", 404, `"n9" was not found`},
		}
		w := newWorld(t)
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		revision := w.fsm.State().Revision()
		for _, tt := range tests {
			var headers []string
			if tt.header != "" {
				headers = append(headers, tt.header)
			}
			resp, p := w.request(tt.method, tt.path, tt.body, headers...)
			if resp.StatusCode != tt.status {
				t.Errorf("%s: status %d, want %d (%s)", tt.name, resp.StatusCode, tt.status, p.Detail)
			}
			if !strings.Contains(p.Detail, tt.detail) {
				t.Errorf("%s: detail %q, want %q in it", tt.name, p.Detail, tt.detail)
			}
			if p.Code() == "" {
				t.Errorf("%s: type %q", tt.name, p.Type)
			}
			if tt.status == 401 && resp.Header.Get("WWW-Authenticate") == "" {
				t.Errorf("%s: no WWW-Authenticate header", tt.name)
			}
		}
		if got := w.fsm.State().Revision(); got != revision {
			t.Errorf("a refused request changed the state: revision %d, was %d", got, revision)
		}
	})
}

// TestProblemLocations checks which part of the request an error response points at.
func TestProblemLocations(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		for _, tt := range []struct{ path, body, header, want string }{
			{"/v1/namespaces/acme/tokens", `{"expires_at":"2001-01-01T00:00:00Z"}`, "", "body.expires_at"},
			{"/v1/namespaces/acme/tokens", `{"label":"\u0007"}`, "", "body.label"},
			{"/v1/namespaces", `{"name":"x","token":{"label":"\u0007"}}`, "", "body.token.label"},
			{"/v1/namespaces", `{"name":"x","token":{"role":"admin"}}`, "", "body.token.role"},
			{"/v1/namespaces", `{"name":"x","token":{"role":"king"}}`, "", "body.token.role"},
			{"/v1/namespaces", `{"name":"x","token":{"expires_at":"2001-01-01T00:00:00Z"}}`, "", "body.token.expires_at"},
			{"/v1/namespaces", `{"name":"a b"}`, "", "body.name"},
			{"/v1/namespaces", `{"name":"acme"}`, "", "body.name"},
			{"/v1/namespaces", `{"name":"x","token":{"secret":"` + adminSecret + `"}}`, "", "body.token.secret"},
			{"/v1/namespaces", `{"name":"x"}`, "Idempotency-Key: " + strings.Repeat("\u00fc", 100), "header.Idempotency-Key"},
		} {
			headers := []string{}
			if tt.header != "" {
				headers = append(headers, tt.header)
			}
			_, p := w.request("POST", tt.path, tt.body, headers...)
			if len(p.Errors) != 1 || p.Errors[0].Location != tt.want {
				t.Errorf("%s: %+v, want %s", tt.body, p, tt.want)
			}
		}
	})
}

// TestSecretsAreNotEchoed sends a secret in requests that are refused.
func TestSecretsAreNotEchoed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		const secret = "a-secret-of-somebody"
		for _, body := range []string{
			`{"secret":"` + secret + `","label":7}`,
			`{"secret":"` + secret + `","role":"king"}`,
			`{"secret":"` + secret + `"`,
			`{"secret":["` + secret + `"]}`,
		} {
			_, p := w.request("POST", "/v1/namespaces/acme/tokens", body)
			if data, _ := json.Marshal(p); p.Status < 400 || strings.Contains(string(data), secret) {
				t.Errorf("body %s was answered %s", body, data)
			}
		}
	})
}

// TestP8HonestErrors checks that a failed proposal is reported as indeterminate exactly if its outcome is unknown.
func TestP8HonestErrors(t *testing.T) {
	tests := []struct {
		err    error
		status int
		code   string
	}{
		{consensus.ErrNoLeader, 503, adminapi.CodeNoLeader},
		{consensus.ErrTooMuch, 429, adminapi.CodeTooMuch},
		{consensus.ErrStopped, 503, adminapi.CodeUnavailable},
		{consensus.ErrIndeterminate, 504, adminapi.CodeIndeterminate},
		{fmt.Errorf("%w: %w", consensus.ErrIndeterminate, consensus.ErrNoLeader), 504, adminapi.CodeIndeterminate},
		{fmt.Errorf("%w: %w", consensus.ErrIndeterminate, context.DeadlineExceeded), 504, adminapi.CodeIndeterminate},
		{raftfsm.ErrCommandTooLarge, 413, adminapi.CodeTooLarge},
		{context.DeadlineExceeded, 503, adminapi.CodeUnavailable},
		{errors.New("something new"), 504, adminapi.CodeIndeterminate},
	}
	for _, tt := range tests {
		t.Run(tt.err.Error(), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				w := newWorld(t)
				w.before = tt.err
				resp, p := w.request("POST", "/v1/namespaces", `{"name":"x"}`)
				if resp.StatusCode != tt.status || p.Code() != tt.code {
					t.Errorf("answered %d %s (%s), want %d %s", resp.StatusCode, p.Code(), p.Detail, tt.status, tt.code)
				}
			})
		})
	}
	t.Run("done on the leader, and this node can't read it", func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			w := newWorld(t)
			w.behind, w.readAfter = w.fsm.State(), consensus.ErrNoLeader
			resp, p := w.request("POST", "/v1/namespaces", `{"name":"x"}`)
			if resp.StatusCode != 504 || p.Code() != adminapi.CodeIndeterminate {
				t.Errorf("a change that happened was answered %d %s (%s)", resp.StatusCode, p.Code(), p.Detail)
			}
		})
	})
	t.Run("a metadata node is removed, and this node can't read", func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			w := newWorld(t)
			w.readAfter = consensus.ErrNoLeader
			resp, p := w.request("DELETE", "/v1/metadata-nodes/m2", "")
			if resp.StatusCode != 504 || p.Code() != adminapi.CodeIndeterminate {
				t.Errorf("a removal that happened was answered %d %s (%s)", resp.StatusCode, p.Code(), p.Detail)
			}
		})
	})
}

// Many clients send the charset without the parameter's name, as a widely copied Java example does.
func TestContentTypes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		for i, name := range []string{"application/json", "application/json; charset=utf-8", "application/json; utf-8", "Application/JSON", "application/vnd.x+json"} {
			resp, p := w.request("POST", "/v1/namespaces", fmt.Sprintf(`{"name":"n%d"}`, i), "Content-Type: "+name)
			if resp.StatusCode != http.StatusOK {
				t.Errorf("%s: %d %s", name, resp.StatusCode, p.Detail)
			}
		}
	})
}
