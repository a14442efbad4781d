package kvrocks_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/rpc/seedtest"
)

func (w *world) expectNothingLeftOut() {
	w.adjust = func(s *kvrocks.Source) {
		s.Left = func(_ string, l scan.Left) error {
			if l.As == "" {
				w.t.Errorf("left out: %+v", l)
			}
			return nil
		}
	}
}

// Kvrocks counts a repeated id twice. The elements that it shows arrive, in the first copy and later.
func TestMiscountedSortedInts(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.expectNothingLeftOut()
	w.source.DoLines("ta", "SIADD early 7 7", "SIREM early 7", "SIADD late 7 7", "SIADD negative 7", "SIADD hidden 7 8", "SIADD high 7 7 8")
	w.interrupt()
	w.source.DoLines("ta", "SIREM late 7", "SIREM negative 7 7", "SIREM hidden 7 7", "SIREM high 7")
	w.runToEnd()
	w.expectReplies("KEYS *", "high", "SICARD high", "1")
	w.expectDifferences()
}

// repeatingWrites has the writes of each type. K is a key of that type, and each # a small random number, so that arguments repeat.
var repeatingWrites = [][]string{
	{"SIADD K # # #", "SIREM K # # #", "SIREM K #"},
	{"SADD K # # #", "SREM K # # #", "SPOP K #", "SMOVE K K #", "SDIFFSTORE K K K", "SUNIONSTORE K K K"},
	{"HSET K # v # w", "HDEL K # # #", "HSETNX K # v # w", "HINCRBY K # 1"},
	{"ZADD K # # # #", "ZREM K # # #", "ZPOPMIN K #", "ZREMRANGEBYRANK K # #", "ZUNIONSTORE K 2 K K", "ZRANGESTORE K K # #", "GEOADD K # # # # # #"},
	{"RPUSH K # # #", "LREM K -# #", "LTRIM K # #", "LTRIM K # -#", "LPOP K #", "LMOVE K K LEFT RIGHT", "LINSERT K BEFORE # #"},
	{"SETBIT K # 1", "SETBIT K # 0", "BITOP XOR K K K", "BITOP AND K missing missing"},
	{"JSON.SET K $ [#]", "JSON.DEL K $[0]", "JSON.CLEAR K", "JSON.MERGE K $ null"},
	{"XADD K #-1 f v", "XADD K * f v", "XDEL K #-1 #-1 #-1", "XTRIM K MAXLEN #"},
	{
		"XADD K #-1 f v", "XDEL K #-1 #-1", "XGROUP CREATE K g 0 MKSTREAM", "XREADGROUP GROUP g c# STREAMS K >", "XACK K g #-1 #-1",
		"XCLAIM K g c# 0 #-1 #-1", "XGROUP DELCONSUMER K g c#",
	},
}

// Whatever repeated arguments do to the counts of a real Kvrocks, every key arrives as its commands show it.
func TestRepeatedArguments(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	if !w.source.Real() {
		t.Skip("ATOLL_KVROCKS does not name a Kvrocks program")
	}
	w.expectNothingLeftOut()
	c, err := w.source.Dial(t.Context(), "ta")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	rng, number := rand.New(rand.NewPCG(seedtest.Seed(t), 0)), regexp.MustCompile("#")
	write := func() {
		for range 8000 {
			kind := rng.IntN(len(repeatingWrites))
			line := repeatingWrites[kind][rng.IntN(len(repeatingWrites[kind]))]
			line = number.ReplaceAllStringFunc(line, func(string) string { return strconv.Itoa(rng.IntN(3)) })
			line = strings.ReplaceAll(line, " K", fmt.Sprintf(" k%d-%d", kind, rng.IntN(100)))
			if _, err := c.Do(t.Context(), strings.Fields(line)...); err != nil && !importer.Refused(err) {
				t.Fatalf("%s: %v", line, err)
			}
		}
	}
	write()
	w.interrupt()
	write()
	w.runToEnd()
	w.expectDifferences()
}
