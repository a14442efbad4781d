package ctl

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

func auditRecords() []audit.Record {
	a := audit.Record{
		Revision: 7, At: time.UnixMilli(1000).UTC(), Actor: "tok_a", Source: "127.0.0.1:9", Action: "update-namespace",
		Changes: []audit.FieldChange{{Record: "namespace", ID: "6", Field: "durability", Before: "durability_async", After: "durability_local"}},
	}
	a.Hash = a.Sum()
	b := audit.Record{Revision: 9, At: time.UnixMilli(2000).UTC(), Actor: "control", Action: "drop-tombstones", Changes: []audit.FieldChange{}, Previous: a.Hash}
	b.Hash = b.Sum()
	return []audit.Record{a, b}
}

func TestAuditCommands(t *testing.T) {
	a := newAPI(t, answerJSON(adminapi.AuditList{Revision: 9, Records: auditRecords()}))
	if stdout, stderr, code := a.cli("", "audit", "list"); code != 0 || !strings.Contains(stdout, `namespace 6 durability: "durability_async" to "durability_local"`) {
		t.Errorf("list: exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	if stdout, stderr, code := a.cli("", "audit", "verify"); code != 0 || !strings.Contains(stdout, auditRecords()[1].Hash) {
		t.Errorf("verify: exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	broken := auditRecords()
	broken[0].Actor = "tok_b"
	a = newAPI(t, answerJSON(adminapi.AuditList{Revision: 9, Records: broken}))
	if _, stderr, code := a.cli("", "audit", "verify"); code != 1 || !strings.Contains(stderr, "revision 7 was changed") {
		t.Errorf("verify: exit code %d, stderr %q", code, stderr)
	}
}

// An owner's list is always filtered, so it doesn't show where the cluster's log begins.
func TestOwnerAuditReportsGaps(t *testing.T) {
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/caller":
			fmt.Fprint(w, `{"token":{"namespace":"acme"}}`)
		case "/v1/namespaces/acme/audit":
			fmt.Fprint(w, `{"records":[],"dropped_before":"2026-01-01T00:00:00Z"}`)
		default:
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, `{"type":%q,"status":403,"detail":"only for a cluster role"}`, adminapi.ProblemPrefix+adminapi.CodeForbidden)
		}
	})
	for _, line := range []string{"audit list", "audit list --last 0", "audit list --actor app"} {
		_, stderr, code := a.cli("", strings.Fields(line)...)
		if code != 5 || !strings.Contains(stderr, "no longer has") {
			t.Errorf("%s: exit code %d, stderr %q", line, code, stderr)
		}
		if strings.Contains(stderr, "access show") {
			t.Errorf("%s recommends a command that owners may not run: %s", line, stderr)
		}
	}
}

func TestAuditFollow(t *testing.T) {
	a := newAPI(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "event: heartbeat\ndata: {\"revision\":5}\n\n")
		for _, r := range auditRecords() {
			data, err := json.Marshal(r)
			if err != nil {
				t.Error(err)
			}
			fmt.Fprintf(w, "event: audit\nid: %d\ndata: %s\n\n", r.Revision, data)
		}
	})
	stdout, stderr, code := a.cli("", "audit", "follow", "--after", "5")
	want := "1970-01-01 00:00:01 7 update-namespace by tok_a from 127.0.0.1:9: namespace 6 durability: \"durability_async\" to \"durability_local\"\n" +
		"1970-01-01 00:00:02 9 drop-tombstones by control: \n"
	if stdout != want || code != 1 || !strings.Contains(stderr, "unexpected EOF") {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	a = newAPI(t, answer(200, "event: reset\ndata: {\"revision\":9}\n\n"))
	if _, stderr, code := a.cli("", "audit", "follow", "--after", "5"); code != 1 || !strings.Contains(stderr, "no longer available") {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
}

func TestAuditOfRefusals(t *testing.T) {
	r := audit.Record{Action: "record-refusals"}
	for _, c := range [][3]string{
		{"join-token-used", "count", "12"}, {"join-token-used", "node_id", "n1"}, {"join-token-used", "role", "data"}, {"join-token-used", "source", "10.0.0.1:5"},
		{"join-token-used", "since_ms", "5"}, {"certificate-foreign", "count", "1"}, {"certificate-foreign", "source", "[::1]:7"},
	} {
		r.Changes = append(r.Changes, audit.FieldChange{Record: "refusal", ID: c[0], Field: c[1], After: c[2]})
	}
	const want = "12 x join-token-used node n1 as data from 10.0.0.1:5; 1 x certificate-foreign from [::1]:7"
	if got := changesText(&r); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestAuditOfDataAccess(t *testing.T) {
	r := audit.Record{Action: "access-data", Changes: []audit.FieldChange{{Record: "namespace", ID: "6", Field: "access", After: "read keys"}}}
	const want = "read keys in namespace 6"
	if piped, terminal := changesText(&r), terminalChanges(&adminapi.LabelledRecord{Record: r}); piped != want || terminal != want {
		t.Errorf("%q and %q, want %q", piped, terminal, want)
	}
}

// Scripts read this output, so it keeps the fields and the values of release 0.4.0. Only lists that nobody could read are decoded.
func TestAuditListInAPipe(t *testing.T) {
	for _, c := range []struct{ record, field, before, after, want string }{
		{"namespace", "labels", "env=prod", `env=prod team=a\ b`, `"env=prod" to "env=prod team=a\\ b"`},
		{"node", "incarnation", "1a", "2b", `"1a" to "2b"`},
		{"group", "min_data_revision", "", "7", `"" to "7"`},
		{"group", "replicas", "a b", "b", `"a b" to "b"`},
		{"node_key", "roles", "", "node_role_data", `"" to "node_role_data"`},
		{"group", "epochs", "1=1", "1=1 7=20", `"1 entry" to "2 entries"`},
		{"cluster", "regions.lost_changes.changes", "", `in\ region\ east one\ more`, `"" to "in region east; one more"`},
	} {
		changes := []audit.FieldChange{{Record: c.record, ID: "1", Field: c.field, Before: c.before, After: c.after}, {Record: "token", ID: "t", Field: "label", After: "x"}}
		a := newAPI(t, answerJSON(adminapi.AuditList{Revision: 9, Records: []audit.Record{{Revision: 9, Changes: changes}}}))
		want := c.record + " 1 " + c.field + ": " + c.want + `; token t label: "" to "x"`
		if stdout, _, _ := a.cli("", "audit", "list"); !strings.Contains(stdout, want) {
			t.Errorf("got %s, want %s", stdout, want)
		}
	}
}
