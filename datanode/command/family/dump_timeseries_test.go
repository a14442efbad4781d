package family_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// seriesValue encodes a series with the value 1 at each time in [from, to), and with a rule for the key d unless f is 0.
func seriesValue(from, to int64, f aggregate.Func) string {
	var samples []chunk.Sample
	for t := from; t < to; t++ {
		samples = append(samples, chunk.Sample{Time: t, Value: 1})
	}
	h := rdbformat.Header{Options: timeseries.DefaultOptions(), Labels: []timeseries.Label{{Name: []byte("a"), Value: []byte("b")}}}
	if f != 0 {
		h.Rules = []timeseries.Rule{{Destination: []byte("d"), Func: f, Buckets: aggregate.Buckets{Duration: 10}}}
		rdbformat.RebuildBuckets(h.Rules, to-1, slices.Chunk(samples, 99))
	}
	return string(rdbformat.Append([]byte{rdb.TypeModule}, h, slices.Chunk(samples, 99)))
}

func TestRestoreSeries(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET text v", "+OK", "TS.CREATE k", "+OK", "TS.CREATE d", "+OK", "TS.CREATERULE k d AGGREGATION sum 10", "+OK")
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Limits = &atollpb.Limits{Bytes: &atollpb.Limit{Hard: 60_000}} })
	next, large := seriesValue(2000, 3000, 0), seriesValue(2000, 102_000, 0) // The payload of large is within the quota.
	for _, c := range []struct{ key, value, option, want string }{
		{"k", seriesValue(0, 1000, aggregate.Sum), "REPLACE", "+OK"},
		{"k", seriesValue(1000, 2000, 0), "APPEND", "+OK"},
		{"k", seriesValue(1999, 3000, 0), "APPEND", "-ERR TSDB: the timestamps of a series must ascend"},
		{"k", next[:len(next)-1], "APPEND", "-ERR Bad data format"},
		{"k", next[:len(next)-1], "REPLACE", "-ERR Bad data format"},
		{"k", "\x00" + next[1:], "APPEND", "-ERR Bad data format"},
		{"k", large, "APPEND", "-LIMIT"},
		{"k", large, "REPLACE", "-LIMIT"},
		{"text", next, "APPEND", "-WRONGTYPE"},
		{"missing", next, "APPEND", "-ERR TSDB: the key does not exist"},
	} {
		if got := b.Do(t, s, "RESTORE", c.key, "0", exectest.Sealed(10, c.value), c.option); !strings.HasPrefix(got, c.want) {
			t.Errorf("RESTORE %s %s of %d bytes answers %q, want %q", c.key, c.option, len(c.value), got, c.want)
		}
	}
	dump := exectest.BulkOf(b.Do(t, s, "DUMP", "k"))
	if dump != exectest.Sealed(10, seriesValue(0, 2000, 0)) {
		t.Errorf("the series is %q", b.Do(t, s, "TS.INFO", "k"))
	}
	// The payload's rule must not pair with the link that d still has.
	exectest.Expect(t, b, s, "TS.ADD k 5000 1", ":5000", "TS.GET d", "*0", "TS.QUERYINDEX a=b", "*1")
	d, _ := datatype.OpenDump([]byte(dump))
	if got, err := d.Preview(100); got != "{samples: 2000, last timestamp: 1999, last value: 1}" {
		t.Errorf("the preview is %q, %v", got, err)
	}
}

// A namespace that was split after a write was lost must not get that write's rule across slots.
func TestRestoreRefusesRuleAcrossSlots(t *testing.T) {
	var tx store.Tx
	commandtest.New(t).Node.Data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	defer tx.End()
	space := datatype.Space{Tx: &tx, DB: tx.DB(0), Buf: new(datatype.Buffers), DumpRules: true}
	d, _ := datatype.OpenDump([]byte(exectest.Sealed(10, seriesValue(0, 5, aggregate.Sum))))
	for key, want := range map[string]string{"{d}k": "<nil>", "k": "in another slot"} {
		if err := space.Restore([]byte(key), d, 0); !strings.Contains(fmt.Sprint(err), want) || space.Exists([]byte(key)) != (err == nil) {
			t.Errorf("%s: %v, want %s", key, err, want)
		}
	}
}

// A series goes back and forth between Atoll and Redis by DUMP and RESTORE, and each adds samples on the way.
func TestSeriesDumpsWithRedis(t *testing.T) {
	redis, b := importer.NewConn(compare.RedisDial(t)()), commandtest.New(t)
	if _, err := redis.Do(t.Context(), "TS.GET"); importer.UnknownCommand(err) {
		t.Skip("redis-server lacks the module RedisTimeSeries")
	}
	ask := func(words ...string) string {
		reply, err := redis.Do(t.Context(), words...)
		if err != nil {
			t.Fatalf("%q: %v", words, err)
		}
		return fmt.Sprintf("%s", reply)
	}
	s := b.Session(t, commandtest.AWriteSecret)
	for _, options := range []string{"", "CHUNK_SIZE 48 DUPLICATE_POLICY MIN", "ENCODING UNCOMPRESSED CHUNK_SIZE 72", "RETENTION 99999999999 IGNORE 1 0.5 LABELS a 1"} {
		exectest.Expect(t, b, s, "DEL k want", ":", "TS.CREATE k "+options, "+OK", "TS.CREATE want "+options, "+OK")
		for i, now := 0, 0; i < 200; i++ {
			now += 1 << (i * i % 37)
			time, value := fmt.Sprint(now), fmt.Sprint(float64(i*i%7)/float64(1+i%3))
			ask("RESTORE", "k", "0", exectest.BulkOf(b.Do(t, s, "DUMP", "k")), "REPLACE")
			ask("TS.ADD", "k", time, value)
			b.Do(t, s, "TS.ADD", "want", time, value)
			if got := b.Do(t, s, "RESTORE", "k", "0", ask("DUMP", "k"), "REPLACE"); b.Do(t, s, "DUMP", "k") != b.Do(t, s, "DUMP", "want") {
				t.Fatalf("with %q, the series differs after sample %d: %q", options, i, got)
			}
		}
	}
}

// A value that the import accepts is stored soundly, and its rules survive writes, whatever their state is.
func FuzzImportSeries(f *testing.F) {
	for function := range aggregate.CountAll + 1 {
		f.Add([]byte(seriesValue(3, 25*int64(function), function)))
	}
	b := commandtest.NewFrozen(f)
	s := b.Session(f, commandtest.AWriteSecret)
	b.Do(f, s, "IMPORT", "BEGIN", "i", "", "0")
	seed := seriesValue(3, 25, aggregate.Min)
	f.Fuzz(func(t *testing.T, value []byte) {
		exectest.Expect(t, b, s, "DEL k d", ":", "TS.CREATE k", "+OK", "TS.CREATE d", "+OK", "TS.CREATERULE k d AGGREGATION sum 10", "+OK", "DEL k", ":1")
		if got := b.Do(t, s, "IMPORT", "LOAD", "i", "0", "0", "REDIS", "NEW", "0", "k", "0", string(value)); got[0] == '-' {
			if exectest.Expect(t, b, s, "EXISTS k", ":0"); string(value) == seed || strings.Contains(got, "internal") {
				t.Fatalf("%q answers %q", value, got)
			}
		}
		for _, line := range []string{"TS.GET d LATEST", "TS.ADD k 1000 1", "TS.ADD k 2 1", "TS.INFO k", "TS.DEL k 20 +", "DUMP k"} {
			if got := b.Do(t, s, strings.Fields(line)...); got[0] == '-' && !strings.Contains(got, "TSDB") && !strings.Contains(got, "WRONGTYPE") {
				t.Fatalf("after %q, %s answers %q", value, line, got)
			}
		}
		if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
			t.Fatalf("%q: %v", value, err)
		}
	})
}
