package importer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// Patience is how long a server may be silent or unreachable before the import fails.
const Patience = time.Minute

// ErrGaveUp means that the first connection to a server failed, or that reconnecting took too long.
var ErrGaveUp = errors.New("the import gave up")

// Permanent reports whether a retry would end with the same error.
func Permanent(err error) bool {
	for _, e := range []error{
		ErrGaveUp, ErrEntry, ErrElsewhere, respclient.ErrProtocol, errRefused, errDatabase, errStream, errSpool, errSpoolFull, errFullSync, errCommand,
		ErrSlotsMigrating, errNoSourceShards, rdb.ErrFormat, rdb.ErrVersion, rdb.ErrTooLarge, errors.ErrUnsupported,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	if reply, ok := errors.AsType[ReplyError](err); ok {
		return !reply.temporary()
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" { // a TLS alert, such as "certificate required"
		return true
	}
	_, refused := errors.AsType[*Refusal](err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return refused || untrusted
}

// temporary reports whether a server may accept the same command later.
func (e ReplyError) temporary() bool {
	code, rest, _ := strings.Cut(string(e), " ")
	switch code {
	case "TRYAGAIN", "LOADING", "MAYBE", "READONLY", "MISCONF", "NOREPLICAS", "BUSY", "STALEVIEW", "NOMASTERLINK", "MASTERDOWN":
		return true
	case "LIMIT": // Only rate and connection limits are temporary. Other limits would reject the same value or command again.
		return strings.Contains(rest, "per second") || strings.HasPrefix(rest, "connections")
	}
	return false
}

// busy reports whether err is a reply from a server that is reachable but temporarily unable to serve, such as one that
// is loading its data or has a full disk. A replica that has lost its primary doesn't count as busy, since the primary
// may never return.
func busy(err error) bool {
	reply, ok := errors.AsType[ReplyError](err)
	return ok && reply.temporary() && !isReply(err, "NOMASTERLINK", "MASTERDOWN")
}

// Retry spaces the attempts to reach one server at a fixed interval, and decides when to give up.
type Retry struct {
	Peer     string // for messages, such as "the source"
	Log      *slog.Logger
	Patience time.Duration // How long attempts may keep failing. 0 means one minute.

	since  time.Time // When the current series of failures began.
	logged string
}

// retryEvery is the pause between two attempts.
const retryEvery = 200 * time.Millisecond

// Wait pauses after a failed attempt. It returns an error if the caller must stop retrying: the failure is permanent,
// the context has ended, or the attempts have failed for too long. There is no time limit while the server replies that
// it is busy.
func (r *Retry) Wait(ctx context.Context, err error) error {
	patience := cmp.Or(r.Patience, Patience)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case Permanent(err):
		return err
	case busy(err):
		r.since = time.Time{}
	case errors.Is(err, ErrSilent):
		return fmt.Errorf("%w on %s: %w", ErrGaveUp, r.Peer, err)
	case r.since.IsZero():
		r.since = time.Now()
	case time.Since(r.since) >= patience:
		return fmt.Errorf("%w on %s after %s: %w", ErrGaveUp, r.Peer, patience, err)
	}
	if err.Error() != r.logged {
		r.logged = err.Error()
		r.Log.Warn(r.Peer+" is not available, trying again", "err", err)
	}
	if !retry.Sleep(ctx, retryEvery) {
		return context.Cause(ctx)
	}
	return nil
}

// Reset records that the server has done useful work.
func (r *Retry) Reset() { r.since, r.logged = time.Time{}, "" }

// Unreachable wraps the error of a first connection so that it isn't retried, since the usual cause is a wrong address.
func Unreachable(peer string, err error) error {
	if Permanent(err) {
		return err
	}
	return fmt.Errorf("%w: %s can't be reached: %w", ErrGaveUp, peer, err)
}
