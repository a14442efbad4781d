package family

import (
	"bytes"
	"cmp"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
)

// parseSeriesOptions sets the options that w names, and returns the labels. Errors have the precedence that they have in Redis.
func parseSeriesOptions(w queryWords, o *timeseries.Options) ([]timeseries.Label, error) {
	labels, err := parseLabels(w)
	return labels, cmp.Or(err, parseSeriesSizes(w, o), parseSeriesEncoding(w, o), parsePolicy(w, "duplicate_policy", &o.Duplicates), parseIgnore(w, o))
}

// parseLabels parses all pairs after LABELS. As in Redis, it ignores a last name without a value.
func parseLabels(w queryWords) (labels []timeseries.Label, _ error) {
	for i := w.find("labels") + 1; i > 0 && i+1 < len(w.args) && len(labels) <= timeseries.LabelsMax; i += 2 {
		l := timeseries.Label{Name: w.args[i], Value: w.args[i+1]}
		if len(l.Name) == 0 || len(l.Value) == 0 || bytes.ContainsAny(l.Value, "(),") {
			return nil, Error("ERR TSDB: Couldn't parse LABELS")
		}
		labels = append(labels, l)
	}
	return labels, timeseries.CheckLabels(labels)
}

func parseSeriesSizes(w queryWords, o *timeseries.Options) error {
	var ok bool
	if at := w.find("retention"); at >= 0 {
		if o.RetentionMS, ok = datatype.ParseInt(w.at(at + 1)); !ok {
			return Error("ERR TSDB: Couldn't parse RETENTION")
		} else if o.RetentionMS < 0 {
			return Error("TSDB: Couldn't parse RETENTION")
		}
	}
	if at := w.find("chunk_size"); at >= 0 {
		if o.ChunkBytes, ok = datatype.ParseInt(w.at(at + 1)); !ok {
			return Error("ERR TSDB: Couldn't parse CHUNK_SIZE")
		} else if o.ChunkBytes < 48 || o.ChunkBytes > 1<<20 || o.ChunkBytes%8 != 0 {
			return Error("ERR TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]")
		}
	}
	return nil
}

// parseSeriesEncoding also accepts UNCOMPRESSED without ENCODING, as older clients send it.
func parseSeriesEncoding(w queryWords, o *timeseries.Options) error {
	switch at := w.find("encoding"); {
	case at < 0:
		o.Uncompressed = w.find("uncompressed") >= 0
	case at+1 == len(w.args):
		return w.arityError()
	case is(w.at(at+1), "uncompressed"):
		o.Uncompressed = true
	case !is(w.at(at+1), "compressed"):
		return Error("ERR TSDB: unknown ENCODING parameter")
	}
	return nil
}

func parsePolicy(w queryWords, option string, p *timeseries.Policy) error {
	at := w.find(option)
	if at < 0 {
		return nil
	}
	if *p = timeseries.ParsePolicy(w.at(at + 1)); at+1 == len(w.args) {
		return Error("ERR TSDB: Couldn't parse DUPLICATE_POLICY")
	} else if *p == timeseries.NoPolicy {
		return Error("ERR TSDB: Unknown DUPLICATE_POLICY")
	}
	return nil
}

func parseIgnore(w queryWords, o *timeseries.Options) error {
	at := w.find("ignore")
	if at < 0 {
		return nil
	}
	var timeOK, valueOK bool
	o.IgnoreMS, timeOK = datatype.ParseInt(w.at(at + 1))
	if o.IgnoreValue, valueOK = datatype.ParseFloat(w.at(at + 2)); !timeOK || !valueOK {
		return Error("ERR TSDB: Couldn't parse IGNORE")
	} else if o.IgnoreMS < 0 || o.IgnoreValue < 0 {
		return Error("ERR TSDB: IGNORE arguments cannot be negative")
	}
	return nil
}
