package operations

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestDeclaredTenants applies the output of `ns list -o yaml`. It changes nothing in the same cluster, or in one
// restored from its metadata. It recreates a deleted namespace with its tokens. In another cluster it creates the same
// namespaces with new tokens, once.
func TestDeclaredTenants(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		here := cluster.StartServer(t)
		acme := here.CreateNamespace("acme")
		here.MustCLI("ns", "update", "acme", "--label", "env=prod", "--label", "note=a: #b", "--limit", "keys=1000:59", "--limit", "bytes=10GiB", "--notify-events", "Ex", "--durability", "local")
		here.MustCLI("token", "create", "acme", "--role", "read-only", "--label", "web", "--ttl", "24h", "--secret", "the-secret-of-the-web")
		here.CreateNamespace("shop")
		here.MustCLI("ns", "suspend", "shop")
		list := here.MustCLI("ns", "list", "-o", "yaml")
		file := filepath.Join(t.TempDir(), "tenants.yaml")
		cluster.Must(t, os.WriteFile(file, []byte(list), 0o600))
		unchanged := func(p *cluster.Process) {
			t.Helper()
			p.CLIPrints(`^nothing to do\n$`, "ns", "apply", "-f", file, "--prune")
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
		cluster.OpenSession(t, here, acme).Expect("SET k v", "OK", "AUTH the-secret-of-the-web", "-WRONGPASS")

		restored := cluster.StartFromMetadataBackup(t, "server", backup, 1000)
		unchanged(restored)
		cluster.OpenSession(t, restored, "the-secret-of-the-web").Expect("PING", "PONG")

		there := cluster.StartServer(t)
		if out := there.MustCLI("ns", "apply", "-f", file, "--dry-run"); strings.Count(out, "gets a new secret, since its hash comes from another cluster") != 3 {
			t.Errorf("elsewhere: %s", out)
		}
		made := there.CLIPrints(`(?m)^token of acme: tok_\w+ read-write (atoll_\w+)$`, "ns", "apply", "-f", file, "--yes")
		cluster.OpenSession(t, there, made[1]).Expect("SET k v", "OK")
		unchanged(there)
		hashes := regexp.MustCompile(`hash: .*`)
		if is := there.MustCLI("ns", "list", "-o", "yaml"); hashes.ReplaceAllString(is, "") != hashes.ReplaceAllString(list, "") || is == list {
			t.Errorf("the tenants elsewhere are\n%s\nand were\n%s", is, list)
		}
	})
}
