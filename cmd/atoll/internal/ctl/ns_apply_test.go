package ctl

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

const declaredNamespaces = `namespaces:
- name: acme
  durability: local
  labels: {env: prod}
  limits: {keys: 1000, bytes: 10GiB:8GiB}
- name: fresh
  limits: {connections: "5"}
  read-only: true
- name: same
`

// ns apply prints the difference in file order, and sends each change with the revision that it planned against.
// Deletions come last.
func TestApply(t *testing.T) {
	const have = `{"namespaces":[
		{"id":2,"name":"__namespace","state":"active","durability":"async","modified_revision":2},
		{"id":6,"name":"acme","state":"active","durability":"async","labels":{"env":"test","team":"web"},"limits":{"keys":{"hard":1000},"value_bytes":{"hard":9}},"modified_revision":31},
		{"id":7,"name":"gone","state":"active","durability":"async","modified_revision":32},
		{"id":8,"name":"same","state":"suspended","durability":"local","modified_revision":33}]}`
	match := map[string]string{}
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			answer(200, have)(w, r)
			return
		}
		match[r.Method+r.URL.Path] = r.Header.Get("If-Match") + r.URL.Query().Get("wait")
		answer(200, `{"namespace":{}}`)(w, r)
	})
	const shown = `~ update acme
    durability: async -> local
    label env: "test" -> "prod"
    label team: "web" -> none
    limit bytes: none -> 10737418240 (soft 8589934592)
    limit value_bytes: 9 -> none
+ create fresh
    limit connections: none -> 5
    read-only: false -> true
- delete gone
`
	stdout, stderr, code := a.cli(declaredNamespaces, "ns", "apply", "-f", "-", "--prune", "--dry-run")
	if code != 0 || stdout != shown || len(a.bodies) != 3 {
		t.Errorf("dry run: exit code %d, stdout %q, stderr %q, sent %q", code, stdout, stderr, a.bodies)
	}
	if _, stderr, code = a.cli(declaredNamespaces, "ns", "apply", "-f", "-"); code != 1 || !strings.Contains(stderr, "--yes") {
		t.Errorf("nobody to ask: exit code %d, stderr %q", code, stderr)
	}
	file := filepath.Join(t.TempDir(), "tenants.yaml")
	if err := os.WriteFile(file, []byte(declaredNamespaces), 0o600); err != nil {
		t.Fatal(err)
	}
	a.bodies = nil
	if stdout, stderr, code = a.cli("", "ns", "apply", "-f", file, "--prune", "--yes"); code != 0 || stdout != shown {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	slices.SortStableFunc(a.bodies, func(a, b string) int { return strings.Compare(named(a), named(b)) })
	want := []string{
		`GET /v1/cluster `,
		`GET /v1/deleted-namespaces `,
		`GET /v1/namespaces `,
		`PATCH /v1/namespaces/acme {"durability":"local","labels":{"env":"prod","team":null},"limits":{"bytes":{"soft":8589934592,"hard":10737418240},"value_bytes":null}}`,
		`POST /v1/namespaces {"name":"fresh","limits":{"connections":{"hard":5}}}`,
		`PATCH /v1/namespaces/fresh {"read_only":true}`,
		`DELETE /v1/namespaces/gone `,
	}
	if strings.Join(a.bodies, "\n") != strings.Join(want, "\n") {
		t.Errorf("sent\n%s\nwant\n%s", strings.Join(a.bodies, "\n"), strings.Join(want, "\n"))
	}
	if want := map[string]string{
		"PATCH/v1/namespaces/acme": `"31"`, "POST/v1/namespaces": "", "PATCH/v1/namespaces/fresh": "", "DELETE/v1/namespaces/gone": `"32"applied`,
	}; !maps.Equal(match, want) {
		t.Errorf("If-Match and wait %v, want %v", match, want)
	}
}

// named returns the name of the namespace that a recorded request refers to.
func named(line string) string {
	if _, name, ok := strings.Cut(line, `{"name":"`); ok {
		return name[:strings.IndexByte(name, '"')]
	}
	return strings.TrimPrefix(strings.Fields(line)[1], "/v1/namespaces/")
}

// The error is that of the first failed element in list order, whatever the scheduling, and no call starts after an
// error.
func TestForEachParallelReturnsFirstError(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		list := make([]int, 3*parallelRequests)
		for i := range list {
			list[i] = i
		}
		// Once all slots are taken, element 7 fails, then element 3 fails, and then the other calls succeed.
		fail7, fail3, succeed := make(chan struct{}), make(chan struct{}), make(chan struct{})
		go func() {
			for _, step := range []chan struct{}{fail7, fail3, succeed} {
				bubbletest.Wait()
				close(step)
			}
		}()
		var begun atomic.Int64
		done, err := forEachParallel(list, func(i int) error {
			begun.Add(1)
			switch i {
			case 3:
				<-fail3
			case 7:
				<-fail7
			default:
				<-succeed
				return nil
			}
			return fmt.Errorf("%d fails", i)
		})
		if err == nil || err.Error() != "3 fails" {
			t.Errorf("the error is %v, want that of element 3", err)
		}
		if begun.Load() != parallelRequests || done != parallelRequests-2 {
			t.Errorf("%d calls began and %d succeeded, want %d and %d", begun.Load(), done, parallelRequests, parallelRequests-2)
		}
	})
}

func TestApplyNothing(t *testing.T) {
	a := newAPI(t, answer(200, `{"namespaces":[{"id":6,"name":"acme","state":"suspended","durability":"local","labels":{"a":"b"},"limits":{"keys":{"hard":10,"soft":5}},"read_only":true}]}`))
	const same = "namespaces: [{name: acme, durability: local, labels: {a: b}, limits: {keys: 10:5, bytes: 0}, suspended: true, read-only: true}]"
	if stdout, stderr, code := a.cli(same, "ns", "apply", "-f", "-"); code != 0 || stdout != "nothing to do\n" {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
}

// With --prune, a file without a namespace list deletes nothing, while an explicitly empty list deletes the namespaces.
func TestApplyPrunesByAList(t *testing.T) {
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			answer(200, `{"namespaces":[{"id":7,"name":"acme","state":"active","durability":"async","modified_revision":9}]}`)(w, r)
			return
		}
		answer(200, `{}`)(w, r)
	})
	for _, text := range []string{"namespaces:\n", "{}"} {
		if _, stderr, code := a.cli(text, "ns", "apply", "-f", "-", "--prune", "--yes"); code != 1 || len(a.bodies) != 0 || !strings.Contains(stderr, "namespaces: []") {
			t.Errorf("%q: exit code %d, stderr %q, sent %q", text, code, stderr, a.bodies)
		}
		if stdout, stderr, code := a.cli(text, "ns", "apply", "-f", "-", "--yes"); code != 0 || stdout != "nothing to do\n" {
			t.Errorf("%q without --prune: exit code %d, stdout %q, stderr %q", text, code, stdout, stderr)
		}
		a.bodies = nil
	}
	if _, stderr, code := a.cli("namespaces: []", "ns", "apply", "-f", "-", "--prune", "--yes"); code != 0 || len(a.bodies) != 2 || !strings.HasPrefix(a.bodies[1], "DELETE /v1/namespaces/acme") {
		t.Errorf("an empty list: exit code %d, stderr %q, sent %q", code, stderr, a.bodies)
	}
}

// --timeout applies to each request, not to the whole command.
func TestApplyTimeoutIsPerRequest(t *testing.T) {
	delay := sizetest.Pick(t, 20*time.Millisecond, waitSlack/2+100*time.Millisecond)
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(delay):
		case <-r.Context().Done():
		}
		if r.Method == http.MethodGet {
			answer(200, `{"namespaces":[]}`)(w, r)
			return
		}
		answer(200, `{}`)(w, r)
	})
	if _, stderr, code := a.cli("namespaces: [{name: a}]", "ns", "apply", "-f", "-", "--yes", "--timeout", "1ms", "--wait", "0s"); code != 0 || len(a.bodies) != 3 {
		t.Errorf("exit code %d, stderr %q, sent %q", code, stderr, a.bodies)
	}
}

// The error names the failed step, and how many steps were applied.
func TestApplyStops(t *testing.T) {
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet:
			answer(200, `{"namespaces":[]}`)(w, r)
		case r.Method == http.MethodPost && r.URL.Path == "/v1/namespaces":
			answer(409, `{"status":409,"detail":"namespace \"acme\" exists"}`)(w, r)
		}
	})
	if _, stderr, code := a.cli(declaredNamespaces, "ns", "apply", "--yes", "-f", "-"); code != 1 || !strings.Contains(stderr, `create acme: namespace "acme" exists; 0 of 3 namespaces were changed`) {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
}

// An invalid step is rejected before anything is changed, also with --dry-run.
func TestApplyValidatesBeforeChanging(t *testing.T) {
	a := newAPI(t, answer(200, `{"namespaces":[]}`))
	a.try = func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(a.tried[len(a.tried)-1], `"same"`) {
			answer(422, `{"status":422,"detail":"a name that can't be"}`)(w, r)
			return
		}
		answer(200, `{}`)(w, r)
	}
	for _, how := range []string{"--yes", "--dry-run"} {
		if stdout, stderr, code := a.cli(declaredNamespaces, "ns", "apply", "-f", "-", how); code != 1 || !strings.HasSuffix(stdout, "+ create same\n") || stderr != "atoll: create same: a name that can't be; nothing was changed\n" || len(a.bodies) != 3 {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q, sent %q", how, code, stdout, stderr, a.bodies)
		}
		a.bodies, a.tried = nil, nil
	}
	a.try = answer(403, `{"type":"urn:atoll:problem:forbidden","status":403,"detail":"who may only look"}`)
	if stdout, stderr, code := a.cli("namespaces: [{name: a}]", "ns", "apply", "-f", "-", "--dry-run"); code != 0 || stdout != "+ create a\n" || !strings.Contains(stderr, "were not validated") {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	a.try = answer(200, `{}`)
	if _, stderr, code := a.cli("namespaces: [{name: a, notify-events: Q}]", "ns", "apply", "-f", "-", "--dry-run"); code != 1 || !strings.Contains(stderr, "create a: ") {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
}

func TestBadDeclarations(t *testing.T) {
	a := newAPI(t, answer(200, `{"namespaces":[]}`))
	for _, c := range []struct{ text, want string }{
		{"namespaces: [{name: a, colour: red}]", "colour"},
		{"namespaces: [{durability: local}]", "line 1: the namespace has no name"},
		{"namespaces:\n- name: a\n---\nnamespaces:\n- {name: a}", `-: line 5: namespace "a" is declared twice: also at -: line 2`},
		{"namespaces:\n- name: a\n  Durability: local\n", `line 3: unknown key "Durability"`},
		{"namespaces: []\nnamespace: []\n", `line 2: unknown key "namespace"`},
		{"namespaces: []\nnamespaces: []\n", "line 2"},
		{"namespaces: [{name: a, tokens: [{label: x, colour: red}]}]", `line 1: unknown key "colour"`},
		{"namespaces: [{name: a, tokens: [{role: read-only}]}]", "token 1 has no id, and no label"},
		{"namespaces: [{name: a, tokens: [{label: x}, {label: x}]}]", `token "x" is declared twice`},
		{"namespaces: [{name: a, tokens: [{label: x, role: admin}]}]", `"x" has the role "admin"`},
		{"namespaces: [{name: a, tokens: [{label: x, hash: 'a:b'}]}]", `"x" has a hash but no id`},
		{"namespaces: [{name: a, tokens: [{label: x, expires-at: tomorrow}]}]", `line 1: expires-at "tomorrow"`},
		{"namespaces: [{name: a, limits: {keys: many}}]", `limit "many"`},
		{"namespaces: [{name: a, limits: {keys: {hard: 1}}}]", "expected HARD or HARD:SOFT"},
		{"namespaces: [{name: a, labels: [1]}]", "line 1"},
		{"namespaces: {", "line 1"},
		{"", "is empty"},
	} {
		if _, stderr, code := a.cli(c.text, "ns", "apply", "--yes", "-f", "-"); code != 1 || !strings.Contains(stderr, c.want) {
			t.Errorf("%q: exit code %d, stderr %q", c.text, code, stderr)
		}
	}
	if len(a.bodies) != 0 {
		t.Errorf("sent %q", a.bodies)
	}
	if _, stderr, code := a.cli("", "ns", "apply", "-f", "/nowhere.yaml"); code != 1 || !strings.Contains(stderr, "/nowhere.yaml") {
		t.Errorf("a missing file: exit code %d, stderr %q", code, stderr)
	}
	if _, stderr, code := a.cli("", "ns", "apply"); code != 1 || !strings.Contains(stderr, "file") {
		t.Errorf("no file: exit code %d, stderr %q", code, stderr)
	}
}

func TestTop(t *testing.T) {
	a := newAPI(t, answer(200, `{"namespaces":[
		{"name":"a","state":"active","usage":{"keys":5,"bytes":7,"connections":1,"commands_per_second":10,"limited":2,"over_soft":["keys"]}},
		{"name":"b","state":"active","usage":{"keys":50,"connections":1,"commands_per_second":3}},
		{"name":"c","state":"suspended"}]}`))
	for _, c := range []struct{ by, order string }{{"commands", "a b c"}, {"keys", "b a c"}, {"name", "a b c"}, {"connections", "a b c"}} {
		stdout, stderr, code := a.cli("", "top", "--once", "--sort", c.by)
		var order []string
		for _, line := range strings.Split(strings.TrimSpace(stdout), "\n")[1:] {
			order = append(order, strings.Fields(line)[0])
		}
		if code != 0 || strings.Join(order, " ") != c.order {
			t.Errorf("by %s: exit code %d, stdout %q, stderr %q", c.by, code, stdout, stderr)
		}
	}
	for _, args := range [][]string{{"--sort", "luck"}, {"--every", "1ms"}} {
		if _, stderr, code := a.cli("", append([]string{"top", "--once"}, args...)...); code != 1 || !strings.Contains(stderr, args[0]) {
			t.Errorf("%q: exit code %d, stderr %q", args, code, stderr)
		}
	}
}

func TestApplyToTheDefaultNamespace(t *testing.T) {
	for _, name := range []string{"default", "__namespace"} {
		d, err := readManifest("-", strings.NewReader("namespaces:\n- name: "+name+"\n  labels: {a: b}\n"))
		if err != nil || d.Namespaces[0].Name != "__namespace" {
			t.Errorf("%s: %v, %v", name, d, err)
		}
	}
	if _, err := readManifest("-", strings.NewReader("namespaces: [{name: default}, {name: __namespace}]")); err == nil {
		t.Error("the default namespace may come twice")
	}
}

// If ns apply fails midway, it still prints one valid JSON document, with the secrets of the tokens that it has created.
func TestApplyPrintsItsDocumentAfterAFailure(t *testing.T) {
	created := 0
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/a/tokens") {
			answer(200, `{}`)(w, r)
		} else if created++; created == 1 {
			answer(200, `{"token":{"label":"x","secret":"the-new-secret"}}`)(w, r)
		} else {
			answer(503, `{"status":503,"detail":"no leader"}`)(w, r)
		}
	})
	stdout, stderr, code := a.cli("namespaces: [{name: a, tokens: [{label: x}, {label: y}]}]", "ns", "apply", "-y", "-f", "-", "-o", "json")
	if code != 1 || !json.Valid([]byte(stdout)) || !strings.Contains(stdout, "the-new-secret") || !strings.Contains(stdout, `"applied": false`) {
		t.Errorf("exit code %d, stdout %s, stderr %q", code, stdout, stderr)
	}
}
