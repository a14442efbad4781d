package ctl

import (
	"net/http"
	"strings"
	"testing"
)

// If the metadata node returns no diagnosis, status must not report the cluster as healthy.
func TestStatusWithoutDiagnosis(t *testing.T) {
	for name, problems := range map[string]http.HandlerFunc{
		"earlier release": answer(404, `{"type":"urn:atoll:problem:not_found","status":404}`),
		"refusal":         answer(503, `{"type":"urn:atoll:problem:unavailable","status":503,"detail":"busy"}`),
		"empty answer":    answer(200, `{}`),
	} {
		a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/problems" {
				problems(w, r)
				return
			}
			answer(200, `{}`)(w, r)
		})
		for args, want := range map[string]int{"status": 0, "status --check": 1, "status --check --ignore not_reported": 0} {
			stdout, stderr, code := a.cli("", strings.Fields(args)...)
			if code != want || !strings.HasPrefix(stdout, "UNKNOWN: 1 problem\n- not_reported") || !strings.Contains(stdout, "CLUSTER") {
				t.Errorf("%s, %s: exit code %d, stdout %q, stderr %q", name, args, code, stdout, stderr)
			}
		}
	}
}
