package kvrocks

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// tenant copies one namespace. One goroutine uses it at a time.
type tenant struct {
	name    string
	attempt *attempt
	link    scan.Link
	reader  scan.Reader
	target  *importer.Target
	tally   scan.Tally
	deleted bool // The namespace was deleted at the source.

	position
	taken uint64 // The sequence number up to which changes have been taken from the feed.
	// Large keys that have changed and are not due yet, each with a sequence number from before that change.
	postponed map[string]uint64
	lagging   bool // The last call of reread has read keys, and has left Seen before their changes.
	cursor    scan.Cursor
	copied    []byte    // The last key that the scan has read. It may be ahead of At.
	marked    time.Time // when the position was last sent to the target
	counted   int64     // the part of target.Done.Keys that Source.Values includes
	count     int       // Keys per request. It shrinks after errors, so that a bad connection still makes progress.
}

// scanCount is the most keys that are asked for at once.
const scanCount = 1000

func (t *tenant) close() {
	t.link.Close()
	t.target.Close()
}

// open opens the target and loads the position that an earlier attempt stored there.
func (t *tenant) open(ctx context.Context) (err error) {
	if err := t.target.Open(ctx); err != nil {
		return err
	}
	t.position, err = commonPosition(t.target.ResumePoints())
	_, begun := t.target.ResumePoint()
	t.reader.Modules, t.reader.Series = t.target.Stores(keytype.JSON), t.target.Stores(keytype.TimeSeries)
	t.reader.SortedInts = t.SortedInts || !begun && t.target.Stores(keytype.SortedInt)
	return err
}

// startFromScratch empties the target and begins a new copy. seen is a sequence number of the source's log. Later changes are
// picked up from the log.
func (t *tenant) startFromScratch(ctx context.Context, seen uint64) error {
	t.position = position{Version: positionVersion, Process: t.attempt.feed.at, Seen: seen, History: t.attempt.feed.history, SortedInts: t.reader.SortedInts}
	t.taken = seen
	if err := t.beginTargetImport(ctx, importer.Hold); err != nil {
		return err
	}
	return t.prepareIndexes(ctx)
}

// prepareIndexes creates the namespace's search indexes before its keys are copied. importExtras reports what is left out.
func (t *tenant) prepareIndexes(ctx context.Context) error {
	var indexes importer.Indexes
	err := t.withSource(ctx, func() error { return indexes.AddFrom(ctx, t.reader.Conn, func(_, _ string) {}) })
	if err != nil && !errors.Is(err, importer.ErrUnknown) {
		return err
	}
	return t.target.PrepareIndexes(ctx, 0, &indexes)
}

// resume continues from the stored position. Keys that the target received after that position are sent again, possibly
// in another order, which is safe.
func (t *tenant) resume(ctx context.Context) error {
	if t.taken, t.copied = t.Seen, t.At; t.Whole {
		t.attempt.copied.Add(1)
	}
	if err := t.beginTargetImport(ctx, importer.Beside); err != nil || t.Whole || !t.attempt.feed.mayRollBack() {
		return err
	}
	// The keys after At may come from writes that History doesn't cover, and that a full sync has undone.
	return scan.DeleteKeys(ctx, t.target, func(key string) bool { return len(t.At) == 0 || key > string(t.At) })
}

func (t *tenant) beginTargetImport(ctx context.Context, mode importer.Mode) error {
	if err := t.target.Begin(ctx, mode, t.encode()); err != nil {
		return err
	}
	t.target.Replace = true // from here on the target has only keys of this import
	return nil
}

// rewind makes the next copy start at the first key.
func (t *tenant) rewind() {
	if t.Whole {
		t.attempt.copied.Add(-1)
	}
	t.attempt.postponed.Add(-int64(len(t.postponed)))
	t.At, t.copied, t.Last, t.Whole, t.cursor, t.postponed = nil, nil, nil, false, scan.Cursor{}, nil
}

// withSource calls fn with a connection to the source, retries after temporary errors, and adapts the batch size.
func (t *tenant) withSource(ctx context.Context, fn func() error) error {
	return t.link.DoWithRetry(ctx, func(c *importer.Conn) error {
		t.reader.Conn = c
		err := fn()
		if t.count = min(2*t.count, scanCount); err != nil {
			t.count = max(t.count/16, 1)
		}
		t.addCopiedKeyCount()
		return loading(err)
	})
}

func (t *tenant) addCopiedKeyCount() {
	t.attempt.Values.Add(t.target.Done.Keys - t.counted)
	t.counted = t.target.Done.Keys
}

func (t *tenant) reportLeftOut(l scan.Left) error {
	if left := t.attempt.Left; left != nil {
		if err := left(t.name, l); err != nil {
			return err
		}
	}
	t.tally.Add(l)
	return nil
}

// copy copies all keys after the position, and rereads changed keys between pages. When it returns nil, the target has
// all these keys.
//
// With a replica as the source, the position only advances after a poll, so that History covers the values read before it.
// Polls are expensive, so that happens at intervals and at the end, and not after each page.
func (t *tenant) copy(ctx context.Context) error {
	for advanced := t.attempt.Now(); !t.Whole; {
		err := t.withSource(ctx, func() error {
			return t.reader.VisitNextPage(ctx, &t.cursor, t.count, func(keys []string) error { return t.copyPage(ctx, keys) })
		})
		if err != nil {
			return err
		}
		if !t.cursor.Done && t.attempt.feed.mayRollBack() && t.attempt.Now().Sub(advanced) < pollCopying {
			continue
		}
		if err := t.advancePosition(ctx); err != nil {
			return err
		}
		advanced = t.attempt.Now()
		if t.Whole {
			t.attempt.Log.Info("a namespace is copied", "namespace", t.name, "values", t.target.Done.Keys)
		}
	}
	return nil
}

// advancePosition moves the position to the last key that the scan has read, rereads the changed keys, and stores the position.
func (t *tenant) advancePosition(ctx context.Context) error {
	if f := t.attempt.feed; f.mayRollBack() {
		if _, err := f.poll(ctx); err != nil {
			return err
		}
	}
	if t.At, t.Whole = t.copied, t.cursor.Done; t.Whole {
		t.attempt.copied.Add(1)
	}
	if _, err := t.copyChangedKeys(ctx); err != nil {
		return err
	}
	return t.sendPosition(ctx, t.Whole)
}

// upTo returns how many of the sorted keys are not greater than last.
func upTo(keys []string, last []byte) int {
	i, found := slices.BinarySearch(keys, string(last))
	if found {
		i++
	}
	return i
}

// copyPage copies one sorted page of SCAN results. A resumed import scans from the beginning again, so copyPage skips the keys
// that the target already has.
func (t *tenant) copyPage(ctx context.Context, keys []string) error {
	if len(t.copied) > 0 {
		keys = keys[upTo(keys, t.copied):]
	}
	if len(keys) == 0 {
		return nil
	}
	last := []byte(keys[len(keys)-1])
	if string(last) > string(t.Last) {
		// Store the position before sending the keys: after a resume, changes to any key that the target may have must
		// be read again.
		t.Last = last
		if err := t.target.SetResumePoint(ctx, t.encode()); err != nil {
			return &scan.TargetError{Err: err}
		}
	}
	if err := t.reader.CopyKeys(ctx, keys); err != nil {
		return err
	}
	t.copied = last
	return nil
}

// idleMark is how often the position of an idle namespace is stored. The position must keep advancing, because the
// source retains its log for only a few hours.
const idleMark = time.Minute

// catchUp copies the keys that have changed in a namespace whose initial copy is complete.
func (t *tenant) catchUp(ctx context.Context) error {
	changed, err := t.copyChangedKeys(ctx)
	if err == nil && (changed || t.attempt.Now().Sub(t.marked) > idleMark) {
		err = t.sendPosition(ctx, true)
	}
	if err != nil {
		return err
	}
	return t.copy(ctx) // Copies again if the namespace was flushed; otherwise does nothing.
}

// copyChangedKeys reads the changed keys again, and reports whether the position should be stored.
func (t *tenant) copyChangedKeys(ctx context.Context) (changed bool, err error) {
	c, seen, history := t.attempt.feed.take(t.name)
	if t.attempt.feed.follows {
		t.History = history
	}
	if c.all {
		t.rewind()
		t.Seen, t.taken = seen, seen
		return true, t.target.Apply(ctx, false, importer.Command{Args: [][]byte{[]byte("FLUSHALL")}})
	}
	keys := slices.Sorted(maps.Keys(c.keys))
	if !t.Whole { // Keys that the scan has not reached yet will be read by the scan.
		keys = keys[:upTo(keys, t.Last)]
	}
	keys = t.takeDueKeys(keys, seen)
	changed, t.lagging = len(c.keys) > 0 || len(keys) > 0 || t.lagging, len(keys) > 0
	if len(keys) > 0 { // The target must have the new History no later than the values.
		if err := t.target.SetResumePoint(ctx, t.encode()); err != nil {
			return false, err
		}
	}
	t.attempt.taken.Add(int64(len(keys)))
	defer func() { t.attempt.taken.Add(-int64(len(keys))) }()
	for len(keys) > 0 {
		n := 0
		err := t.withSource(ctx, func() error {
			n = min(len(keys), t.count)
			return t.reader.CopyKeys(ctx, keys[:n])
		})
		if err != nil {
			return false, err
		}
		t.attempt.taken.Add(-int64(n))
		keys = keys[n:]
	}
	return changed, nil
}

// takeDueKeys returns the keys to read now, out of the changed ones and those that were postponed before. The changes reach up to the
// sequence number seen.
//
// It advances Seen only to before the changes of these keys, so a resumed import reads them again. A postponed key needs
// that because the target lacks its change. The others need it because their values may be newer than History, and belong
// to a history that the source later abandons.
func (t *tenant) takeDueKeys(changed []string, seen uint64) (keys []string) {
	since := make(map[string]uint64, len(changed))
	for _, key := range changed {
		since[key] = t.taken
	}
	maps.Copy(since, t.postponed)
	t.taken = max(t.taken, seen)
	t.attempt.postponed.Add(-int64(len(t.postponed)))
	t.Seen, t.postponed = t.taken, map[string]uint64{}
	for key, before := range since {
		if t.Seen = min(t.Seen, before); t.attempt.final || t.reader.RereadDue(key) {
			keys = append(keys, key)
		} else {
			t.postponed[key] = before
		}
	}
	t.attempt.postponed.Add(int64(len(t.postponed)))
	slices.Sort(keys)
	return keys
}

// sendPosition sends the current position to the target. It also reports how many keys were skipped or changed type so far.
// With flush set, it waits until the target has applied everything.
func (t *tenant) sendPosition(ctx context.Context, flush bool) error {
	defer t.addCopiedKeyCount()
	t.marked = t.attempt.Now()
	t.tally.FlushToReport(t.target)
	if err := t.target.SetResumePoint(ctx, t.encode()); err != nil || !flush {
		return err
	}
	return t.target.Flush(ctx)
}

// secondPass makes another full pass: it rereads all keys, and deletes from the target the keys that the source no longer
// has. It is used for a source without POLLUPDATES.
func (t *tenant) secondPass(ctx context.Context) error {
	t.rewind()
	if err := t.copy(ctx); err != nil {
		return err
	}
	if err := t.withSource(ctx, func() error { return t.reader.PruneTarget(ctx, t.target) }); err != nil {
		return err
	}
	return t.target.Flush(ctx)
}

// importExtras imports the function libraries, which all Kvrocks namespaces share, and the namespace's search indexes.
func (t *tenant) importExtras(ctx context.Context) error {
	var extras scan.Extras
	err := t.withSource(ctx, func() (err error) {
		extras, err = scan.ReadExtras(ctx, t.reader.Conn)
		return err
	})
	if err != nil {
		return err
	}
	return extras.LoadInto(ctx, t.target)
}
