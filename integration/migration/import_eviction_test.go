package migration

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestImportCarriesEviction checks when an import gives the namespace the source's maxmemory and policy, and that it says
// so whenever it doesn't.
func TestImportCarriesEviction(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	dir := t.TempDir()
	addr, source := startRedisSource(t, "--dir", dir, "--list-compress-depth", "1")
	server := cluster.StartServer(t)
	mustDo(t, source, "SET a 1", "SAVE", "ACL SETUSER hosted on >secret ~* &* +@all -config")
	const lru, notSet = "CONFIG SET maxmemory 64mb maxmemory-policy allkeys-lru", " 0"
	// Redis compresses this list of 16 MB to far less than its maxmemory.
	const compressed = "for i = 1, 16000 do redis.call('RPUSH', 'list', string.rep('x', 1000)) end return 0"
	for i, tt := range []struct {
		name, source string
		args         string // NAME, ADDR, FILE and TOKEN are replaced.
		limit        string // the namespace's own limit
		output, want string // want is the namespace's policy and its limit on bytes
	}{
		{"neither setting", "CONFIG SET maxmemory-policy noeviction", "ADDR --into NAME --finish", "", "!carried over", notSet},
		{"no maxmemory", "CONFIG SET maxmemory-policy allkeys-lru", "ADDR --into NAME --finish", "", "its maxmemory is 0, so it evicts nothing. To use the namespace as a cache, run atoll ns update NAME --eviction allkeys-lru --limit", notSet},
		{"a cache", lru, "ADDR --into NAME --finish", "", "64MiB and its policy allkeys-lru are carried over", "allkeys-lru 67108864"},
		{"CONFIG is forbidden", lru, "redis://hosted:secret@ADDR --into NAME --finish", "", "are carried over", "allkeys-lru 67108864"},
		{"a scan", "CONFIG SET maxmemory-policy volatile-ttl", "ADDR --scan --into NAME --finish", "", "are carried over", "volatile-ttl 67108864"},
		{"an own limit", lru, "ADDR --into NAME --finish", "keys=10", "own limit, with the policy noeviction. To set them: atoll ns update NAME --eviction allkeys-lru --limit bytes=64MiB", notSet},
		{"a namespace in use", lru, "ADDR --into NAME --finish --replace", "", "not carried over: with --replace", notSet},
		{"some databases", lru, "ADDR --map 0=NAME --finish", "", "not carried over: they apply to all of its databases", notSet},
		{"a tenant's token", lru, "ADDR --into NAME --finish --token TOKEN", "", "not carried over: change the namespace's settings: the token's role, read-write", notSet},
		{"a file", lru, "FILE --into NAME", "", "not carried over: files don't contain them", notSet},
		{"noeviction", "CONFIG SET maxmemory-policy noeviction", "ADDR --into NAME --finish", "", "not carried over: that limit only protects", notSet},
		{"more data than the limit", "CONFIG SET maxmemory 12mb maxmemory-policy allkeys-lru", "ADDR --into NAME --finish", "", "would be evicted at once", notSet},
	} {
		name := fmt.Sprint("ns", i)
		fill := strings.NewReplacer("NAME", name, "ADDR", addr, "FILE", filepath.Join(dir, "dump.rdb"), "TOKEN", server.CreateNamespace(name))
		if tt.limit != "" {
			server.MustCLI("ns", "update", name, "--limit", tt.limit)
		}
		mustDo(t, source, tt.source)
		if strings.Contains(tt.source, "12mb") {
			cluster.Must(t, source.Eval(t.Context(), compressed, nil).Err())
		}
		startImport(t, server, strings.Fields(fill.Replace(tt.args))...).expect(0, fill.Replace(tt.output))
		n, err := server.Admin().Namespace(t.Context(), name)
		if got := fmt.Sprintf("%s %d", n.Eviction, n.Limits["bytes"].Hard); err != nil || got != tt.want {
			t.Errorf("%s: the namespace has %q, want %q (%v)", tt.name, got, tt.want, err)
		}
	}
}
