package exporter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/atolldb/atoll/datanode/importer/scan"
)

const (
	// finishAttemptsMax bounds how often a failover on either side may interrupt the last steps.
	finishAttemptsMax = 10
	// stepsAtOnce bounds the namespaces that are inspected, planned or compared at the same time.
	stepsAtOnce = 8
)

// Set is the exports of several namespaces into one server, all with the same options. They take each step together: none writes a key
// before all plans are accepted, none is made read-only before all have caught up, and none is complete unless all are.
type Set []*Export

// DryRun makes the plans, and reads all values. It writes nothing. The error is the one with which Run would refuse to start, unless
// the reason is in the reports.
func (s Set) DryRun(ctx context.Context) error {
	defer s.open()()
	if err := s.each(ctx, (*Export).inspect); err != nil {
		return err
	}
	return s.each(ctx, func(e *Export, ctx context.Context) error { return e.makePlan(ctx, dryRun) })
}

// Verify compares the namespaces with the target, and fails if they differ. It changes nothing, and may run beside Run.
func (s Set) Verify(ctx context.Context) error {
	defer s.open()()
	if err := s.each(ctx, (*Export).inspect); err != nil {
		return err
	}
	return s.each(ctx, (*Export).verify)
}

// Run copies the namespaces and follows them. It returns nil once the exports have finished, and the context's cause after an
// interrupt. It resumes from the checkpoints in the target.
func (s Set) Run(ctx context.Context) error {
	defer s.open()()
	err := s.prepare(ctx)
	switch {
	case err != nil:
	case s[0].Finish:
		err = s.finish(ctx)
	default:
		err = s.follow(ctx)
	}
	if err == nil || ctx.Err() == nil || errors.Is(err, errStaysReadOnly) {
		return err
	}
	if err := s.each(context.WithoutCancel(ctx), (*Export).reportAfterInterrupt); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// open gives each export its target, and returns the function that closes them.
func (s Set) open() (closeAll func()) {
	shared := newSharedLibraries()
	for _, e := range s {
		e.target = newTarget(&e.Config, shared)
		e.oneOfSeveral = len(s) > 1
	}
	return func() {
		for _, e := range s {
			e.showStopped()
			e.target.stopHeartbeat()
			e.target.close()
			e.result.Values = e.target.written
			e.result.Deleted = e.target.deleted
		}
	}
}

// prepare takes all steps that come before the first harm.
func (s Set) prepare(ctx context.Context) error {
	plan := func(e *Export, ctx context.Context) error { return e.makePlan(ctx, realRun) }
	for _, step := range []func(*Export, context.Context) error{(*Export).inspect, plan, (*Export).tryWrites, (*Export).begin} {
		if err := s.each(ctx, step); err != nil {
			return err
		}
	}
	return nil
}

// follow lets the other namespaces go on if one fails, since each of them is someone's way back.
func (s Set) follow(ctx context.Context) error {
	s = s.pending()
	if len(s) == 0 {
		return errLooksFinished
	}
	failures := make([]error, len(s))
	var running sync.WaitGroup
	for i, e := range s {
		running.Go(func() {
			failures[i] = e.follow(ctx, nil)
			if ctx.Err() != nil {
				return
			}
			e.ending.failure = failures[i]
			e.showStopped()
			if e.AfterFailure != nil {
				e.AfterFailure()
			}
			if e.Name != "" && !errors.Is(failures[i], ErrSuperseded) {
				e.Log.Error("the export of this namespace has stopped", "err", failures[i])
			}
		})
	}
	running.Wait()
	return s.join(failures)
}

// finish completes all exports, or leaves all namespaces as writable as it has found them.
func (s Set) finish(ctx context.Context) error {
	complete, err := s.completeWithRetries(ctx)
	if err == nil || complete {
		return err
	}
	for _, e := range s {
		e.target.stopHeartbeat()
	}
	return errors.Join(err, s.eachAtMost(context.WithoutCancel(ctx), len(s), (*Export).unfreeze))
}

// completeWithRetries reports in complete whether the target has everything, even if some of the export's own keys remain.
func (s Set) completeWithRetries(ctx context.Context) (complete bool, err error) {
	for attempt := 1; ; attempt++ {
		pending := s.pending()
		err = pending.together(ctx, func(e *Export, ctx context.Context) error { return e.complete(ctx, pending) })
		if err == nil {
			err = pending.together(ctx, (*Export).confirm)
		}
		if err == nil {
			complete = true
			err = pending.each(ctx, (*Export).removeState)
		}
		if !isTransient(err) || attempt == finishAttemptsMax || ctx.Err() != nil {
			return complete, err
		}
		s[0].Log.Warn("the last steps were interrupted, trying again", "err", err)
		if err := scan.Wait(ctx, retryEvery); err != nil {
			return complete, err
		}
	}
}

// pending returns the exports that haven't finished.
func (s Set) pending() Set {
	return slices.DeleteFunc(slices.Clone(s), func(e *Export) bool { return e.ending.done })
}

func (s Set) allReady() bool {
	return !slices.ContainsFunc(s, func(e *Export) bool { return !e.ending.ready.Load() })
}

// each calls step for every export, and returns all errors.
func (s Set) each(ctx context.Context, step func(*Export, context.Context) error) error {
	return s.eachAtMost(ctx, stepsAtOnce, step)
}

func (s Set) eachAtMost(ctx context.Context, atOnce int, step func(*Export, context.Context) error) error {
	failures := make([]error, len(s))
	var running errgroup.Group
	running.SetLimit(atOnce)
	for i, e := range s {
		running.Go(func() error {
			failures[i] = step(e, ctx)
			return nil
		})
	}
	_ = running.Wait() // The errors are in failures.
	return s.join(failures)
}

// together calls step for all exports at once. The first error ends the other calls.
func (s Set) together(ctx context.Context, step func(*Export, context.Context) error) error {
	running, ctx := errgroup.WithContext(ctx)
	for _, e := range s {
		running.Go(func() error { return e.named(step(e, ctx)) })
	}
	return running.Wait()
}

// join combines the exports' errors. A takeover is only reported if nothing else has happened.
func (s Set) join(failures []error) error {
	var named []error
	var superseded error
	for i, err := range failures {
		if errors.Is(err, ErrSuperseded) {
			superseded = err
		} else if err != nil {
			named = append(named, s[i].named(err))
		}
	}
	if len(named) == 0 {
		return superseded
	}
	return errors.Join(named...)
}

func (e *Export) named(err error) error {
	if err == nil || e.Name == "" {
		return err
	}
	return fmt.Errorf("%s: %w", e.Name, err)
}
