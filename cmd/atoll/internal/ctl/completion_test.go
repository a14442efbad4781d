package ctl

import (
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/porttest"
)

func TestCompletions(t *testing.T) {
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		body := map[string]string{
			"/v1/namespaces":             `{"namespaces":[{"name":"acme","state":"active"},{"name":"beta"}]}`,
			"/v1/namespaces/acme/tokens": `{"tokens":[{"id":"tok_1","role":"admin","label":"x"}]}`,
			"/v1/nodes":                  `{"nodes":[{"id":"n1","group":1,"role":"replica"}]}`,
			"/v1/groups":                 `{"groups":[{"id":1,"primary":"n1"}]}`,
			"/v1/cluster":                `{"voters":[{"id":"m1"}]}`,
		}[r.URL.Path]
		answer(200, body)(w, r)
	})
	for line, want := range map[string]string{
		"ns show ?":             "acme\tactive\nbeta\n",
		"ns show a":             "acme\tactive\n",
		"ns show acme ?":        "",
		"token revoke acme t":   "tok_1\tadmin \"x\"\n",
		"node show ?":           "n1\t\n",
		"group set-primary ?":   "n1\n1\tprimary n1\n",
		"group set-primary 1 ?": "n1\t\n",
		"group set-primary 2 ?": "",
		"group promote ?":       "n1\n1\tprimary n1\n",
		"group promote 1 ?":     "n1\t\n",
		"group evacuate ?":      "1\tprimary n1\n",
		"group drain ?":         "1\tprimary n1\n",
		"meta transfer ?":       "m1\t\n",
		"ns create --role ?":    "read-only\nread-write\nowner\n",
	} {
		args := strings.Fields("__complete " + line)
		if args[len(args)-1] == "?" {
			args[len(args)-1] = ""
		}
		got, stderr, code := a.cli("", args...)
		if got, _, _ = strings.Cut(got, ":4\n"); code != 0 || strings.ReplaceAll(got, "\t\n", "\n") != strings.ReplaceAll(want, "\t\n", "\n") {
			t.Errorf("%s: %q, want %q (exit code %d, %s)", line, got, want, code, stderr)
		}
	}
	a.url = porttest.Addr(t)
	if got, stderr, code := a.cli("", "__complete", "ns", "show", ""); code != 0 || got != ":4\n" {
		t.Errorf("without a server: %q, exit code %d, %s", got, code, stderr)
	}
}
