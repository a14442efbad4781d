package exporter

import (
	"context"
	"errors"
	"slices"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/follow"
)

// errFull means that the target refuses writes for lack of memory or disk space.
var errFull = errors.New("is full: make room there or in the namespace, and repeat the command to resume")

// roomAttemptsMax bounds how often one step makes room. The tenant may keep deleting a few keys of too many.
const roomAttemptsMax = 3

// lengthCommands has the command that measures a value, by the name of its type.
var lengthCommands = map[string]string{"string": "STRLEN", "list": "LLEN", "set": "SCARD", "zset": "ZCARD", "hash": "HLEN", "stream": "XLEN"}

// retryIfFull repeats a step that has found the target full, if room can be made. A full target refuses the export's own keys too, so the
// follower would never get to the deletions in the feed.
func (t *target) retryIfFull(ctx context.Context, step func() error) error {
	for attempt := 0; ; attempt++ {
		failure := step()
		if !errors.Is(failure, errFull) || attempt == roomAttemptsMax {
			return failure
		}
		before := t.deleted
		if err := t.reconnect(ctx, t.makeRoom); err != nil {
			return err
		}
		if t.deleted == before {
			return failure
		}
		t.Log.Warn("the target was full: its outdated keys were deleted, and all keys are copied again", "deleted", t.deleted-before)
	}
}

// makeRoom deletes the keys that the namespace lacks, or whose values have shrunk to half or less. These reads of the namespace are
// not confirmed as those of the follower are, so the checkpoints are deleted first.
func (t *target) makeRoom(ctx context.Context) error {
	if err := t.nameConnections(ctx); err != nil {
		return err
	}
	_, admitted, err := t.admit(ctx)
	if err != nil {
		return err
	}
	source, err := t.readSource(ctx)
	if err != nil {
		return err
	}
	if source.importing {
		return follow.ErrImporting
	}
	for from, to := range t.server.routes.all() {
		err := t.withDatabase(ctx, source, from, func(d *sourceDB) error {
			return t.scanKeys(ctx, to, func(n *node, keys []string) error {
				outdated, err := d.findOutdated(ctx, n, keys)
				if err != nil || len(outdated) == 0 {
					return err
				}
				if err := t.failIfSuperseded(ctx, admitted, source); err != nil {
					return err
				}
				return t.deleteOutdated(ctx, n, to, outdated)
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// failIfSuperseded stops a long scan once another run has begun. That run may finish, and the keys are then the application's.
// A finished run leaves no owner key, so if there was none before, only the read-only namespace shows that it has run.
func (t *target) failIfSuperseded(ctx context.Context, admitted owner, before sourceStatus) error {
	now, err := t.readOwner(ctx)
	if err != nil {
		return err
	}
	if now != admitted {
		return ErrSuperseded
	}
	if admitted.Run != 0 || before.readOnly {
		return nil
	}
	source, err := t.readSource(ctx)
	if err == nil && source.readOnly {
		return errLooksFinished
	}
	return err
}

// deleteOutdated deletes the checkpoint again afterwards, since another run may still be following, and may have begun a new copy.
func (t *target) deleteOutdated(ctx context.Context, n *node, db int, keys []string) error {
	commands := []command{n.atHome("DEL", n.stateKey)}
	for _, key := range keys {
		commands = append(commands, inDB(db, "DEL", key))
	}
	t.deleted += int64(len(keys))
	return n.doAll(ctx, append(commands, commands[0])...)
}

// findOutdated returns those of a node's keys that makeRoom deletes. The node must have selected their database.
func (d *sourceDB) findOutdated(ctx context.Context, n *node, keys []string) ([]string, error) {
	outdated, err := d.absent(ctx, keys)
	if err != nil {
		return nil, err
	}
	present := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return slices.Contains(outdated, key) })
	for _, shard := range d.shards {
		own := shard.OwnKeys(present)
		theirs, err := readLengths(ctx, n.conn, own)
		if err != nil {
			return nil, n.explain("measure values", err)
		}
		ours, err := readLengths(ctx, shard.conn, own)
		if err != nil {
			return nil, err
		}
		for i, key := range own {
			if ours[i] >= 0 && theirs[i] > 2*ours[i] {
				outdated = append(outdated, key)
			}
		}
	}
	return outdated, nil
}

// readLengths returns the number of elements or bytes of each key, or -1 if the server doesn't tell.
func readLengths(ctx context.Context, conn *importer.Conn, keys []string) ([]int64, error) {
	commands := make([][]string, len(keys))
	for i, key := range keys {
		commands[i] = []string{"TYPE", key}
	}
	err := scan.Pipeline(ctx, conn, commands, func(i int, reply any) error {
		kind, _ := reply.(string)
		if name, measurable := lengthCommands[kind]; measurable {
			commands[i][0] = name
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	lengths := slices.Repeat([]int64{-1}, len(keys))
	err = scan.Pipeline(ctx, conn, commands, func(i int, reply any) error {
		if length, isNumber := reply.(int64); isNumber {
			lengths[i] = length
		}
		return nil
	})
	return lengths, err
}
