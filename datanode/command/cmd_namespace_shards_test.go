package command_test

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A pinned connection reads and imports one shard, and can't put another shard's keys there. Here it has a and d, but not b.
func TestPinnedConnection(t *testing.T) {
	const needsPin, foreign = "-ERR the namespace has several shards", "-IMPORTAT 0 CROSSSLOT"
	b, pin := commandtest.New(t), fmt.Sprint("NAMESPACE PIN ", commandtest.FirstShardID+1)
	importing(t, b, line("NAMESPACE SHARDS", "*1\r\n*3\r\n"), line(pin, "-ERR the namespace has no active shard"))
	b.InstallShards(t, nil, 1, 1)
	importing(t, b,
		line("NAMESPACE SHARDS", fmt.Sprintf("*2\r\n*3\r\n:%d\r\n:0\r\n:8191\r\n", commandtest.FirstShardID)),
		line("SYNC", needsPin), line("PSYNC ? -1", needsPin), line("IMPORT STATE", needsPin),
		line("NAMESPACE PIN 1", "-ERR"), line("NAMESPACE PIN x", "-ERR"),
		line("WATCH b", "+OK"), line(pin, "-ERR a connection with"), line("UNWATCH", "+OK"),
		line("SET b 1", "+OK"), line(pin, "+OK"), line("DBSIZE", ":0"), line("GET b", "-CROSSSLOT"),
		line("SUBSCRIBE c", "-ERR SUBSCRIBE is not allowed"), line("FLUSHALL", "-ERR FLUSHALL is not allowed"), line("MULTI", "-ERR MULTI is not allowed"),
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "+OK"},
		line("IMPORT LOAD i 0 1 REDIS NEW 0 b 0", form0("x"), foreign),
		line("IMPORT APPLY i 0 1 LENIENT 0 3 SET b x", foreign),
		line("IMPORT APPLY i 0 1 STRICT 0 4 EVAL redis.call('set','b','x') 1 a", foreign),
		line("IMPORT APPLY i 0 1 STRICT 0 3 SET a x 0 3 COPY a d", ":2"), line("DBSIZE", ":2"),
		line("IMPORT APPLY i 1 2 LENIENT 0 1 UNFLUSH", "-IMPORTAT 0 ERR UNFLUSH is not allowed"),
		line("IMPORT APPLY i 1 2 STRICT 0 3 SWAPDB 0 1", ":1"),
		line("IMPORT END i", "+OK"),
		[]string{"IMPORT", "BEGIN", "i", "", "0", "+OK"},
		line("IMPORT APPLY i 0 1 STRICT 0 3 SWAPDB 0 1", "-IMPORTAT 0 ERR SWAPDB is not allowed"),
		line("IMPORT APPLY i 0 1 STRICT 0 3 FUNCTION DELETE lib", "-IMPORTAT 0 ERR FUNCTION DELETE is not allowed"),
		line("IMPORT APPLY i 0 1 STRICT 0 3 EVAL redis.call('flushall') 0", "-IMPORTAT 0 ERR EVAL is not allowed"),
		line("IMPORT APPLY i 0 1 STRICT 0 3 SET a y", ":1"), line("IMPORT END i", "+OK"),
		line("RESET", "+RESET"), line("AUTH", commandtest.AWriteSecret, "+OK"), line("GET b", "$1\r\n1"),
		line(pin, "+OK"), line("AUTH", commandtest.BWriteSecret, "+OK"), line("DBSIZE", ":0"), line(pin, "-ERR"),
	)
	b.InstallShards(t, func(n *atollpb.Namespace) { n.Reshard = &atollpb.Reshard{State: placement.Running} }, 1, 1)
	importing(t, b, line(pin, "+OK"), []string{"IMPORT", "BEGIN", "i", "", "0", "-ERR the namespace is being resharded"})
}
