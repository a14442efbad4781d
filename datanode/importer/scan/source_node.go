package scan

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// node is one server of a source: the only one, or a primary of a cluster.
type node struct {
	*Source
	address    importer.Address // Set only in a cluster.
	dial       func(context.Context) (*importer.Conn, error)
	link       Link
	selected   int // the database of the link's connection
	readers    map[int]*Reader
	heard      changeListener     // nil if the server doesn't tell which keys change
	streams    map[dbKey]struct{} // stream keys, whose consumer groups can change without an event
	postponed  map[dbKey]struct{} // large keys that have changed, and are not due yet
	silent     string             // The result of eventlessChangeFingerprint before the last full pass.
	jsonEvents bool               // The events include those of modules.
	lost       bool               // events were lost since the last full pass began
	isAtoll    bool
	isKvrocks  bool

	// The number of the server's databases, including empty ones, as of the last call of databases. It is 0 if INFO lists the
	// databases that have keys, or if the server has no numbered databases.
	databaseCount int
}

func (s *Source) newNode(dial func(context.Context) (*importer.Conn, error)) *node {
	n := &node{Source: s, dial: dial, readers: map[int]*Reader{}, streams: map[dbKey]struct{}{}, postponed: map[dbKey]struct{}{}}
	n.link = Link{Patience: s.Patience, Log: s.Log, Dial: func(ctx context.Context) (*importer.Conn, error) {
		n.selected = 0
		return dial(ctx)
	}}
	return n
}

// withDB calls fn with a connection that has selected a database.
func (n *node) withDB(ctx context.Context, db int, fn func(*importer.Conn) error) error {
	return n.link.DoWithRetry(ctx, func(c *importer.Conn) error {
		if n.selected != db {
			if _, err := c.Do(ctx, "SELECT", strconv.Itoa(db)); err != nil {
				return fmt.Errorf("SELECT %d: %w", db, err)
			}
			n.selected = db
		}
		return fn(c)
	})
}

func (n *node) info(ctx context.Context) (info Info, err error) {
	err = n.link.DoWithRetry(ctx, func(c *importer.Conn) error {
		if info, err = ReadInfo(ctx, c); err != nil {
			return err
		}
		n.isAtoll = info.IsAtoll()
		n.isKvrocks = info.IsKvrocks()
		return info.CheckReplicaLink()
	})
	return info, err
}

// subscribe subscribes to the server's events or opens its log, if it has either.
func (n *node) subscribe(ctx context.Context) error {
	if n.OpenLog != nil && n.hosts != nil {
		switch log, err := n.OpenLog(ctx, Link{Dial: n.dial, Patience: n.Patience, Log: n.Log}, n.Now); {
		case err != nil:
			return err
		case log != nil:
			n.heard, n.jsonEvents = &logListener{log: log, changedKeys: changedKeys{changed: map[dbKey]struct{}{}}}, true
			return nil
		}
	}
	var setting string
	err := n.link.DoWithRetry(ctx, func(c *importer.Conn) (err error) {
		setting, err = Setting(ctx, c, "notify-keyspace-events")
		return err
	})
	if errors.Is(err, importer.ErrUnknown) {
		n.Log.Warn("the source may publish no events of its keys, so all is read twice", "err", err)
		return nil
	}
	if err != nil {
		return err
	}
	e := &events{dial: n.dial, pattern: patternOf(setting), log: n.Log, changedKeys: changedKeys{changed: map[dbKey]struct{}{}}}
	if e.pattern == "" {
		n.Log.Warn("the source publishes no events of its keys, so all is read twice: on Redis, notify-keyspace-events EA avoids that")
		return nil
	}
	if err := e.subscribe(ctx); err != nil {
		return fmt.Errorf("PSUBSCRIBE: %w", err)
	}
	n.heard, n.jsonEvents = e, strings.ContainsAny(setting, "Ad")
	return nil
}

// databases returns the databases that have keys, or had some earlier in this import.
func (n *node) databases(ctx context.Context, info Info) ([]int, error) {
	dbs := slices.Collect(maps.Keys(n.readers))
	// Kvrocks' INFO only has the key counts of the last DBSIZE SCAN.
	if _, listed := info["# Keyspace"]; listed && !info.IsKvrocks() {
		for name := range info {
			if number, ok := strings.CutPrefix(name, "db"); ok {
				if db, err := strconv.Atoi(number); err == nil {
					dbs = append(dbs, db)
				}
			}
		}
		return slices.Compact(slices.Sorted(slices.Values(dbs))), nil
	}
	count := 0
	err := n.withDB(ctx, 0, func(c *importer.Conn) (err error) {
		switch {
		case n.hosts != nil: // A cluster has one database.
		case info.IsKvrocks():
			count, err = KvrocksDatabases(ctx, c)
		default:
			count, err = countDatabases(ctx, c)
		}
		return err
	})
	n.databaseCount = count
	for db := 1; db < count && err == nil; db++ {
		err = n.withDB(ctx, db, func(c *importer.Conn) error {
			some, err := HasKeys(ctx, c)
			if some {
				dbs = append(dbs, db)
			}
			return err
		})
	}
	return slices.Compact(slices.Sorted(slices.Values(append(dbs, 0)))), err
}

// reader returns the reader for a database, or nil if the database is excluded from the import.
func (n *node) reader(db int) (*Reader, error) {
	if r, known := n.readers[db]; known {
		return r, nil
	}
	i, to, err := n.Route(db)
	if err != nil {
		return nil, err
	}
	if n.readers[db] = nil; i < 0 {
		n.Targets[0].ReportUnselected("database", strconv.Itoa(db))
		return nil, nil
	}
	series, ints := n.Targets[i].Stores(keytype.TimeSeries), n.Targets[i].Stores(keytype.SortedInt)
	n.readers[db] = &Reader{Target: &watcher{n.Targets[i], db, n.streams}, DB: to, Modules: n.Targets[i].Stores(keytype.JSON), Series: series, SortedInts: ints, Now: n.Now, Left: func(l Left) error {
		return n.ReportLeft(i, l)
	}}
	return n.readers[db], nil
}

// watcher wraps a Target and records which of the loaded keys are streams.
type watcher struct {
	Target
	db      int
	streams map[dbKey]struct{}
}

func (w *watcher) Load(ctx context.Context, v *importer.Value) error {
	if rdb.Type(v.Form).Layout().DataType == rdb.Stream {
		w.streams[dbKey{w.db, string(v.Key)}] = struct{}{}
	}
	return w.Target.Load(ctx, v)
}

// withReader calls fn with the reader for a database, unless the database is excluded from the import.
func (n *node) withReader(ctx context.Context, db int, fn func(*Reader) error) error {
	r, err := n.reader(db)
	if r == nil {
		return err
	}
	defer n.updateCopiedKeyCount()
	return n.withDB(ctx, db, func(c *importer.Conn) error {
		r.Conn = c
		return fn(r)
	})
}

// changedMax is how many changed keys may accumulate before a full pass pauses to reread them.
const changedMax = 100_000

// copyAll reads all keys. With prune it also deletes from the targets the keys that the source no longer has.
func (n *node) copyAll(ctx context.Context, prune bool) error {
	info, err := n.info(ctx)
	if err != nil {
		return err
	}
	n.silent, n.lost = info.eventlessChangeFingerprint(n.jsonEvents), false
	dbs, err := n.databases(ctx, info)
	if err != nil {
		return err
	}
	// The target may still have keys from slots that have moved to this empty node.
	if prune && len(n.nodes) > 1 && len(dbs) == 0 {
		dbs = []int{0}
	}
	for _, db := range dbs {
		if r, err := n.reader(db); err != nil {
			return err
		} else if r == nil {
			continue
		}
		for c := (Cursor{}); !c.Done; {
			err := n.withReader(ctx, db, func(r *Reader) error {
				return r.VisitNextPage(ctx, &c, batchKeys, func(keys []string) error { return r.CopyKeys(ctx, keys) })
			})
			if err == nil && n.heard != nil && n.heard.pendingCount() > changedMax {
				_, err = n.copyChanges(ctx, false)
			}
			if err != nil {
				return err
			}
		}
		if prune {
			i, _, _ := n.Route(db)
			if err := n.withReader(ctx, db, func(r *Reader) error { return r.PruneTarget(ctx, n.Targets[i]) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// copyChanges copies the keys that keyspace events have reported as changed, and returns their number. Unless final
// is set, it postpones large keys that were read recently.
func (n *node) copyChanges(ctx context.Context, final bool) (int, error) {
	if n.heard == nil {
		return 0, nil
	}
	changed, missed, err := n.heard.takeChangedKeys()
	if err != nil {
		return 0, err
	}
	n.lost = n.lost || missed // Lost events force a full pass at the end.
	count := len(changed)
	maps.Copy(changed, n.postponed)
	clear(n.postponed)
	for p := range changed {
		if r := n.readers[p.db]; r != nil && !final && !r.RereadDue(p.key) {
			n.postponed[p] = struct{}{}
			delete(changed, p)
		}
	}
	return count, n.copyKeys(ctx, changed)
}

func (n *node) copyKeys(ctx context.Context, places map[dbKey]struct{}) error {
	byDB := map[int][]string{}
	for p := range places {
		byDB[p.db] = append(byDB[p.db], p.key)
	}
	for db, keys := range byDB {
		for some := range slices.Chunk(keys, batchKeys) {
			if err := n.withReader(ctx, db, func(r *Reader) error { return r.CopyKeys(ctx, some) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// runFinalPass copies the changes that keyspace events don't report. If no event was lost, only streams are reread.
// Otherwise all keys are reread. done is true if no further event has arrived.
func (n *node) runFinalPass(ctx context.Context) (done bool, err error) {
	info, err := n.info(ctx)
	if err != nil {
		return false, err
	}
	if n.heardAllChanges(info) {
		err = n.copyKeys(ctx, maps.Clone(n.streams)) // XACK and XREADGROUP have no events
	} else {
		err = n.copyAll(ctx, true)
	}
	if err != nil || n.heard == nil {
		return err == nil, err
	}
	if err := n.heard.awaitDelivered(ctx); err != nil {
		n.Log.Warn("the source's events are late", "err", err)
		return false, nil
	}
	changed, err := n.copyChanges(ctx, true)
	return changed == 0 && !n.lost, err
}

// heardAllChanges reports whether the events have named every key that has changed since the last full pass, apart from streams.
func (n *node) heardAllChanges(info Info) bool {
	switch {
	case n.heard == nil, n.lost:
		return false
	case info.IsReplica(): // A full sync replaces its keys without events.
		return false
	case info.IsAtoll(): // Its statistics show neither a restore, nor the commands that other nodes have received.
		return false
	}
	return info.hasCommandStats() && info.eventlessChangeFingerprint(n.jsonEvents) == n.silent
}
