package ctl

import (
	"net/http"
	"strings"
	"testing"
)

// An operation that needs an upgrade has its own exit code, and status lists the nodes that must be upgraded.
func TestUpgradePending(t *testing.T) {
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/cluster":
			answer(200, `{"cluster_id":"c1","format_version":1,"waits_for":[{"id":"meta-2","role":"metadata"},{"id":"data-1","role":"data","format_version":1}]}`)(w, r)
		case "/v1/groups", "/v1/nodes":
			answer(200, `{}`)(w, r)
		default:
			answer(409, `{"type":"urn:atoll:problem:upgrade_pending","status":409,"detail":"it waits for meta-2"}`)(w, r)
		}
	})
	stdout, stderr, code := a.cli("", "status")
	lines := strings.Split(strings.TrimSpace(stdout), "\n")
	if code != 0 || len(lines) < 3 {
		t.Fatalf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	var got []string
	for _, line := range lines[len(lines)-3:] {
		got = append(got, strings.Join(strings.Fields(line), " "))
	}
	if want := "UPGRADE WAITS FOR ROLE READS FORMAT; meta-2 metadata unknown; data-1 data 1"; strings.Join(got, "; ") != want {
		t.Errorf("status ends with %q", got)
	}
	if _, stderr, code := a.cli("", "ns", "suspend", "acme"); code != 3 || !strings.Contains(stderr, "it waits for meta-2") {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
}
