package ctl

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// addShardFlag defines --shard.
func addShardFlag(flags *pflag.FlagSet, id *uint64) {
	flags.Uint64Var(id, "shard", 0, "id of the shard, as ns show lists it; required if the namespace has several")
}

// shardName names a shard in one word of a table. shard is 0 for a namespace's only shard. No namespace has a slash in its name.
func shardName(namespace string, shard uint64) string {
	if shard == 0 {
		return namespace
	}
	return fmt.Sprintf("%s/%d", namespace, shard)
}

// describeShards adds a row for each shard of a namespace that has several.
func describeShards(t *cli.Table, n *adminapi.Namespace) {
	for _, s := range n.Shards {
		value := cli.CellOf(fmt.Sprintf("slots %d-%d", s.FirstSlot, s.LastSlot))
		if s.Group != 0 { // The API shows no groups to a tenant's token.
			value = cli.JoinCells(value, fmt.Sprintf(", group %d", s.Group))
		}
		if u := s.Usage; u != nil {
			value = cli.JoinCells(value, ", keys ", amount("keys", u.Keys), ", size ", amount("bytes", u.Bytes), fmt.Sprintf(", %d commands/s", u.CommandsPerSecond))
		} else {
			value = cli.JoinCells(value, ", no usage reported")
		}
		if m := s.Move; m != nil && m.To != 0 && (!m.Ended() || m.State == adminapi.MoveFailed) {
			value = cli.JoinCells(value, fmt.Sprintf(", move to group %d: %s", m.To, m.State))
		}
		t.Add(fmt.Sprint("shard ", s.ID), value)
	}
}
