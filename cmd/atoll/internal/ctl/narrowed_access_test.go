package ctl

import (
	"net/http"
	"strings"
	"testing"
)

const narrowedWithLag = `{"revision":9,"narrows_access":true,"lagging_nodes":["n2"]}`

func TestNamedCommandKeepsLineBreaks(t *testing.T) {
	a := newAPI(t, answer(200, narrowedWithLag))
	_, stderr, code := a.cli("", "token", "update", "acme", "tok_1", "--rules", "~a\\*\n~b'c")
	if code != exitNotApplied || !strings.Contains(stderr, ` $'--rules=~a\\*\n~b\'c'`) || strings.Contains(stderr, "doesn't check") {
		t.Errorf("exit code %d, %s", code, stderr)
	}
}

func TestApplyReportsNarrowedAccess(t *testing.T) {
	const unchecked = "may not have reached all data nodes"
	for _, c := range []struct {
		command, file string
		failing       int // The number of the change that is refused, or 0.
		code          int
		want          string
	}{
		{"ns apply --yes", "namespaces: [{name: a, suspended: true}]", 0, exitNotApplied, "doesn't check them again"},
		{"ns apply --yes", "namespaces: [{name: new, read-only: true}]", 0, 0, ""},
		{"ns apply --yes", "namespaces: [{name: a, suspended: true}, {name: new}]", 2, 1, unchecked},
		{"access apply", "[{name: a, claims: {a: b}, role: viewer}, {name: b, claims: {a: b}, role: viewer}]", 2, 1, unchecked},
	} {
		changes := 0
		a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				answer(200, `{"namespaces":[{"name":"a","id":7}]}`)(w, r)
				return
			}
			changes++
			switch {
			case changes == c.failing:
				answer(422, `{"status":422,"code":"invalid","detail":"refused"}`)(w, r)
			case r.URL.Query().Has("wait"):
				answer(200, narrowedWithLag)(w, r)
			default:
				answer(200, `{"revision":8,"narrows_access":true}`)(w, r)
			}
		})
		_, stderr, code := a.cli(c.file, strings.Fields(c.command+" -f -")...)
		if code != c.code || !strings.Contains(stderr, c.want) {
			t.Errorf("%s: exit code %d, %s", c.file, code, stderr)
		}
	}
}
