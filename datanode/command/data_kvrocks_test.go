package command_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Kvrocks counts a repeated integer twice, ignores surplus arguments, and words some errors differently.
func TestKvrocksCommandsDiffer(t *testing.T) {
	b := commandtest.New(t)
	const syntax, arity = "-ERR syntax error", "-ERR wrong number of arguments"
	expect(t, b, b.Session(t, commandtest.AWriteSecret), "SIADD i 1 01 2", ":2", "SIREM i 1 1", ":1", "SICARD i", ":1",
		"SIRANGE i 0 1 CURSOR", syntax, "SIRANGEBYVALUE i 0 1 LIMIT 0", syntax, "XLEN x 1 + more", arity, "HSETNX h a 1 b", arity,
		"HRANGEBYLEX h - + LIMIT 0", syntax, "HRANGEBYLEX h - + LIMIT 0 x", "-ERR value is not an integer", "EXISTS h", ":0",
		"SADD s 1", ":1", "SIADD s 1", wrongType, "SIRANGE s 0 1", wrongType, "SADD i 1", wrongType, "XLEN i 1", wrongType, "HRANGEBYLEX i - +", wrongType,
		"FUNCTION LISTFUNC more", syntax, "FUNCTION LISTLIB none", "-ERR Library not found")
}

func TestKvrocksCommandsNotify(t *testing.T) {
	b := commandtest.New(t)
	notify(t, b, "Esgh")
	l, s := listener(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	expect(t, b, s, "SIADD i 1", ":1", "SIADD i 1", ":0", "SIREM i 2", ":0", "SIREM i 1", ":1", "HSETNX h a 1 b 2", ":2", "HSETNX h a 1 b 2", ":0")
	if got, want := strings.Join(eventsOf(l), ", "), "siadd i, sirem i, del i, hset h"; got != want {
		t.Errorf("the events are %q, want %q", got, want)
	}
}

func TestSortedIntsCountWithTheirStoredSize(t *testing.T) {
	b, add := commandtest.New(t), "SIADD i"
	bound(t, b, &atollpb.Limits{Bytes: hard(70_000)})
	for n := range 9000 {
		add += fmt.Sprint(" ", n)
	}
	expect(t, b, b.Session(t, commandtest.AWriteSecret), add, "-LIMIT bytes", "SIADD i 1", ":1")
}

func TestDamagedSortedIntsAreNotRestored(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	restore := func(items ...uint64) string {
		dump := []byte(moduleValue("sortedint", 0, uintItems(items...)) + "\x0a\x00")
		return b.Do(t, s, "RESTORE", "i", "0", string(datatype.AppendDumpSum(dump, dump)), "REPLACE")
	}
	restore(2, 0, 7)
	for _, items := range [][]uint64{{}, {0}, {2, 1, 1}, {2, 2, 1}, {1, 1, 2}, {1 << 62, 1}} {
		if got := restore(items...); got != "-ERR Bad data format\r\n" {
			t.Errorf("%v: %q", items, got)
		}
		expect(t, b, s, "SIRANGEBYVALUE i -inf +inf", frame("*", "0", "7"))
	}
}

// HRANGEBYLEX needs memory for the fields up to the end of its page, and not for the whole range.
func TestHRangeByLexMemory(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 4 << 20})
	s := b.Session(t, commandtest.AWriteSecret)
	for i := range 200 {
		b.Do(t, s, "HSET", "h", fmt.Sprint(100+i), strings.Repeat("x", 50<<10))
	}
	expect(t, b, s, "HRANGEBYLEX h - + LIMIT 30 1", "*2\r\n$3\r\n130", "HRANGEBYLEX h - + LIMIT 199 1", "-LIMIT memory")
}

func TestKvrocksCommandsSkipExpiredFields(t *testing.T) {
	for _, members := range []int{1, 128} {
		m := newClockedServer(t, datatype.LimitsOf(members, 2048))
		expect(t, m.bench, m.session, "HSET h a 1 b 2", ":2", "HEXPIRE h 1000 FIELDS 1 a", "*1\r\n:1")
		m.now.Add(time.Hour.Milliseconds())
		expect(t, m.bench, m.session, "HRANGEBYLEX h - +", frame("*", "b", "2"), "HSETNX h a 3 b 4", ":1", "HRANGEBYLEX h - +", frame("*", "a", "3", "b", "2"))
	}
}

func TestMPublish(t *testing.T) {
	b, s, subscriber := withRules(t, exampleRules)
	b.Do(t, subscriber, "SUBSCRIBE", "events.a", "other")
	expect(t, b, s, "MPUBLISH events.a 1 2", ":2", "MPUBLISH other events.a", deniedChannel,
		"MPUBLISH events.a"+strings.Repeat(" m", 10_001), "-ERR MPUBLISH takes at most 10000 messages", "MPUBLISH events.b"+strings.Repeat(" m", 10_000), ":0",
		"MULTI", "+OK", "MPUBLISH events.a 3 4", "+QUEUED", "EXEC", "*1\r\n:2", "EVAL return(redis.call('MPUBLISH','events.a',5,6)) 0", ":2")
	expect(t, b, b.Session(t, commandtest.AReadSecret), "MPUBLISH events.a m", "-NOPERM")
	expect(t, b, b.Session(t, commandtest.BWriteSecret), "MPUBLISH events.a m", ":0")
	var want strings.Builder
	for i := range 6 {
		want.WriteString(frame("*", "message", "events.a", fmt.Sprint(1+i)))
	}
	if got := pushed(subscriber); got != want.String() {
		t.Errorf("the subscriber got %q, want %q", got, want.String())
	}
}

func TestQueuedMPublishCountsItsMessages(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	expect(t, b, s, "MULTI", "+OK", "MPUBLISH c"+strings.Repeat(" m", 10_000), "+QUEUED")
	if held := s.MemoryBytes(); held < 10_000*new(command.Message).Size() {
		t.Errorf("the session counts %d bytes", held)
	}
}

func TestFunctionListsOfKvrocks(t *testing.T) {
	m := newMemoryServer(t, datatype.DefaultLimits)
	loadTwoLibraries(t, m)
	entry := func(name, library string) string { return frame("*", "function_name", name, "from_library", library) }
	expect(t, m.bench, m.session, "FUNCTION LISTFUNC", "*3\r\n"+entry("Get_b", "one")+entry("get_a", "two")+entry("put", "one"),
		"FUNCTION LISTFUNC FUNCNAME get_", "*1\r\n"+entry("get_a", "two"),
		"FUNCTION LISTLIB one", "*6\r\n$12\r\nlibrary_name\r\n$3\r\none\r\n$6\r\nengine\r\n$3\r\nlua\r\n+functions\r\n"+frame("*", "put", "Get_b"))
	expect(t, m.bench, m.bench.Session(t, commandtest.BWriteSecret), "FUNCTION LISTFUNC", "*0")
}

func TestMoveXIsRefusedAndHidesItsToken(t *testing.T) {
	b := commandtest.New(t)
	s, monitor := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	expect(t, b, monitor, "MONITOR", "+OK")
	expect(t, b, s, "SET k v", "+OK", "MOVEX k "+commandtest.BWriteSecret, "-ERR MOVEX is not supported, because no command may reach another namespace: DUMP", "EXISTS k", ":1")
	if got := pushed(monitor); !strings.Contains(got, `"MOVEX" "(redacted)" "(redacted)"`) {
		t.Errorf("MONITOR shows %q", got)
	}
}
