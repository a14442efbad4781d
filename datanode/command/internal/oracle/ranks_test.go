package oracle

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestOracleRanks compares ranks, counts and ranges with redis-server while members are added, rescored and removed. Its sorted sets have
// thousands of members, a size that the other oracle tests don't reach.
func TestOracleRanks(t *testing.T) {
	redis, atoll := compare.Redis(t, oneNode...)(), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	for seed, scores := range []int{1, 50, 1_000_000_000} {
		draw := rand.New(rand.NewPCG(uint64(seed), 9))
		members := sizetest.Pick(t, 2000, 12_000)
		score := func() string { return strconv.Itoa(draw.IntN(scores)) }
		member := func() string { return "member" + strconv.Itoa(draw.IntN(members)) }
		index := func() string { return strconv.Itoa(draw.IntN(2*members) - members) }
		add := func(n int) []string {
			args := []string{"ZADD", "z"}
			for range n {
				args = append(args, score(), member())
			}
			return args
		}
		command := func() []string {
			from := draw.IntN(members) - members/2
			start, stop, low, high := strconv.Itoa(from), strconv.Itoa(from+5), score(), score()
			limit := []string{"LIMIT", strconv.Itoa(draw.IntN(members)), "4"}
			switch draw.IntN(16) {
			case 0, 1:
				return add(1 + draw.IntN(3))
			case 2:
				return []string{"ZREM", "z", member(), member()}
			case 3:
				return []string{"ZREMRANGEBYRANK", "z", start, stop}
			case 4:
				return []string{"ZPOPMIN", "z", "3"}
			case 5:
				return []string{"ZCOUNT", "z", low, high}
			case 6:
				return []string{"ZCOUNT", "z", "(" + low, "+inf"}
			case 7:
				return []string{"ZLEXCOUNT", "z", "[" + member(), "(" + member()}
			case 8:
				return []string{"ZRANGE", "z", start, stop, "WITHSCORES"}
			case 9:
				return []string{"ZREVRANGE", "z", index(), stop, "WITHSCORES"}
			case 10:
				return append([]string{"ZRANGE", "z", low, high, "BYSCORE"}, limit...)
			case 11:
				return append([]string{"ZREVRANGEBYSCORE", "z", high, low}, limit...)
			case 12, 13:
				return []string{"ZREVRANK", "z", member()}
			}
			return []string{"ZRANK", "z", member()}
		}
		for round := range sizetest.Pick(t, 60, 400) {
			batch := [][]string{{"ZCARD", "z"}}
			switch {
			case round == 0:
				batch = append(batch, []string{"DEL", "z"}, add(members))
			case round%50 == 0:
				batch = append(batch, add(members/8))
			}
			for range 1 + draw.IntN(8) {
				c := command()
				if c[0] == "ZLEXCOUNT" && scores != 1 { // defined only if all scores are equal
					continue
				}
				batch = append(batch, c)
			}
			want, err := redis.Do(batch...)
			if err != nil {
				t.Fatal(err)
			}
			got, err := atoll.Do(batch...)
			if err != nil {
				t.Fatal(err)
			}
			for i := range want {
				if !exectest.EqualValues(want[i], got[i]) {
					t.Fatalf("%d scores, round %d, %s\nredis: %s\natoll: %s", scores, round, fmt.Sprint(batch[i])[:min(200, len(fmt.Sprint(batch[i])))], want[i], got[i])
				}
			}
		}
	}
}
