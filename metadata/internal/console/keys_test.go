package console

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestSearchBecomesQuery(t *testing.T) {
	for text, want := range map[string]adminapi.KeyQuery{
		"user:":     {Prefix: "user:"},
		`C:\dir`:    {Prefix: `C:\dir`},
		`a\x2a:`:    {Prefix: `a\x2a:`},
		"user:*":    {Prefix: "user:"},
		"*":         {},
		"user:?":    {Pattern: "user:?"},
		"*:cart*":   {Pattern: "*:cart*"},
		`a\*`:       {Pattern: `a\*`},
		`a\x2a:*`:   {Pattern: `a\x2a:*`},
		`\xff[a-c]`: {Pattern: `\xff[a-c]`},
	} {
		if got := (keySearch{Text: text}).apiQuery(); got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
	}
}

func TestIndentJSON(t *testing.T) {
	const text = ` {"b":1.0,"a":[12345678901234567890,1e999,"\u00e9<"],"b":{}}`
	const want = "{\n  \"b\": 1.0,\n  \"a\": [\n    12345678901234567890,\n    1e999,\n    \"\\u00e9<\"\n  ],\n  \"b\": {}\n}"
	if got, ok := indentJSON([]byte(text), 100); !ok || got != want {
		t.Errorf("got %s", got)
	}
	for _, text := range []string{`{"a":1} x`, `[1][2]`, `{a}`, `[1`, strings.Repeat(`["]]",`, 5000) + "1" + strings.Repeat("]", 5000)} {
		if got, ok := indentJSON([]byte(text), shownIndentMax); ok {
			t.Errorf("%.20s becomes %d bytes", text, len(got))
		}
	}
}

func TestBreadcrumbIsBounded(t *testing.T) {
	r := &request{console: &Console{}}
	crumbs := r.breadcrumb(keySearch{}, strings.Repeat("a:", 1000)+"key")
	if len(crumbs) != 9 || crumbs[1].Label != strings.Repeat("a:", 993) || crumbs[8].Label != "a:" {
		t.Errorf("%d links", len(crumbs))
	}
}

func TestKeysAreListedBelowFormat4(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		b := n.signIn("")
		n.interceptAPI(func(w http.ResponseWriter, r *http.Request) {
			switch q := r.URL.Query(); {
			case !strings.HasSuffix(r.URL.Path, "/keys"):
				n.api.ServeHTTP(w, r)
			case q.Has("folders") || q.Has("pattern"):
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusConflict)
				json.NewEncoder(w).Encode(adminapi.Problem{Type: adminapi.ProblemPrefix + adminapi.CodeUpgradePending, Status: http.StatusConflict, Detail: "not upgraded"})
			default:
				json.NewEncoder(w).Encode(adminapi.KeyList{Keys: []adminapi.Key{{Name: adminapi.Text{Text: "user:1", Bytes: 6}}}})
			}
		})
		for _, search := range []string{"", "user:", "user:*"} {
			if p := b.Get("/namespaces/acme/keys?prefix="+search).Want(http.StatusOK, "user:1"); strings.Contains(p.Body, "Flat list") {
				t.Errorf("%q offers a choice of views", search)
			}
		}
		b.Get("/namespaces/acme/keys?prefix=*:1").Want(http.StatusConflict, "Not upgraded")
	})
}
