//go:build linux

package ctl

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestRestorePromptShowsTheRequestedTime(t *testing.T) {
	a := newAPI(t, answer(200, `{"restore":{"state":"done"}}`))
	var out, errs bytes.Buffer
	code := run(t.Context(), []string{"ns", "restore", "acme", "--at", "10 minutes ago"}, []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKEN=admin-token"}, typed(t, "yes"), &out, &errs)
	shown, err := time.Parse(time.DateTime, regexp.MustCompile(`\d{4}-\S+ \S+`).FindString(errs.String()))
	if code != 0 || err != nil || len(a.bodies) != 1 || !strings.Contains(a.bodies[0], `"`+shown.Format(time.RFC3339)+`"`) {
		t.Errorf("exit code %d, asked %q, sent %q", code, &errs, a.bodies)
	}
}

// A restore that is no longer listed may have finished, or may have written only some keys, so its outcome is reported as unknown.
func TestVanishedRestoreHasAnUnknownOutcome(t *testing.T) {
	a := newAPI(t, answer(200, `{"restore":{"id":"r1","state":"running"},"restores":[]}`))
	_, stderr, code := a.cli("", "ns", "restore", "acme", "--at", "1m")
	if code != 1 || !strings.Contains(stderr, "outcome is unknown") {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
}

func TestPipedNamespaceListKeepsItsForm(t *testing.T) {
	a := newAPI(t, answer(200, `{"namespaces":[
		{"name":"acme","id":9,"state":"active","importing":true,"durability":"async","created_at":"2026-12-26T06:06:21Z"},
		{"name":"shop","id":12,"state":"active","durability":"local","created_at":"2026-12-26T06:07:00Z"}]}`))
	const want = `NAME  ID  STATE      DURABILITY  CREATED
acme  9   importing  async       2026-12-26 06:06:21
shop  12  active     local       2026-12-26 06:07:00
`
	if stdout, stderr, code := a.cli("", "ns", "list"); code != 0 || stdout != want {
		t.Errorf("exit code %d, stderr %q, stdout:\n%s", code, stderr, stdout)
	}
}
