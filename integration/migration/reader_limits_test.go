package migration

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const largeValueBytes = 3_000_000

// limitedTenant is a namespace with limits, which tools read through the node entry.
type limitedTenant struct {
	*testing.T
	meta, entry *cluster.Process
	primary     *cluster.Process // Of the first group, which has the copies. Nil means entry.
	name, token string
	client      *redis.Client
	copies      int
}

func newLimitedTenant(t *testing.T, meta, entry *cluster.Process, in adminapi.CreateNamespace) *limitedTenant {
	n := &limitedTenant{T: t, meta: meta, entry: entry, name: in.Name, token: meta.CreateNamespaceWith(in)}
	n.client = entry.Redis(n.token)
	return n
}

func (n *limitedTenant) fill(prefix string, count int) {
	pipe := n.client.Pipeline()
	for i := range count {
		pipe.Set(n.Context(), fmt.Sprint(prefix, i), "v", 0)
	}
	_, err := pipe.Exec(n.Context())
	cluster.Must(n.T, err)
}

func (n *limitedTenant) limit(limits ...string) {
	for _, limit := range limits {
		n.meta.MustCLI("ns", "update", n.name, "--limit", limit)
	}
}

// newCopy creates an empty namespace, and returns its name and its address.
func (n *limitedTenant) newCopy() (name, url string) {
	n.copies++
	name = fmt.Sprint(n.name, "-copy", n.copies)
	token := n.meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Group: 1})
	return name, "redis://:" + token + "@" + cmp.Or(n.primary, n.entry).RESPAddr
}

// run runs a tool, which must succeed within a minute.
func (n *limitedTenant) run(want, verb string, args ...string) {
	n.Helper()
	run := startTransfer(n.T, n.meta, verb, append(args, "--resp-addr", n.entry.RESPAddr))
	select {
	case <-run.done:
	case <-time.After(time.Minute):
		n.Fatalf("%s %q has not ended", verb, args)
	}
	run.expect(0, want)
}

// tools returns the ways to read the whole namespace. Exports use token, and imports read their source with sourceToken. The last
// tool leaves the namespace read-only.
func (n *limitedTenant) tools(token, sourceToken string) []func() {
	source := "redis://:" + sourceToken + "@" + n.entry.RESPAddr
	imported, importedURL := n.newCopy()
	scanned, _ := n.newCopy()
	_, target := n.newCopy()
	return []func(){
		func() { n.run("Nothing was changed", "export", n.name, "--token", token, "--to", target, "--dry-run") },
		func() {
			n.run("KEYS", "export", n.name, "--token", token, "--rdb", filepath.Join(n.TempDir(), "dump.rdb"))
		},
		func() { n.run("Nothing is missing", "import", source, "--into", imported, "--finish") },
		func() { n.run("Nothing is missing", "import", source, "--into", scanned, "--finish", "--scan") },
		func() { n.run(" 0 differ", "import", source, "--into", imported, "--verify") },
		func() { n.run(" 0 differ", "import", importedURL, "--into", n.name, "--token", token, "--verify") },
		func() {
			n.meta.MustCLI("ns", "read-only", n.name, "on")
			n.run("Nothing is missing", "export", n.name, "--token", token, "--to", target, "--finish")
		},
		func() { n.run(" 0 differ", "export", n.name, "--token", token, "--to", target, "--verify") },
	}
}

func (n *limitedTenant) exemptToken() string {
	return n.meta.CLIPrints(`read-only +(\S+)`, "token", "create", n.name, "--role", "read-only", "--exempt")[1]
}

// readSteadily sends ten GETs a second, and returns a function that stops and counts them.
func (n *limitedTenant) readSteadily(key string) (stop func() (answered, refused int64)) {
	var answered, refused atomic.Int64
	end := cluster.RepeatEach(n.T, func() {
		if n.client.Get(n.Context(), key).Err() == nil {
			answered.Add(1)
		} else {
			refused.Add(1)
		}
		time.Sleep(100 * time.Millisecond)
	})
	return func() (int64, int64) {
		time.Sleep(time.Second) // A debt would still refuse reads.
		end()
		return answered.Load(), refused.Load()
	}
}

// TestToolsWaitForLimits reads with the tenant's own token.
func TestToolsWaitForLimits(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	t.Run("large value", func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			server := cluster.StartServer(t)
			n := newLimitedTenant(t, server, server, adminapi.CreateNamespace{Name: "acme"})
			n.fill("key", 5)
			cluster.Must(t, n.client.Set(t.Context(), "key2", incompressible(largeValueBytes), 0).Err())
			n.limit("out_bytes_per_second=1MiB")
			sent := func() uint64 {
				time.Sleep(3 * time.Second) // INFO is limited too.
				return cluster.InfoNumber(t, server, n.token, "total_net_output_bytes")
			}
			for i, tool := range n.tools(n.token, n.token) {
				before := sent()
				tool()
				if bytes := sent() - before; bytes < largeValueBytes || bytes > largeValueBytes*3/2 {
					t.Errorf("tool %d has read %d bytes, want the value once", i, bytes)
				}
			}
		})
	})
	t.Run("many keys", func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			server := cluster.StartServer(t)
			n := newLimitedTenant(t, server, server, adminapi.CreateNamespace{Name: "acme"})
			n.fill("key", 2000)
			n.limit("commands_per_second=1000")
			for _, tool := range n.tools(n.token, n.token) {
				tool()
			}
			_, target := n.newCopy()
			n.run("2000 keys are compared, 0 differ", "export", n.name, "--token", n.token, "--to", target, "--finish", "--verify")
			n.limit("commands_per_second=1")
			n.run("2000", "export", n.name, "--token", n.token, "--rdb", filepath.Join(t.TempDir(), "dump.rdb"))
		})
	})
}

// incompressible returns text that DUMP doesn't make shorter.
func incompressible(size int) string {
	var text strings.Builder
	for x := uint64(1); text.Len() < size; {
		x = x*6364136223846793005 + 1442695040888963407
		text.WriteByte(byte(x >> 56))
	}
	return text.String()
}

// TestOperatorsToolsSpendNoLimits reads with an admin's token, by each route, while the application reads too.
func TestOperatorsToolsSpendNoLimits(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, route := range []string{"primary", "replica", "handed off", "sharded"} {
		t.Run(route, func(t *testing.T) {
			cluster.LongOnlyExcept(t, "handed_off")
			simulation.Run(t, func(t *testing.T) {
				groups := cluster.StartGroups(t, 2, 1)
				meta, in := groups[0].Meta, adminapi.CreateNamespace{Name: "acme", Group: 1}
				primary := groups[0].AwaitInSync()
				entry := map[string]*cluster.Process{"replica": groups[0].Nodes[1-primary], "handed off": groups[1].Nodes[0]}[route]
				if entry == nil {
					entry = groups[0].Nodes[primary]
				}
				n := newLimitedTenant(t, meta, entry, in)
				n.primary = groups[0].Nodes[primary]
				if route == "sharded" {
					meta.Reshard(n.name, 4, 1, 2)
				}
				n.fill("key", 2000)
				cluster.Must(t, n.client.Set(t.Context(), "large", incompressible(largeValueBytes), 0).Err())
				n.limit("out_bytes_per_second=1MiB", "commands_per_second=20", "connections=1", "execution_ms_per_second=10")
				stop := n.readSteadily("key1")
				exempt := n.exemptToken()
				other := entry.Redis(exempt) // Unlike the tools, this client is pinned to no shard.
				for i := range 100 {
					cluster.Must(t, other.MGet(t.Context(), fmt.Sprint("key", i), "key0").Err())
				}
				cluster.Must(t, other.Get(t.Context(), "large").Err())
				_, target := n.newCopy()
				n.run("2001 keys are compared, 0 differ", "export", n.name, "--to", target, "--finish", "--verify")
				for _, tool := range n.tools(meta.AdminToken(), exempt) {
					tool()
				}
				if answered, refused := stop(); refused > 0 || answered == 0 {
					t.Errorf("%d of the application's reads were refused, and %d answered", refused, answered)
				}
				if tokens := meta.MustCLI("token", "list", n.name); strings.Contains(tokens, "atoll ") {
					t.Errorf("a tool has left its token:\n%s", tokens)
				}
			})
		})
	}
}

// TestComparisonAtTheEndOfAnImportIsExempt needs a case of its own, because the import has a temporary token by then, which may write.
func TestComparisonAtTheEndOfAnImportIsExempt(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		n := newLimitedTenant(t, server, server, adminapi.CreateNamespace{Name: "acme"})
		n.fill("key", 100)
		token := server.CreateNamespace("copy")
		n.run("100 keys are compared", "import", "redis://:"+n.token+"@"+server.RESPAddr, "--into", "copy", "--finish", "--verify")
		if hits := cluster.InfoNumber(t, server, token, "keyspace_hits"); hits > 0 {
			t.Errorf("the comparison counts as %d hits", hits)
		}
		if tokens := server.MustCLI("token", "list", "copy"); strings.Contains(tokens, "atoll ") {
			t.Errorf("the import has left a token:\n%s", tokens)
		}
	})
}

// TestDefaultNamespaceIsReadExempt needs a case of its own, because the default namespace would accept the admin's token itself.
func TestDefaultNamespaceIsReadExempt(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		n := &limitedTenant{T: t, meta: server, entry: server, name: "__namespace", client: server.Redis(server.AdminToken())}
		n.fill("key", 200)
		target := "redis://:" + server.CreateNamespace("copy") + "@" + server.RESPAddr
		n.limit("commands_per_second=1")
		n.run("200 keys", "export", n.name, "--to", target, "--dry-run")
		n.limit("out_bytes_per_second=1")
		n.run("200", "export", n.name, "--rdb", filepath.Join(t.TempDir(), "dump.rdb"))
		n.limit("commands_per_second=0", "out_bytes_per_second=0")
		server.MustCLI("ns", "suspend", n.name)
		n.run("200", "export", n.name, "--rdb", filepath.Join(t.TempDir(), "dump.rdb"))
	})
}

// TestToolsKeepTheOrderOfEviction reads a cache, with the tenant's token and with an admin's. The keys that the application has used last
// must then outlast the others.
func TestToolsKeepTheOrderOfEviction(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, who := range []string{"tenant", "admin"} {
		t.Run(who, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				const hot, cold = 400, 1500
				server := cluster.StartServer(t)
				n := newLimitedTenant(t, server, server, adminapi.CreateNamespace{Name: "cache", Eviction: "allkeys-lru", Limits: map[string]adminapi.SetLimit{"keys": {Hard: 2000}}})
				n.fill("a-hot", hot) // The tools read these first.
				n.fill("cold", cold)
				time.Sleep(time.Minute)
				n.fill("a-hot", hot)
				time.Sleep(time.Minute)
				token, sourceToken := n.token, n.token
				if who == "admin" {
					token, sourceToken = server.AdminToken(), n.exemptToken()
				}
				for _, tool := range n.tools(token, sourceToken) {
					tool()
				}
				if hits := cluster.InfoNumber(t, server, n.token, "keyspace_hits"); who == "admin" && hits > 0 {
					t.Errorf("the tools' reads count as %d hits", hits)
				}
				server.MustCLI("ns", "read-only", n.name, "off")
				time.Sleep(time.Minute)
				n.fill("new", 900)
				if left := len(n.client.Keys(t.Context(), "a-hot*").Val()); left < hot*95/100 {
					t.Errorf("%d of %d hot keys have survived", left, hot)
				}
			})
		})
	}
}
