package command_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestImportOnce: a batch is applied only if the import is at the batch's start position, and it is applied atomically.
func TestImportOnce(t *testing.T) {
	b := commandtest.New(t)
	exectest.ExpectOnNewSession(t, b,
		exectest.Line("IMPORT STATE", "*0"),
		[]string{"IMPORT", "LOAD", "i", "", "1", "REDIS", "NEW", "0", "a", "0", exectest.RDBString("x"), "-IMPORTPOS"},
		[]string{"IMPORT", "BEGIN", "i", "", "0", "+OK"},
		[]string{"IMPORT", "BEGIN", "i", "", "0", "-IMPORTPOS"},
		[]string{"IMPORT", "LOAD", "i", "0", "1", "REDIS", "NEW", "0", "a", "0", exectest.RDBString("1"), "3", "b", "0", exectest.RDBString("y"), ":2"},
		[]string{"IMPORT", "LOAD", "i", "0", "1", "REDIS", "NEW", "0", "a", "0", exectest.RDBString("1"), "-IMPORTPOS"},
		[]string{"IMPORT", "LOAD", "i", "1", "2", "REDIS", "NEW", "0", "c", "0", exectest.RDBString("x"), "0", "a", "0", exectest.RDBString("x"), "-IMPORTAT 1 BUSYKEY"},
		[]string{"IMPORT", "LOAD", "i", "1", "2", "REDIS", "NEW", "0", "c", "0", "\x07x", "-IMPORTAT 0 ERR Bad data format"},
		exectest.Line("EXISTS c", ":0"),
		exectest.Line("IMPORT APPLY i 1 2 STRICT 0 2 INCR a 3 3 APPEND b z", ":2"),
		exectest.Line("IMPORT APPLY i 1 2 STRICT 0 2 INCR a", "-IMPORTPOS"),
		exectest.Line("IMPORT APPLY i 2 3 STRICT 0 2 INCR a 0 2 NOSUCH a", "-IMPORTAT 1 ERR unknown command 'NOSUCH'"),
		exectest.Line("IMPORT APPLY i 2 3 STRICT 0 2 INCR a 3 2 INCR b", "-IMPORTAT 1 ERR value is not an integer"),
		exectest.Line("IMPORT APPLY i 2 3 STRICT 0 2 IMPORT STATE", "-IMPORTAT 0 ERR"),
		exectest.Line("IMPORT APPLY i 2 3 STRICT 0 2 GET a", "-IMPORTAT 0 ERR"),
		exectest.Line("IMPORT APPLY i 2 3 STRICT 0 9 GET a", "-IMPORTAT 0 ERR the values or commands"),
		exectest.Line("GET a", "$1\r\n2"),
		exectest.Line("IMPORT APPLY i 2 3 LENIENT 0 2 INCR a 3 2 INCR b", ":2"),
		exectest.Line("IMPORT APPLY i 3 4 STRICT", ":0"),
		exectest.Line("IMPORT STATE", "*1\r\n*3\r\n$1\r\ni\r\n$1\r\n4\r\n:0"),
		exectest.Line("GET a", "$1\r\n3"),
		exectest.Line("IMPORT END i 5", "-IMPORTPOS"),
		exectest.Line("IMPORT END i 4 5", "-ERR syntax"),
		exectest.Line("IMPORT END i 4", "+OK"),
		exectest.Line("IMPORT END i", "-IMPORTPOS"),
	)
}

// TestImportHolds: while an import holds the namespace, clients can only read. Expired keys aren't deleted, because the source may still
// extend their TTL.
func TestImportHolds(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	b := commandtest.NewClocked(t, func() time.Time { return now })
	past, later := fmt.Sprint(now.UnixMilli()-1), fmt.Sprint(now.UnixMilli()+1e6)
	exectest.ExpectOnNewSession(t, b,
		exectest.Line("SET there before", "+OK"),
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "-BUSYKEY the namespace has 1 keys"},
		[]string{"IMPORT", "BEGIN", "i", "", "0", "BESIDE", "-IMPORTBUSY"},
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "REPLACE", "+OK"},
		[]string{"IMPORT", "BEGIN", "other", "", "0", "HOLD", "-IMPORTBUSY"},
		[]string{"IMPORT", "BEGIN", "j", "", "0", "BESIDE", "+OK"},
		exectest.Line("EXISTS there", ":0"),
		[]string{"IMPORT", "LOAD", "i", "0", "1", "REDIS", "NEW", "0", "old", past, exectest.RDBString("x"), "0", "gone", past, exectest.RDBString("x"), ":2"},
		exectest.Line("SET mine x", "-NSREADONLY"),
		exectest.Line("EVAL return(redis.call('set','a','b')) 0", "-NSREADONLY"),
		exectest.Line("BLPOP l 0", "-NSREADONLY"),
		exectest.Line("GET old", "$-1"),
		exectest.Line("IMPORT APPLY i 1 2 STRICT 0 3 PEXPIREAT old", later, ":1"),
		exectest.Line("IMPORT APPLY i 2 3 STRICT 0 3 PFADD h a 0 2 PFCOUNT h 0 4 RPUSH l a b", ":3"),
		exectest.Line("PFCOUNT h", ":1"),
		exectest.Line("GET old", "$1\r\nx"),
	)
	tx := new(store.Tx)
	b.Node.Data.Sweep(t.Context(), tx)
	if n := b.Node.Data.Usage(commandtest.AID).Keys; n != 4 {
		t.Errorf("%d keys are left of 4", n)
	}
	exectest.ExpectOnNewSession(t, b,
		exectest.Line("IMPORT END i", "+OK"),
		exectest.Line("SET mine x", "-NSREADONLY"),
		exectest.Line("IMPORT END j", "+OK"),
		exectest.Line("SET mine x", "+OK"),
	)
	b.Node.Data.Sweep(t.Context(), tx)
	if n := b.Node.Data.Usage(commandtest.AID).Keys; n != 4 {
		t.Errorf("%d keys are left of old, h, l and mine", n)
	}
}

// TestImportReplaces: UNFLUSH can restore the data that an import has replaced. The partial data of an interrupted import isn't retained.
func TestImportReplaces(t *testing.T) {
	b := commandtest.New(t)
	exectest.ExpectOnNewSession(t, b,
		exectest.Line("SET mine x", "+OK"),
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "REPLACE", "+OK"},
		[]string{"IMPORT", "LOAD", "i", "0", "1", "REDIS", "NEW", "0", "half", "0", exectest.RDBString("x"), ":1"},
		[]string{"IMPORT", "BEGIN", "i", "1", "0", "HOLD", "REPLACE", "+OK"},
		exectest.Line("IMPORT END i", "+OK"),
	)
	b.Node.Data.Sweep(t.Context(), new(store.Tx))
	exectest.ExpectOnNewSession(t, b,
		exectest.Line("UNFLUSH LIST", "*1\r\n"),
		exectest.Line("UNFLUSH", "*4"),
		exectest.Line("GET mine", "$1\r\nx"),
	)
}

// TestImportsBounded: nodes hold import positions in memory, so the number of imports is limited.
func TestImportsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for i := range 1024 {
		if got := b.Do(t, s, "IMPORT", "BEGIN", fmt.Sprint(i), "", "0"); got != "+OK\r\n" {
			t.Fatalf("import %d answers %q", i, got)
		}
	}
	exectest.ExpectOnNewSession(t, b,
		[]string{"IMPORT", "BEGIN", "one more", "", "0", "-ERR the namespace has the maximum number of unfinished imports"},
		[]string{"IMPORT", "BEGIN", "7", "0", "1", "+OK"},
		[]string{"IMPORT", "END", "8", "+OK"},
		[]string{"IMPORT", "BEGIN", "one more", "", "0", "+OK"},
	)
}
