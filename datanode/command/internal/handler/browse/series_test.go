package browse_test

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestSeriesOverview(t *testing.T) {
	b := exectest.NewKeysBench(t)
	b.Do(exectest.Line("TS.CREATE s RETENTION 899 LABELS room hall")...)
	if s := b.Value("s").Series; s.Points != nil || s.RetentionMs != 899 || len(s.Labels) != 1 || s.Labels[0].Value.Text != "hall" {
		t.Errorf("an empty series is %+v", s)
	}
	b.Do("EVAL", "for i = 0, 999 do redis.call('TS.ADD', 's', i, i) end", "0")
	page := b.Value("s")
	if s := page.Series; s.FirstMs != 100 || s.LastMs != 999 || s.StepMs != 3 || len(s.Points) != 300 || s.Partial {
		t.Fatalf("got %+v", s)
	}
	for i, p := range page.Series.Points {
		if at := float64(100 + 3*i); p.TimeMs != int64(at) || p.Samples != 3 || p.Min != at || p.Max != at+2 || math.Abs(p.Mean-at-1) > 1e-9 {
			t.Fatalf("point %d is %+v", i, p)
		}
	}
	next := exectest.ResultOf[adminapi.KeyValue](b, atollpb.AccessOp_ACCESS_OP_GET_KEY, &atollpb.AccessRequest{Subject: []byte("s"), After: page.Next})
	if next.Series != nil || next.Entries[0].Name.Text != "200" {
		t.Errorf("the second page has %+v, and begins with %+v", next.Series, next.Entries[0])
	}
	b.UseRules("-ts.info")
	if s := b.Value("s").Series; s.Labels != nil || s.RetentionMs != 0 || len(s.Points) != 300 {
		t.Errorf("without TS.INFO: %v, %d ms and %d points", s.Labels, s.RetentionMs, len(s.Points))
	}
}

func TestSeriesOverviewOfExtremes(t *testing.T) {
	b := exectest.NewKeysBench(t)
	for _, sample := range []string{"0 1.7e308", "1 -1.7e308", "2 nan", "9223372036854775807 5"} {
		b.Do(exectest.Line("TS.ADD s " + sample)...)
	}
	want := []adminapi.SeriesPoint{{Samples: 2, Min: -1.7e308, Max: 1.7e308}, {TimeMs: math.MaxInt64, Samples: 1, Min: 5, Mean: 5, Max: 5}}
	if s := b.Value("s").Series; !slices.Equal(s.Points, want) || s.NotFinite != 1 {
		t.Errorf("got %+v", s)
	}
}

// A large series is covered from end to end, but not read in full.
func TestSeriesOverviewIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := exectest.NewKeysBench(t)
	var tx store.Tx
	var ts timeseries.Series
	b.Bench.Node.Data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	ts.Create(&tx, tx.DB(0), []byte("s"), timeseries.DefaultOptions())
	for i := range int64(300 * 6000) {
		ts.Append(chunk.Sample{Time: i, Value: 1})
	}
	ts.Save()
	err := tx.Commit(store.Async)
	if tx.End(); err != nil {
		t.Fatal(err)
	}
	s := b.Value("s").Series
	if last := s.Points[len(s.Points)-1]; !s.Partial || last.TimeMs != 299*6000 || last.Samples != 5000 {
		t.Errorf("partial is %v, and the last point is %+v", s.Partial, last)
	}
}

func TestBrowseTDigest(t *testing.T) {
	b := exectest.NewKeysBench(t)
	for _, step := range [][2]string{
		{"TDIGEST.CREATE d", "compression=100 observations=0"},
		{exectest.TDigestAdd("d", 20), "compression=100 observations=20 min=1 p1=1 p25=6 p50=11 p75=16 p90=19 p99=20 p99.9=20 max=20"},
	} {
		b.Do(exectest.Line(step[0])...)
		var got []string
		for _, e := range b.Value("d").Entries {
			got = append(got, e.Name.Text+"="+e.Value.Text)
		}
		if strings.Join(got, " ") != step[1] {
			t.Errorf("got %s, want %s", got, step[1])
		}
	}
}
