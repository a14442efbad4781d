package metadata

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestIsAdminToken(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := newProcess(t, "m1")
		p.ready()
		var admin []byte
		p.until("an admin token", func() bool {
			admin, _ = os.ReadFile(filepath.Join(p.dir, "admin-token"))
			return len(admin) > 0
		})
		client := p.adminOf(p)
		defer client.Close()
		tenant, err := client.CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "acme", Token: &adminapi.CreateToken{}})
		if err != nil {
			t.Fatal(err)
		}
		for secret, want := range map[string]bool{strings.TrimSpace(string(admin)): true, tenant.Token.Secret: false, "unknown": false, "": false} {
			if got := p.node.IsAdminToken(secret); got != want {
				t.Errorf("%q: got %v", secret, got)
			}
		}
	})
}
