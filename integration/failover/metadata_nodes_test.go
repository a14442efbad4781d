package failover

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestThreeMetadataNodes kills each metadata node in turn while namespaces are created. No acknowledged change is lost,
// and clients of the data node notice nothing.
func TestThreeMetadataNodes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 0)
		voters := g.Meta.JoinVoters(3)
		d := g.Join()
		token := g.CreateNamespace("acme")

		made := []string{"__namespace", "acme"}
		for i, victim := range voters {
			victim.Kill()
			d.RequireReplies(token, fmt.Sprint("SET k ", i), "OK")
			other := voters[(i+1)%len(voters)]
			name := fmt.Sprintf("made-%d", i)
			other.RetryUntil("changing metadata without one node", func(ctx context.Context) error {
				_, err := other.Admin().CreateNamespace(ctx, adminapi.CreateNamespace{Name: name}, adminapi.WithIdempotencyKey("a-creation-of-"+name), adminapi.WaitApplied(time.Second))
				return err
			})
			made = append(made, name)
			victim.Restart()
		}
		for i, p := range voters {
			list, err := p.Admin().Namespaces(t.Context())
			var names []string
			for _, n := range list {
				names = append(names, n.Name)
			}
			if err != nil || !slices.Equal(names, made) {
				t.Errorf("metadata node %d lists %v, %v; want %v", i, names, err, made)
			}
		}
		for _, p := range voters {
			p.Stop()
		}
		d.RequireReplies(token, "GET k", "2", "SET k alone", "OK")
	})
}
