package importer

import (
	"flag"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/importer/internal/seriesinfo"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
	"github.com/atolldb/atoll/datanode/internal/value/tdigest"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var recordSeries = flag.Bool("series.record", false, "record testdata/series.rdb with the redis-server in PATH, which must be Redis 8.6 or later")

// differences compares keys of two nodes as Verify does.
func differences(t *testing.T, source, m *move, keys ...string) map[string]string {
	t.Helper()
	c := comparison{ctx: t.Context(), seed: maphash.MakeSeed()}
	defer c.close()
	in, err := c.connect(source.node.dial, "the source")
	if err == nil {
		c.sources = []sourceInspector{{inspector: in}}
		err = c.connectShards(m.node.target("s"))
	}
	if err != nil {
		t.Fatal(err)
	}
	found, err := c.CompareKeys(t.Context(), keys)
	if err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{}
	for key, d := range found.Differences {
		texts[key] = describe(d)
	}
	return texts
}

// recordedWrites returns the commands that made testdata/series.rdb, and its keys.
func recordedWrites() (lines, keys []string) {
	keys = []string{"open", "nan", "unused", "steps", "digest"}
	lines = []string{
		"TS.CREATE open RETENTION 5000 CHUNK_SIZE 64 DUPLICATE_POLICY LAST IGNORE 1 0.25 LABELS b 1 a text", "TS.CREATE nan ENCODING UNCOMPRESSED CHUNK_SIZE 56",
		"TS.CREATE unused", "TDIGEST.CREATE digest", "TDIGEST.ADD digest 1 2.5 -7",
	}
	for _, key := range keys[:3] {
		for f := aggregate.Min; f.Valid(); f++ {
			keys = append(keys, key+f.String())
			lines = append(lines, "TS.CREATE "+key+f.String()+" CHUNK_SIZE 48", fmt.Sprintf("TS.CREATERULE %s %[1]s%s AGGREGATION %[2]s 100 7", key, f))
		}
	}
	for i := range 60 {
		lines = append(lines, fmt.Sprintf("TS.MADD open %d %v nan %d %d", 4*i, float64(i*i%37)/3-20, 3*i, i), fmt.Sprintf("TS.MADD steps %d %d steps %d 0.1", 2<<i, i/3, 2<<i+1))
	}
	return append([]string{"TS.CREATE steps"}, append(lines, "TS.ADD nan 210 nan")...), keys
}

// A file that Redis has written holds what its commands give in Atoll, and its open buckets go on in the same way.
func TestSeriesFileOfRedis(t *testing.T) {
	path := filepath.Join("testdata", "series.rdb")
	lines, keys := recordedWrites()
	if *recordSeries {
		dir, _ := filepath.Abs("testdata")
		startSource(t, "--port", "--dir", dir, "--dbfilename", "series.rdb").do(append(lines, "SAVE")...)
	}
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	want, m := newMove(t, Address{}), newMove(t, Address{})
	if err := m.importFile(string(file)); err != nil || len(m.report) > 0 || m.ask("DBSIZE") != fmt.Sprintf(":%d\r\n", len(keys)) {
		t.Fatal(err, m.report, m.ask("DBSIZE"))
	}
	more := "TS.MADD open 250 -9 open 400 1 nan 250 -9 nan 400 1 unused 250 -9 unused 400 1"
	want.ask(append(lines, more)...)
	m.ask(more)
	if found := differences(t, want, m, keys...); len(found) > 0 {
		t.Error(found)
	}
	if err := datatypetest.Check(m.node.bench.Node.Data, commandtest.AID, 0); err != nil {
		t.Error(err)
	}

	old, view := newMove(t, Address{}), commandtest.FullView(200)
	view.Cluster.FormatVersion = 3
	old.node.bench.InstallView(t, view)
	if err := old.importFile(string(file)); !strings.Contains(fmt.Sprint(err), needsUpgrade) {
		t.Errorf("at format version 3, the import ends with %v", err)
	}
	old.leaveOut = true
	if err := old.importFile(string(file)); err != nil || old.report.Count(LeftOut) != int64(len(keys)) {
		t.Errorf("at format version 3, the import ends with %v, and reports %v", err, old.report)
	}
}

func seriesRecord(key string, h rdbformat.Header, samples []chunk.Sample) string {
	return string(rdbformat.Append(fmt.Appendf(nil, "\x07%c%s", len(key), key), h, slices.Chunk(samples, 1000)))
}

func countRule(destination string) timeseries.Rule {
	return timeseries.Rule{Destination: []byte(destination), Func: aggregate.Count, Buckets: aggregate.Buckets{Duration: 1000}, Start: timeseries.NoBucket}
}

// The pieces of a large series arrive once although connections break, and neither its rule nor IGNORE sees them.
func TestLargeSeries(t *testing.T) {
	t.Parallel()
	samples := make([]chunk.Sample, 1_100_500)
	for i := range samples {
		samples[i] = chunk.Sample{Time: int64(i), Value: float64(i % 10)}
	}
	h := rdbformat.Header{Options: timeseries.Options{ChunkBytes: 4096, Duplicates: timeseries.Last, IgnoreMS: 9, IgnoreValue: 9}}
	h.Rules = []timeseries.Rule{countRule("counts")}
	rdbformat.RebuildBuckets(h.Rules, 1_100_499, slices.Chunk(samples, 1000))
	record := seriesRecord("k", h, samples)
	if _, large := (&Value{Form: rdb.TypeModule, Body: []byte(record[3:])}).parseIfLarge(); !large {
		t.Error("the series isn't sent in pieces")
	}
	m := newMove(t, Address{})
	m.valueMax, m.node.rand, m.node.breaks = 64<<20, rand.New(rand.NewPCG(seedtest.Seed(t), 0)), 20
	destination := seriesRecord("counts", rdbformat.Header{Links: timeseries.Links{Source: []byte("k")}}, nil)
	if err := m.importFile(dumpOf(destination + "\xfc\x00\x00\x00\x00\x00\x10\x00\x00" + record)); err != nil {
		t.Fatal(err)
	}
	if h.Rules = nil; recordOf(m, "k") != seriesRecord("k", h, samples) {
		t.Errorf("the series differs: %q", m.ask("TS.INFO k"))
	}
	if got := m.ask("TS.ADD k 2000000 1", "TS.RANGE counts - +") + m.ask("PEXPIRETIME k"); got != "*1\r\n*2\r\n:1100000\r\n+500\r\n:17592186044416\r\n" {
		t.Errorf("the destination and the expiry are %.200q", got)
	}
}

func TestSeriesCommandsInLog(t *testing.T) {
	m := newMove(t, Address{})
	if err := m.importFile(logOf("TS.INCRBY a 1 LABELS x y TIMESTAMP 5", "TS.ADD b * 1", "TS.DECRBY c 1", "TS.MADD a 6 1 a * 2")); err != nil {
		t.Fatal(err)
	}
	if got := m.ask("TS.QUERYINDEX x=y TIMESTAMP="); got != "*1\r\n$1\r\na\r\n" {
		t.Errorf("the timestamp has become a label: %q", m.ask("TS.INFO a"))
	}
	if got := m.ask("TS.RANGE b 0 1000000") + m.ask("TS.RANGE c 0 1000000"); got != "*0\r\n*0\r\n" {
		t.Errorf("samples have the time of the stopped clock: %q", got)
	}
	if got := counts(m.report); !reflect.DeepEqual(got, map[string]int64{estimatedTime: 3, unknownDefaults: 1}) || m.report.Count(LeftOut) != 4 {
		t.Errorf("the report is %v", m.report)
	}
	if err := newMove(t, Address{}).importFile(logOf("TS.ADD a 1 1", "TS.MADD a 2 2 a 1 3")); !strings.Contains(fmt.Sprint(err), "DUPLICATE_POLICY") {
		t.Errorf("a refused sample ends the import with %v", err)
	}
}

func TestRulesAcrossSlots(t *testing.T) {
	target := twoShards()
	h := rdbformat.Header{Links: timeseries.Links{Rules: []timeseries.Rule{countRule("b"), countRule("{a}1")}}}
	for range 2 {
		v := target.writers[1].dropCrossSlotRules(Value{Key: []byte("a"), Body: []byte(seriesRecord("a", h, nil)[3:])})
		if r, err := rdbformat.Open(v.Body, nil); err != nil || !reflect.DeepEqual(r.Rules, h.Rules[1:]) {
			t.Errorf("%+v, %v", r, err)
		}
	}
	if got := ReportOf([]*Target{target}); !reflect.DeepEqual(got, Report{{LeftOut, lostCrossSlotRule, 1, []string{"b"}}}) {
		t.Errorf("the report is %v", got)
	}
}

// Open returns to the stored report, so a rule whose note wasn't stored must be reported again.
func TestRuleAcrossSlotsAfterReconnect(t *testing.T) {
	target := newMove(t, Address{}).node.target("s")
	defer target.Close()
	record := seriesRecord("a", rdbformat.Header{Links: timeseries.Links{Rules: []timeseries.Rule{countRule("b")}}}, nil)
	for attempt := range 2 {
		if err := target.Open(t.Context()); err != nil {
			t.Fatal(err)
		}
		target.writers[0].dropCrossSlotRules(Value{Key: []byte("a"), Body: []byte(record[3:])})
		if report := ReportOf([]*Target{target}); report.Count(LeftOut) != 1 {
			t.Errorf("in attempt %d, the report is %v", attempt, report)
		}
	}
}

func TestVerifySeries(t *testing.T) {
	var long strings.Builder
	long.WriteString("TS.MADD")
	for i := range 5000 {
		fmt.Fprint(&long, " k ", i, " 1")
	}
	source, m := newMove(t, Address{}), newMove(t, Address{})
	setup := []string{
		"FLUSHALL", "TS.CREATE k LABELS a b", long.String(), "TS.CREATE x", "TS.CREATE y", "TS.CREATERULE k x AGGREGATION sum 9", "TS.CREATERULE k y AGGREGATION max 9",
		"TDIGEST.CREATE d", "TDIGEST.ADD d 1 3",
	}
	source.ask(setup...)
	for change, want := range map[string]string{
		"TS.DELETERULE k x;TS.CREATERULE k x AGGREGATION sum 9":   "",
		"TS.DELETERULE k x;TS.CREATERULE k x AGGREGATION sum 9 1": differsOptions,
		"TS.ALTER k LABELS a c":                                   differsOptions,
		"TS.ALTER k RETENTION 99999":                              differsOptions,
		"TS.ALTER k DUPLICATE_POLICY MIN":                         differsOptions,
		"TS.ADD k 4990 2 ON_DUPLICATE LAST":                       differsValue,
		"TDIGEST.ADD d 2":                                         differsValue,
		"TDIGEST.RESET d;TDIGEST.ADD d 1 3.5":                     differsValue,
	} {
		m.ask(slices.Concat(setup, strings.Split(change, ";"))...)
		if found := differences(t, source, m, "k", "d"); found["k"]+found["d"] != want {
			t.Errorf("after %s, the differences are %v", change, found)
		}
	}
}

func TestInexactValuesOfFileAreReported(t *testing.T) {
	series := func(key string, policy timeseries.Policy, source []byte) string {
		return seriesRecord(key, rdbformat.Header{Options: timeseries.Options{ChunkBytes: 56, Duplicates: policy}, Links: timeseries.Links{Source: source}}, nil)
	}
	// The digest counts three observations, and has only 2 and 4.
	digest := func(key string, largest float64) string {
		d := tdigest.Digest{Centroids: []tdigest.Centroid{{Mean: 2, Weight: 1}, {Mean: 4, Weight: 1}}}
		d.Compression, d.Min, d.Max, d.Merged, d.MergedWeight = 100, 2, largest, 2, 3
		return string(datatype.AppendTDigest(fmt.Appendf(nil, "\x07%c%s", len(key), key), &d))
	}
	odd := strings.Replace(series("odd", timeseries.Block, nil), string(rdb.AppendModuleUint(nil, 56)), string(rdb.AppendModuleUint(nil, 59)), 1)
	m := newMove(t, Address{})
	err := m.importFile(dumpOf(odd + series("default", timeseries.NoPolicy, nil) + series("destination", timeseries.NoPolicy, []byte("k")) + digest("inner", 4) + digest("extreme", 5)))
	want := Report{
		{LeftOut, seriesinfo.UnknownPolicy, 1, []string{"default"}},
		{LeftOut, seriesinfo.LostObservation, 1, []string{"inner"}},
		{Converted, seriesinfo.OddChunkSize + " as " + seriesinfo.RoundedChunkSize, 1, []string{"odd"}},
	}
	if err != nil || !reflect.DeepEqual(m.report, want) {
		t.Errorf("the report is %v (%v)", m.report, err)
	}
	if info := m.ask("TS.INFO odd"); !strings.Contains(info, "chunkSize\r\n:56\r") {
		t.Errorf("the series is %q", info)
	}
}
