package admin

import (
	"bytes"
	"encoding/json"
	"flag"
	"net/http"
	"os"
	"testing"

	"github.com/danielgtaylor/huma/v2"
)

var update = flag.Bool("update", false, "rewrite docs/openapi.json")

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
	want = append(want, '\n')
	if *update {
		if err := os.WriteFile(name, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is out of date (read error: %v): run go test ./metadata/admin -run TestOpenAPIFile -update", name, err)
	}
}
