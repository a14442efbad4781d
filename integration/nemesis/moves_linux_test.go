package nemesis

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestMoves is TestNemesis with two groups. While the faults strike the first group, half of its namespaces move to the second, and the
// others split. Package faults aims at the single steps.
func TestMoves(t *testing.T) {
	if !apart(t) {
		return
	}
	c := newCluster(t, 2)
	rng := seeded(t)
	c.rounds(func(number int, tenants []*workload.Tenant) (lostPages bool) {
		var moving sync.WaitGroup
		defer moving.Wait()
		for i, tenant := range tenants {
			moving.Go(func() {
				time.Sleep(time.Duration(i) * time.Second) // The faults begin within three seconds.
				c.relocate(tenant.Name, (number+i)%2 == 0)
			})
		}
		defer c.heal()
		return c.trouble(number, rng)
	})
}

// relocate requests a move or a split until the second group has the namespace or a shard of it. A fault may make a request fail.
func (c *cluster) relocate(name string, split bool) {
	err := c.admins.Retry(readyWait, func(ctx context.Context, a *adminapi.Client) error {
		n, err := a.Namespace(ctx, name)
		if err != nil || slices.Contains(n.Groups(), 2) {
			return err
		}
		if split {
			_, err = a.ReshardNamespace(ctx, name, adminapi.ReshardNamespace{Shards: 2, Groups: []uint32{2}, Confirm: true})
		} else {
			_, err = a.MoveNamespace(ctx, name, adminapi.MoveNamespace{To: 2})
		}
		return fmt.Errorf("%s is still in the first group; the last request ended with %v", name, err)
	})
	if err != nil {
		c.t.Error(err)
	}
}
