package seriesinfo

import (
	"bytes"
	"cmp"
	"context"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
)

// Defaults are the settings of RedisTimeSeries that differ from the standard ones. A source doesn't replicate their effects.
type Defaults struct {
	Known      bool
	Options    [][][]byte // The options of TS.CREATE, each with its arguments, that have the same effect.
	Compaction bool       // TS.ADD and TS.INCRBY create rules and their destinations along with a series.
	duplicates timeseries.Policy
}

// ReadDefaults asks a server by CONFIG GET, or else by MODULE LIST, where Redis 7 shows the module's arguments. Errors
// that refused accepts only leave the defaults unknown.
func ReadDefaults(ctx context.Context, do func(context.Context, ...string) (any, error), refused func(error) bool) (*Defaults, error) {
	reply, err := do(ctx, "CONFIG", "GET", "ts-*")
	settings := Fields(reply)
	d := &Defaults{Known: len(settings) > 0}
	if err == nil && !d.Known {
		reply, err = do(ctx, "MODULE", "LIST")
		for _, module := range list(reply) {
			if f := Fields(module); string(text(f["name"])) == "timeseries" {
				_, d.Known = f["args"]
				for name, value := range Fields(f["args"]) {
					settings["ts-"+strings.ReplaceAll(strings.ToLower(name), "_", "-")] = value
				}
			}
		}
	}
	if err != nil && !refused(err) {
		return nil, err
	}
	get := func(name, standard string) string {
		return cmp.Or(strings.ToLower(string(text(settings["ts-"+name]))), standard)
	}
	for _, o := range [...]struct{ name, value, standard string }{
		{"RETENTION", get("retention-policy", "0"), "0"},
		{"CHUNK_SIZE", get("chunk-size-bytes", "4096"), "4096"},
		{"DUPLICATE_POLICY", get("duplicate-policy", "block"), "block"},
		{"IGNORE", get("ignore-max-time-diff", "0") + " " + strings.TrimSuffix(get("ignore-max-val-diff", "0"), ".000000"), "0 0"},
	} {
		if o.value != o.standard {
			d.Options = append(d.Options, bytes.Fields([]byte(o.name+" "+o.value)))
		}
	}
	d.Compaction, d.duplicates = get("compaction-policy", "") != "", timeseries.ParsePolicy([]byte(get("duplicate-policy", "")))
	return d, nil
}

// ApplyPolicy gives a series without a duplicate policy the one that it follows at the source, and reports whether that changed h.
func (d *Defaults) ApplyPolicy(h *rdbformat.Header) bool {
	changes := h.Duplicates == timeseries.NoPolicy && d.duplicates > timeseries.Block
	if changes {
		h.Duplicates = d.duplicates
	}
	return changes
}

// PolicyUnknown reports whether a series follows a default duplicate policy that couldn't be read. It is false for the
// destination of a rule, because a rule ignores the policy.
func (d *Defaults) PolicyUnknown(h *rdbformat.Header) bool {
	return !d.Known && h.Duplicates == timeseries.NoPolicy && h.Source == nil
}
