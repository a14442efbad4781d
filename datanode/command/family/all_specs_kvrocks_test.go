package family_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Kvrocks counts a repeated integer twice, ignores surplus arguments, and words some errors differently.
func TestKvrocksCommandsDiffer(t *testing.T) {
	b := commandtest.New(t)
	const syntax, arity = "-ERR syntax error", "-ERR wrong number of arguments"
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SIADD i 1 01 2", ":2", "SIREM i 1 1", ":1", "SICARD i", ":1",
		"SIRANGE i 0 1 CURSOR", syntax, "SIRANGEBYVALUE i 0 1 LIMIT 0", syntax, "XLEN x 1 + more", arity, "HSETNX h a 1 b", arity,
		"HRANGEBYLEX h - + LIMIT 0", syntax, "HRANGEBYLEX h - + LIMIT 0 x", "-ERR value is not an integer", "EXISTS h", ":0",
		"SADD s 1", ":1", "SIADD s 1", exectest.WrongType, "SIRANGE s 0 1", exectest.WrongType, "SADD i 1", exectest.WrongType, "XLEN i 1", exectest.WrongType, "HRANGEBYLEX i - +", exectest.WrongType,
		"FUNCTION LISTFUNC more", syntax, "FUNCTION LISTLIB none", "-ERR Library not found")
}

func TestKvrocksCommandsNotify(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "Esgh")
	l, s := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SIADD i 1", ":1", "SIADD i 1", ":0", "SIREM i 2", ":0", "SIREM i 1", ":1", "HSETNX h a 1 b 2", ":2", "HSETNX h a 1 b 2", ":0")
	if got, want := strings.Join(exectest.EventsOf(l), ", "), "siadd i, sirem i, del i, hset h"; got != want {
		t.Errorf("the events are %q, want %q", got, want)
	}
}

func TestSortedIntsCountWithTheirStoredSize(t *testing.T) {
	b, add := commandtest.New(t), "SIADD i"
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(70_000)})
	for n := range 9000 {
		add += fmt.Sprint(" ", n)
	}
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), add, "-LIMIT bytes", "SIADD i 1", ":1")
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
		exectest.Expect(t, b, s, "SIRANGEBYVALUE i -inf +inf", exectest.Frame("*", "0", "7"))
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
	exectest.Expect(t, b, s, "HRANGEBYLEX h - + LIMIT 30 1", "*2\r\n$3\r\n130", "HRANGEBYLEX h - + LIMIT 199 1", "-LIMIT memory")
}

func TestKvrocksCommandsSkipExpiredFields(t *testing.T) {
	for _, members := range []int{1, 128} {
		m := exectest.NewClockedServer(t, datatype.LimitsOf(members, 2048))
		exectest.Expect(t, m.Bench, m.Session, "HSET h a 1 b 2", ":2", "HEXPIRE h 1000 FIELDS 1 a", "*1\r\n:1")
		m.Now.Add(time.Hour.Milliseconds())
		exectest.Expect(t, m.Bench, m.Session, "HRANGEBYLEX h - +", exectest.Frame("*", "b", "2"), "HSETNX h a 3 b 4", ":1", "HRANGEBYLEX h - +", exectest.Frame("*", "a", "3", "b", "2"))
	}
}

func TestMoveXIsRefusedAndHidesItsToken(t *testing.T) {
	b := commandtest.New(t)
	s, monitor := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, monitor, "MONITOR", "+OK")
	exectest.Expect(t, b, s, "SET k v", "+OK", "MOVEX k "+commandtest.BWriteSecret, "-ERR MOVEX is not supported, because no command may reach another namespace: DUMP", "EXISTS k", ":1")
	if got := exectest.Pushed(monitor); !strings.Contains(got, `"MOVEX" "(redacted)" "(redacted)"`) {
		t.Errorf("MONITOR shows %q", got)
	}
}
