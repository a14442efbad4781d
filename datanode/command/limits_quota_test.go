package command_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// quotaSetup creates one key of each type, named as lookupLines expects, a search index, and a flush of database 3 that UNFLUSH can undo.
var quotaSetup = []string{
	"FLUSHALL", "FUNCTION FLUSH", "SELECT 3", "MSET a 1 b 2", "FLUSHDB", "SELECT 0",
	"SET s 12", "HSET h f v", "ZADD z 1 a 2 b", "RPUSH l a b", "SADD c a b", "PFADD p a", `JSON.SET j $ [[1,2],[3],9,9,"","",true,true]`,
	"XADD e 1-1 f v", "XADD e 1-2 f v", "XGROUP CREATE e g 0", "XREADGROUP GROUP g first COUNT 1 STREAMS e >",
	"HSET doc f v g w", "FT.CREATE i PREFIX 1 doc SCHEMA f TAG", "FT.ALIASADD alias i", "FT.CONFIG SET DEFAULT_DIALECT 1",
	"TS.CREATE ts", "TS.CREATE sum", "TS.CREATE free", "TS.CREATERULE ts sum AGGREGATION sum 10", "TS.MADD ts 1 1 ts 3 2 ts 5 3", "TDIGEST.CREATE td", "TDIGEST.ADD td 1 2",
}

// gainLines adds calls that lookupLines lacks: they create a key, or store far more bytes than they send. LONG stands for a long word, and
// DUMP for the dump of K.
var gainLines = []string{
	"UNFLUSH", "RESTORE new 0 DUMP", "RENAME K LONG", "RENAMENX K LONG", "COPY K LONG", "COPY K LONG DB 2",
	"SMOVE K LONG a", "LMOVE K LONG LEFT LEFT", "RPOPLPUSH K LONG", "BLMOVE K LONG LEFT LEFT 0.001", "BRPOPLPUSH K LONG 0.001",
	"INCRBYFLOAT K 1e300", "HINCRBYFLOAT K f2 1e300", "INCRBYFLOAT K 1e4000", "SETRANGE K 5000 x", "SETBIT K 40000 1", "BITFIELD K SET u8 40000 1",
	"LSET K 0 LONG", "LINSERT K BEFORE a LONG", "GETSET K LONG", "CAS K 12 LONG", "SET K LONG IFEQ 12", "MSETNX new v", "MSETEX 1 new v EX 100",
	"XGROUP CREATECONSUMER K g LONG", "XGROUP CREATE K LONG 0 MKSTREAM", "XCLAIM K g LONG 0 1-1", "XAUTOCLAIM K g LONG 0 0", "XREADGROUP GROUP g LONG STREAMS K >",
	"JSON.SET K $ 1", "JSON.SET K $..* 1.0000000000000000000001", "JSON.MERGE K $[*] [1,2,3]", "JSON.MSET new $ 1 K $[*] [1,2,3]", "JSON.ARRAPPEND K $..* 1",
	"JSON.ARRINSERT K $..* 0 1", `JSON.STRAPPEND K $[*] "x"`, "JSON.TOGGLE K $[*]", "JSON.TOGGLE K $[-1]", "JSON.NUMINCRBY K $[2] 1", "JSON.NUMMULTBY K $..* 0.1",
	"JSON.NUMPOWBY K $..* 0.1", "JSON.ARRPOP K", "JSON.ARRTRIM K $ 0 0", "JSON.CLEAR K", "JSON.DEL K $[0]", "JSON.FORGET K",
	"XREADGROUP GROUP g LONG CLAIM 0 STREAMS K >", "XNACK K g FAIL IDS 1 1-2 FORCE",
	"BITOP NOT new K", "BITOP ONE new K", "HSETEXPIRE K 100 new v", "SDIFFSTORE new K", "SINTERSTORE new K", "ZUNIONSTORE new 1 K", "ZDIFFSTORE new 1 K", "SORT K BY nosort GET # GET # GET s STORE new",
	"GEORADIUSBYMEMBER K a 100 km STORE new", "GEORADIUS K -180 -85 20000 km STORE new", "FUNCTION LOAD LIBRARY", "FLUSHDB", "FLUSHALL",
	"FT.CREATE new SCHEMA f TEXT", "FT.ALTER i SCHEMA ADD g TEXT", "FT.ALIASADD LONG i", "FT.ALIASUPDATE LONG i", "FT.ALIASDEL alias", "FT.DROPINDEX i", "FT.DROP i",
	"FT.ADD i doc2 1 FIELDS f LONG", "FT.ADD i doc 0.5 REPLACE PARTIAL FIELDS f LONG", "FT.DEL i doc", "FT.CONFIG SET DEFAULT_DIALECT 2",
	"TS.CREATE new LABELS a b c d e f", "TS.ALTER ts LABELS a b c d e f", "TS.ADD ts 6 1e-99", "TS.ADD ts 2 1e-99", "TS.ADD ts 20 1", "TS.MADD ts 20 1 ts 30 1 free * 1",
	"TS.INCRBY ts 1", "TS.DECRBY ts 1", "TS.DEL ts 1 5", "TS.CREATERULE ts free AGGREGATION twa 10", "TS.DELETERULE ts sum", "RENAME sum LONG", "COPY ts new",
	"TDIGEST.ADD td 3 4 5", "TDIGEST.MERGE new 2 td td", "TDIGEST.RESET td",
}

// quotaWords replaces the placeholders of a line.
func quotaWords(t *testing.T, b *commandtest.Bench, s *command.Session, line, key string) []string {
	t.Helper()
	words := strings.Fields(line)
	for i, w := range words[1:] {
		switch w {
		case "K":
			words[1+i] = key
		case "LONG":
			words[1+i] = strings.Repeat("w", 600)
		case "LIBRARY":
			words[1+i] = "#!lua name=l\nredis.register_function('f', function() end)"
		case "DUMP":
			_, dump, _ := strings.Cut(b.Do(t, s, "DUMP", key), "\r\n")
			words[1+i] = strings.TrimSuffix(dump, "\r\n")
		}
	}
	return words
}

// callers lists the ways to execute a command.
var callers = map[string]func(words []string) [][]string{
	"alone":    func(words []string) [][]string { return [][]string{words} },
	"in MULTI": func(words []string) [][]string { return [][]string{{"MULTI"}, words, {"EXEC"}} },
	"in a script": func(words []string) [][]string {
		return [][]string{append([]string{"EVAL", "return redis.call(unpack(ARGV))", "0"}, words...)}
	},
}

// freeBytes returns how many bytes a command may add to a full namespace by design: a TTL lets a key be deleted later, and a queue shrinks
// only if it is read.
func freeBytes(name string) int64 {
	switch name {
	case "expire", "expireat", "pexpire", "pexpireat", "getex":
		return 8
	case "xreadgroup", "xclaim", "xautoclaim", "xnack":
		return 256
	}
	return 0
}

// TestEveryWriteAsksTheLimits measures what each write adds, sets a limit just below that, and repeats the write alone, in MULTI and in a
// script.
func TestEveryWriteAsksTheLimits(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.NewFrozen(t)
	s := b.Session(t, commandtest.AWriteSecret)
	var setup [][]string
	for _, line := range quotaSetup {
		setup = append(setup, strings.Fields(line))
	}
	usage := func() store.Counters { return b.Node.Data.Usage(commandtest.AID) }
	untried, gains := map[string]bool{}, 0
	for _, l := range exectest.Leaves() {
		if l.Spec.Flags&(family.FlagWrite|family.FlagNotes) != 0 {
			// The excluded commands have their own tests.
			untried[l.String()] = l.Words[0] != "import" && (l.Words[0] != "function" || l.Words[1] == "load")
		}
	}
	for _, line := range slices.Concat(lookupLines, slices.Sorted(maps.Keys(newerLookupLines)), gainLines) {
		names := strings.Fields(strings.ToLower(line))
		name := names[0]
		if _, writes := untried[name]; !writes {
			name = strings.Join(names[:min(2, len(names))], " ")
		}
		if _, writes := untried[name]; !writes {
			continue
		}
		untried[name] = false
		for _, key := range []string{"s", "h", "z", "l", "c", "e", "p", "j", "m"} {
			b.Pipeline(t, s, setup...)
			words, before := quotaWords(t, b, s, line, key), usage()
			b.Do(t, s, words...)
			after := usage()
			var limits []*atollpb.Limits
			if after.Keys > before.Keys {
				limits = append(limits, &atollpb.Limits{Keys: exectest.HardLimit(uint64(after.Keys - 1))})
			}
			if after.Bytes > before.Bytes+freeBytes(name) {
				limits = append(limits, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(after.Bytes - freeBytes(name) - 1))})
			}
			for _, l := range limits {
				gains++
				b.Pipeline(t, s, setup...)
				exectest.SetLimits(t, b, l)
				for mode, call := range callers {
					got := b.Pipeline(t, s, call(words)...)
					if now := usage(); now != before || !strings.Contains(got, "LIMIT ") && !strings.Contains(got, "not allowed from script") {
						t.Errorf("%s with K=%s %s, limit %v: answered %.80q, usage went from %+v to %+v", line, key, mode, l, got, before, now)
						break
					}
				}
				exectest.SetLimits(t, b, nil)
			}
			if !strings.Contains(line, " K") && !strings.Contains(line, "DUMP") {
				break
			}
		}
	}
	for name, left := range untried {
		if left {
			t.Errorf("%s writes, and isn't tried", name)
		}
	}
	if gains < 300 {
		t.Errorf("only %d calls have added anything", gains)
	}
}

// A sum of two short numbers can be a long string.
func TestFloatSumKeepsToValueBytes(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: exectest.HardLimit(100)})
	exectest.Expect(t, b, s, "INCRBYFLOAT k 1e300", "-LIMIT value bytes", "EXISTS k", ":0", "INCRBYFLOAT k 1e3", "$4")
}

// Flushed keys don't count against the limits, so UNFLUSH must check that they fit.
func TestUnflushAsksTheLimits(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(4)})
	exectest.Expect(t, b, s, "MSET a 1 b 2 c 3", "+OK", "FLUSHDB", "+OK", "SELECT 1", "+OK", "MSET d 1 e 2", "+OK", "UNFLUSH", "-LIMIT keys:", "UNFLUSH LIST", "*1")
	flush := b.Node.Data.Namespace(commandtest.AID).UndoableFlushDBs()[0].Flush
	if refused := b.Executor.Unflush(t.Context(), commandtest.AID, flush); !strings.HasPrefix(refused, "LIMIT keys:") {
		t.Errorf("an operator's unflush: %q", refused)
	}
	// The keys that UNFLUSH restores, and those that it replaces, count for the rest of a transaction or script.
	exectest.Expect(t, b, s, "DEL e", ":1", "MULTI", "+OK", "UNFLUSH", "+QUEUED", "SET f 1", "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: LIMIT keys:",
		"EVAL redis.call('unflush');redis.call('set','f',1) 0", "-LIMIT keys:",
		"MULTI", "+OK", "SET f 1", "+QUEUED", "UNFLUSH", "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: LIMIT keys:",
		"MULTI", "+OK", "SWAPDB 0 1", "+QUEUED", "MSET f 1 g 2", "+QUEUED", "UNFLUSH", "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: LIMIT keys:",
		"UNFLUSH", "*4", "SELECT 0", "+OK", "MULTI", "+OK", "FLUSHDB", "+QUEUED", "MSET x 1 y 2 z 3", "+QUEUED", "EXEC", "*2\r\n+OK\r\n+OK")
	// An UNFLUSH that adds nothing on balance works even above the limits.
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(1), Bytes: exectest.HardLimit(1), ValueBytes: exectest.HardLimit(1)})
	exectest.Expect(t, b, s, "UNFLUSH", "*4", "GET a", "$1\r\n1", "UNFLUSH LIST", "*1", "UNFLUSH 1 2", "-ERR syntax")
	if got := b.Node.Data.Usage(commandtest.AID).Keys; got != 4 {
		t.Errorf("%d keys are there", got)
	}
}

// Each UNFLUSH of a transaction fits by itself, but not all together.
func TestUnflushesOfOneTransactionAddUp(t *testing.T) {
	b := commandtest.NewFrozen(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(3)})
	for db := range 2 {
		exectest.Expect(t, b, s, fmt.Sprint("SELECT ", db), "+OK", "MSET a 1 b 2", "+OK", "FLUSHDB", "+OK")
	}
	exectest.Expect(t, b, s, "MULTI", "+OK")
	for _, a := range b.Node.Data.Namespace(commandtest.AID).UndoableFlushDBs() {
		exectest.Expect(t, b, s, fmt.Sprint("UNFLUSH ", a.Flush), "+QUEUED")
	}
	exectest.Expect(t, b, s, "EXEC", "-EXECABORT Transaction discarded because of: LIMIT keys:")
}

// An import is refused where a client's write would be, and nothing of the refused batch is written.
func TestImportAsksTheLimits(t *testing.T) {
	b := commandtest.New(t)
	long := strings.Repeat("v", 60)
	load := func(want string, items ...string) []string {
		return append(exectest.Line("IMPORT LOAD i 0 1 REDIS REPLACE", items...), want)
	}
	exectest.ExpectOnNewSession(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "+OK"})
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(1)})
	exectest.ExpectOnNewSession(t, b, load("-IMPORTAT 1 LIMIT keys", "0", "a", "0", exectest.RDBString("1"), "1", "a", "0", exectest.RDBString("1")),
		exectest.Line("IMPORT APPLY i 0 1 STRICT 0 2 INCR a 0 2 INCR b", "-IMPORTAT 1 LIMIT keys"))
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(100)})
	exectest.ExpectOnNewSession(t, b, load("-IMPORTAT 1 LIMIT bytes", "0", "a", "0", exectest.RDBString(long), "0", "b", "0", exectest.RDBString(long)),
		exectest.Line("IMPORT APPLY i 0 1 STRICT 0 4 SETRANGE a 200 x", "-IMPORTAT 0 LIMIT bytes"))
	exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: exectest.HardLimit(50)})
	list := func(elements ...string) string {
		value := []byte{1, byte(len(elements))}
		for _, e := range elements {
			value = append(value, exectest.RDBString(e)[1:]...)
		}
		return string(value)
	}
	exectest.ExpectOnNewSession(t, b, load("-IMPORTAT 0 LIMIT value bytes", "0", "a", "0", exectest.RDBString(long)), load("-IMPORTAT 0 LIMIT value bytes", "0", "a", "0", list("x", long)),
		exectest.Line("DBSIZE", ":0"), load(":1", "0", "a", "0", list(long[:50], long[:50])))
}

// An UNFLUSH that would free keys or bytes, but fails, makes no room for the commands after it.
func TestFailedUnflushMakesNoRoom(t *testing.T) {
	for refusal, tt := range map[string]struct {
		limits           *atollpb.Limits
		flushed, written string
	}{
		"LIMIT keys":  {&atollpb.Limits{Keys: exectest.HardLimit(4)}, "SET a " + strings.Repeat("v", 1000), "MSET a 1 b 2 c 3"},
		"LIMIT bytes": {&atollpb.Limits{Bytes: exectest.HardLimit(1000)}, "MSET a 1 b 2 c 3", "SET a " + strings.Repeat("v", 600)},
	} {
		b := commandtest.NewFrozen(t)
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.SetLimits(t, b, tt.limits)
		exectest.Expect(t, b, s, tt.flushed, "+OK", "FLUSHDB", "+OK")
		unflush := fmt.Sprint("UNFLUSH ", b.Node.Data.Namespace(commandtest.AID).UndoableFlushDBs()[0].Flush)
		exectest.Expect(t, b, s, "MULTI", "+OK", unflush, "+QUEUED", "DEL a b c", "+QUEUED", tt.written, "+QUEUED")
		for range 10 {
			exectest.Expect(t, b, s, unflush, "+QUEUED") // fails: the flush is already undone
		}
		exectest.Expect(t, b, s, "MSET d 4 e "+strings.Repeat("v", 600), "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: "+refusal)
	}
}
