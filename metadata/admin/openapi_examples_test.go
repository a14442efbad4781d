package admin

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// notShown are fields of requests that nobody should copy from an example.
var notShown = []string{"missing_shards", "partial", "secret", "hash", "id", "allow_short", "exempt", "allow_unverified_email", "accept_loss", "insist", "off", "children"}

// TestExamples checks that each body has an example that matches its schema, and that request examples show every
// field.
func TestExamples(t *testing.T) {
	doc := (&api{}).registerAll(http.NewServeMux())
	all, requests, responses := examples(), 0, 0
	for path, item := range doc.Paths {
		for _, op := range []*huma.Operation{item.Get, item.Put, item.Post, item.Patch, item.Delete} {
			if op == nil {
				continue
			}
			if _, ok := all[op.OperationID]; !ok && op.OperationID != "get-backup" { // its response is binary
				t.Errorf("%s %s has no examples", op.Method, path)
			}
			delete(all, op.OperationID)
			if op.RequestBody != nil {
				for _, media := range op.RequestBody.Content {
					requests++
					checkExample(t, doc, op.OperationID+" request", media, huma.ModeWriteToServer)
					checkComplete(t, doc, op.OperationID+" request", media.Schema, generic(t, media.Example))
				}
			}
			for status, response := range op.Responses {
				for kind, media := range response.Content {
					if status[0] == '2' && kind != "application/octet-stream" {
						responses++
						checkExample(t, doc, op.OperationID+" response", media, huma.ModeReadFromServer)
					}
				}
			}
		}
	}
	for id := range all {
		t.Errorf("there are examples of %s, and no such operation", id)
	}
	if requests < 9 || responses < 31 {
		t.Errorf("%d requests and %d responses were looked at", requests, responses)
	}
}

// generic returns a value after a round trip through JSON.
func generic(t *testing.T, v any) any {
	t.Helper()
	data, err := json.Marshal(v)
	var out any
	if err == nil {
		err = json.Unmarshal(data, &out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func checkExample(t *testing.T, doc *huma.OpenAPI, what string, media *huma.MediaType, mode huma.ValidateMode) {
	t.Helper()
	if media.Example == nil {
		t.Errorf("%s has no example", what)
		return
	}
	for _, err := range schemaErrors(doc, media.Schema, mode, generic(t, media.Example)) {
		t.Errorf("%s: the example is not what the schema says: %v", what, err)
	}
}

// schemaErrors returns the errors of validating a value against a schema.
func schemaErrors(doc *huma.OpenAPI, s *huma.Schema, mode huma.ValidateMode, v any) []error {
	result := &huma.ValidateResult{}
	huma.Validate(doc.Components.Schemas, s, huma.NewPathBuffer(nil, 0), mode, v, result)
	return result.Errors
}

// checkComplete requires that a value has every field of its schema.
func checkComplete(t *testing.T, doc *huma.OpenAPI, what string, s *huma.Schema, v any) {
	t.Helper()
	if s.Ref != "" {
		s = doc.Components.Schemas.SchemaFromRef(s.Ref)
	}
	object, _ := v.(map[string]any)
	for name, property := range s.Properties {
		if _, ok := object[name]; !ok && !slices.Contains(notShown, name) {
			t.Errorf("%s: the example doesn't show %s", what, name)
			continue
		}
		checkComplete(t, doc, what+"."+name, property, object[name])
	}
}

// The validation rejects a wrong example.
func TestExamplesAreChecked(t *testing.T) {
	doc := (&api{}).registerAll(http.NewServeMux())
	body := doc.Paths["/v1/invites"].Post.RequestBody.Content["application/json"].Schema
	for _, wrong := range []string{`{"role":"king"}`, `{"ttl_ms":"1h"}`, `{"uses":101}`, `{"bogus":1}`} {
		var v any
		if err := json.Unmarshal([]byte(wrong), &v); err != nil {
			t.Fatal(err)
		}
		if len(schemaErrors(doc, body, huma.ModeWriteToServer, v)) == 0 {
			t.Errorf("%s passes", wrong)
		}
	}
}

// TestExamplesAreAccepted sends each example request to a prepared API, and checks the response against the OpenAPI
// document.
func TestExamplesAreAccepted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		doc := (&api{}).registerAll(http.NewServeMux())
		var operations []*huma.Operation
		for _, path := range slices.Sorted(maps.Keys(doc.Paths)) {
			item := doc.Paths[path]
			operations = append(operations, item.Get, item.Post, item.Patch, item.Delete)
		}
		operations = slices.DeleteFunc(operations, func(op *huma.Operation) bool {
			return op == nil || op.OperationID == "watch" || op.OperationID == "events" // streams never end
		})
		if len(operations) < 30 {
			t.Errorf("there are only %d operations", len(operations))
		}
		for _, op := range sizetest.Sample(t, 10, operations) {
			w := newWorld(t)
			status, data := w.send(op, w.prepare(op, op.Path))
			if status != http.StatusOK {
				t.Errorf("%s was answered %d %s", op.OperationID, status, data)
				continue
			}
			media := op.Responses["200"].Content["application/json"]
			if media == nil {
				continue
			}
			var v any
			if err := json.Unmarshal(data, &v); err != nil {
				t.Errorf("%s was answered %s: %v", op.OperationID, data, err)
			}
			for _, err := range schemaErrors(doc, media.Schema, huma.ModeReadFromServer, v) {
				t.Errorf("%s was answered %s: %v", op.OperationID, data, err)
			}
		}
	})
}

// prepare creates the resources that an operation needs, and returns its path with their names filled in.
func (w *world) prepare(op *huma.Operation, path string) string {
	w.t.Helper()
	w.serve(time.Hour)
	w.setAuthority()
	if op.OperationID == "finish-authority" {
		if _, err := w.client.BeginCARotation(w.t.Context()); err != nil {
			w.t.Fatal(err)
		}
	}
	w.must(&raftfsm.RegisterNode{NodeID: "data-2", Incarnation: "i1", RESPAddr: "127.0.0.1:1", ClusterAddr: "127.0.0.1:2", Version: "1", NewHistoryID: "h1", FormatVersion: rpc.FormatNewest, Boot: "b1"})
	token := raftfsm.NewToken{ID: newExampleRecords().token.ID, Hash: make([]byte, raftfsm.HashBytes), Role: atollpb.Role_ROLE_READ_ONLY}
	if op.OperationID != "create-namespace" {
		w.must(&raftfsm.CreateNamespace{Name: "acme", Tokens: []raftfsm.NewToken{token}})
	}
	id := "data-2"
	switch {
	case strings.Contains(path, "tokens"):
		id = token.ID
	case op.OperationID == "restore-lost-writes":
		w.must(&raftfsm.CreateNamespace{Name: "acme-lost"})
	case slices.Contains(op.Tags, "Moves"):
		w.prepareMove(op.OperationID)
	case strings.Contains(path, "backups"):
		w.scheduleBackups()
	case op.OperationID == "create-namespace", op.OperationID == "balance-cluster":
		w.must(&raftfsm.ConfigureGroup{GroupID: 1, Labels: &[]raftfsm.SetLabel{{Key: "disk", Value: "nvme"}}})
	case op.OperationID == "remove-group", op.OperationID == "drain-group":
		w.must(&raftfsm.CreateGroup{Labels: []raftfsm.SetLabel{{Key: "disk", Value: "nvme"}}})
		id = "2"
	case strings.Contains(path, "groups"):
		w.addInSync("data-2")
		id = "1"
	case strings.Contains(path, "deleted-namespaces"):
		gone := w.must(&raftfsm.CreateNamespace{Name: "gone"})
		w.must(&raftfsm.DeleteNamespace{ID: gone.NamespaceID, PurgeAtMs: time.Now().Add(time.Hour).UnixMilli()})
		id = strconv.FormatUint(gone.NamespaceID, 10)
	case op.OperationID == "remove-sign-in-rule":
		w.setRule(id, "groups=a", "viewer")
	case strings.HasPrefix(path, "/sign-in/"), op.OperationID == "set-sign-in-rule":
		w.prepareSignInExample()
	case strings.HasSuffix(path, "/switch"):
		w.must(&raftfsm.RegisterNode{NodeID: "far", Incarnation: "i1", RESPAddr: "127.0.0.1:3", ClusterAddr: "127.0.0.1:4", NewHistoryID: "h1", FormatVersion: rpc.FormatNewest, Region: "acme"})
	case strings.Contains(path, "invites"):
		made, err := w.client.CreateInvite(w.t.Context(), adminapi.CreateInvite{})
		if err != nil {
			w.t.Fatal(err)
		}
		id = made.Invite.ID
	}
	return strings.NewReplacer("{name}", "acme", "{id}", id, "{backup}", "latest").Replace(path)
}

// send sends an operation's example.
func (w *world) send(op *huma.Operation, path string) (int, []byte) {
	w.t.Helper()
	return w.sendAs(adminSecret, op, path)
}

func (w *world) sendAs(bearer string, op *huma.Operation, path string) (int, []byte) {
	w.t.Helper()
	var body io.Reader
	if op.RequestBody != nil {
		example := op.RequestBody.Content["application/json"].Example
		if promotion, ok := example.(adminapi.PromoteRegion); ok { // The example is a dry run, so that it is safe to paste.
			promotion.DryRun = false
			example = promotion
		}
		data, err := json.Marshal(example)
		if err != nil {
			w.t.Fatal(err)
		}
		body = strings.NewReader(string(data))
	}
	r, err := http.NewRequestWithContext(w.t.Context(), op.Method, w.url+path, body)
	if err != nil {
		w.t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+bearer)
	r.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		w.t.Fatal(err)
	}
	return resp.StatusCode, data
}
