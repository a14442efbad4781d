package ctl

import (
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestUpgradeFinishOnEachRelease(t *testing.T) {
	for name, c := range map[string]struct {
		before, after uint64 // The format versions. A node without the routes has 0.
		code          int
	}{
		"a release without holds":               {0, 0, 3},
		"an earlier release has nothing to do":  {5, 5, 3},
		"an earlier release ends its own hold":  {4, 5, 0},
		"this release ends the hold":            {5, rpc.FormatNewest, 0},
		"this release has finished the upgrade": {rpc.FormatNewest, rpc.FormatNewest, 0},
	} {
		a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case c.before == 0:
				answer(404, `{"type":"urn:atoll:problem:not_found","status":404}`)(w, r)
			case r.Method == http.MethodGet:
				answerJSON(adminapi.Upgrade{FormatVersion: c.before})(w, r)
			default:
				answerJSON(adminapi.UpdatedCluster{Cluster: adminapi.Cluster{FormatVersion: c.after}})(w, r)
			}
		})
		_, stderr, code := a.cli("", "upgrade", "finish")
		if code != c.code || strings.Contains(stderr, "runs an earlier release") != (c.code != 0) {
			t.Errorf("%s: exit code %d, stderr %q", name, code, stderr)
		}
	}
}
