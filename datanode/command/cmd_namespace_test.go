package command_test

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A pinned connection reads and imports one shard, and can't put another shard's keys there. Here it has a and d, but not b.
func TestPinnedConnection(t *testing.T) {
	const needsPin, foreign = "-ERR the namespace has several shards", "-IMPORTAT 0 CROSSSLOT"
	b, pin := commandtest.New(t), fmt.Sprint("NAMESPACE PIN ", commandtest.FirstShardID+1)
	exectest.ExpectOnNewSession(t, b, exectest.Line("NAMESPACE SHARDS", "*1\r\n*3\r\n"), exectest.Line(pin, "-ERR the namespace has no active shard"))
	b.InstallShards(t, nil, 1, 1)
	exectest.ExpectOnNewSession(t, b,
		exectest.Line("NAMESPACE SHARDS", fmt.Sprintf("*2\r\n*3\r\n:%d\r\n:0\r\n:8191\r\n", commandtest.FirstShardID)),
		exectest.Line("SYNC", needsPin), exectest.Line("PSYNC ? -1", needsPin), exectest.Line("IMPORT STATE", needsPin),
		exectest.Line("NAMESPACE PIN 1", "-ERR"), exectest.Line("NAMESPACE PIN x", "-ERR"),
		exectest.Line("WATCH b", "+OK"), exectest.Line(pin, "-ERR a connection with"), exectest.Line("UNWATCH", "+OK"),
		exectest.Line("SET b 1", "+OK"), exectest.Line(pin, "+OK"), exectest.Line("DBSIZE", ":0"), exectest.Line("GET b", "-CROSSSLOT"),
		exectest.Line("SUBSCRIBE c", "-ERR SUBSCRIBE is not allowed"), exectest.Line("FLUSHALL", "-ERR FLUSHALL is not allowed"), exectest.Line("MULTI", "-ERR MULTI is not allowed"),
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "+OK"},
		exectest.Line("IMPORT LOAD i 0 1 REDIS NEW 0 b 0", exectest.RDBString("x"), foreign),
		exectest.Line("IMPORT APPLY i 0 1 LENIENT 0 3 SET b x", foreign),
		exectest.Line("IMPORT APPLY i 0 1 STRICT 0 4 EVAL redis.call('set','b','x') 1 a", foreign),
		exectest.Line("IMPORT APPLY i 0 1 STRICT 0 3 SET a x 0 3 COPY a d", ":2"), exectest.Line("DBSIZE", ":2"),
		exectest.Line("IMPORT APPLY i 1 2 LENIENT 0 1 UNFLUSH", "-IMPORTAT 0 ERR UNFLUSH is not allowed"),
		exectest.Line("IMPORT APPLY i 1 2 STRICT 0 3 SWAPDB 0 1", ":1"),
		exectest.Line("IMPORT END i", "+OK"),
		[]string{"IMPORT", "BEGIN", "i", "", "0", "+OK"},
		exectest.Line("IMPORT APPLY i 0 1 STRICT 0 3 SWAPDB 0 1", "-IMPORTAT 0 ERR SWAPDB is not allowed"),
		exectest.Line("IMPORT APPLY i 0 1 STRICT 0 3 FUNCTION DELETE lib", "-IMPORTAT 0 ERR FUNCTION DELETE is not allowed"),
		exectest.Line("IMPORT APPLY i 0 1 STRICT 0 3 EVAL redis.call('flushall') 0", "-IMPORTAT 0 ERR EVAL is not allowed"),
		exectest.Line("IMPORT APPLY i 0 1 STRICT 0 3 SET a y", ":1"), exectest.Line("IMPORT END i", "+OK"),
		exectest.Line("RESET", "+RESET"), exectest.Line("AUTH", commandtest.AWriteSecret, "+OK"), exectest.Line("GET b", "$1\r\n1"),
		exectest.Line(pin, "+OK"), exectest.Line("AUTH", commandtest.BWriteSecret, "+OK"), exectest.Line("DBSIZE", ":0"), exectest.Line(pin, "-ERR"),
	)
	b.InstallShards(t, func(n *atollpb.Namespace) { n.Reshard = &atollpb.Reshard{State: placement.Running} }, 1, 1)
	exectest.ExpectOnNewSession(t, b, exectest.Line(pin, "+OK"), []string{"IMPORT", "BEGIN", "i", "", "0", "-ERR the namespace is being resharded"})
}
