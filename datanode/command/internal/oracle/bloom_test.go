package oracle

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// bloomDice draws random commands on a few filters.
type bloomDice struct{ *rand.Rand }

func (d bloomDice) one(words ...string) string { return words[d.IntN(len(words))] }

func (d bloomDice) key() string { return d.one("a", "b", "c", strings.Repeat("long", 100)) }

func (d bloomDice) items(most int) (items []string) {
	for range 1 + d.IntN(most) {
		n := d.IntN(5000)
		items = append(items, strings.Repeat("\xff", n%19)+fmt.Sprint(n))
	}
	return items
}

func (d bloomDice) command() []string {
	rate := d.one("0.5", "0.01", "1e-12", "2", fmt.Sprint(float64(1+d.IntN(250))/1000))
	capacity := d.one("0", "1", "20", "100", fmt.Sprint(1+d.IntN(20_000)))
	options := strings.Fields(d.one("", "", "NONSCALING", "EXPANSION 0", "EXPANSION 3", "EXPANSION 7", "EXPANSION 2 NONSCALING", "NOCREATE", "EXPANSION"))
	if d.IntN(5) == 0 {
		capacity, options = "200", []string{"EXPANSION", "1"}
	}
	switch name := d.one("BF.RESERVE", "BF.INSERT", "BF.ADD", "BF.MADD", "BF.MADD", "BF.EXISTS", "BF.MEXISTS", "BF.SCANDUMP", "BF.LOADCHUNK", "whole", "RENAME"); name {
	case "BF.RESERVE":
		return append([]string{name, d.key(), rate, capacity}, options...)
	case "BF.INSERT":
		return append(append(append([]string{name, d.key(), "ERROR", rate, "CAPACITY", capacity}, options...), "ITEMS"), d.items(30)...)
	case "BF.ADD", "BF.EXISTS":
		return append([]string{name, d.key()}, d.items(1)...)
	case "BF.MADD", "BF.MEXISTS":
		return append([]string{name, d.key()}, d.items(300)...)
	case "BF.SCANDUMP":
		return []string{name, d.key(), fmt.Sprint(d.IntN(3000) - 5)}
	case "BF.LOADCHUNK":
		return []string{name, d.key(), fmt.Sprint(d.IntN(3000) - 5), strings.Repeat(d.one("\x00", "\x11"), d.IntN(200))}
	case "whole":
		return []string{d.one("BF.INFO", "BF.DEBUG", "BF.CARD", "TYPE", "DEL"), d.key()}
	}
	return []string{"RENAME", d.key(), d.key()} // Redis can't COPY a filter.
}

// TestBloomOracle sends random pipelines to Atoll and Redis. The replies must be equal, and so must the dumps of the
// filters, which both servers then load again.
func TestBloomOracle(t *testing.T) {
	for name, limits := range exectest.BloomLayouts {
		for _, proto := range []string{"2", "3"} {
			t.Run(name+"/resp"+proto, func(t *testing.T) {
				redis, atoll := exectest.RedisWithBloom(t), exectest.NewMemoryServer(t, limits)
				exectest.Answer(t, redis, "HELLO", proto)
				exectest.Answer(t, atoll, "HELLO", proto)
				d := bloomDice{rand.New(rand.NewPCG(seedtest.Seed(t), uint64(len(name))+uint64(proto[0])))}
				for range sizetest.Pick(t, 100, 1000) {
					var commands [][]string
					if d.IntN(10) == 0 {
						commands = exectest.LoadChunks(d.key(), exectest.ScanDump(t, atoll, d.key()))
					}
					for range 1 + d.IntN(8) {
						commands = append(commands, d.command())
					}
					expectSameReplies(t, redis, atoll, commands)
					key := d.key()
					if got, want := exectest.ScanDump(t, atoll, key), exectest.ScanDump(t, redis, key); fmt.Sprint(got) != fmt.Sprint(want) {
						t.Fatalf("after %.20q, the dump of %.20q is\n%.300x, and in Redis\n%.300x", commands, key, got, want)
					}
				}
				if err := datatypetest.Check(atoll.Store(), commandtest.AID, 0); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

func expectSameReplies(t *testing.T, redis, atoll compare.Conn, commands [][]string) {
	t.Helper()
	want, err := redis.Do(commands...)
	if err != nil {
		t.Fatal(err)
	}
	got, err := atoll.Do(commands...)
	if err != nil {
		t.Fatal(err)
	}
	for i := range commands {
		if got[i].String() != want[i].String() {
			t.Fatalf("%.20q: got\n%.500s\nand Redis\n%.500s", commands[i], got[i], want[i])
		}
	}
}
