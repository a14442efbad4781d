package command_test

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// TestAppendFsyncFollowsDurability: people who come from Redis check this setting to see whether writes are fsynced.
func TestAppendFsyncFollowsDurability(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for durability, want := range map[atollpb.Durability]string{
		atollpb.Durability_DURABILITY_ASYNC:      "everysec",
		atollpb.Durability_DURABILITY_LOCAL:      "always",
		atollpb.Durability_DURABILITY_REPLICATED: "everysec",
		atollpb.Durability_DURABILITY_DURABLE:    "always",
	} {
		exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = durability })
		exectest.Expect(t, b, s, "CONFIG GET appendfsync", fmt.Sprintf("*2\r\n$11\r\nappendfsync\r\n$%d\r\n%s", len(want), want))
	}
}
