package transfer

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// exportWatch lets "atoll status" see whether a live export advances. Package clitoken explains how.
type exportWatch struct {
	advanced atomic.Bool // The export has read from the namespace since the token's last use.

	token  adminapi.CreatedToken // The zero value unless the export is watched.
	conn   *importer.Conn        // Logged in with token, or nil. Only the heartbeat uses it while that runs.
	failed bool                  // The token couldn't be created.
	// revoked means that a newer run or an operator has revoked the token. Nodes would take further logins for guesses.
	revoked bool
	// stopHeartbeat is nil unless the heartbeat runs.
	stopHeartbeat func()
}

// NoteReply counts the reads of keys and of the feed as progress. An export that can't reach its target only repeats the other commands.
func (w *exportWatch) NoteReply(command []string) {
	switch command[0] {
	case "AUTH", "CLIENT", "INFO", "NAMESPACE", "PING":
	default:
		if command[0] != "CHANGES" || command[1] == "READ" {
			w.advanced.Store(true)
		}
	}
}

// stop ends the heartbeat, and leaves the token in place.
func (w *exportWatch) stop() {
	if w.stopHeartbeat != nil {
		w.stopHeartbeat()
		w.stopHeartbeat = nil
	}
	w.disconnect()
}

func (w *exportWatch) disconnect() {
	if w.conn != nil {
		_ = w.conn.Close()
		w.conn = nil
	}
}

// watchExport makes "atoll status" report a problem if the export to target stops or doesn't advance, until unwatchExport is called.
// It takes the place of earlier runs to the same target, whose name must not have a password. The caller prints an error as a warning,
// and goes on.
func (d *destination) watchExport(ctx context.Context, target string) error {
	call, cancel := context.WithTimeout(ctx, accessWait)
	defer cancel()
	namespace, err := d.currentName(call)
	if err == nil {
		request := adminapi.CreateToken{Role: "read-only", Rules: clitoken.WatchRules, Label: clitoken.WatchLabel(target)}
		d.watch.token, err = cli.CreateExemptIfAllowed(call, d.admin, namespace, request)
	}
	d.watch.failed = err != nil
	if cli.HasCode(err, adminapi.CodeForbidden) {
		return fmt.Errorf("atoll status won't report it if the export of %s stalls: that needs an admin's, operator's or owner's token", namespace)
	}
	if err != nil {
		return fmt.Errorf("atoll status won't report it if the export of %s stalls: %w", namespace, err)
	}
	beats, stopBeats := context.WithCancel(ctx)
	wait := retry.Every(beats, clitoken.WatchUseEvery, func() { d.useWatchToken(beats) })
	d.watch.stopHeartbeat = func() {
		stopBeats()
		wait()
	}
	if err := d.revokeWatchTokens(call, target, d.watch.token.ModifiedRevision-1); err != nil {
		return fmt.Errorf("atoll status may go on reporting an earlier export of %s: %w", namespace, err)
	}
	return nil
}

// unwatchExport records that the export to target has ended on purpose, even if ctx has ended. A newer run to that target stays
// watched. The caller prints an error as a warning.
func (d *destination) unwatchExport(ctx context.Context, target string) error {
	d.watch.stop()
	token := d.watch.token
	interrupted := ctx.Err() != nil
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), accessWait)
	defer cancel()
	if token.ID == "" {
		if !interrupted && !d.watch.failed { // This run has found the export finished, and a killed run may have left its token.
			_ = d.revokeWatchTokens(ctx, target, math.MaxUint64) // A tenant's token can't do that.
		}
		return nil
	}
	if err := d.revokeWatchTokens(ctx, target, token.ModifiedRevision); err != nil {
		return fmt.Errorf("atoll status will report this export as stalled until you run atoll token revoke %s %s: %w", token.Namespace, token.ID, err)
	}
	return nil
}

// revokeWatchTokens revokes the watch tokens for target, except those that were created after the given revision.
func (d *destination) revokeWatchTokens(ctx context.Context, target string, upTo uint64) error {
	namespace, err := d.currentName(ctx)
	if err != nil {
		return err
	}
	tokens, err := d.admin.Tokens(ctx, namespace)
	if err != nil {
		return err
	}
	for _, t := range tokens {
		if t.Label != clitoken.WatchLabel(target) || !clitoken.IsWatch(t.Label, t.Rules) || t.ModifiedRevision > upTo {
			continue
		}
		if _, err := d.admin.RevokeToken(ctx, namespace, t.ID); err != nil && !cli.HasCode(err, adminapi.CodeNotFound) {
			return err
		}
	}
	return nil
}

// currentName returns the namespace's name, which may have changed since the first login.
func (d *destination) currentName(ctx context.Context) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.id == 0 {
		return d.namespace, nil
	}
	_, err := d.lookUpNamespace(ctx)
	return d.namespace, err
}

// useWatchToken uses the token if the export has advanced. The connection stays open, so that a process that has ended is noticed sooner
// than one that hangs. A failure is left to the next call.
func (d *destination) useWatchToken(ctx context.Context) {
	w := &d.watch
	if w.revoked || !w.advanced.Swap(false) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, clitoken.WatchUseEvery)
	defer cancel()
	if w.conn != nil {
		if _, err := w.conn.Do(ctx, "AUTH", w.token.Secret); err == nil {
			return
		}
		w.disconnect()
	}
	conn, err := d.dialWithoutAuth(ctx)
	if err != nil {
		return
	}
	w.conn = conn
	_, err = conn.Do(ctx, "AUTH", w.token.Secret)
	if err == nil {
		return
	}
	w.disconnect()
	if strings.HasPrefix(err.Error(), "WRONGPASS") { // The node's view may also lag.
		w.revoked = d.isWatchTokenRevoked(ctx)
	}
}

func (d *destination) isWatchTokenRevoked(ctx context.Context) bool {
	namespace, err := d.currentName(ctx)
	if err != nil {
		return false
	}
	tokens, err := d.admin.Tokens(ctx, namespace)
	return err == nil && !slices.ContainsFunc(tokens, func(t adminapi.Token) bool { return t.ID == d.watch.token.ID })
}
