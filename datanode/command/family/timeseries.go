package family

import (
	"cmp"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

func timeSeriesSpecs() []Spec {
	// As in Redis, writes need no permission to read, so a sensor's token can be write-only.
	reads, inserts, writes := At("1 RO access"), At("1 RW insert"), At("1 RW update")
	return []Spec{
		{Name: "ts.add", Arity: -4, Traits: TraitVolatile, Flags: flagsGrow, Keys: inserts, Since: "8.0.0", Summary: "Adds a sample to a time series, and creates the series if it is missing.", Run: onSeries(tsAddCommand), Unsent: tsCreateUnsent},
		{Name: "ts.alter", Arity: -2, Flags: flagsGrow, Traits: TraitSetsExpiry, Keys: writes, Since: "8.0.0", Summary: "Changes the options or labels of a time series.", Run: onSeries(tsAlterCommand), Unsent: tsLabelsUnsent, CountsKeys: true, Prepaid: tsAlterPrepaid},
		{Name: "ts.create", Arity: -2, Flags: flagsGrowFast, Keys: inserts, Since: "8.0.0", Summary: "Creates an empty time series.", Run: onSeries(tsCreateCommand), Unsent: tsCreateUnsent},
		{Name: "ts.createrule", Arity: -6, Flags: flagsGrow, Keys: At("1 RW access update; 2 RW update"), Since: "8.0.0", Summary: "Creates a rule that downsamples one time series into another.", Run: onSeries(tsCreateRuleCommand), CountsKeys: true},
		{Name: "ts.decrby", Arity: -3, Traits: TraitVolatile, Flags: flagsGrow, Keys: writes, Since: "8.0.0", Summary: "Adds a sample that is less than the last one by a given amount.", Run: onSeries(tsIncrByCommand), Unsent: tsCreateUnsent},
		{Name: "ts.del", Arity: 4, Flags: flagsWrite, Keys: writes, Since: "8.0.0", Summary: "Deletes the samples between two times.", Run: onSeries(tsDelCommand)},
		// Only the source counts as a key, so that a rule across slots can still be deleted after cluster mode was turned on.
		{Name: "ts.deleterule", Arity: 3, Flags: flagsWriteFast, Keys: writes, Since: "8.0.0", Summary: "Deletes a compaction rule, and keeps its destination.", Run: onSeries(tsDeleteRuleCommand)},
		{Name: "ts.get", Arity: -2, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Returns the last sample of a time series.", Run: onSeries(tsGetCommand)},
		{Name: "ts.incrby", Arity: -3, Traits: TraitVolatile, Flags: flagsGrow, Keys: writes, Since: "8.0.0", Summary: "Adds a sample that is greater than the last one by a given amount.", Run: onSeries(tsIncrByCommand), Unsent: tsCreateUnsent},
		{Name: "ts.info", Arity: -2, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Returns the size, options, labels and rules of a time series.", Run: onSeries(tsInfoCommand)},
		{Name: "ts.madd", Arity: -4, Traits: TraitItemErrors | TraitVolatile, Flags: flagsGrow, Keys: At("1..-1%3 RW insert"), Since: "8.0.0", Summary: "Adds samples to existing time series.", Run: onSeries(tsMAddCommand), Unsent: tsMAddUnsent, CountsKeys: true},
	}
}

// onSeries adapts a command that works on w.series to the signature of Spec.Run. Its error becomes the reply.
func onSeries(run func(*Ctx, *dataCall) error) func(*Ctx) {
	return onData(func(c *Ctx, w *dataCall) {
		if err := run(c, w); err != nil {
			c.Fail(err)
		}
		w.series.Close()
	})
}

// seriesWords returns the arguments from a position on. As in Redis, an option also counts after LABELS, where some
// clients put it.
func (c *Ctx) seriesWords(from int) queryWords {
	return queryWords{c.Spec.Name, c.Args[from:]}
}

// openExistingSeries opens the series at key, or returns Redis' error.
func (w *dataCall) openExistingSeries(s *timeseries.Series, key []byte) error {
	switch found, err := w.OpenTimeSeries(s, key); {
	case err != nil:
		return errSeriesWrongType
	case !found:
		return errSeriesMissing
	}
	return nil
}

// createSeries makes w.series a new series at the command's key, with the options from an argument on.
func (c *Ctx) createSeries(w *dataCall, optionsAt int) error {
	o := timeseries.DefaultOptions()
	labels, err := parseSeriesOptions(c.seriesWords(optionsAt), &o)
	if err != nil {
		return err
	}
	if w.Exists(c.Args[1]) {
		return Error("ERR TSDB: key already exists")
	}
	if err := c.CheckTypeSupported(keytype.TimeSeries); err != nil {
		return err
	}
	w.CreateTimeSeries(&w.series, c.Args[1], o)
	w.series.SetLabels(labels)
	return nil
}

// saveSeries saves w.series, and records the command's event.
func (c *Ctx) saveSeries(w *dataCall) {
	w.series.Save()
	c.reportCompactions(w)
	w.Notify(c.Spec.Name, c.Args[1])
}

// reportCompactions tells subscribers and blocked clients about the destinations that rules have written.
func (c *Ctx) reportCompactions(w *dataCall) {
	for _, done := range w.series.Compactions {
		c.Tx.ChargeWorking(len(done.Destination) + wordBytes)
		if c.AlsoWritten = append(c.AlsoWritten, string(done.Destination)); done.Closed {
			w.Notify("ts.add:dest", done.Destination)
		}
	}
	w.series.Compactions = w.series.Compactions[:0]
}

func tsCreateCommand(c *Ctx, w *dataCall) error {
	if err := c.createSeries(w, 2); err != nil {
		return err
	}
	c.saveSeries(w)
	c.Out.OK()
	return nil
}

func tsAlterCommand(c *Ctx, w *dataCall) error {
	s, words := &w.series, c.seriesWords(2)
	missing, o := w.openExistingSeries(s, c.Args[1]), timeseries.Options{}
	if missing == nil {
		o = s.Options
	}
	labels, err := parseSeriesOptions(words, &o)
	if err = cmp.Or(err, missing); err != nil {
		return err
	}
	o.Uncompressed = s.Uncompressed // Redis checks ENCODING here, but doesn't apply it.
	s.TrackExpired(c.Format)
	s.SetOptions(o)
	if words.find("labels") >= 0 {
		c.Tx.AllowGrowth()
		s.SetLabels(labels)
	}
	s.DropStaleLinks()
	c.saveSeries(w)
	c.Out.OK()
	return nil
}

// tsLabelsUnsent returns the bytes that a command's labels add to the index, for the quota check.
func tsLabelsUnsent(_ *store.Tx, _ int, args [][]byte) (keys, bytes int64) {
	if at := (queryWords{args: args[2:]}).find("labels"); at >= 0 {
		bytes = int64(min(len(args[3+at:])/2, timeseries.LabelsMax)+1) * store.TagSize(args[1])
	}
	return 0, bytes
}

// tsCreateUnsent is like tsAddUnsent, but includes the labels if the command creates the series.
func tsCreateUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	keys, bytes = tsAddUnsent(tx, db, args)
	if _, labels := tsLabelsUnsent(tx, db, args); labels > 0 {
		bytes += labels * absent(tx, db, args[1])
	}
	return keys, bytes
}

// tsAlterPrepaid lets a full namespace free space by shortening a retention.
func tsAlterPrepaid(_ *store.Tx, _ int, args [][]byte) bool {
	return len(args) == 4 && is(args[2], "retention")
}

func tsDelCommand(c *Ctx, w *dataCall) error {
	var r seriesRange
	if err := cmp.Or(r.parse(c.seriesWords(2), 1), w.openExistingSeries(&w.series, c.Args[1])); err != nil {
		return err
	}
	w.series.TrackExpired(c.Format)
	n, err := w.series.Delete(r.From, r.To)
	if err == nil {
		c.saveSeries(w)
		c.Out.Int(n)
	}
	return err
}
