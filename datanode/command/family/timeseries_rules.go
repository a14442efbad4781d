package family

import (
	"bytes"
	"cmp"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/internal/access/acl"
)

// parseRule parses the arguments of TS.CREATERULE that follow its keys.
func parseRule(w queryWords) (r timeseries.Rule, _ error) {
	at := w.find("aggregation")
	funcs, err := parseAggregators(w.at(at + 1))
	duration, durationOK := datatype.ParseInt(w.at(at + 2))
	align, alignOK := w.timestampAt(at + 3)
	switch {
	case at < 0 || len(w.args) > 4:
		return r, w.arityError()
	case !durationOK:
		return r, Error("ERR TSDB: Couldn't parse AGGREGATION")
	case err != nil:
		return r, err
	case duration <= 0:
		return r, Error("ERR TSDB: bucketDuration must be greater than zero")
	case len(w.args) == 4 && !alignOK:
		return r, Error("ERR TSDB: Couldn't parse alignTimestamp")
	case len(funcs) != 1:
		return r, Error("ERR TSDB: CREATERULE requires exactly one aggregation type")
	}
	r.Func, r.Duration, r.Align, r.Start = funcs[0], duration, align, timeseries.NoBucket
	return r, nil
}

func tsCreateRuleCommand(c *Ctx, w *dataCall) error {
	source, destination := &w.series, new(timeseries.Series)
	rule, err := parseRule(c.seriesWords(3))
	if rule.Destination = c.Args[2]; err == nil && bytes.Equal(c.Args[1], c.Args[2]) {
		err = Error("ERR TSDB: the source key and destination key should be different")
	}
	if err = cmp.Or(err, w.openExistingSeries(source, c.Args[1])); err != nil {
		return err
	}
	links := source.LiveLinks()
	if links.Source != nil {
		return timeseries.ErrChain
	}
	if err := w.openExistingSeries(destination, c.Args[2]); err != nil {
		return err
	}
	links.Rules = append(links.Rules, rule)
	switch other, err := destination.LiveLinks(), links.Check(); {
	case len(other.Rules) > 0:
		return Error("ERR TSDB: the destination key already has a dst rule")
	case other.Source != nil:
		return Error("ERR TSDB: the destination key already has a src rule")
	case err != nil:
		return err
	}
	source.SetLinks(links)
	source.Save()
	destination.SetLinks(timeseries.Links{Source: append([]byte{}, c.Args[1]...)})
	destination.Save()
	w.Notify("ts.createrule:src", c.Args[1])
	w.Notify("ts.createrule:dest", c.Args[2])
	c.Out.OK()
	return nil
}

func tsDeleteRuleCommand(c *Ctx, w *dataCall) error {
	if !c.Client.(QueryClient).MayUseKey(c.Args[2], acl.Write, true) {
		return Error("NOPERM this user has no permissions to access one of the keys used as arguments")
	}
	s := &w.series
	if err := w.openExistingSeries(s, c.Args[1]); err != nil {
		return err
	}
	if !s.DeleteRule(c.Args[2]) {
		// No client sees a stale rule, but one across slots prevents splits, whose error recommends this command.
		if s.DropStaleLinks() {
			c.Tx.PutWithoutNotify(c.DB, c.Args[1], s.Finish())
		}
		return Error("ERR TSDB: compaction rule does not exist")
	}
	s.Save()
	w.Notify("ts.deleterule:src", c.Args[1])
	w.Notify("ts.deleterule:dest", c.Args[2])
	c.Out.OK()
	return nil
}
