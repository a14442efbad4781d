package regions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A leader's last entries reach only the standby region. Its successor gives their indexes, and so their ids, to other namespaces.
func TestPromotionWithAnUncommittedTail(t *testing.T) {
	const namespaces = 8
	secret := func(i int) string { return fmt.Sprint("the-secret-of-an-uncommitted-tenant-", i) }
	simulatePromotion(t, "no id has two meanings", cluster.Shape{Groups: []int{1, 1}, Metas: 3}, func(b *promotionBed) {
		west := b.West.Metas[0]
		old := b.East.Groups[1][0]
		b.West.Groups[1][0].Kill()
		info, err := b.Metas[0].Admin().Cluster(b.T.Context())
		cluster.Must(b.T, err)
		isLeader := func(p *cluster.Process) bool { return cluster.FlagValue(p.Args, "--node-id") == info.LeaderID }
		leader := b.Metas[slices.IndexFunc(b.Metas, isLeader)]
		followers := slices.DeleteFunc(slices.Clone(b.Metas), isLeader)
		for _, p := range followers {
			p.Computer.Disk.Writes.Set(machinetest.Hangs)
		}
		var requests sync.WaitGroup
		for i := range namespaces {
			requests.Go(func() {
				ctx, cancel := context.WithTimeout(b.T.Context(), 3*time.Second)
				defer cancel()
				in := adminapi.CreateNamespace{Name: fmt.Sprint("uncommitted", i), Group: 2, Token: &adminapi.CreateToken{Secret: secret(i)}}
				if _, err := leader.Admin().CreateNamespace(ctx, in); err == nil {
					b.T.Error("the namespace was committed")
				}
			})
		}
		requests.Wait()
		b.Cut()
		leader.Kill()
		for _, p := range followers {
			p.Kill()
			p.Computer.Disk.Writes.Set(machinetest.Works)
			p.Start()
		}
		b.awaitOutput(followers[0], "ns list", "tenant2")
		for i := range namespaces {
			token := followers[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: fmt.Sprint("committed", i), Group: 2})
			b.await(old, token, "OK", "SET", "k", "private")
		}
		b.East.Kill()
		b.run(west, promoteCommand, 5, "group 2 has no usable data")
		b.Heal()
		old.Start()
		b.awaitOutput(west, "node show data-2", "waiting for its group's data")
		b.forcePrimary(2, old)
		b.await(old, b.tokens[1], "first", "GETSET", "k", "first")
		for i := range namespaces {
			if got := fmt.Sprint(old.Do(b.T.Context(), secret(i), "GET", "k")); strings.Contains(got, "private") {
				b.T.Errorf("namespace uncommitted%d has the key of another tenant", i)
			}
		}
		b.run(west, promoteCommand, 5, "is dropped, because its creation", "node data-2, in another region")
	})
}
