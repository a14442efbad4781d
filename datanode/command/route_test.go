package command_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestRoutingChangesNothing(t *testing.T) {
	sizetest.MediumOrLong(t)
	for name, tt := range map[string]struct {
		groups           []uint32 // The owners of the shards.
		cluster, replica bool
	}{
		"replica":                       {replica: true},
		"shards":                        {groups: []uint32{1, 1, 1, 2}},
		"shards on a replica":           {groups: []uint32{1, 1, 1, 2}, replica: true},
		"another group":                 {groups: []uint32{2, 2}},
		"cluster mode":                  {groups: []uint32{1, 1, 1, 2}, cluster: true},
		"cluster mode on a replica":     {groups: []uint32{1, 1, 1, 2}, cluster: true, replica: true},
		"cluster mode in another group": {groups: []uint32{2, 2}, cluster: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.NewWith(t, command.All(), command.Limits{ForwardWrites: true})
			b.Executor.SetOpenRoute(func(context.Context, *tenant.View, string, *atollpb.HandoffSession) (*multiplex.Stream, error) {
				return nil, errors.New("connection refused")
			})
			if tt.groups != nil {
				b.InstallShards(t, func(a *atollpb.Namespace) { a.ClusterMode = tt.cluster }, tt.groups...)
			}
			b.Node.SetReplica(tt.replica)
			s := b.Session(t, commandtest.AWriteSecret)
			for _, line := range []string{"PING", "MULTI", "SET c 1"} {
				b.Do(t, s, strings.Fields(line)...)
				elsewhere := 0
				for _, key := range []string{"a", "b", "c"} {
					elsewhere += b.Executor.RouteEveryCommand(t, s, key)
				}
				if elsewhere == 0 && line != "MULTI" {
					t.Errorf("after %s, every command runs here", line)
				}
			}
		})
	}
}
