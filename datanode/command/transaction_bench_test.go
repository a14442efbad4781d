package command_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

// longTransactions mix writes with ordered reads. Commands are separated by commas. # stands for the number of the
// step, and ~ for a number that jumps around. fill runs once for each step, before the transaction.
var longTransactions = []struct{ name, fill, step string }{
	{"zrange", "", "HSET h f# v, ZADD z # m#, ZRANGE z 0 0"},
	{"zrank", "", "ZADD z ~ m#, ZRANK z m#, ZCOUNT z 10 ~, ZRANGE z # #"},
	{"zincrby", "ZADD z # m#", "ZINCRBY z ~ m#, ZREVRANK z m#"},
	{"zpopmin", "ZADD z # m#", "ZPOPMIN z"},
	{"zpopmax", "ZADD z # m#", "ZPOPMAX z"},
	{"priority-queue", "ZADD z # a# # b#", "ZADD z ~ c#, ZADD z -# d#, ZPOPMIN z 3"},
	{"sliding-window", "ZADD z -# a#", "ZADD z # m#, ZREMRANGEBYRANK z 0 0, ZCARD z"},
	{"list", "RPUSH l #", "LPOP l, RPUSH l #, LRANGE l 0 1, LTRIM l 0 -1"},
	{"spop", "SADD s a# b#", "SPOP s, SRANDMEMBER s 2, SADD t m#"},
	{"hscan", "HSET h a# v", "HSET h f# v, HDEL h a#, HSCAN h 0 COUNT 2, HRANDFIELD h"},
	{"hash-expiry", "", "HSET h f# v, HEXPIRE h 1000 FIELDS 1 f#, HLEN h"},
	{"stream", "XADD x * f v", "XADD x MAXLEN 300 * f v, XRANGE x - + COUNT 1, XREVRANGE x + - COUNT 1"},
	{"xdel", "XADD x #-1 f v", "XDEL x #-1, XRANGE x - + COUNT 1"},
	{"group", "XGROUP CREATE x g 0 MKSTREAM, XADD x #-1 f v", "XREADGROUP GROUP g c COUNT 1 STREAMS x >, XPENDING x g - + 1, XACK x g #-1"},
	{"pieces", "", "SETRANGE p #000 v, GETRANGE p 0 10"},
	{"scan", "SET a# v", "DEL a#, SET k# v, SCAN 0 COUNT 2, DBSIZE"},
	{"randomkey", "", "SET k# v, RANDOMKEY"},
	{"flushdb", "", "SET k# v, FLUSHDB"},
}

// BenchmarkLongTransaction reports the time of one step, which must not depend on the length of the transaction.
func BenchmarkLongTransaction(b *testing.B) {
	for _, c := range longTransactions {
		for _, steps := range []int{2000, 8000} {
			b.Run(fmt.Sprintf("%s/%d", c.name, steps), func(b *testing.B) {
				for b.Loop() {
					b.StopTimer()
					node := commandtest.New(b)
					s := node.Session(b, commandtest.AWriteSecret)
					node.Pipeline(b, s, expandSteps(c.fill, steps)...)
					node.Do(b, s, "MULTI")
					node.Pipeline(b, s, expandSteps(c.step, steps)...)
					b.StartTimer()
					if reply := node.Do(b, s, "EXEC"); reply[0] != '*' || strings.Contains(reply, "\n-ERR") {
						b.Fatalf("%.200q", reply)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*steps), "µs/step")
			})
		}
	}
}

func expandSteps(commands string, steps int) (lines [][]string) {
	for i := 1; i <= steps && commands != ""; i++ {
		numbers := strings.NewReplacer("#", strconv.Itoa(i), "~", strconv.Itoa(i*7919%steps))
		for command := range strings.SplitSeq(numbers.Replace(commands), ",") {
			lines = append(lines, strings.Fields(command))
		}
	}
	return lines
}
