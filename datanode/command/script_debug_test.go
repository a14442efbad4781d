package command_test

import (
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

// TestNoDebugger checks that scripts are refused after SCRIPT DEBUG. redis-cli --ldb shows the second reply to EVAL.
func TestNoDebugger(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const refusal = "-ERR Atoll has no script debugger"
	exectest.Expect(t, b, s,
		"SCRIPT DEBUG YES", "+OK",
		"EVAL return(redis.call('SET','k','v')) 0", "*1\r\n+<endsession>\r\n"+refusal,
		"EXISTS k", ":0",
		"EVAL return(1) 0", ":1",
		"SCRIPT DEBUG SYNC", "+OK",
		"EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0", refusal,
		"SCRIPT DEBUG YES", "+OK",
		"SCRIPT DEBUG NO", "+OK",
		"EVAL return(1) 0", ":1",
		"SCRIPT DEBUG YES", "+OK",
		"RESET", "+RESET",
		"AUTH "+commandtest.AWriteSecret, "+OK",
		"EVAL return(1) 0", ":1",
		"SCRIPT DEBUG YES", "+OK",
		"MULTI", "+OK",
		"EVAL return(redis.call('SET','k','v')) 0", "+QUEUED",
		"EXEC", "*1\r\n"+refusal,
		"EXISTS k", ":0",
		"SCRIPT DEBUG MAYBE", "-ERR Use SCRIPT DEBUG YES/SYNC/NO",
	)
}
