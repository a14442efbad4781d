package faults

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// The client's connection goes to the primary of the first group, and its namespace is in the second.
func TestPrimaryCutOffFromOtherGroups(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for name, manner := range map[string]machinetest.Manner{"fails": machinetest.Fails, "hangs": machinetest.Hangs} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				first := cluster.StartGroup(t, 1)
				second := first.Meta.AddGroup(t, groupSize, nil)
				victim := second.Nodes[second.AwaitInSync()]
				token := second.CreateNamespace("orders")
				write := func() error {
					_, err := first.Nodes[0].Do(t.Context(), token, "SET", "key", 1)
					return err
				}
				cluster.Must(t, write())
				first.Nodes[0].LinkTo(victim).Set(manner)
				defer inBackground(func(context.Context) {
					if err := workload.Within(writeBound, write); err != nil {
						t.Errorf("writes don't resume: %v", err)
					}
				})()
				cluster.Must(t, workload.Within(honestyBound, func() error {
					if status, _, _ := first.Meta.CLI("status"); !strings.Contains(status, "node_unreachable") {
						return fmt.Errorf("status lacks node_unreachable:\n%s", status)
					}
					return nil
				}))
			})
		})
	}
}
