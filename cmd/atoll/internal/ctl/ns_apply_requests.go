package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// parallelRequests is the number of concurrent requests that "atoll ns apply" sends. The metadata service commits
// concurrent changes with one fsync, and data nodes apply them as one update. Sequential requests would cost several
// times the CPU, and an fsync each.
const parallelRequests = 32

// forEachParallel calls do for each element of list, parallelRequests at a time, and starts no more calls after an
// error. It returns the number of successful calls and the error of the first failed element in list order, so the
// error doesn't depend on scheduling.
func forEachParallel[T any](list []T, do func(T) error) (int, error) {
	errs := make([]error, len(list))
	var done atomic.Int64
	var failed atomic.Bool
	var calls sync.WaitGroup
	slots := make(chan struct{}, parallelRequests)
	for i, e := range list {
		slots <- struct{}{}
		if failed.Load() {
			break
		}
		calls.Go(func() {
			if errs[i] = do(e); errs[i] != nil {
				failed.Store(true)
			} else {
				done.Add(1)
			}
			<-slots
		})
	}
	calls.Wait()
	return int(done.Load()), cmp.Or(errs...)
}

func (a *adminCall) listNamespaces(ctx context.Context) ([]adminapi.Namespace, error) {
	ctx, cancel := a.withTimeout(ctx)
	defer cancel()
	return a.client.Namespaces(ctx)
}

// applyRequest is one request of a step.
type applyRequest struct {
	send      func(context.Context, ...adminapi.Option) (adminapi.Change, error)
	canDryRun bool // The request can be validated with a dry run.
}

// stepRequests returns a step's requests in the order in which they must be sent. Tokens come last, after the namespace has
// its settings.
func (a *adminCall) stepRequests(s applyStep) []applyRequest {
	var match []adminapi.Option
	if s.revision > 0 {
		match = append(match, adminapi.WithIfMatch(s.revision))
	}
	var list []applyRequest
	if s.create != nil {
		list = append(list, applyRequest{canDryRun: true, send: func(ctx context.Context, o ...adminapi.Option) (adminapi.Change, error) {
			out, err := a.client.CreateNamespace(ctx, *s.create, o...)
			return out.Change, err
		}})
	}
	if s.update != nil {
		list = append(list, applyRequest{canDryRun: s.create == nil, send: func(ctx context.Context, o ...adminapi.Option) (adminapi.Change, error) {
			out, err := a.client.UpdateNamespace(ctx, s.Name, *s.update, append(o, match...)...)
			return out.Change, err
		}})
	}
	for _, t := range s.tokens {
		list = append(list, applyRequest{canDryRun: s.create == nil && t.create != nil, send: func(ctx context.Context, o ...adminapi.Option) (adminapi.Change, error) {
			return a.applyTokenStep(ctx, s, t, o)
		}})
	}
	if s.Action == "delete" {
		list = append(list, applyRequest{canDryRun: true, send: func(ctx context.Context, o ...adminapi.Option) (adminapi.Change, error) {
			out, err := a.client.DeleteNamespace(ctx, s.Name, append(o, match...)...)
			return out.Change, err
		}})
	}
	return list
}

// sendWithRetries sends one request. If the outcome is unknown, it retries with the same idempotency key, since a new token's
// secret would otherwise be lost.
func (a *adminCall) sendWithRetries(ctx context.Context, c applyRequest, options ...adminapi.Option) (adminapi.Change, error) {
	const attemptsMax = 3
	for attempt := 1; ; attempt++ {
		within, cancel := a.withTimeout(ctx)
		change, err := c.send(within, options...)
		cancel()
		unknown := errors.Is(err, adminapi.ErrMaybe)
		if attempt > 1 && err != nil && !unknown { // The failure says nothing about the earlier attempts.
			return change, fmt.Errorf("%w: %w", adminapi.ErrMaybe, err)
		}
		if attempt == attemptsMax || !unknown || ctx.Err() != nil {
			return change, err
		}
	}
}

// dryRunSteps validates every step with a dry run before anything is changed. It can't validate requests to a namespace that
// doesn't exist yet, and only warns if the token has no permission for dry runs.
func (a *adminCall) dryRunSteps(ctx context.Context, steps []applyStep) error {
	_, err := forEachParallel(steps, func(s applyStep) error {
		if s.create != nil && s.update != nil && s.update.NotifyEvents != nil {
			if _, err := keyevent.Parse(*s.update.NotifyEvents); err != nil {
				return s.wrapError(err)
			}
		}
		for _, c := range a.stepRequests(s) {
			if !c.canDryRun {
				continue
			}
			if _, err := a.sendWithRetries(ctx, c, adminapi.DryRun()); err != nil {
				return s.wrapError(err)
			}
		}
		if s.create != nil {
			if err := a.checkNewNamespaceSecrets(ctx, s); err != nil {
				return s.wrapError(err)
			}
		}
		return nil
	})
	if cli.HasCode(err, adminapi.CodeForbidden) {
		fmt.Fprintf(a.Stderr, "atoll: the changes were not validated by the metadata service: %v\n", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	return nil
}

func (s applyStep) wrapError(err error) error { return fmt.Errorf("%s %s: %w", s.Action, s.Name, err) }

// applySteps executes the steps, with deletions after all others. Only the last request waits for the data nodes, since a
// node that has applied it has also applied all earlier ones.
func (a *adminCall) applySteps(ctx context.Context, steps []applyStep) error {
	last := len(steps) - 1
	firstDelete := 0
	for firstDelete < last && steps[firstDelete].Action != "delete" {
		firstDelete++
	}
	done := 0
	for _, part := range [][]applyStep{steps[:firstDelete], steps[firstDelete:last], steps[last:]} {
		n, err := forEachParallel(part, func(s applyStep) error { return a.applyStep(ctx, s, s.Name == steps[last].Name) })
		if done += n; err != nil {
			return a.Changes.ExplainUnchecked(fmt.Errorf("%w; %d of %d namespaces were changed", err, done, len(steps)))
		}
	}
	return nil
}

func (a *adminCall) applyStep(ctx context.Context, s applyStep, wait bool) error {
	changes := a.stepRequests(s)
	// A new namespace's tokens with a hash are skipped if they turn out to be revoked, so an earlier request may be the last change.
	firstWaiting := len(changes) - 1
	for i := len(s.tokens) - 1; s.create != nil && i >= 0; i-- {
		if token := s.tokens[i].create; token == nil || token.Hash == "" {
			break
		}
		firstWaiting--
	}
	for i, c := range changes {
		options := []adminapi.Option{cli.WithNewKey()}
		if wait && i >= firstWaiting {
			options = a.requestOptions()
		}
		change, err := a.sendWithRetries(ctx, c, options...)
		if err != nil {
			return s.wrapError(err)
		}
		if s.create != nil { // Nobody has had access to a new namespace.
			change.NarrowsAccess = false
		}
		a.warnLagging(change)
	}
	s.result.Applied = true
	return nil
}
