package admin

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/goldentest"
	"github.com/danielgtaylor/huma/v2"
)

// TestOpenAPIFile keeps the checked-in description equal to the one that the server generates.
func TestOpenAPIFile(t *testing.T) {
	const name = "../../docs/openapi.json"
	doc := (&api{Config: Config{Version: "v1"}}).registerAll(http.NewServeMux())
	for path, item := range doc.Paths {
		for _, op := range []*huma.Operation{item.Get, item.Put, item.Post, item.Patch, item.Delete} {
			if op != nil && len(op.Tags) != 1 {
				t.Errorf("%s %s has the tags %q, want one", op.Method, path, op.Tags)
			}
		}
	}
	want, err := json.MarshalIndent(doc, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	goldentest.Check(t, name, string(want)+"\n")
}
