package family

import (
	"math"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/internal/access/acl"
)

func tsGetCommand(c *Ctx, w *dataCall) error {
	if len(c.Args) > 3 {
		return c.seriesWords(1).arityError()
	}
	s := &w.series
	if err := w.openExistingSeries(s, c.Args[1]); err != nil {
		return err
	}
	x, ok := s.Last()
	if len(c.Args) == 3 {
		if !is(c.Args[2], "latest") {
			return Error("ERR TSDB: wrong 3rd argument")
		}
		if open, has := s.Latest(); has && c.Client.(QueryClient).MayUseKey(s.Links().Source, acl.Read, false) {
			x, ok = open, true
		}
	}
	if ok {
		c.Out.sample(x)
	} else {
		c.Out.Array(0)
	}
	return nil
}

// infoField writes the name of a field of TS.INFO, and returns r for its value.
func (r *Reply) infoField(name string) *Reply {
	r.SimpleString(name)
	return r
}

func tsInfoCommand(c *Ctx, w *dataCall) error {
	if len(c.Args) > 3 {
		return c.seriesWords(1).arityError()
	}
	s, key, out := &w.series, c.Args[1], c.Out
	if err := w.openExistingSeries(s, key); err != nil {
		return err
	}
	row, _ := c.Tx.Get(c.DB, key)
	first, _ := s.First()
	last, _ := s.Last()
	links, debug := s.LiveLinks(), len(c.Args) == 3 && is(c.Args[2], "debug")
	out.Map(14 + 2*int(bit(debug)))
	out.infoField("totalSamples").Int(s.Len())
	out.infoField("memoryUsage").Int(datatype.DiskBytes(key, &row))
	out.infoField("firstTimestamp").Int(first.Time)
	out.infoField("lastTimestamp").Int(last.Time)
	out.infoField("retentionTime").Int(s.RetentionMS)
	out.infoField("chunkCount").Int(s.ChunkCount())
	out.infoField("chunkSize").Int(s.ChunkBytes)
	out.infoField("chunkType").SimpleString([...]string{"compressed", "uncompressed"}[bit(s.Uncompressed)])
	if out.infoField("duplicatePolicy"); s.Duplicates == timeseries.NoPolicy {
		out.Null()
	} else {
		out.SimpleString(s.Duplicates.String())
	}
	out.infoField("labels").seriesLabels(s.Labels())
	out.infoField("sourceKey").bulkOrNull(links.Source, links.Source != nil)
	out.infoField("rules").seriesRules(links.Rules)
	out.infoField("ignoreMaxTimeDiff").Int(s.IgnoreMS)
	out.infoField("ignoreMaxValDiff").double(appendShortestDouble(nil, s.IgnoreValue))
	if debug {
		out.infoField("keySelfName").Bulk(key)
		out.infoField("Chunks").seriesChunks(s)
	}
	return nil
}

func (r *Reply) seriesRules(rules []timeseries.Rule) {
	r.writeHeader(entriesKind(r), len(rules))
	for _, rule := range rules {
		if r.proto == 2 {
			r.Array(4)
		}
		if r.Bulk(rule.Destination); r.proto == 3 {
			r.Array(3)
		}
		r.Int(rule.Duration)
		r.SimpleString(strings.ToUpper(rule.Func.String()))
		r.Int(rule.Align)
	}
}

func (r *Reply) seriesChunks(s *timeseries.Series) {
	describe := func(start, end int64, samples, size int) {
		r.Map(5)
		r.infoField("startTimestamp").Int(start)
		r.infoField("endTimestamp").Int(end)
		r.infoField("samples").Int(int64(samples))
		r.infoField("size").Int(int64(size))
		r.infoField("bytesPerSample").double(appendShortestDouble(nil, float64(size)/float64(max(samples, 1))))
	}
	r.Array(int(s.ChunkCount()))
	if _, ok := s.Last(); !ok {
		describe(-1, -1, 0, 0)
	}
	for samples, size := range s.Chunks(0, math.MaxInt64, false) {
		if describe(samples[0].Time, samples[len(samples)-1].Time, len(samples), size); r.Overflowed() {
			break
		}
	}
}
