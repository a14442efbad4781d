package ctl

import (
	"net/http"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// "backup run" and "backup verify" succeed only for work that was done after their own request. Each case lists the states that
// the API returns to the requests and polls, in order.
func TestBackupCommandsWaitForTheirOwnWork(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(1000+second, 0).UTC() }
	type state = adminapi.BackupState
	list := []adminapi.Backup{{Name: "future", MadeAt: at(99)}, {Name: "fresh", MadeAt: at(8)}, {Name: "old", MadeAt: at(1)}}
	for _, c := range []struct {
		name, verb     string
		states         []state
		code           int
		stdout, stderr string
	}{
		{"a restart loses the request", "run", []state{
			{Node: "a", Running: true, AskedAt: at(5)}, {Node: "a", LastAt: at(1)}, {Node: "a", Running: true, AskedAt: at(7)}, {Node: "a", LastAt: at(8)},
		}, 0, "fresh", ""},
		{"only the log fails", "run", []state{
			{Node: "a", Running: true, AskedAt: at(5)}, {Node: "a", Running: true, Error: "store the log"}, {Node: "a", LastAt: at(8), Error: "store the log"},
		}, 0, "fresh", "store the log"},
		{"the backup fails", "run", []state{{Node: "a", Running: true, AskedAt: at(5)}, {Node: "a", LastAt: at(1), Error: "no space"}}, 1, "", "no space"},
		{"the verification takes less than a millisecond", "verify", []state{
			{Node: "a", Verifying: "latest", AskedAt: at(5)}, {Node: "a", Verified: "latest", VerifiedAt: at(5)},
		}, 0, "latest", ""},
		{"another node has an old result", "verify", []state{
			{Node: "a", Verifying: "latest", AskedAt: at(5)}, {Node: "b", Verified: "latest", VerifiedAt: at(2)},
			{Node: "b", Verifying: "latest", AskedAt: at(7)}, {Node: "b", Verified: "latest", VerifiedAt: at(8), Damaged: []string{"x is missing"}},
		}, 1, "latest", "x is missing"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet && r.URL.Path != "/v1/backups" {
					answerJSON(adminapi.Backup{Name: path.Base(r.URL.Path)})(w, r)
					return
				}
				next := c.states[0]
				c.states = c.states[min(1, len(c.states)-1):]
				if r.Method == http.MethodPost {
					answerJSON(next)(w, r)
					return
				}
				answerJSON(adminapi.Backups{Schedule: &adminapi.BackupSchedule{}, State: next, Backups: list})(w, r)
			})
			stdout, stderr, code := a.cli("", "backup", c.verb)
			if code != c.code || !strings.Contains(stdout, " "+c.stdout+"\n") && !strings.Contains(stdout, "\n"+c.stdout+" ") && c.stdout != "" || !strings.Contains(stderr, c.stderr) {
				t.Errorf("exit code %d\n%s%s", code, stdout, stderr)
			}
		})
	}
}
