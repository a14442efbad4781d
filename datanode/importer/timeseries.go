package importer

import (
	"context"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/importer/internal/seriesinfo"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// The texts in the import's report about time series.
const (
	lostCrossSlotRule = "compaction rule across slots (in a sharded namespace, both keys need one hash tag)"
	lostOldRule       = "compaction rule of RedisTimeSeries before 1.4"
	lostPolicyRules   = "rules and series that ts-compaction-policy may have created during the import (--scan copies them)"
	unknownDefaults   = "any ts-* settings of the source, which are unknown: commands on time series ran with Redis' defaults"
	estimatedTime     = "original timestamp of a sample sent with * (the import used its arrival time)"
)

// readSeriesDefaults asks the source for its defaults when they are first needed. A file has none.
func (f *follower) readSeriesDefaults(ctx context.Context) error {
	if f.defaults == nil && f.replica == nil {
		f.defaults = &seriesinfo.Defaults{}
	}
	if f.defaults != nil {
		return nil
	}
	c, err := f.Source.Dial(ctx)
	if err == nil {
		f.defaults, err = seriesinfo.ReadDefaults(ctx, c.Do, Refused)
		_ = c.Close()
	}
	return err
}

// adaptSeries prepares the record of a time series for a target, and reports what a series or a t-digest loses.
func (f *follower) adaptSeries(ctx context.Context, t *Target, rec *rdb.Record) (err error) {
	if rec.Form == rdb.TypeModule {
		if datatype.HasLostObservation(rec.Value) {
			t.ReportSkipped(seriesinfo.LostObservation, string(rec.Name))
		}
		rec.Value = rdbformat.Rewrite(rec.Value, func(r *rdbformat.Reader) bool {
			oneSided := len(r.Rules) > 0 && !r.NamesSource()
			if oneSided {
				t.ReportSkipped(lostOldRule, string(rec.Name))
				r.Rules = nil
			}
			if r.ChunkBytes != rdbformat.ValidChunkBytes(r.ChunkBytes) {
				t.ReportConverted(seriesinfo.OddChunkSize+" as "+seriesinfo.RoundedChunkSize, string(rec.Name))
			}
			if err = f.readSeriesDefaults(ctx); err == nil && f.defaults.PolicyUnknown(&r.Header) {
				t.ReportSkipped(seriesinfo.UnknownPolicy, string(rec.Name))
			}
			return err == nil && f.defaults.ApplyPolicy(&r.Header) || oneSided
		})
	}
	return err
}

// dropCrossSlotRules returns a module's value without links to other slots. It reports each rule once, by its
// destination, although a scan loads a key whenever it changes.
func (w *shardWriter) dropCrossSlotRules(v Value) *Value {
	v.Body = rdbformat.Rewrite(v.Body, func(r *rdbformat.Reader) bool {
		all := r.Links
		r.Links = all.InSlotOf(v.Key)
		for _, rule := range all.Rules {
			if id := strconv.Itoa(v.DB) + " " + string(rule.Destination); r.Find(rule.Destination) < 0 && !w.droppedRules[id] {
				if w.droppedRules == nil {
					w.droppedRules = map[string]bool{}
				}
				w.droppedRules[id] = true
				w.target.ReportSkipped(lostCrossSlotRule, string(rule.Destination))
			}
		}
		return len(r.Rules) < len(all.Rules) || r.Source == nil && all.Source != nil
	})
	return &v
}

// queueSeriesCommand queues a command on time series so that it has the effect that it had at the source.
func (f *follower) queueSeriesCommand(to Route, name string, words [][]byte) {
	switch {
	case (name == "TS.CREATERULE" || name == "TS.DELETERULE") && len(words) > 2:
		if f.Routes.Targets[to.Target].sharded() && hashslot.Of(words[1]) != hashslot.Of(words[2]) {
			if name == "TS.CREATERULE" {
				f.queueReportNote(LeftOut, lostCrossSlotRule, words[1:])
			}
			return
		}
	case name == "TS.CREATE" && len(words) > 1:
		words = f.withDefaults(words, 2)
	case name == "TS.ADD" && len(words) > 3:
		f.stamp(words, 2)
		words = f.withDefaults(words, 4)
	case name == "TS.MADD":
		for i := 1; i+2 < len(words); i += 3 {
			f.stamp(words[i-1:], 2)
		}
	case (name == "TS.INCRBY" || name == "TS.DECRBY") && len(words) > 2:
		// Redis appends the time that it has chosen to the command, where it would count as a label after LABELS.
		head, options := words[:3], words[3:]
		if at := optionIndex(options, "TIMESTAMP"); at < 0 {
			words = slices.Concat(head, [][]byte{[]byte("TIMESTAMP"), []byte("*")}, options)
		} else if at == len(options)-2 && string(options[at]) == "TIMESTAMP" {
			words = slices.Concat(head, options[at:], options[:at])
		}
		f.stamp(words, 3+optionIndex(words[3:], "TIMESTAMP")+1)
		words = f.withDefaults(words, 3)
	}
	f.queue(to.Target, to.DB, words)
}

func optionIndex(words [][]byte, name string) int {
	return slices.IndexFunc(words, func(word []byte) bool { return named(word, name) })
}

// stamp replaces the timestamp "*", which older sources replicate as it is. The node's clock stands still during an import.
func (f *follower) stamp(words [][]byte, at int) {
	if at < len(words) && string(words[at]) == "*" {
		words[at] = strconv.AppendInt(nil, f.lastSentAt().UnixMilli(), 10)
		f.queueReportNote(LeftOut, estimatedTime, words)
	}
}

// withDefaults adds the source's defaults to a command that may create a series, and whose options begin at the index at.
func (f *follower) withDefaults(words [][]byte, at int) [][]byte {
	d := f.defaults
	switch {
	case f.reportedDefaults:
	case !d.Known:
		f.queueReportNote(LeftOut, unknownDefaults, nil)
		f.reportedDefaults = true
	case d.Compaction && !named(words[0], "TS.CREATE"):
		f.queueReportNote(LeftOut, lostPolicyRules, nil)
		f.reportedDefaults = true
	}
	for _, option := range d.Options {
		if optionIndex(words[at:], string(option[0])) < 0 {
			words = slices.Concat(words[:at], option, words[at:])
		}
	}
	return words
}
