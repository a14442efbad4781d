package transfer

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// freezeWait bounds a request that makes a namespace read-only, or undoes that.
const freezeWait = time.Minute

// freezer makes a namespace read-only for the end of its export, and undoes that if the export fails.
type freezer struct {
	source *destination
	log    *slog.Logger

	mayUpdate   bool      // The admin API has accepted the token.
	frozenAt    time.Time // When this run asked to make the namespace read-only. It is zero again once that is undone.
	unfrozen    bool
	wasReadOnly bool            // The namespace was read-only before this run.
	allowExit   func()          // See cli.DelayExit. It is nil until the run has asked to make the namespace read-only.
	change      adminapi.Change // The change that has made it read-only.
	repeat      []string        // The command that repeats that change, or nil if there was none.
}

// checkRight fails unless the namespace is read-only, or the token may make it so.
func (f *freezer) checkRight(ctx context.Context) error {
	return f.ifWritable(ctx, func(name string) error {
		_, err := f.source.admin.UpdateNamespace(ctx, name, adminapi.UpdateNamespace{ReadOnly: new(true)}, adminapi.DryRun())
		return err
	})
}

// freeze needn't wait for all data nodes, since the follower waits for the primaries.
func (f *freezer) freeze(ctx context.Context) error {
	return f.ifWritable(ctx, func(name string) error {
		key := cli.NewIdempotencyKey()
		f.log.Info("stopping the writes; if this process is killed, repeat the command or run: atoll ns read-only " + name + " off")
		if f.allowExit == nil {
			f.allowExit = cli.DelayExit(ctx)
		}
		f.frozenAt = time.Now() // A request that fails may still take effect.
		// An abandoned request could arrive after the one that undoes it.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), freezeWait)
		defer cancel()
		updated, err := f.source.admin.UpdateNamespace(ctx, name, adminapi.UpdateNamespace{ReadOnly: new(true)},
			adminapi.WithIdempotencyKey(key), adminapi.WaitApplied(cli.TemporaryWait))
		if err == nil {
			f.change = updated.Change
			f.repeat = []string{"atoll", "ns", "read-only", name, "on", "--idempotency-key=" + key}
		}
		return err
	})
}

// ifWritable calls update with the namespace's present name, unless the namespace is read-only.
func (f *freezer) ifWritable(ctx context.Context, update func(name string) error) error {
	if !f.mayUpdate {
		readOnly, err := f.isReadOnly(ctx)
		f.wasReadOnly = readOnly
		if err != nil || readOnly {
			return err
		}
	}
	f.source.mu.Lock()
	defer f.source.mu.Unlock()
	namespace, err := f.source.lookUpNamespace(ctx)
	if err == nil && !namespace.ReadOnly {
		err = update(namespace.Name)
	}
	if err != nil {
		return fmt.Errorf("--finish can't make the namespace read-only, which needs an admin token: %w", err)
	}
	f.mayUpdate = true
	return nil
}

// isReadOnly asks a data node, so that a tenant needs no admin API to finish the export of a read-only namespace.
func (f *freezer) isReadOnly(ctx context.Context) (bool, error) {
	conn, err := f.source.dial(ctx)
	if err != nil {
		return false, fmt.Errorf("connect to the namespace: %w", err)
	}
	defer func() { _ = conn.Close() }()
	info, err := scan.ReadInfo(ctx, conn)
	return info["namespace_read_only"] == "1", err
}

// unfreeze leaves alone a namespace that someone else has made read-only.
func (f *freezer) unfreeze(ctx context.Context) error {
	if f.frozenAt.IsZero() {
		return nil
	}
	defer f.allowExit()
	ctx, cancel := context.WithTimeout(ctx, freezeWait)
	defer cancel()
	f.source.mu.Lock()
	defer f.source.mu.Unlock()
	namespace, err := f.source.lookUpNamespace(ctx)
	if err != nil {
		return err
	}
	_, err = f.source.admin.UpdateNamespace(ctx, namespace.Name, adminapi.UpdateNamespace{ReadOnly: new(false)}, cli.WithNewKey(), adminapi.WaitApplied(cli.TemporaryWait))
	if err != nil {
		return err
	}
	f.frozenAt = time.Time{}
	f.unfrozen = true
	return nil
}

// hasSuccessor relies on each run revoking the watch tokens of the earlier ones.
func (f *freezer) hasSuccessor(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, accessWait)
	defer cancel()
	return f.source.watch.token.ID != "" && f.source.isWatchTokenRevoked(ctx)
}

// noteChange lets the exit code show if a data node lacks the change, unless that was undone.
func (f *freezer) noteChange(changes *cli.Changes) {
	if f.repeat != nil && !f.unfrozen {
		changes.Note(f.change)
		changes.RepeatWith(f.repeat...)
	}
}
