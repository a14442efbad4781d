package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/access/namepin"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// pastMoment returns a time that includes all changes so far, and no later one.
func pastMoment() *time.Time {
	at := time.Now()
	for time.Now().UnixMilli() <= at.UnixMilli() {
		time.Sleep(time.Millisecond)
	}
	return &at
}

// Two namespaces have swapped their names since the requested time.
func TestRestoreSource(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, format := range []uint64{4, 5} {
			w := newWorldOf(t, format)
			former := w.must(&raftfsm.CreateNamespace{Name: "shop", IgnoreSelect: true}).NamespaceID
			present := w.must(&raftfsm.CreateNamespace{Name: "other"}).NamespaceID
			at := pastMoment()
			w.must(&raftfsm.UpdateNamespace{ID: former, Name: "old"})
			w.must(&raftfsm.UpdateNamespace{ID: present, Name: "shop"})
			token, err := w.client.CreateToken(t.Context(), "shop", adminapi.CreateToken{Role: "owner"})
			if err != nil {
				t.Fatal(err)
			}
			owner := w.clientFor(token.Token.Secret)
			w.lost.restore = func(r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
				if format < 5 { // As a primary of 0.3.0 does.
					return &atollpb.RestoreResponse{SourceId: w.State().NamespaceByName(r.Source).GetId()}, nil
				}
				return &atollpb.RestoreResponse{SourceId: r.SourceId}, nil
			}
			expect := func(client *adminapi.Client, in adminapi.RestoreNamespace, id uint64, code string) {
				t.Helper()
				in.At = at
				got, err := client.RestoreNamespace(t.Context(), "shop", in)
				if got.Restore.SourceID != id || err != nil && codeOf(err) != code {
					t.Errorf("format %d: namespace %d is read: %v", format, got.Restore.SourceID, err)
				}
			}
			expect(w.client, adminapi.RestoreNamespace{Into: "copy"}, former, "")
			if !w.State().NamespaceByName("copy").GetIgnoreSelect() {
				t.Errorf("format %d: the copy has another namespace's settings", format)
			}
			expect(w.client, adminapi.RestoreNamespace{}, 0, adminapi.CodePrecondition)
			expect(w.client, adminapi.RestoreNamespace{Only: "*"}, 0, adminapi.CodePrecondition)
			expect(w.client, adminapi.RestoreNamespace{SourceID: former}, 0, adminapi.CodePrecondition)
			expect(w.client, adminapi.RestoreNamespace{SourceID: present}, present, "")
			expect(w.client, adminapi.RestoreNamespace{Into: "x", SourceID: w.State().Cluster().DefaultNamespaceId}, 0, adminapi.CodeInvalid)
			expect(owner, adminapi.RestoreNamespace{}, present, "")
			expect(owner, adminapi.RestoreNamespace{SourceID: former}, 0, adminapi.CodeInvalid)

			w.must(&raftfsm.DeleteNamespace{ID: former})
			if format < 5 {
				expect(w.client, adminapi.RestoreNamespace{Into: "x"}, 0, adminapi.CodeUpgradePending)
			} else {
				expect(w.client, adminapi.RestoreNamespace{Into: "x"}, former, "")
			}
			at = pastMoment()
			expect(w.client, adminapi.RestoreNamespace{Into: "y", SourceID: former}, 0, adminapi.CodeNotFound)
		}
	})
}

// A namespace was deleted by mistake, and created again.
func TestRestoreOfRecreatedNamespace(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, format := range []uint64{4, 5} {
			w := newWorldOf(t, format)
			former := w.must(&raftfsm.CreateNamespace{Name: "shop"}).NamespaceID
			at := pastMoment()
			w.must(&raftfsm.DeleteNamespace{ID: former})
			whileDeleted := pastMoment()
			present := w.must(&raftfsm.CreateNamespace{Name: "shop"}).NamespaceID
			w.lost.restore = func(r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
				return &atollpb.RestoreResponse{SourceId: r.SourceId}, nil
			}
			got, err := w.client.RestoreNamespace(t.Context(), "shop", adminapi.RestoreNamespace{At: at, Into: "copy"})
			if err != nil || got.Restore.SourceID != former {
				t.Errorf("format %d: namespace %d is read: %v", format, got.Restore.SourceID, err)
			}
			for advice, in := range map[string]adminapi.RestoreNamespace{
				"--into":              {At: at},
				"without --source-id": {At: at, Into: "x", SourceID: present}, // As the console asks.
				"with --source-id":    {At: new(at.Add(-time.Hour))},          // Before the past names begin.
				"before its deletion": {At: whileDeleted, Into: "x"},
			} {
				_, err := w.client.RestoreNamespace(t.Context(), "shop", in)
				if !strings.Contains(fmt.Sprint(err), advice) {
					t.Errorf("format %d: got %v, want the advice %q", format, err, advice)
				}
			}
		}
	})
}

// Once a client has used a name, no operation reaches another namespace by it.
func TestEveryOperationKeepsItsNamespace(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const refusal = "another one has its name now"
		w := newWorld(t)
		creator, reader := namepin.NewContext(t.Context()), namepin.NewContext(t.Context())
		made, err := w.client.CreateNamespace(creator, adminapi.CreateNamespace{Name: "shop"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.client.Tokens(reader, "shop"); err != nil {
			t.Fatal(err)
		}
		key := adminapi.WithIdempotencyKey("a-key-of-16-bytes")
		if _, err := w.client.DeleteNamespace(reader, "shop", key); err != nil {
			t.Fatal(err)
		}
		w.must(&raftfsm.CreateNamespace{Name: "shop"})
		if got, err := w.client.DeleteNamespace(reader, "shop", key); err != nil || !got.Repeated {
			t.Errorf("a retry: %+v, %v", got, err)
		}
		if _, err := w.client.CreateToken(creator, "shop", adminapi.CreateToken{}); !strings.Contains(fmt.Sprint(err), refusal) {
			t.Errorf("after creating it: %v", err)
		}
		if _, err := w.client.Audit(reader, adminapi.AuditFilter{Namespace: "shop"}); !strings.Contains(fmt.Sprint(err), refusal) {
			t.Errorf("after reading it: %v", err)
		}

		var document struct {
			Paths map[string]map[string]json.RawMessage `json:"paths"`
		}
		data, err := os.ReadFile("../../docs/openapi.json")
		if err != nil || json.Unmarshal(data, &document) != nil || len(document.Paths) == 0 {
			t.Fatalf("read the operations: %v", err)
		}
		for path, methods := range document.Paths {
			if namespaceIn(path, "shop") == "" {
				continue
			}
			path = regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, "shop")
			for method := range methods {
				response, p := w.request(strings.ToUpper(method), path, "", fmt.Sprint(namepin.Header, ": ", made.Namespace.ID))
				if response.StatusCode != http.StatusNotFound || !strings.Contains(p.Detail, refusal) {
					t.Errorf("%s %s: %s", method, path, response.Status)
				}
			}
		}
	})
}
