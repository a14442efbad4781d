package rdbformat

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// value encodes items without the code under test.
func value(version int, parts ...[]any) []byte {
	b := rdb.AppendModuleID(nil, "TSDB-TYPE", version)
	for _, item := range slices.Concat(parts...) {
		switch v := item.(type) {
		case int:
			b = rdb.AppendModuleUint(b, uint64(v))
		case float64:
			b = rdb.AppendModuleDouble(b, v)
		case string:
			b = append(rdb.AppendLength(rdb.AppendModuleStringMark(b), uint64(len(v))), v...)
		}
	}
	return rdb.AppendModuleEnd(b)
}

func readAll(body []byte) (Header, []chunk.Sample, error) {
	r, err := Open(body, nil)
	if err != nil {
		return Header{}, nil, err
	}
	var all []chunk.Sample
	for batch := range r.Samples {
		all = append(all, batch...)
	}
	return r.Header, all, r.Err
}

const sampleSevenTwo = "\x07\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x40"

// everyVersion returns one series in each encoding version. It has one sample, and a rule for each state whose fields have changed.
func everyVersion() (bodies [][]byte) {
	for v := range 10 {
		in := func(from, to int, items ...any) []any {
			if v < from || v > to {
				return nil
			}
			return items
		}
		rule := func(f aggregate.Func, state ...any) []any {
			return slices.Concat([]any{f.String(), 10}, in(6, 9, 0), []any{int(f), 0}, in(9, 9, 1), state)
		}
		bodies = append(bodies, value(v, in(0, 1, "k", 60, 8), in(2, 9, "k", 60, 128), in(1, 9, 1), in(2, 9, 7, 2.0, 1), in(3, 9, 0), in(2, 9, 0), in(8, 9, 0, 0.0),
			[]any{1, "name", "value", 5}, rule(aggregate.Range, 5.0, 2.0), in(0, 5, "\x00"), rule(aggregate.Avg, 12.0, 4.0), in(4, 9, 0),
			rule(aggregate.Sum, 3.0), in(3, 6, 0), rule(aggregate.First, 3.0), in(3, 9, 0), rule(aggregate.Count, 3.0), in(3, 6, 0),
			in(0, 1, 1, 7, 2.0), in(2, 9, 1, 7, 1, 16, sampleSevenTwo)))
	}
	return bodies
}

func TestEveryVersion(t *testing.T) {
	for version, body := range everyVersion() {
		h, samples, err := readAll(body)
		var got strings.Builder
		fmt.Fprintf(&got, "%d %d %t %s %v", h.RetentionMS, h.ChunkBytes, h.Uncompressed, h.Labels, samples)
		for _, r := range h.Rules {
			fmt.Fprint(&got, " ", r.State.Result(r.Func))
		}
		if want := "60 128 true [{name value}] [{7 2}] 3 3 3 3 3"; err != nil || got.String() != want {
			t.Errorf("version %d: %s, %v; want %s", version, got.String(), err, want)
		}
		for n := range body {
			if _, _, err := readAll(body[:n]); !errors.Is(err, ErrMalformed) {
				t.Fatalf("version %d, cut to %d bytes: %v", version, n, err)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	head := func(options int) []any { return []any{"k", 0, 128, options, 0, 0.0, 0, 1, 0, 0, 0.0} }
	plain := func(items ...any) []byte { return value(9, head(1), items) }
	compressed := func(count, lastTime int, data string) []byte {
		return value(9, head(2), []any{0, 0, 1, 8, count, 64, 0, 0, lastTime, 1, 0, 32, 32, (data + strings.Repeat("\x00", 8))[:8]})
	}
	for name, c := range map[string]struct {
		body []byte
		want string
	}{
		"valid":              {compressed(30, 29, "\x05"), "<nil>"},
		"too few bits":       {compressed(31, 30, "\x05"), "malformed"},
		"other last sample":  {compressed(29, 27, "\x05"), "malformed"},
		"window too wide":    {compressed(2, 1, "\x85\x3f\x0a"), "malformed"},
		"equal times":        {compressed(2, 0, ""), "must ascend"},
		"overlapping chunks": {plain(0, 0, 2, 7, 1, 16, sampleSevenTwo, 7, 1, 16, sampleSevenTwo), "must ascend"},
		"negative time":      {plain(0, 0, 1, 7, 1, 16, strings.Repeat("\xff", 16)), "at most 9223372036854775807"},
		"count beyond data":  {plain(0, 0, 1, 7, 2, 16, sampleSevenTwo), "malformed"},
		"wrong size":         {plain(0, 0, 1, 7, 1, 32, sampleSevenTwo), "malformed"},
		"endless chunks":     {plain(0, 0, -1), "malformed"},
		"endless labels":     {plain(-1), "malformed"},
		"many labels":        {value(9, head(1), []any{300}, slices.Repeat([]any{"a"}, 600), []any{0, 0}), "may have 256 labels"},
		"many rules":         {value(9, head(1), []any{0, 200}, slices.Repeat([]any{"d", 1, 0, 3, 0, 1, 1.0}, 200), []any{0}), "may have 128"},
		"unknown function":   {plain(0, 1, "d", 1, 0, 259, 0, 1, 1.0, 0), "malformed"},
		"empty buckets":      {plain(0, 1, "d", 0, 0, 3, 0, 1, 1.0, 0), "rule is malformed"},
		"unknown policy":     {value(9, []any{"k", 0, 128, 1, 0, 0.0, 0, 7, 0, 0, 0.0, 0, 0, 0}), "malformed"},
		"later version":      {value(10, head(1), []any{0, 0, 0}), "malformed"},
	} {
		if _, _, err := readAll(c.body); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %s", name, err, c.want)
		}
	}
}

func randomSeries(r *rand.Rand, n int) (h Header, samples []chunk.Sample) {
	h.Options = timeseries.Options{ChunkBytes: 48 << r.IntN(9), Uncompressed: r.IntN(4) == 0, RetentionMS: r.Int64(), IgnoreMS: 3, IgnoreValue: 0.5}
	var time int64
	var bits uint64
	for range n {
		time, bits = time+1+r.Int64N(1<<r.IntN(40)), bits^r.Uint64()>>r.IntN(80)<<r.IntN(64)
		samples = append(samples, chunk.Sample{Time: time, Value: math.Float64frombits(bits)})
	}
	for f := aggregate.Min; f.Valid(); f++ {
		buckets := aggregate.Buckets{Duration: 1 << r.IntN(44), Align: r.Int64N(99)}
		h.Rules = append(h.Rules, timeseries.Rule{Destination: []byte(f.String()), Func: f, Buckets: buckets, Start: timeseries.NoBucket})
	}
	RebuildBuckets(h.Rules, time, slices.Chunk(samples, 7))
	return h, samples
}

func sameBits(a, b chunk.Sample) bool {
	return a.Time == b.Time && math.Float64bits(a.Value) == math.Float64bits(b.Value)
}

// Samples keep every bit, and a rule that was written and read goes on as the original does.
func TestRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for range 300 {
		h, samples := randomSeries(r, r.IntN(1<<r.IntN(12)))
		read, got, err := readAll(Append(nil, h, slices.Chunk(samples, 100)))
		if err != nil || read.Options != h.Options || read.Count != int64(len(samples)) || !slices.EqualFunc(got, samples, sameBits) {
			t.Fatalf("%d samples with %+v become %d with %+v: %v", len(samples), h.Options, len(got), read.Options, err)
		}
		next := chunk.Sample{Time: read.Last.Time + 1, Value: 1}
		goOn := func(r timeseries.Rule) string {
			r.State.Add(r.Func, next)
			return fmt.Sprint(r.Destination, r.Buckets, r.Start, r.State.Result(r.Func))
		}
		for i := range h.Rules {
			if goOn(h.Rules[i]) != goOn(read.Rules[i]) {
				t.Fatalf("%+v becomes %+v", h.Rules[i], read.Rules[i])
			}
		}
	}
}

func TestOldestVersionThatFits(t *testing.T) {
	var got []int
	for _, r := range []timeseries.Rule{
		{Func: aggregate.Sum, Start: timeseries.NoBucket}, {Func: aggregate.Sum, State: aggregate.State{Count: 1}},
		{Func: aggregate.Sum}, {Func: aggregate.CountAll, Start: timeseries.NoBucket},
	} {
		got = append(got, rdb.ModuleOf(Append(nil, Header{Links: timeseries.Links{Rules: []timeseries.Rule{r}}}, slices.Chunk([]chunk.Sample{}, 1))).Version())
	}
	if !reflect.DeepEqual(got, []int{8, 8, 9, 9}) {
		t.Errorf("the versions are %v", got)
	}
}

// Whatever is accepted can be written, and then stays the same.
func FuzzValue(f *testing.F) {
	for i, body := range everyVersion() {
		h, samples := randomSeries(rand.New(rand.NewPCG(uint64(i), 0)), 3*i)
		h.Rules = h.Rules[i+4:][:2]
		f.Add(body)
		f.Add(Append(nil, h, slices.Chunk(samples, 1)))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		h, samples, err := readAll(body)
		if err != nil {
			return
		}
		written := Append(nil, h, slices.Chunk(samples, 9))
		h, again, err := readAll(written)
		if err != nil || !slices.EqualFunc(samples, again, sameBits) || !bytes.Equal(written, Append(nil, h, slices.Chunk(again, 5))) {
			t.Fatalf("%q is written as %q: %v", body, written, err)
		}
	})
}
