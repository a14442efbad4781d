package operations

import (
	"context"
	"fmt"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestNodeReportsMemoryBudget(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p := cluster.StartServer(t, "--memory", "512MiB")
		id := p.AwaitNodeID(p)
		var budget uint64
		p.RetryUntil("reporting its load", func(ctx context.Context) error {
			node, err := p.Admin().Node(ctx, id)
			if err != nil {
				return err
			}
			if node.Report == nil || node.Report.Load == nil {
				return fmt.Errorf("the report is %+v", node.Report)
			}
			budget = node.Report.Load.MemoryBudgetBytes
			return nil
		})
		if budget != 512<<20 {
			t.Errorf("the node reports a budget of %d bytes", budget)
		}
	})
}
