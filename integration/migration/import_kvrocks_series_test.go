package migration

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var kvrocksSamples = flag.Int("kvrocks.samples", 20_000, "samples of the large series of TestSeriesFromKvrocks")

// seriesTraffic writes to series that have a rule each, to series without rules, and to sorted integers.
type seriesTraffic struct {
	*rand.Rand
	now int
}

const seriesWithRules = 24

func (s *seriesTraffic) create() (lines []string) {
	functions := strings.Fields("avg sum min max range count first last std.p std.s var.p var.s")
	for i := range seriesWithRules {
		lines = append(lines, fmt.Sprintf("TS.CREATE raw:%d RETENTION %d LABELS id %d area a%d", i, i/12*5000, i, i%3), fmt.Sprint("TS.CREATE coarse:", i),
			fmt.Sprintf("TS.CREATERULE raw:%d coarse:%d AGGREGATION %s 1000 %d", i, i, functions[i%12], i%2*7))
	}
	lines = append(lines, "TS.CREATE large", "TS.CREATE orphan", "TS.CREATE parent", "TS.CREATE child", "TS.CREATE gone", "TS.ADD extreme 1 inf", "TS.ADD extreme 2 -1e-300",
		"TS.CREATERULE gone orphan AGGREGATION sum 10", "TS.CREATERULE parent child AGGREGATION sum 10")
	for n := 0; n < *kvrocksSamples; {
		samples, ints := "TS.MADD", "SIADD ints"
		for range 100 {
			samples, ints, n = samples+fmt.Sprint(" large ", n, s.Float64()), ints+fmt.Sprint(" ", s.Uint64()), n+1
		}
		lines = append(lines, samples, ints)
	}
	return lines
}

// appendSamples adds a sample to each series that has a rule.
func (s *seriesTraffic) appendSamples() (lines []string) {
	s.now += 10 + s.IntN(100)
	for i := range seriesWithRules {
		lines = append(lines, fmt.Sprint("TS.ADD raw:", i, s.now, float64(s.IntN(10_000))/100))
	}
	return lines
}

func (s *seriesTraffic) next() []string {
	key, at := fmt.Sprint("unordered:", s.IntN(5)), s.IntN(3000)
	return append(s.appendSamples(), fmt.Sprintf("TS.ADD %s %d %v CHUNK_SIZE 13 DUPLICATE_POLICY SUM", key, s.IntN(3000), s.NormFloat64()),
		fmt.Sprint("TS.DEL ", key, " ", at, at+s.IntN(20)), fmt.Sprint("DEL unordered:", s.IntN(300)),
		fmt.Sprint("SIADD ids:", s.IntN(3), s.IntN(500)), fmt.Sprint("SIREM ids:", s.IntN(3), s.IntN(500)))
}

// describeSeries returns the options, labels, rules and samples of a series, or the members of sorted integers.
func (r plainReader) describeSeries(key string) (exact, samples []string) {
	if r.ask([]string{"TYPE", key})[0][0] == "sortedint" {
		return r.ask([]string{"SIRANGEBYVALUE", key, "-inf", "+inf"})[0], nil
	}
	replies := r.ask([]string{"TS.INFO", key}, []string{"TS.RANGE", key, "-", "+"})
	info, _, _ := strings.Cut(strings.ToLower(strings.Join(replies[0], " ")), " ignoremax") // Kvrocks has no IGNORE.
	words := strings.Fields(info)
	return append(words[slices.Index(words, "chunktype"):], words[slices.Index(words, "retentiontime")+1]), replies[1]
}

// expectSameSeries compares all keys. The values of samples may differ by the tolerance.
func expectSameSeries(t *testing.T, source, target plainReader, tolerance float64) {
	t.Helper()
	if !slices.Equal(source.keys(), target.keys()) {
		t.Fatalf("the keys are %q, want %q", target.keys(), source.keys())
	}
	for _, key := range source.keys() {
		want, wantSamples := source.describeSeries(key)
		got, gotSamples := target.describeSeries(key)
		if !slices.Equal(got, want) || !slices.EqualFunc(gotSamples, wantSamples, func(a, b string) bool {
			x, errX := strconv.ParseFloat(a, 64)
			y, errY := strconv.ParseFloat(b, 64)
			return errX == nil && errY == nil && (x == y || math.Abs(x-y) <= tolerance)
		}) {
			t.Errorf("%s is\n%.2000s\nwant\n%.2000s", key, fmt.Sprint(got, gotSamples), fmt.Sprint(want, wantSamples))
		}
	}
}

// TestSeriesFromKvrocks imports series, rules and sorted integers from a real Kvrocks while a client writes, and kills the
// import once. Afterwards the servers have the same data, and their rules make the same buckets from further samples.
func TestSeriesFromKvrocks(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	k := kvrockstest.StartReal(t, kvrockstest.Options{Password: "admin"})
	if !k.HasCommand(t, "TS.DEL") {
		t.SkipNow()
	}
	server, url := cluster.StartServer(t), "kvrocks://:admin@"+k.Addr()
	traffic, writes := seriesTraffic{Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0))}, 0
	k.DoLines("admin", "NAMESPACE ADD acme ta")
	k.DoLines("ta", traffic.create()...)
	startImport(t, server, url, "--dry-run").expect(0)
	run := startImport(t, server, url)
	for afterCopy := 0; afterCopy < 300 && !run.ended(); {
		lines := traffic.next()
		k.DoLines("ta", lines...)
		if writes += len(lines); strings.Contains(run.output(), "all namespaces are copied") {
			afterCopy++
		}
	}
	run.killOnceCopied()
	k.DoLines("ta", append(traffic.next(), "DEL gone child")...) // The log doesn't name the other keys of these rules.
	out := startImport(t, server, url, "--finish", "--verify").expect(0, " 0 differ", "Nothing is missing")
	t.Logf("%d writes during the import:\n%s", writes, cluster.Tail(out))

	source, target := openPlain(t, k.Addr(), "ta"), openPlain(t, server.RESPAddr, "ta")
	expectSameSeries(t, source, target, 0)
	for range 100 {
		for _, line := range traffic.appendSamples() {
			source.ask(strings.Fields(line))
			target.ask(strings.Fields(line))
		}
	}
	expectSameSeries(t, source, target, 1e-6) // The servers round a variance differently.
}

// An open bucket whose samples have expired is reported, doesn't stop the import, and can be corrected as docs/reference/kvrocks.md says.
func TestKvrocksBucketLongerThanRetention(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	k := kvrockstest.StartReal(t, kvrockstest.Options{Password: "admin"})
	if !k.HasCommand(t, "TS.CREATERULE") {
		t.SkipNow()
	}
	server, url := cluster.StartServer(t), "kvrocks://:admin@"+k.Addr()
	k.DoLines("admin", "NAMESPACE ADD acme ta")
	k.DoLines("ta", "TS.CREATE raw RETENTION 100", "TS.CREATE sums", "TS.CREATERULE raw sums AGGREGATION sum 1000",
		"TS.ADD raw 1010 1", "TS.ADD raw 1500 2", "PFADD visitors a")
	const estimate = "Left out: exact open bucket"
	startImport(t, server, url, "--dry-run").expect(1, estimate, "can't import (HyperLogLog):")
	k.DoLines("ta", "DEL visitors")
	startImport(t, server, url, "--dry-run").expect(0, estimate, `1 ("acme: raw")`)
	startImport(t, server, url, "--finish", "--verify").expect(5, estimate, " 0 differ")

	source, target := openPlain(t, k.Addr(), "ta"), openPlain(t, server.RESPAddr, "ta")
	next := strings.Fields("TS.ADD raw 2000 4")
	bucket := source.ask(next, []string{"TS.GET", "sums"})[1]
	target.ask(next, slices.Concat([]string{"TS.ADD", "sums"}, bucket, []string{"ON_DUPLICATE", "LAST"}))
	server.Answers("ta", "TS.GET sums", "[1000 3]")
}
