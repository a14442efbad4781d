package combination

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// restoreAsOwner has the owner of each namespace restore one deleted key. There are more namespaces than the queue holds.
func restoreAsOwner(r *run) func() {
	const key = "{c}deleted"
	for _, node := range slices.Concat(r.site.home.Nodes, r.site.other.Nodes) {
		node.WaitLog("made a scheduled save") // No earlier moment can be restored.
	}
	r.eachCell(func(c *cell) error {
		_, err := c.operate("SET", key, "restored")
		return err
	})
	at := cluster.MomentBetween()
	meta := r.site.home.Meta
	for _, c := range r.cells {
		_, err := c.operate("DEL", key)
		cluster.Must(r.t, err)
		made, err := r.site.admin.CreateToken(r.t.Context(), c.name, adminapi.CreateToken{Role: "owner"})
		cluster.Must(r.t, err)
		owner, err := cluster.NewAdminClient("http://"+meta.HTTPAddr, made.Token.Secret)
		cluster.Must(r.t, err)
		meta.RetryUntil("queueing the restore of "+c.name, func(ctx context.Context) error {
			_, err := owner.RestoreNamespace(ctx, c.name, adminapi.RestoreNamespace{At: &at, Only: key})
			if err != nil {
				time.Sleep(time.Second / 2) // Refused requests count towards the owner's 200 changes in a row.
			}
			return err
		})
		owner.Close()
	}
	return func() {
		for _, c := range r.cells {
			meta.RetryUntil("restoring "+c.name, func(context.Context) error {
				if reply, err := c.operate("GET", key); err != nil || reply[0] != "restored" {
					return fmt.Errorf("the key is %q, %w", reply, err)
				}
				return nil
			})
		}
	}
}
