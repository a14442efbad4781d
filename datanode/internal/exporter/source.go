package exporter

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/follow"
)

// sourceStatus describes the namespace, across its shards.
type sourceStatus struct {
	name                string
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

// awaitSource is readSource with retries.
func (c *Config) awaitSource(ctx context.Context) (status sourceStatus, err error) {
	err = c.retrySource(ctx, func() (err error) {
		status, err = c.readSource(ctx)
		return err
	})
	return status, err
}

func (c *Config) readSource(ctx context.Context) (sourceStatus, error) {
	status := sourceStatus{readOnly: true}
	err := c.eachShard(ctx, func(_ importer.Shard, conn *importer.Conn) error {
		info, err := scan.ReadInfo(ctx, conn)
		status.name = info["namespace"]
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
