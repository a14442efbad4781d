package layout

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestGenericsStayInside looks for the symbols of large generic types in compiled packages. Go compiles such a type again in every
// package that can reach it through fields or signatures (see datanode/store/pebble_interfaces.go).
func TestGenericsStayInside(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ symbol, owner, user string }{
		{"pebble/v2/internal/manifest.(*node[", "datanode/store", "datanode/command"},      // By pebble.DB or pebble.Iterator.
		{"pebble/v2/internal/genericcache.(*shard[", "datanode/store", "datanode/command"}, // By pebble.FileCache.
		{"cockroachdb/swiss.(*Map[", "datanode/store", "datanode/command"},                 // By pebble.Cache or sstable.Writer.
		{"datanode/tenant.mergeChunk[", "datanode/tenant", "datanode/command"},
	} {
		if !hasSymbol(t, tt.owner, tt.symbol) {
			t.Errorf("%s has no symbol %s: update this test", tt.owner, tt.symbol)
		}
		if hasSymbol(t, tt.user, tt.symbol) {
			t.Errorf("%s compiles %s...] again: a field or a method in %s exposes it", tt.user, tt.symbol, tt.owner)
		}
	}
}

func hasSymbol(t *testing.T, folder, symbol string) bool {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-export", "-f", "{{.Export}}", modulePath+"/"+folder)
	list.Stderr = os.Stderr
	path, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	archive, err := os.ReadFile(strings.TrimSpace(string(path)))
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(archive, []byte(symbol))
}
