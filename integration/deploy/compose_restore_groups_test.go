package deploy

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// TestComposeRestoreGroups loses all volumes of a cluster with two groups, and restores it as docs/reference/deployment.md says.
func TestComposeRestoreGroups(t *testing.T) {
	c := startComposed(t)
	token := c.create("acme")
	c.compose("--profile", "groups", "up", "-d")
	c.serving(6)
	cluster.Must(t, c.oneAddress(token).Set(t.Context(), "k", "v", 0).Err())
	c.until("group 2 takes the namespace", func() error {
		_, err := c.tryAtoll("ns", "move", "acme", "--to", "2")
		return err
	})
	c.atoll("backup", "run")
	c.compose("--profile", "groups", "down", "-v", "--timeout", "1")

	if out, err := c.script("restore", "/backups/1"); err != nil {
		t.Fatalf("restore: %v\n%s", err, out)
	}
	c.env = append(c.env, "ATOLL_FROM=/backups/1")
	c.compose("--profile", "groups", "up", "-d")
	c.serving(6)
	c.requireWrites(token, []string{"k"}, 1, 5, 6, 7)
}
