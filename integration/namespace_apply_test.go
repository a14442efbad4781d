package integration

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// TestDeclaredTenants applies the output of `ns list -o yaml`. It changes nothing in the same cluster, or in one
// restored from its metadata. It recreates a deleted namespace with its tokens. In another cluster it creates the same
// namespaces with new tokens, once.
func TestDeclaredTenants(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	ctx := t.Context()
	here := cluster.StartServer(t)
	acme := here.CreateNamespace("acme")
	here.MustCLI("ns", "update", "acme", "--label", "env=prod", "--label", "note=a: #b", "--limit", "keys=1000:59", "--limit", "bytes=10GiB", "--notify-events", "Ex", "--durability", "local")
	here.MustCLI("token", "create", "acme", "--role", "read-only", "--label", "web", "--ttl", "24h", "--secret", "the-secret-of-the-web")
	here.CreateNamespace("shop")
	here.MustCLI("ns", "suspend", "shop")
	list := here.MustCLI("ns", "list", "-o", "yaml")
	file := filepath.Join(t.TempDir(), "tenants.yaml")
	if err := os.WriteFile(file, []byte(list), 0o600); err != nil {
		t.Fatal(err)
	}
	unchanged := func(p *cluster.Process) {
		t.Helper()
		if out := p.MustCLI("ns", "apply", "-f", file, "--prune"); out != "nothing to do\n" {
			t.Errorf("applied again: %s", out)
		}
	}
	unchanged(here)

	// A deleted namespace comes back, except for a token that was revoked.
	backup := filepath.Join(t.TempDir(), "backup")
	here.MustCLI("meta", "backup", backup)
	revoked := regexp.MustCompile(`(tok_\w+)\n    role: read-only`).FindStringSubmatch(list)[1]
	here.MustCLI("token", "revoke", "acme", revoked)
	if out, stderr, err := here.CLI("ns", "apply", "-f", file); err != nil || out != "nothing to do\n" || !strings.Contains(stderr, revoked+" was revoked") {
		t.Errorf("after a revocation: %v, %s%s", err, out, stderr)
	}
	here.MustCLI("ns", "delete", "acme")
	out, stderr, err := here.CLI("ns", "apply", "-f", file, "--yes")
	if err != nil || !strings.Contains(out, "comes back with its secret") || !strings.Contains(out, "atoll ns undelete ") || !strings.Contains(stderr, revoked+" was revoked") {
		t.Errorf("after a deletion: %v, %s%s", err, out, stderr)
	}
	if got, err := here.Do(ctx, acme, "SET", "k", "v"); err != nil {
		t.Errorf("the old token: %v, %v", got, err)
	}
	if _, err := here.Do(ctx, "the-secret-of-the-web", "GET", "k"); err == nil {
		t.Error("the revoked token works")
	}

	restored := cluster.NewProcess(t, "server")
	mustRestore(restored, backup, 1000)
	unchanged(restored)
	if _, err := restored.Do(ctx, "the-secret-of-the-web", "PING"); err != nil {
		t.Errorf("a token in the restored cluster: %v", err)
	}

	there := cluster.StartServer(t)
	if out := there.MustCLI("ns", "apply", "-f", file, "--dry-run"); strings.Count(out, "gets a new secret, since its hash comes from another cluster") != 3 {
		t.Errorf("elsewhere: %s", out)
	}
	out = there.MustCLI("ns", "apply", "-f", file, "--yes")
	made := regexp.MustCompile(`(?m)^token of acme: tok_\w+ read-write (atoll_\w+)$`).FindStringSubmatch(out)
	if made == nil {
		t.Fatalf("no new token is named: %s", out)
	}
	if got, err := there.Do(ctx, made[1], "SET", "k", "v"); err != nil {
		t.Errorf("the new token: %v, %v", got, err)
	}
	unchanged(there)
	hashes := regexp.MustCompile(`hash: .*`)
	if is := there.MustCLI("ns", "list", "-o", "yaml"); hashes.ReplaceAllString(is, "") != hashes.ReplaceAllString(list, "") || is == list {
		t.Errorf("the tenants elsewhere are\n%s\nand were\n%s", is, list)
	}
}

// mustRestore creates a new server's data directory from a metadata backup, and starts the server.
func mustRestore(p *cluster.Process, backup string, floor int) {
	p.T.Helper()
	args := []string{"meta", "restore", backup, "--data-dir", p.Dir, "--cluster-addr", p.ClusterAddr, "--http-addr", p.HTTPAddr, "--log-level", "error"}
	if out, stderr, err := p.CLI(append(args, "--floor", strconv.Itoa(floor))...); err != nil {
		p.T.Fatalf("restore: %v\n%s%s", err, out, stderr)
	}
	p.Start()
	p.WaitReady()
}
