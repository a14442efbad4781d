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
	"github.com/atolldb/atoll/internal/respclient"
	"github.com/atolldb/atoll/internal/retry"
)

// Patience is how long a server may be silent or unreachable before an import gives it up.
const Patience = time.Minute

// ErrGaveUp says that a server could not be reached at first, or not again in time.
var ErrGaveUp = errors.New("the import gives up")

// Permanent reports whether a retry would end with the same error.
func Permanent(err error) bool {
	for _, e := range []error{
		ErrGaveUp, ErrEntry, ErrElsewhere, respclient.ErrProtocol, errRefused, errDatabase, errStream, errSpool, errSpoolFull, errFullSync, errSlots, errNoShards, errCommand,
		rdb.ErrFormat, rdb.ErrVersion, rdb.ErrTooLarge, errors.ErrUnsupported,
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
	case "LIMIT": // a rate; others name a value or a command
		return strings.Contains(rest, "per second") || strings.HasPrefix(rest, "connections")
	}
	return false
}

// busy reports whether an error is the reply of a server that is there and asks for time: it loads its data, for example, or its disk is full.
// A replica without a primary doesn't count, since nothing says that the primary will return.
func busy(err error) bool {
	reply, ok := errors.AsType[ReplyError](err)
	return ok && reply.temporary() && !strings.HasPrefix(string(reply), "NOMASTERLINK") && !strings.HasPrefix(string(reply), "MASTERDOWN")
}

// Retry spaces the attempts to reach one server at a fixed interval, and decides when to give up.
type Retry struct {
	Peer     string // for messages, such as "the source"
	Log      *slog.Logger
	Patience time.Duration // 0: the constant Patience

	since  time.Time // of the first failure in a row
	logged string
}

// retryEvery is the pause between two attempts.
const retryEvery = 200 * time.Millisecond

// Wait pauses after a failed attempt. It returns an error if there is to be no further one: the failure is permanent, the context has ended, or the
// attempts have failed for too long. A server that answers that it is busy is waited for without a bound.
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

// unreachable is the error of a first connection. It isn't retried, since its usual cause is a wrong address.
func unreachable(peer string, err error) error {
	if Permanent(err) {
		return err
	}
	return fmt.Errorf("%w: %s can't be reached: %w", ErrGaveUp, peer, err)
}
