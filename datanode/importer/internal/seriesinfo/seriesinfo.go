// Package seriesinfo parses what Redis, Kvrocks and Atoll reply about time series and t-digests, in RESP2.
package seriesinfo

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
)

// The texts in the import's report that all kinds of source share.
const (
	OddChunkSize     = "CHUNK_SIZE of a time series"
	RoundedChunkSize = "a multiple of 8 from 48 to 1048576"
	UnknownPolicy    = "duplicate policy of a time series that follows the source's unknown default (BLOCK applies)"
	LostObservation  = "one observation of a t-digest, which Redis has lost (it is counted near the median)"
)

// errReply means that a reply has an unknown form, or a retention that only Kvrocks allows.
var errReply = errors.New("the series has a retention above 9223372036854775807, or the reply is malformed")

func list(v any) []any {
	items, _ := v.([]any)
	return items
}

// text returns a simple or a bulk string, or nil for a null.
func text(v any) []byte {
	if v == nil {
		return nil
	}
	return fmt.Appendf([]byte{}, "%s", v)
}

func number(v any) int64 {
	n, _ := v.(int64)
	return n
}

// Fields returns a reply of names and values as a map.
func Fields(reply any) map[string]any {
	fields := map[string]any{}
	for pair := range slices.Chunk(list(reply), 2) {
		fields[string(text(pair[0]))] = pair[len(pair)-1]
	}
	return fields
}

// Parse reads a reply of TS.INFO. The rules have no open bucket. With sorted, servers that order them differently give
// the same result. The error names what Atoll can't store.
func Parse(reply any, sorted bool) (h rdbformat.Header, err error) {
	f := Fields(reply)
	h.RetentionMS, h.ChunkBytes, h.IgnoreMS = number(f["retentionTime"]), number(f["chunkSize"]), number(f["ignoreMaxTimeDiff"])
	h.IgnoreValue, _ = strconv.ParseFloat(string(text(f["ignoreMaxValDiff"])), 64) // Only newer servers have it.
	h.Uncompressed, h.Duplicates = string(text(f["chunkType"])) == "uncompressed", timeseries.ParsePolicy(text(f["duplicatePolicy"]))
	h.Source = text(f["sourceKey"])
	for _, label := range list(f["labels"]) {
		if pair := list(label); len(pair) == 2 {
			h.Labels = append(h.Labels, timeseries.Label{Name: text(pair[0]), Value: text(pair[1])})
		}
	}
	for _, rule := range list(f["rules"]) {
		var parts [4]any // Older servers have no alignment.
		copy(parts[:], list(rule))
		r := timeseries.Rule{Destination: text(parts[0]), Start: timeseries.NoBucket}
		r.Duration, r.Align = number(parts[1]), number(parts[3])
		r.Func, _ = aggregate.Parse(text(parts[2]))
		h.Rules = append(h.Rules, r)
	}
	if sorted {
		slices.SortFunc(h.Rules, func(a, b timeseries.Rule) int { return bytes.Compare(a.Destination, b.Destination) })
	}
	if f["retentionTime"] == nil || h.RetentionMS < 0 || len(h.Labels) < len(list(f["labels"])) {
		return h, errReply
	}
	return h, cmp.Or(timeseries.CheckLabels(h.Labels), h.Links.Check())
}

// AppendSamples appends the samples in a reply of TS.RANGE, which must follow those in dst. All NaNs become the same.
func AppendSamples(dst []chunk.Sample, reply any) ([]chunk.Sample, error) {
	for _, sample := range list(reply) {
		var pair [2]any
		copy(pair[:], list(sample))
		value, err := strconv.ParseFloat(strings.Replace(string(text(pair[1])), "-nan", "nan", 1), 64)
		switch t, ok := pair[0].(int64); {
		case !ok || err != nil:
			return dst, errReply
		case t < 0 || len(dst) > 0 && t <= dst[len(dst)-1].Time:
			return dst, rdbformat.ErrTimestamps
		default:
			dst = append(dst, chunk.Sample{Time: t, Value: value})
		}
	}
	return dst, nil
}

// TDigestCommands show the compression, the number of observations, and the extremes of a t-digest.
var TDigestCommands = [...]string{"TDIGEST.INFO", "TDIGEST.MIN", "TDIGEST.MAX"}

// SummarizeTDigest returns the reply to one of TDigestCommands in a form that all servers share.
func SummarizeTDigest(reply any) string {
	if extreme, err := strconv.ParseFloat(string(text(reply)), 64); err == nil {
		return fmt.Sprintln(extreme)
	}
	f := Fields(reply)
	return fmt.Sprintln(f["Compression"], f["Observations"])
}
