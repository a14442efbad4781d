package oracle

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// kvrocksDice draws random calls of the commands that only Kvrocks has. It avoids the differences that
// TestKvrocksCommandsDiffer has.
type kvrocksDice struct {
	bloomDice
	lastID int
}

func (d *kvrocksDice) integer() string {
	if d.IntN(10) == 0 {
		return d.one("0", "18446744073709551615", "18446744073709551616", "9223372036854775808", "-1", "x", "00256")
	}
	return fmt.Sprint(d.IntN(60) * 37)
}

func (d *kvrocksDice) distinctIntegers() (text string) {
	for range 1 + d.IntN(8) {
		if n := " " + d.integer() + " "; !strings.Contains(text, n) {
			text += n
		}
	}
	return text
}

func (d *kvrocksDice) line() string {
	ints, id := d.one(" a ", " b "), fmt.Sprint(d.lastID+2-d.IntN(min(d.lastID+3, 30)), d.one("", "-0", "-1", "-2"))
	limit := d.one("", fmt.Sprint(" LIMIT ", d.IntN(8)-1, d.IntN(8)-1))
	field := func() string { return d.one("a", "b", "B", "\xff") + d.one("", "a", "\x00", "10", "9") }
	intBound := func(end string) string {
		return d.one(end, end, d.integer(), d.integer(), "("+d.integer(), "+inf") + " "
	}
	lexBound := func(end string) string {
		return d.one(end, end, "["+field(), "("+field(), d.one("+", "-", "[", "x")) + " "
	}
	switch d.IntN(12) {
	case 0, 1, 2:
		return d.one("SIADD", "SIADD", "SIREM", "SIEXISTS") + ints + d.distinctIntegers()
	case 3:
		return d.one("SIRANGE", "SIREVRANGE") + ints + fmt.Sprint(d.IntN(5), d.IntN(9)) + d.one("", " CURSOR "+d.integer())
	case 4:
		return d.one("SIRANGEBYVALUE"+ints+intBound("-inf")+intBound("+inf"), "SIREVRANGEBYVALUE"+ints+intBound("+inf")+intBound("-inf")) + limit
	case 5:
		return d.one("SICARD", "SICARD", "TYPE", "EXISTS", "DEL") + ints
	case 6:
		return fmt.Sprintln(d.one("HSETNX", "HDEL"), "h", field(), d.Int(), field(), d.Int(), field(), d.Int())
	case 7:
		return "HRANGEBYLEX h " + d.one(lexBound("-")+lexBound("+"), lexBound("+")+lexBound("-")+"REV") + limit
	case 8:
		d.lastID++
		return d.one(fmt.Sprintf("XADD s MAXLEN 10 %d-1 f v", d.lastID), "XDEL s "+id)
	case 9, 10:
		return "XLEN s " + id + d.one("", " +", " -")
	}
	return d.one("FUNCTION LISTFUNC", "FUNCTION LISTFUNC FUNCNAME "+d.one("get", "G", "put", "putter", "*"), "FUNCTION LISTLIB "+d.one("one", "two"), "MPUBLISH c a b")
}

func TestKvrocksOracle(t *testing.T) {
	for _, members := range []int{1, 10, 128} {
		for _, proto := range []string{"2", "3"} {
			t.Run(fmt.Sprintf("packed up to %d/resp%s", members, proto), func(t *testing.T) {
				kvrocks, atoll := exectest.StartKvrocksWithRESP3(t), exectest.NewMemoryServer(t, datatype.LimitsOf(members, 2048))
				for _, c := range []compare.Conn{kvrocks, atoll} {
					exectest.Answer(t, c, "HELLO", proto)
					exectest.LoadTwoLibraries(t, c)
				}
				d := kvrocksDice{bloomDice: bloomDice{rand.New(rand.NewPCG(seedtest.Seed(t), uint64(members)+uint64(proto[0])))}}
				for range sizetest.Pick(t, 200, 3000) {
					commands := make([][]string, 10)
					for i := range commands {
						commands[i] = strings.Fields(d.line())
					}
					expectSameReplies(t, kvrocks, atoll, commands)
				}
				if err := datatypetest.Check(atoll.Store(), commandtest.AID, 0); err != nil {
					t.Error(err)
				}
			})
		}
	}
}
