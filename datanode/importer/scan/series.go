package scan

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/internal/seriesinfo"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
	"github.com/atolldb/atoll/datanode/rdb"
)

// samplesPage is the number of samples that one TS.RANGE reads.
const samplesPage = 10_000

// dumpedSeries is the DUMP of a time series, which lacks its rules, and the reply to the expiry command.
type dumpedSeries struct {
	value  importer.Value
	expiry any
	links  *timeseries.Links // From TS.INFO, or nil if that has failed.
}

func (r *Reader) readSeriesDefaults(ctx context.Context) (err error) {
	if r.defaults == nil && (r.kvrocks || r.strict) { // Kvrocks and Atoll have no such settings.
		r.defaults = &seriesinfo.Defaults{Known: true}
	} else if r.defaults == nil {
		r.defaults, err = seriesinfo.ReadDefaults(ctx, r.Conn.Do, importer.Refused)
	}
	return err
}

// copyDumpedSeries adds the rules from TS.INFO to dumps, and sends them to the target. It returns the keys for which
// TS.INFO fails, which must be read again by their type.
func (r *Reader) copyDumpedSeries(ctx context.Context, series []dumpedSeries) (failed []string, err error) {
	if len(series) == 0 {
		return nil, nil
	}
	if err := r.readSeriesDefaults(ctx); err != nil {
		return nil, err
	}
	commands := make([][]string, len(series))
	for i, s := range series {
		commands[i] = []string{"TS.INFO", string(s.value.Key)}
	}
	var rules []timeseries.Rule
	err = r.pipelineKeys(ctx, commands, func(i int, reply any) error {
		if info, err := seriesinfo.Parse(reply, false); err == nil {
			series[i].links, rules = &info.Links, append(rules, info.Rules...)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	destinations, err := r.readDestinations(ctx, rules)
	for i := 0; i < len(series) && err == nil; i++ {
		s, key := series[i], commands[i][1]
		if s.links == nil {
			failed = append(failed, key)
			continue
		}
		s.value.Body = rdbformat.Rewrite(s.value.Body, func(dump *rdbformat.Reader) bool {
			dump.Links = *s.links
			err = r.completeSeries(ctx, key, &dump.Header, dump.Samples, destinations)
			return r.defaults.ApplyPolicy(&dump.Header) || len(dump.Rules) > 0 || dump.Source != nil
		})
		if err == nil {
			err = r.sendToTarget(ctx, typed{key: key}, "", s.value, s.expiry)
		}
	}
	return failed, err
}

// readSeries reads a time series with TS.INFO and TS.RANGE. If Atoll can't store it, the error is a ReplyError with the reason.
func (r *Reader) readSeries(ctx context.Context, key string) (v importer.Value, err error) {
	if err := r.readSeriesDefaults(ctx); err != nil {
		return v, err
	}
	reply, err := r.call(ctx, "TS.INFO", key)
	if err != nil {
		return v, err
	}
	h, err := seriesinfo.Parse(reply, r.canonical)
	if err != nil {
		return v, importer.ReplyError("ERR " + err.Error())
	}
	samples, err := r.readSamples(ctx, key, 0)
	if err != nil {
		return v, err
	}
	if len(samples) > 0 {
		h.Last = samples[len(samples)-1]
	}
	r.defaults.ApplyPolicy(&h)
	batches := slices.Chunk(samples, samplesPage)
	destinations, err := r.readDestinations(ctx, h.Rules)
	if err == nil {
		err = r.completeSeries(ctx, key, &h, batches, destinations)
	}
	return importer.Value{Form: rdb.TypeModule, Body: rdbformat.Append(nil, h, batches)}, err
}

// readSamples reads the samples of a series from a time on.
func (r *Reader) readSamples(ctx context.Context, key string, from int64) (samples []chunk.Sample, err error) {
	for ; ; from = samples[len(samples)-1].Time + 1 {
		page, err := r.callArray(ctx, "TS.RANGE", key, strconv.FormatInt(from, 10), "+", "COUNT", strconv.Itoa(samplesPage))
		if err != nil {
			return nil, err
		}
		if samples, err = seriesinfo.AppendSamples(samples, page); err != nil {
			return nil, importer.ReplyError("ERR " + err.Error())
		}
		if len(page) < samplesPage || samples[len(samples)-1].Time == math.MaxInt64 {
			return samples, nil
		}
	}
}

// completeSeries gives the rules in h their open buckets, and reports each part of the series that doesn't arrive exactly.
func (r *Reader) completeSeries(ctx context.Context, key string, h *rdbformat.Header, samples iter.Seq[[]chunk.Sample], destinations map[string]*destination) (err error) {
	if h.ChunkBytes != rdbformat.ValidChunkBytes(h.ChunkBytes) {
		err = r.reportLeftOut(Left{Key: key, Type: seriesinfo.OddChunkSize, As: seriesinfo.RoundedChunkSize})
	}
	if r.defaults.PolicyUnknown(h) {
		err = cmp.Or(err, r.reportLeftOut(Left{Key: key, Type: seriesinfo.UnknownPolicy, Estimated: true}))
	}
	if len(h.Rules) > 0 {
		rdbformat.RebuildBuckets(h.Rules, h.Last.Time, samples)
	}
	for i := 0; i < len(h.Rules) && err == nil; i++ {
		rule, changed := &h.Rules[i], false
		d := destinations[string(rule.Destination)]
		note := r.correctBucket(h, rule, d)
		if note.Estimated && d != nil { // A write between the reads explains a difference, and makes the import read the key again.
			changed, err = r.samplesChanged(ctx, key, max(rule.Start, retainedFrom(h)), samples)
		}
		if note.Key = key; note.Type != "" && !changed && err == nil {
			err = r.reportLeftOut(note)
		}
	}
	return err
}

// summarizeTDigest returns a value that is only fit for comparisons, because no command shows a t-digest's centroids.
func (r *Reader) summarizeTDigest(ctx context.Context, key string) (v importer.Value, err error) {
	for _, command := range seriesinfo.TDigestCommands {
		reply, err := r.call(ctx, command, key)
		if err != nil {
			return v, err
		}
		v.Form, v.Body = rdb.TypeModule, append(v.Body, seriesinfo.SummarizeTDigest(reply)...)
	}
	return v, nil
}
