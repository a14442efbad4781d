package scan

import (
	"context"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer"
)

// Prune deletes from the target the keys that the source no longer has. The argument there is a connection to the
// target, on which its keys are listed.
func (r *Reader) Prune(ctx context.Context, there *importer.Conn) error {
	if err := selectDB(ctx, there, r.DB); err != nil {
		return err
	}
	target := Reader{Conn: there, probed: true}
	return target.walk(ctx, func(keys []string) error {
		absent, err := r.missingKeys(ctx, keys)
		for _, key := range absent {
			if err := r.deleteFromTarget(ctx, key); err != nil {
				return err
			}
		}
		return err
	})
}

// DeleteKeys deletes the keys of the target's database 0 for which match returns true.
func DeleteKeys(ctx context.Context, t *importer.Target, match func(key string) bool) error {
	return importer.ForEachShard(ctx, t.Dial, func(_ importer.Shard, there *importer.Conn) error {
		r := Reader{Conn: there, Target: t, probed: true}
		return r.walk(ctx, func(keys []string) error {
			for _, key := range slices.DeleteFunc(keys, func(key string) bool { return !match(key) }) {
				if err := r.deleteFromTarget(ctx, key); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// selectDB selects a database on a new connection.
func selectDB(ctx context.Context, c *importer.Conn, db int) (err error) {
	if db != 0 {
		_, err = c.Do(ctx, "SELECT", strconv.Itoa(db))
	}
	return err
}

// missingKeys returns the keys that the source doesn't have. A node of a cluster answers only for its own slots.
func (r *Reader) missingKeys(ctx context.Context, keys []string) (absent []string, err error) {
	keys, err = r.dropMalformed(ctx, keys)
	for len(keys) > 0 && err == nil {
		commands := make([][]string, r.batchSize(keys))
		for i := range commands {
			commands[i] = []string{"EXISTS", keys[i]}
		}
		err = r.pipelineKeys(ctx, commands, func(i int, v any) error {
			if v == int64(0) {
				absent = append(absent, keys[i])
			} else if v != int64(1) {
				return r.handleCommandError(ctx, "EXISTS", keys[i], unexpected(v))
			}
			return nil
		})
		keys = keys[len(commands):]
	}
	return absent, err
}

// PruneTarget flushes the pending writes to the target, and then runs Prune on each of its shards.
func (r *Reader) PruneTarget(ctx context.Context, t *importer.Target) error {
	if err := t.Flush(ctx); err != nil {
		return targetError(err)
	}
	return importer.ForEachShard(ctx, t.Dial, func(_ importer.Shard, there *importer.Conn) error { return r.Prune(ctx, there) })
}

// CopyUnlessPersistent is like CopyKeys, but skips the keys that exist without an expiry. It prunes a target before a scan, which
// wouldn't list a key that has expired meanwhile, and so would leave its old value there.
func (r *Reader) CopyUnlessPersistent(ctx context.Context, keys []string) error {
	var others []string
	for len(keys) > 0 {
		commands := make([][]string, r.batchSize(keys))
		for i := range commands {
			commands[i] = []string{"PTTL", keys[i]}
		}
		err := Pipeline(ctx, r.Conn, commands, func(i int, reply any) error {
			switch reply {
			case int64(-1):
			case int64(-2):
				return r.deleteFromTarget(ctx, keys[i])
			default: // CopyKeys also handles errors.
				others = append(others, keys[i])
			}
			return nil
		})
		if err != nil {
			return err
		}
		keys = keys[len(commands):]
	}
	return r.CopyKeys(ctx, others)
}
