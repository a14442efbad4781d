package follow

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// Import is an import from another Atoll. A Follower copies the keys, and a scan.Source does the rest: it locks and unlocks the
// namespaces, and copies functions and index definitions.
type Import struct {
	source   *scan.Source
	follower *Follower
}

// NewImport takes over a Source that has not run.
func NewImport(s *scan.Source) *Import {
	f := &Follower{Dial: s.Dial, Finish: s.Finish, Patience: s.Patience, Log: s.Log, Now: s.Now, Stores: s.Targets[0].Stores}
	s.Dial = func(ctx context.Context) (*importer.Conn, error) { return DialPrimary(ctx, f.Dial) }
	return &Import{source: s, follower: f}
}

// Progress may be called from any goroutine.
func (i *Import) Progress() Progress { return i.follower.Progress() }

// Run performs the import, and returns once the namespaces are writable for clients.
func (i *Import) Run(ctx context.Context) error {
	f := i.follower
	if _, err := f.listShards(ctx); err != nil {
		return err
	}
	n := &namespaces{follower: f, targets: i.source.Targets}
	for db := range n.routes {
		target, to, err := i.source.Route(db)
		if err != nil {
			return err
		}
		n.routes[db] = importer.Route{Target: target, DB: to}
	}
	n.marks = newMarks(n.targets, xxhash.Sum64String(fmt.Sprint(f.source, n.routes)))
	defer n.marks.link.Close()
	f.Target = n
	f.Selected = func(db int) bool { return n.routes[db].Target >= 0 }
	f.Left = func(l scan.Left) error { return i.source.ReportLeft(n.routes[l.DB].Target, l) }
	return i.source.RunWith(ctx, n)
}

// namespaces are the destinations of an import. The type implements Target and scan.KeyCopier.
//
// It never returns ErrTargetLost. Lost writes look the same as a takeover by another importer, so they end the run with
// importer.ErrElsewhere, and the next run resumes.
type namespaces struct {
	follower *Follower
	targets  []*importer.Target
	routes   [databases]importer.Route
	marks    *marks
}

func (n *namespaces) CanResume() bool { return len(n.marks.parseAll()) > 0 }

func (n *namespaces) Copy(ctx context.Context) error {
	if err := n.follower.Run(ctx); err != nil {
		return err
	}
	for db, route := range n.routes {
		hasKeys := slices.ContainsFunc(n.follower.shards, func(s *shard) bool { return keysIn(s.info, db) > 0 })
		if hasKeys && route.Target < 0 {
			n.targets[0].ReportUnselected("database", strconv.Itoa(db))
		}
	}
	return nil
}

func (n *namespaces) RemoveState(ctx context.Context) error { return n.marks.removeRecords(ctx) }

func (n *namespaces) Open(ctx context.Context) ([]string, error) { return n.marks.load(ctx) }

func (n *namespaces) Commit(ctx context.Context, checkpoint string) error {
	return n.marks.store(ctx, checkpoint)
}

func (n *namespaces) Load(ctx context.Context, v *importer.Value) error {
	route := n.routes[v.DB]
	routed := *v
	routed.DB = route.DB
	return n.targets[route.Target].Load(ctx, &routed)
}

func (n *namespaces) Delete(ctx context.Context, db int, key string) error {
	route := n.routes[db]
	return n.targets[route.Target].Apply(ctx, false, importer.Command{DB: route.DB, Args: [][]byte{[]byte("DEL"), []byte(key)}})
}

func (n *namespaces) Keys(ctx context.Context, db int, visit func(keys []string) error) error {
	route := n.routes[db]
	t := n.targets[route.Target]
	for _, shard := range t.Shards() {
		link := linkTo(t, shard.Dial)
		err := link.DoWithRetry(ctx, func(c *importer.Conn) error { return walkKeys(ctx, c, route.DB, visit) })
		link.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// walkKeys scans a database on a new connection.
func walkKeys(ctx context.Context, c *importer.Conn, db int, visit func(keys []string) error) error {
	if db != 0 {
		if _, err := c.Do(ctx, "DBSIZE"); err != nil && !importer.Refused(err) { // Unlike INFO, a read waits until a replica has the import's writes.
			return err
		}
		info, err := scan.ReadInfoSections(ctx, c, "keyspace")
		if err != nil || keysIn(info, db) == 0 { // The namespace may ignore or refuse SELECT.
			return err
		}
		if _, err := c.Do(ctx, "SELECT", strconv.Itoa(db)); err != nil {
			return err
		}
	}
	r := scan.NewAtollReader(db, nil)
	r.Conn = c
	for cursor := (scan.Cursor{}); !cursor.Done; {
		var keys []string
		err := r.VisitNextPage(ctx, &cursor, batchKeysMax, func(page []string) error {
			keys = page
			return nil
		})
		if hasCode(err, codeInvalidCursor) {
			cursor = scan.Cursor{}
		} else if err != nil {
			return err
		}
		if err := visit(keys); err != nil {
			return &scan.TargetError{Err: err} // The link must not retry it.
		}
	}
	return nil
}

func linkTo(t *importer.Target, dial Dialer) *scan.Link {
	return &scan.Link{Dial: dial, Peer: "Atoll", Patience: t.Patience, Log: t.Log}
}
