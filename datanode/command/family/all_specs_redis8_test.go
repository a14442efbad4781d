package family_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The keyspace events, and their order, match Redis 8.
func TestEventsOfRedis8(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "EA")
	l, s := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	for _, step := range [][2]string{
		{"HSETEX h FIELDS 3 a 1 b 2 c 3", "hset h"},
		{"HSETEX h FNX FIELDS 1 a 1", ""},
		{"HSETEX h EX 1000 FIELDS 1 a 1", "hset h, hexpire h"},
		{"HSETEX h KEEPTTL FIELDS 1 a 2", "hset h"},
		{"HSETEX h PXAT 1 FIELDS 1 c 1", "hset h, hdel h"},
		{"HGETEX h FIELDS 1 a", ""},
		{"HGETEX h PERSIST FIELDS 1 b", ""},
		{"HGETEX h PERSIST FIELDS 2 a b", "hpersist h"},
		{"HGETEX h EX 1000 FIELDS 1 x", ""},
		{"HGETEX h EX 1000 FIELDS 1 a", "hexpire h"},
		{"HGETEX h EX 0 FIELDS 1 a", "hdel h"},
		{"HGETDEL h FIELDS 1 x", ""},
		{"HGETDEL h FIELDS 1 b", "hdel h, del h"},
		{"HSETEX h PXAT 1 FIELDS 1 a 1", "hset h, hdel h, del h"},
		{"MSETEX 2 a 1 b 2 EX 1000", "expire a, set a, expire b, set b"},
		{"MSETEX 1 a 1 KEEPTTL", "set a"},
		{"MSETEX 1 a 1 NX", ""},
	} {
		b.Do(t, s, strings.Fields(step[0])...)
		if got := strings.Join(exectest.EventsOf(l), ", "); got != step[1] {
			t.Errorf("%s: the events are %q, want %q", step[0], got, step[1])
		}
	}
}

func TestLimitsOfRedis8(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	long := strings.Repeat("x", datatype.NameMax+1)
	exectest.Expect(t, b, s, "HSETEX h EX 1000 FIELDS 2 a 1 "+long+" 1", "-ERR a name is too long", "MSETEX 2 a 1 "+long+" 1", "-ERR a name is too long",
		"HSETEX h EX 1000 FIELDS 1 a "+long, ":1", "MSETEX 1 a "+long, ":1", "HSETEX h FIELDS 2 a 1 b 2", ":1", "HGETEX h EX 1000 FIELDS 1 a", "*1")
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(3)})
	exectest.Expect(t, b, s, "MSETEX 2 b 1 c 1", "-LIMIT keys", "MSETEX 2 a 1 b 1 EX 1000", ":1", "HSETEX other FIELDS 1 a 1", "-LIMIT keys")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1)})
	exectest.Expect(t, b, s, "HSETEX h FIELDS 1 c 1", "-LIMIT bytes", "MSETEX 1 a 1", "-LIMIT bytes", "HGETEX h EX 1000 FIELDS 1 b", "-LIMIT bytes", "HGETEX h FIELDS 1 b EX 1000", "-LIMIT bytes",
		"HGETEX h EX 2000 FIELDS 1 a", "*1", "HGETEX h FIELDS 1 b", "*1", "HGETEX h PERSIST FIELDS 1 a", "*1", "HGETDEL h FIELDS 1 b", "*1",
		"HGETEX h FIELDS -1 a", "-ERR invalid number", "HGETEX h EX 1 FIELDS", "-ERR wrong number")
	exectest.Expect(t, b, b.Session(t, commandtest.AReadSecret), "HGETEX h FIELDS 1 a", "-NOPERM")
}

// A reply that doesn't fit is dropped as a whole, so the command must not delete any field, just as LPOP removes no element.
func TestOversizedReplyDeletesNoField(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for _, l := range []string{"HGETDEL h FIELDS 2 small large", "HGETEX h PXAT 1 FIELDS 2 small large"} {
		b.Do(t, s, "HSET", "h", "small", "v", "large", strings.Repeat("x", 2<<10))
		reader := b.Session(t, commandtest.AWriteSecret)
		reader.Out = family.NewReply(1 << 10)
		exectest.Expect(t, b, reader, l, "-LIMIT reply")
		exectest.Expect(t, b, s, "HLEN h", ":2")
	}
	exectest.Expect(t, b, s, "HGETEX h PXAT 1 FIELDS 2 small small", "*2\r\n$1\r\nv\r\n$-1\r\n")
}

// While an import holds the namespace, KEEPTTL preserves an expiry time that has passed on this node's clock, because the source may still
// extend it.
func TestImportOfRedis8(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	b := commandtest.NewClocked(t, func() time.Time { return now })
	past, later := fmt.Sprint(now.UnixMilli()-1), fmt.Sprint(now.UnixMilli()+1e6)
	exectest.ExpectOnNewSession(t, b,
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "+OK"},
		exectest.Line("IMPORT APPLY i 0 1 STRICT 0 10 HSETEX h PXAT "+past+" FIELDS 2 a 1 b 2 0 6 MSETEX 1 k v PXAT "+past, ":2"),
		exectest.Line("IMPORT APPLY i 1 2 STRICT 0 7 HSETEX h KEEPTTL FIELDS 1 a 1.5 0 5 MSETEX 1 k w KEEPTTL", ":2"),
		exectest.Line("EXISTS h k", ":0"),
		exectest.Line("IMPORT APPLY i 2 3 STRICT 0 7 HGETEX h PXAT "+later+" FIELDS 1 a 0 5 HGETDEL h FIELDS 1 b 0 3 PEXPIREAT k "+later, ":3"),
		exectest.Line("HGETEX h FIELDS 1 a", "-NSREADONLY"),
		exectest.Line("IMPORT END i", "+OK"),
		exectest.Line("HGETALL h", "*2\r\n$1\r\na\r\n$3\r\n1.5\r\n"),
		exectest.Line("HPEXPIRETIME h FIELDS 1 a", "*1\r\n:"+later),
		exectest.Line("GET k", "$1\r\nw"),
	)
}

// Kvrocks counts its keys on DBSIZE SCAN, and its users send that before DBSIZE.
func TestDBSizeScan(t *testing.T) {
	b := commandtest.New(t)
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SET k v", "+OK")
	exectest.Expect(t, b, b.Session(t, commandtest.AReadSecret), "DBSIZE SCAN", "+OK", "dbsize scan", "+OK", "DBSIZE", ":1", "DBSIZE x", "-ERR wrong number of arguments for 'dbsize' command")
}
