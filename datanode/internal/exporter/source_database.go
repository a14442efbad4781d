package exporter

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// sourceDB reads one database of the namespace, across its shards.
type sourceDB struct {
	server *server
	db     int
	// shards is empty for an empty database. A namespace that ignores SELECT would answer for it with the keys of database 0.
	shards   []sourceShard
	comparer *importer.KeyComparer
}

type sourceShard struct {
	importer.Shard
	conn *importer.Conn
}

// withDatabase connects to a database for the call of fn.
func (t *target) withDatabase(ctx context.Context, status sourceStatus, db int, fn func(*sourceDB) error) error {
	d := &sourceDB{server: &t.server, db: db, comparer: importer.NewKeyComparer(t.server.kvrocks)}
	if db > 0 && !status.hasKeys[db] {
		return fn(d)
	}
	shards, err := t.listShards(ctx)
	if err != nil {
		return err
	}
	defer func() {
		for _, shard := range d.shards {
			_ = shard.conn.Close()
		}
	}()
	for _, shard := range shards {
		conn, err := shard.Dial(ctx)
		if err != nil {
			return err
		}
		d.shards = append(d.shards, sourceShard{shard, conn})
		if err := selectSourceDB(ctx, conn, db); err != nil {
			return err
		}
	}
	return fn(d)
}

func selectSourceDB(ctx context.Context, conn *importer.Conn, db int) (err error) {
	if db != 0 {
		_, err = conn.Do(ctx, "SELECT", strconv.Itoa(db))
	}
	return err
}

// scan calls visit with pages of the keys.
func (d *sourceDB) scan(ctx context.Context, visit func(keys []string) error) (err error) {
	for _, shard := range d.shards {
		reader := scan.NewAtollReader(d.db, time.Now)
		reader.Conn = shard.conn
		for cursor := (scan.Cursor{}); !cursor.Done && err == nil; {
			err = reader.VisitNextPage(ctx, &cursor, pageKeys, func(keys []string) error {
				return visit(slices.DeleteFunc(keys, importer.IsExportKey))
			})
		}
	}
	return err
}

// absent returns those of the keys that don't exist.
func (d *sourceDB) absent(ctx context.Context, keys []string) (all []string, err error) {
	if len(d.shards) == 0 {
		return keys, nil
	}
	for _, shard := range d.shards {
		some, err := d.comparer.Absent(ctx, shard.conn, shard.OwnKeys(keys))
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// plan reads keys, and passes the write for each that exists to visit. A write's value is only valid during that call.
func (d *sourceDB) plan(ctx context.Context, keys []string, visit func(*write)) error {
	for _, shard := range d.shards {
		reader := scan.NewAtollReader(d.db, time.Now)
		reader.Conn = shard.conn
		reader.Target = valueVisitor(func(v *importer.Value) { visit(d.server.plan(v)) })
		reader.Left = func(left scan.Left) error {
			if w := unreadable(left); w != nil {
				visit(w)
			}
			return nil
		}
		if err := reader.CopyKeys(ctx, shard.OwnKeys(keys)); err != nil {
			return err
		}
	}
	return nil
}

// valueVisitor is a scan.Target that only looks at the values.
type valueVisitor func(*importer.Value)

func (visit valueVisitor) Load(_ context.Context, v *importer.Value) error {
	visit(v)
	return nil
}

func (valueVisitor) Apply(context.Context, bool, ...importer.Command) error { return nil }
