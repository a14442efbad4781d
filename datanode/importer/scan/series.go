package scan

import (
	"context"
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

// expiredBucketSamples is the text in the import's report for a series whose rule may write one wrong bucket.
const expiredBucketSamples = "any expired samples in the open bucket of a compaction rule"

// dumpedSeries is the DUMP of a time series, which lacks its rules, and the reply to the expiry command.
type dumpedSeries struct {
	value  importer.Value
	expiry any
}

func (r *Reader) readSeriesDefaults(ctx context.Context) (err error) {
	if r.defaults == nil && (r.kvrocks || r.strict) { // Kvrocks and Atoll have no such settings.
		r.defaults = &seriesinfo.Defaults{}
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
	err = r.pipelineKeys(ctx, commands, func(i int, reply any) error {
		key, v := commands[i][1], series[i].value
		info, err := seriesinfo.Parse(reply, false)
		if err != nil {
			failed = append(failed, key)
			return nil
		}
		v.Body = rdbformat.Rewrite(v.Body, func(dump *rdbformat.Reader) bool {
			if dump.Links = info.Links; len(dump.Rules) > 0 {
				rdbformat.RebuildBuckets(dump.Rules, dump.Last.Time, dump.Samples)
				info = dump.Header
			}
			return r.defaults.ApplyPolicy(&dump.Header) || len(dump.Rules) > 0 || dump.Source != nil
		})
		if err := r.reportExpiredBuckets(key, &info); err != nil {
			return err
		}
		return r.sendToTarget(ctx, typed{key: key}, "", v, series[i].expiry)
	})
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
	h, refusal := seriesinfo.Parse(reply, r.canonical)
	var samples []chunk.Sample
	h.Last.Time = -1
	for more := true; more && refusal == nil; {
		page, err := r.callArray(ctx, "TS.RANGE", key, strconv.FormatInt(h.Last.Time+1, 10), "+", "COUNT", strconv.Itoa(samplesPage))
		if err != nil {
			return v, err
		}
		if samples, refusal = seriesinfo.AppendSamples(samples, page); len(samples) > 0 {
			h.Last = samples[len(samples)-1]
		}
		more = len(page) == samplesPage && h.Last.Time < math.MaxInt64
	}
	if refusal != nil {
		return v, importer.ReplyError("ERR " + refusal.Error())
	}
	r.defaults.ApplyPolicy(&h)
	batches := slices.Chunk(samples, samplesPage)
	rdbformat.RebuildBuckets(h.Rules, h.Last.Time, batches)
	return importer.Value{Form: rdb.TypeModule, Body: rdbformat.Append(nil, h, batches)}, r.reportExpiredBuckets(key, &h)
}

// reportExpiredBuckets reports a series whose retention has passed the start of a bucket that was rebuilt from its samples.
func (r *Reader) reportExpiredBuckets(key string, h *rdbformat.Header) error {
	for _, rule := range h.Rules {
		if h.RetentionMS > 0 && rule.Start != timeseries.NoBucket && h.Last.Time-h.RetentionMS > rule.Start {
			return r.reportLeftOut(Left{Key: key, Type: expiredBucketSamples})
		}
	}
	return nil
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
