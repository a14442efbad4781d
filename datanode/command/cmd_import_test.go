package command_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// importing sends commands on a new session. The last element of each line is the expected prefix of the reply. An empty string is sent as
// an empty argument.
func importing(t *testing.T, b *commandtest.Bench, lines ...[]string) {
	t.Helper()
	s := b.Session(t, commandtest.AWriteSecret)
	for _, l := range lines {
		n := len(l) - 1
		if got := b.Do(t, s, l[:n]...); !strings.HasPrefix(got, l[n]) {
			t.Errorf("%q answered %q, want %q", l[:n], got, l[n])
		}
	}
}

func line(s string, more ...string) []string { return append(strings.Fields(s), more...) }

// form0 encodes a short string as an RDB value of type 0.
func form0(s string) string { return "\x00" + string(rune(len(s))) + s }

// TestImportOnce: a batch is applied only if the import is at the batch's start position, and it is applied atomically.
func TestImportOnce(t *testing.T) {
	b := commandtest.New(t)
	importing(t, b,
		line("IMPORT STATE", "*0"),
		[]string{"IMPORT", "LOAD", "i", "", "1", "REDIS", "NEW", "0", "a", "0", form0("x"), "-IMPORTPOS"},
		[]string{"IMPORT", "BEGIN", "i", "", "0", "+OK"},
		[]string{"IMPORT", "BEGIN", "i", "", "0", "-IMPORTPOS"},
		[]string{"IMPORT", "LOAD", "i", "0", "1", "REDIS", "NEW", "0", "a", "0", form0("1"), "3", "b", "0", form0("y"), ":2"},
		[]string{"IMPORT", "LOAD", "i", "0", "1", "REDIS", "NEW", "0", "a", "0", form0("1"), "-IMPORTPOS"},
		[]string{"IMPORT", "LOAD", "i", "1", "2", "REDIS", "NEW", "0", "c", "0", form0("x"), "0", "a", "0", form0("x"), "-IMPORTAT 1 BUSYKEY"},
		[]string{"IMPORT", "LOAD", "i", "1", "2", "REDIS", "NEW", "0", "c", "0", "\x07x", "-IMPORTAT 0 ERR Bad data format"},
		line("EXISTS c", ":0"),
		line("IMPORT APPLY i 1 2 STRICT 0 2 INCR a 3 3 APPEND b z", ":2"),
		line("IMPORT APPLY i 1 2 STRICT 0 2 INCR a", "-IMPORTPOS"),
		line("IMPORT APPLY i 2 3 STRICT 0 2 INCR a 0 2 NOSUCH a", "-IMPORTAT 1 ERR unknown command 'NOSUCH'"),
		line("IMPORT APPLY i 2 3 STRICT 0 2 INCR a 3 2 INCR b", "-IMPORTAT 1 ERR value is not an integer"),
		line("IMPORT APPLY i 2 3 STRICT 0 2 IMPORT STATE", "-IMPORTAT 0 ERR"),
		line("IMPORT APPLY i 2 3 STRICT 0 2 GET a", "-IMPORTAT 0 ERR"),
		line("IMPORT APPLY i 2 3 STRICT 0 9 GET a", "-IMPORTAT 0 ERR the values or commands"),
		line("GET a", "$1\r\n2"),
		line("IMPORT APPLY i 2 3 LENIENT 0 2 INCR a 3 2 INCR b", ":2"),
		line("IMPORT APPLY i 3 4 STRICT", ":0"),
		line("IMPORT STATE", "*1\r\n*3\r\n$1\r\ni\r\n$1\r\n4\r\n:0"),
		line("GET a", "$1\r\n3"),
		line("IMPORT END i 5", "-IMPORTPOS"),
		line("IMPORT END i 4 5", "-ERR syntax"),
		line("IMPORT END i 4", "+OK"),
		line("IMPORT END i", "-IMPORTPOS"),
	)
}

// TestImportHolds: while an import holds the namespace, clients can only read. Expired keys aren't deleted, because the source may still
// extend their TTL.
func TestImportHolds(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	b := commandtest.NewClocked(t, func() time.Time { return now })
	past, later := fmt.Sprint(now.UnixMilli()-1), fmt.Sprint(now.UnixMilli()+1e6)
	importing(t, b,
		line("SET there before", "+OK"),
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "-BUSYKEY the namespace has 1 keys"},
		[]string{"IMPORT", "BEGIN", "i", "", "0", "BESIDE", "-IMPORTBUSY"},
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "REPLACE", "+OK"},
		[]string{"IMPORT", "BEGIN", "other", "", "0", "HOLD", "-IMPORTBUSY"},
		[]string{"IMPORT", "BEGIN", "j", "", "0", "BESIDE", "+OK"},
		line("EXISTS there", ":0"),
		[]string{"IMPORT", "LOAD", "i", "0", "1", "REDIS", "NEW", "0", "old", past, form0("x"), "0", "gone", past, form0("x"), ":2"},
		line("SET mine x", "-NSREADONLY"),
		line("EVAL return(redis.call('set','a','b')) 0", "-NSREADONLY"),
		line("BLPOP l 0", "-NSREADONLY"),
		line("GET old", "$-1"),
		line("IMPORT APPLY i 1 2 STRICT 0 3 PEXPIREAT old", later, ":1"),
		line("IMPORT APPLY i 2 3 STRICT 0 3 PFADD h a 0 2 PFCOUNT h 0 4 RPUSH l a b", ":3"),
		line("PFCOUNT h", ":1"),
		line("GET old", "$1\r\nx"),
	)
	tx := new(store.Tx)
	b.Node.Data.Sweep(t.Context(), tx)
	if n := b.Node.Data.Usage(commandtest.AID).Keys; n != 4 {
		t.Errorf("%d keys are left of 4", n)
	}
	importing(t, b,
		line("IMPORT END i", "+OK"),
		line("SET mine x", "-NSREADONLY"),
		line("IMPORT END j", "+OK"),
		line("SET mine x", "+OK"),
	)
	b.Node.Data.Sweep(t.Context(), tx)
	if n := b.Node.Data.Usage(commandtest.AID).Keys; n != 4 {
		t.Errorf("%d keys are left of old, h, l and mine", n)
	}
}

// TestImportReplaces: UNFLUSH can restore the data that an import has replaced. The partial data of an interrupted import isn't retained.
func TestImportReplaces(t *testing.T) {
	b := commandtest.New(t)
	importing(t, b,
		line("SET mine x", "+OK"),
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "REPLACE", "+OK"},
		[]string{"IMPORT", "LOAD", "i", "0", "1", "REDIS", "NEW", "0", "half", "0", form0("x"), ":1"},
		[]string{"IMPORT", "BEGIN", "i", "1", "0", "HOLD", "REPLACE", "+OK"},
		line("IMPORT END i", "+OK"),
	)
	b.Node.Data.Sweep(t.Context(), new(store.Tx))
	importing(t, b,
		line("UNFLUSH LIST", "*1\r\n"),
		line("UNFLUSH", "*4"),
		line("GET mine", "$1\r\nx"),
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
	importing(t, b,
		[]string{"IMPORT", "BEGIN", "one more", "", "0", "-ERR the namespace has the maximum number of unfinished imports"},
		[]string{"IMPORT", "BEGIN", "7", "0", "1", "+OK"},
		[]string{"IMPORT", "END", "8", "+OK"},
		[]string{"IMPORT", "BEGIN", "one more", "", "0", "+OK"},
	)
}
