package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
)

// If a transaction writes a large value and then removes some of its rows, it must not spill rows that its own log entry would remove.
func TestRemovedAgainInOneTransaction(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	value := strings.Repeat("v", 2<<10)
	for i := range 300 {
		b.Do(t, s, "XADD", "s", fmt.Sprint("1-", i+1), "f", value)
	}
	b.Do(t, s, "MULTI")
	for _, line := range []string{"RENAME s t", "XTRIM t MAXLEN 0", "XSETID t 0-1", "XADD t 1-5 f v", "SET large " + strings.Repeat("w", 3<<20), "APPEND large x", "COPY large copy", "SETRANGE large 5 yy"} {
		b.Do(t, s, strings.Fields(line)...)
	}
	const want = "*8\r\n+OK\r\n:300\r\n+OK\r\n$3\r\n1-5\r\n+OK\r\n:3145729\r\n:1\r\n:3145729\r\n"
	if got := b.Do(t, s, "EXEC"); got != want {
		t.Fatalf("got %.200q, want %q", got, want)
	}
	exectest.Expect(t, b, s, "XLEN t", ":1", "XRANGE t - +", "*1\r\n", "GETRANGE large 3 8", "$6\r\nwwyyww", "GETRANGE copy -2 -1", "$2\r\nwx", "STRLEN large", ":3145729")
	if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}

// A large value that is written and renamed in one transaction is logged only once.
func TestMovedInOneTransaction(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const size = 3 << 20
	before := b.Node.Data.Log().State().EndOffset
	b.Do(t, s, "MULTI")
	b.Do(t, s, "SET", "tmp", strings.Repeat("w", size))
	b.Do(t, s, "RENAME", "tmp", "k")
	b.Do(t, s, "EXEC")
	exectest.Expect(t, b, s, "STRLEN k", fmt.Sprint(":", size), "EXISTS tmp", ":0")
	if n := b.Node.Data.Log().State().EndOffset - before; n > size+size/4 {
		t.Errorf("%d bytes went into the log", n)
	}
	if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}
