package kvrocks

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// Source copies the namespaces of a Kvrocks, and follows what changes.
type Source struct {
	Server *Server
	// Dial connects to the source, and logs in with a token or the admin's password.
	Dial func(ctx context.Context, token string) (*importer.Conn, error)
	// Admin is the admin's password.
	Admin string
	// Namespaces lists the namespaces to copy. Target returns the destination of a namespace, and may be called
	// repeatedly for the same namespace.
	Namespaces []Namespace
	Target     func(Namespace) *importer.Target
	// Select is called when the source's namespaces or tokens have changed, or its default namespace has received its
	// first keys. It prepares the targets, and returns the new Namespaces. If Select is nil, no namespaces are added
	// during the import.
	Select func(context.Context, *Server) ([]Namespace, error)
	// Replace empties targets that hold other keys.
	Replace bool
	// Finish ends the import once the source has had no writes for a second and the targets have caught up. Otherwise
	// the import keeps following changes.
	Finish bool
	// Check, if set, is called when the targets have caught up, before they get the function libraries and become writable
	// for clients. An error leaves the import unfinished. If the source was written to meanwhile, the result is ignored
	// and Check is called again later.
	Check func(context.Context) error
	// Left, if set, is called concurrently for each key that is left out or converted. An error ends the import. These
	// keys are also counted in the targets' reports.
	Left func(namespace string, l scan.Left) error
	// Told is called when the initial copy is complete, and again after each restarted copy.
	Told func()
	Log  *slog.Logger
	Now  func() time.Time

	// Values counts the values that have been written.
	Values atomic.Int64

	running atomic.Pointer[attempt]
}

const (
	copyConcurrency = 8                      // how many namespaces are copied at once
	pollCopying     = time.Second            // how often the log is read during the copy
	pollEvery       = 200 * time.Millisecond // how often the log is read after the copy
	idleTime        = time.Second            // how long a source must have written nothing to count as stopped
	// restartsMax is how many times in a row the copy may restart with errLogLost before the import gives up.
	restartsMax = 3
)

// lateError means that a target's position changed after it was read, because a delayed request of an earlier importer
// arrived.
type lateError struct{ error }

// Run performs the import, and returns once the namespaces are writable for clients.
func (s *Source) Run(ctx context.Context) error {
	for fromScratch, late, lost := false, 0, 0; ; {
		a := s.newAttempt()
		err := a.run(ctx, fromScratch)
		if _, is := errors.AsType[lateError](err); is && late < importer.LateMax*len(s.Namespaces) {
			late++
			continue
		}
		if fromScratch = errors.Is(err, errLogLost); !fromScratch || ctx.Err() != nil {
			return err
		}
		if lost++; a.current.Load() != nil {
			lost = 0
		}
		if lost > restartsMax {
			return fmt.Errorf("%w (this has happened %d times): the source must keep its log for as long as a copy takes (rocksdb.wal_ttl_seconds, rocksdb.wal_size_limit_mb)", err, lost)
		}
		s.Log.Warn("copying all again", "err", err)
	}
}

// HasKeys reports whether a namespace has any keys.
func (s *Source) HasKeys(ctx context.Context, n Namespace) (bool, error) {
	c, err := s.dialNamespace(ctx, n.Name)
	if err != nil {
		return false, err
	}
	defer func() { _ = c.Close() }()
	return scan.HasKeys(ctx, c)
}

// errDeleted says that the source no longer has a namespace.
var errDeleted = errors.New("the namespace has been deleted at the source")

// dialNamespace connects to a namespace. It fetches the token each time, since the listed one may have been replaced,
// or given to another namespace.
func (s *Source) dialNamespace(ctx context.Context, namespace string) (*importer.Conn, error) {
	c, err := s.Dial(ctx, s.Admin)
	if err != nil || namespace == Default {
		return c, err
	}
	if err := login(ctx, c, namespace); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// login switches an admin connection to a namespace, by looking up the namespace's token and authenticating with it.
func login(ctx context.Context, c *importer.Conn, namespace string) (refusal error) {
	for tried := ""; ; {
		v, err := c.Do(ctx, "NAMESPACE", "GET", namespace)
		token, exists := v.([]byte)
		switch {
		case err != nil:
			return err
		case !exists:
			return errDeleted
		case refusal != nil && string(token) == tried:
			return refusal
		}
		tried = string(token)
		_, refusal = c.Do(ctx, "AUTH", tried)
		// After a refusal, retry: the token may just have been replaced.
		if _, refused := errors.AsType[importer.ReplyError](refusal); !refused {
			return refusal
		}
	}
}

func (s *Source) newLink(namespace string) scan.Link {
	return scan.Link{Log: s.Log, Dial: func(ctx context.Context) (*importer.Conn, error) { return s.dialNamespace(ctx, namespace) }}
}

// Status is the progress of an import.
type Status struct {
	Copied, Namespaces int64 // namespaces copied so far, and their total
	Waiting            int64 // changed keys that have to be read again
	Postponed          int64 // large keys that have changed, and are read later. Waiting and Lag don't include them.
	Following          bool  // everything has been copied once
	// Lag is how far the targets are behind the source while the import follows a log. It is 0 without a log.
	Lag time.Duration
}

// Status returns the import's progress. It is safe to call concurrently with Run.
func (s *Source) Status() Status {
	a := s.running.Load()
	if a == nil {
		return Status{}
	}
	status := Status{Copied: a.copied.Load(), Namespaces: a.namespaces.Load(), Waiting: a.feed.pendingCount() + a.taken.Load(), Postponed: a.postponed.Load()}
	if at := a.current.Load(); at != nil {
		if status.Following = true; a.feed.follows {
			status.Lag = s.Now().Sub(*at)
		}
	}
	return status
}

// each calls fn for every tenant (the copier of one namespace), several at a time. The first error cancels the other
// calls. A namespace that was deleted at the source is not an error, since attempt.syncNamespaces drops it later.
func each(ctx context.Context, tenants []*tenant, fn func(*tenant, context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	next := make(chan *tenant)
	var work sync.WaitGroup
	for range min(copyConcurrency, len(tenants)) {
		work.Go(func() {
			for t := range next {
				if err := fn(t, ctx); errors.Is(err, errDeleted) {
					t.deleted = true
				} else if err != nil {
					cancel(fmt.Errorf("namespace %s: %w", t.name, err))
				}
			}
		})
	}
	for _, t := range tenants {
		select {
		case next <- t:
		case <-ctx.Done():
		}
	}
	close(next)
	work.Wait()
	return context.Cause(ctx)
}
