package exporter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/follow"
)

// sourceStatus describes the namespace, across its shards.
type sourceStatus struct {
	readOnly, importing bool
	keys                int64
	hasKeys             [databasesMax]bool
}

// listShards returns the namespace's shards, whose connections reach the primaries.
func (c *Config) listShards(ctx context.Context) ([]importer.Shard, error) {
	conn, err := c.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	return importer.PinnedShards(ctx, conn, c.Dial)
}

func (c *Config) eachShard(ctx context.Context, fn func(importer.Shard, *importer.Conn) error) error {
	shards, err := c.listShards(ctx)
	if err != nil {
		return err
	}
	return importer.VisitShards(ctx, shards, fn)
}

// retrySource repeats a step while the source is unavailable, as during a failover.
func (c *Config) retrySource(ctx context.Context, step func() error) error {
	retry := importer.Retry{Peer: "the source", Log: c.Log}
	for {
		err := step()
		if !isTransient(err) {
			return err
		}
		if err := retry.Wait(ctx, err); err != nil {
			return err
		}
	}
}

func (c *Config) readSource(ctx context.Context) (sourceStatus, error) {
	status := sourceStatus{readOnly: true}
	err := c.eachShard(ctx, func(_ importer.Shard, conn *importer.Conn) error {
		info, err := scan.ReadInfo(ctx, conn)
		status.readOnly = status.readOnly && info["namespace_read_only"] == "1"
		status.importing = status.importing || info["namespace_importing"] == "1"
		status.keys += info.EstimatedKeyCount()
		for db := range status.hasKeys {
			status.hasKeys[db] = status.hasKeys[db] || info["db"+strconv.Itoa(db)] != ""
		}
		return err
	})
	if err != nil {
		return status, fmt.Errorf("read the namespace's state: %w", err)
	}
	return status, nil
}

// checkAtollTarget refuses a namespace of Atoll that would form a loop, or that can't take the export.
func (t *target) checkAtollTarget(ctx context.Context, info scan.Info) error {
	identity, err := follow.Identify(ctx, t.To.Dial)
	shards, _ := strconv.Atoi(info["namespace_shards"])
	switch {
	case err != nil:
		return fmt.Errorf("inspect the target: %w", err)
	case identity == t.owner.Source:
		return errors.New("the target is the source namespace itself")
	case shards > 1 || t.clustered:
		return errors.New("the target is a namespace of Atoll with shards or in cluster mode: run atoll import there instead")
	case info["namespace_read_only"] == "1" || info["namespace_importing"] == "1":
		return errors.New("the target is a namespace of Atoll that is read-only, or that an import holds")
	}
	return t.eachShard(ctx, func(shard importer.Shard, conn *importer.Conn) error {
		if len(shard.OwnKeys([]string{importer.ExportKey})) == 0 {
			return nil
		}
		reply, err := conn.Do(ctx, "GET", importer.ExportKey)
		if text, ok := reply.([]byte); ok && decodeState(string(text)).Source == identity {
			return errors.New("the target is being exported into this namespace, so the two exports would form a loop: finish that one first")
		}
		return err
	})
}

func selectSourceDB(ctx context.Context, conn *importer.Conn, db int) (err error) {
	if db != 0 {
		_, err = conn.Do(ctx, "SELECT", strconv.Itoa(db))
	}
	return err
}

// scanSource calls visit with pages of the keys in a connection's database.
func scanSource(ctx context.Context, conn *importer.Conn, visit func(keys []string) error) (err error) {
	reader := scan.NewAtollReader(0, time.Now)
	reader.Conn = conn
	for cursor := (scan.Cursor{}); !cursor.Done && err == nil; {
		err = reader.VisitNextPage(ctx, &cursor, pageKeys, func(keys []string) error {
			return visit(slices.DeleteFunc(keys, importer.IsExportKey))
		})
	}
	return err
}

// planner is a scan.Target that only plans the writes.
type planner struct {
	server *server
	visit  func(*write)
}

func (p planner) Load(_ context.Context, v *importer.Value) error {
	p.visit(p.server.plan(v))
	return nil
}

func (p planner) Apply(context.Context, bool, ...importer.Command) error { return nil }

// planningReader returns a reader of the source that passes the plan for each existing key to visit.
func (s *server) planningReader(conn *importer.Conn, db int, visit func(*write)) *scan.Reader {
	left := func(left scan.Left) error {
		if w := unreadable(left); w != nil {
			visit(w)
		}
		return nil
	}
	reader := scan.NewAtollReader(db, time.Now)
	reader.Conn = conn
	reader.Target = planner{s, visit}
	reader.Left = left
	return reader
}

// survey reads every value of the source, and adds to the result what the target wouldn't get unchanged.
func (e *Export) survey(ctx context.Context, t *target) error {
	source, err := t.readSource(ctx)
	e.beginStep("checking", source.keys)
	for db := 0; db < databasesMax && err == nil; db++ {
		if !source.hasKeys[db] {
			continue
		}
		err = t.eachShard(ctx, func(_ importer.Shard, conn *importer.Conn) error {
			if err := selectSourceDB(ctx, conn, db); err != nil {
				return err
			}
			reader := t.server.planningReader(conn, db, func(w *write) {
				e.result.Keys = e.stepKeys.Add(1)
				e.result.Report = w.entry.addTo(e.result.Report, w.key)
			})
			return scanSource(ctx, conn, func(keys []string) error { return reader.CopyKeys(ctx, keys) })
		})
	}
	return err
}
