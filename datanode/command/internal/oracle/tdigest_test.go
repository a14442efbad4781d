package oracle

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"strconv"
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

// sameEstimates reports whether two replies are equal, apart from the notation and the rounding of doubles.
func sameEstimates(a, b compare.Value) bool {
	x, errX := strconv.ParseFloat(a.Text, 64)
	y, errY := strconv.ParseFloat(b.Text, 64)
	near := a.Kind != ':' && errX == nil && errY == nil && math.Abs(x-y) <= 1e-12*min(math.Abs(x), math.Abs(y))
	return a.Kind == b.Kind && (a.Text == b.Text || near) && slices.EqualFunc(a.List, b.List, sameEstimates)
}

// tdigestOracle sends random commands to both servers. It avoids the documented differences: no observation occurs
// twice, a digest never has just one, and both servers compress a digest before a query.
type tdigestOracle struct {
	bloomDice
	t            *testing.T
	redis, atoll compare.Conn
}

func (o tdigestOracle) do(words ...string) compare.Value {
	o.t.Helper()
	got, want := exectest.Answer(o.t, o.atoll, words...), exectest.Answer(o.t, o.redis, words...)
	if !sameEstimates(got, want) {
		o.t.Fatalf("%.30q: got\n%s\nand Redis\n%s", words[:min(len(words), 12)], got, want)
	}
	return got
}

// withNumbers returns a command with n numbers, of which one is sometimes invalid.
func (o tdigestOracle) withNumbers(name, key string, n int, draw func() float64) []string {
	words := []string{"TDIGEST." + name, key}
	for range n {
		words = append(words, fmt.Sprint(draw()))
	}
	if o.IntN(20) == 0 {
		words[2+o.IntN(n)] = o.one("", "x", "nan", "inf", "-inf", "1e999", " 1")
	}
	return words
}

func (o tdigestOracle) observation() float64 { return math.Exp(2*o.NormFloat64()) - 1 }

// exchange makes each server load the other's dump, which compresses the digest.
func (o tdigestOracle) exchange(key string) {
	ours, theirs := exectest.Answer(o.t, o.atoll, "DUMP", key).Text, exectest.Answer(o.t, o.redis, "DUMP", key).Text
	if ours == "" {
		return
	}
	for to, dump := range map[compare.Conn]string{o.redis: ours, o.atoll: theirs} {
		if reply := exectest.Answer(o.t, to, "RESTORE", key, "0", dump, "REPLACE"); reply.Text != "OK" {
			o.t.Fatalf("RESTORE of %x: %s", dump, reply)
		}
	}
}

func (o tdigestOracle) step() {
	keys := []string{"a", "b", "c", strings.Repeat("long", 200)}
	o.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	key, options := keys[0], strings.Fields(o.one("", "", "COMPRESSION 1", "COMPRESSION 0", "COMPRESSION", fmt.Sprint("COMPRESSION ", 1+o.IntN(400))))
	switch o.one("create", "create", "add", "add", "add", "add", "merge", "query", "query", "other") {
	case "create":
		o.do(append([]string{"TDIGEST.CREATE", key}, options...)...)
	case "add":
		o.do(o.withNumbers("ADD", key, 2+o.IntN(1<<o.IntN(12)), o.observation)...)
	case "merge":
		sources := keys[1 : 2+o.IntN(2)]
		o.do(slices.Concat([]string{"TDIGEST.MERGE", key, fmt.Sprint(len(sources))}, sources, options, strings.Fields(o.one("", "OVERRIDE")))...)
		for _, source := range sources {
			o.do("TDIGEST.RESET", source)
		}
	case "query":
		o.do(o.withNumbers("QUANTILE", key, 8, o.Float64)...)
		o.exchange(key)
		o.do("TDIGEST.QUANTILE", key, "0", "0.001", "0.5", "0.999", "1")
		o.do(o.withNumbers("TRIMMED_MEAN", key, 2, o.Float64)...)
		o.do(o.withNumbers(o.one("BYRANK", "BYREVRANK"), key, 8, func() float64 { return float64(o.IntN(1 << o.IntN(13))) })...)
		extreme := o.do(o.one("TDIGEST.MIN", "TDIGEST.MAX"), key).Text
		o.do(append(o.withNumbers(o.one("CDF", "RANK", "REVRANK"), key, 8, o.observation), extreme)...)
	default:
		o.do(strings.Fields(o.one("DEL "+key, "RENAME "+key+" "+keys[1], "EXPIREAT "+key+" 33177117420", "TYPE "+key))...)
	}
	o.do("TDIGEST.INFO", key)
	o.do("EXPIRETIME", key)
}

func TestTDigestOracle(t *testing.T) {
	for _, proto := range []string{"2", "3"} {
		t.Run("resp"+proto, func(t *testing.T) {
			atoll := exectest.NewMemoryServer(t, datatype.DefaultLimits)
			o := tdigestOracle{bloomDice{rand.New(rand.NewPCG(seedtest.Seed(t), uint64(proto[0])))}, t, exectest.RedisWithBloom(t), atoll}
			exectest.Answer(t, o.redis, "HELLO", proto)
			exectest.Answer(t, atoll, "HELLO", proto)
			for range sizetest.Pick(t, 1000, 10_000) {
				o.step()
			}
			if err := datatypetest.Check(atoll.Store(), commandtest.AID, 0); err != nil {
				t.Error(err)
			}
		})
	}
}

// tdigestRankError adds values to a new digest, with queries in between. It returns the mean distance between a
// requested quantile and the exact quantile of its estimate.
func tdigestRankError(t *testing.T, c compare.Conn, values []float64) (mean float64) {
	exectest.Answer(t, c, "DEL", "d")
	exectest.Answer(t, c, "TDIGEST.CREATE", "d")
	for part := range slices.Chunk(values, 1000) {
		words := []string{"TDIGEST.ADD", "d"}
		for _, v := range part {
			words = append(words, strconv.FormatFloat(v, 'g', -1, 64))
		}
		exectest.Answer(t, c, words...)
		exectest.Answer(t, c, "TDIGEST.QUANTILE", "d", "0.5")
	}
	words, sorted := []string{"TDIGEST.QUANTILE", "d"}, slices.Sorted(slices.Values(values))
	for i := range 999 {
		words = append(words, fmt.Sprint(float64(i+1)/1000))
	}
	reply := exectest.Answer(t, c, words...)
	for i := range 999 {
		estimate, _ := strconv.ParseFloat(reply.List[i].Text, 64)
		from, to := sort.SearchFloat64s(sorted, estimate), sort.SearchFloat64s(sorted, math.Nextafter(estimate, math.Inf(1)))
		q, n := float64(i+1)/1000, float64(len(sorted))
		mean += max(0, float64(from)/n-q, q-float64(to)/n) / 999
	}
	return mean
}

// Queries between the adds and repeated values give the servers different centroids, which must be equally good. The
// values are fixed, so the results are too.
func TestTDigestAccuracyBesideRedis(t *testing.T) {
	sizetest.LongOnly(t)
	const rounds, observations = 20, 50_000
	redis, atoll, r := exectest.RedisWithBloom(t), exectest.NewMemoryServer(t, datatype.DefaultLimits), rand.New(rand.NewPCG(1, 2))
	clock := 0.0
	for _, c := range []struct {
		name string
		draw func() float64
	}{
		{"uniform", r.Float64}, {"normal", r.NormFloat64},
		{"log-normal", func() float64 { return math.Exp(2 * r.NormFloat64()) }},
		{"ascending", func() float64 { clock += r.Float64(); return clock }},
		{"whole milliseconds", func() float64 { return math.Ceil(20 * r.ExpFloat64()) }},
		{"ten values", func() float64 { return float64(r.IntN(10)) }},
	} {
		var ours, theirs float64
		for range rounds {
			values := make([]float64, observations)
			for i := range values {
				values[i] = c.draw()
			}
			ours, theirs = ours+tdigestRankError(t, atoll, values)/rounds, theirs+tdigestRankError(t, redis, values)/rounds
		}
		t.Logf("%s: the mean rank error is %.3f%%, and in Redis %.3f%%", c.name, 100*ours, 100*theirs)
		if ours > 1.05*theirs {
			t.Errorf("%s: the estimates are worse than those of Redis", c.name)
		}
	}
}
