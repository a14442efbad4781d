package importer

import (
	"hash/maphash"
	"math"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer/internal/seriesinfo"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
	"github.com/atolldb/atoll/datanode/internal/verify"
)

// readTimeSeries reads the options, labels, rules and samples of a series.
func (in *inspector) readTimeSeries(f *verify.Fingerprint, key string) {
	in.queueRequest(func(v any) {
		h, _ := seriesinfo.Parse(v, true) // A series that Atoll can't store differs anyway.
		f.Policy = h.Duplicates
		h.Duplicates = timeseries.NoPolicy
		f.Options = maphash.Bytes(in.seed, rdbformat.Append(nil, h, slices.Chunk([]chunk.Sample{}, 1)))
	}, "TS.INFO", key)
	in.readSamples(f, key, 0)
}

func (in *inspector) readSamples(f *verify.Fingerprint, key string, from int64) {
	const count = 2048
	in.queueRequest(func(v any) {
		samples, err := seriesinfo.AppendSamples(nil, v)
		for _, x := range samples {
			f.Value = in.digest(f.Value, x.Time, math.Float64bits(x.Value))
		}
		f.Value = in.digest(f.Value, err)
		if len(samples) == count && samples[count-1].Time < math.MaxInt64 {
			in.readSamples(f, key, samples[count-1].Time+1)
		}
	}, "TS.RANGE", key, strconv.FormatInt(from, 10), "+", "COUNT", strconv.Itoa(count))
}

// readTDigest reads what a t-digest has in common with its replicas. Their centroids differ, because a query merges them.
func (in *inspector) readTDigest(f *verify.Fingerprint, key string) {
	for _, command := range seriesinfo.TDigestCommands {
		in.queueRequest(func(v any) { f.Value = in.digest(f.Value, seriesinfo.SummarizeTDigest(v)) }, command, key)
	}
}
