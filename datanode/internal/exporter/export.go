package exporter

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/follow"
)

// errDiffers means that a comparison has found a difference.
var errDiffers = errors.New("the namespace and the target differ")

const (
	// finishAttemptsMax bounds how often a failover on either side may interrupt the last steps.
	finishAttemptsMax = 10
	// reportWait bounds reading the report after an interrupt.
	reportWait = 10 * time.Second
)

// Config describes an export.
type Config struct {
	// Dial connects to the namespace.
	Dial func(context.Context) (*importer.Conn, error)
	// To is the target, or any node of its cluster.
	To importer.Address
	// Replace allows a target that has keys or another export.
	Replace bool
	// LeaveOut counts what the target can't hold. Otherwise the first such item is an error.
	LeaveOut  bool
	NoIndexes bool
	// Finish ends the export once the target has caught up. Freeze must then make the namespace read-only, and be safe to repeat.
	Finish bool
	Freeze func(context.Context) error
	// VerifyAtEnd lets an export finish only if a comparison finds no difference.
	VerifyAtEnd bool
	// BeforeWriting, if set, is called once Run has passed its checks.
	BeforeWriting func(context.Context)
	Log           *slog.Logger
}

// Result says what an export has done. After an error, it has what was known by then.
type Result struct {
	Target  string // A description, such as "Redis 7.0.15".
	Resumes bool   // The target has checkpoints from which the export continues.
	// AlreadyFinished means that the target equalled the read-only namespace, so that nothing was written.
	AlreadyFinished bool

	Keys       int64           // The keys that a dry run has read.
	Values     int64           // The values that this run has written.
	Deleted    int64           // The keys that this run has deleted from the target.
	Report     importer.Report // It includes the earlier runs.
	Comparison *Comparison     // Nil unless one was completed.
}

// Export is one call of Run, DryRun or Verify.
type Export struct {
	Config
	result Result

	progress atomic.Pointer[func() Progress]
	stepKeys atomic.Int64
}

// Progress is the state of the current step. Total is 0 if it is unknown.
type Progress struct {
	Text        string
	Done, Total int64
}

// Progress may be called from any goroutine.
func (e *Export) Progress() Progress {
	if read := e.progress.Load(); read != nil {
		return (*read)()
	}
	return Progress{Text: "connecting"}
}

func (e *Export) beginStep(name string, keys int64) {
	e.stepKeys.Store(0)
	e.progress.Store(new(func() Progress {
		done := e.stepKeys.Load()
		return Progress{Text: fmt.Sprintf("%s: %d keys", name, done), Done: done, Total: keys}
	}))
}

// withTarget inspects both sides, and calls fn.
func (e *Export) withTarget(ctx context.Context, fn func(*target) error) (Result, error) {
	t := &target{Config: &e.Config, batched: map[dbKey]bool{}}
	defer t.close()
	var err error
	if t.owner.Source, err = follow.Identify(ctx, e.Dial); err != nil {
		return e.result, fmt.Errorf("connect to the namespace: %w", err)
	}
	if err := follow.Probe(ctx, e.Dial); err != nil {
		return e.result, err
	}
	if err := t.inspect(ctx); err != nil {
		return e.result, err
	}
	e.result.Target = t.server.product
	if t.clustered {
		e.result.Target = "a cluster of " + t.server.product
	}
	if err := e.retrySource(ctx, func() error { return t.readDefinitions(ctx) }); err != nil {
		return e.result, err
	}
	err = fn(t)
	e.result.Values = t.written
	e.result.Deleted = t.deleted
	return e.result, err
}

// check returns the error with which the export would be refused. It writes nothing.
func (e *Export) check(ctx context.Context, t *target) error {
	var source sourceStatus
	err := e.retrySource(ctx, func() (err error) {
		source, err = t.readSource(ctx)
		return err
	})
	if err != nil {
		return err
	}
	if source.importing {
		return follow.ErrImporting
	}
	return t.reconnect(ctx, func(ctx context.Context) error {
		t.warnIfEvicting()
		_, err := t.admit(ctx)
		e.result.Resumes = t.isResumable()
		return err
	})
}

// DryRun reads the whole namespace, and reports what the target can't hold. The error is the one with which Run would refuse to start.
func (e *Export) DryRun(ctx context.Context) (Result, error) {
	return e.withTarget(ctx, func(t *target) error {
		refusal := e.check(ctx, t)
		e.result.Report = t.definitions.report
		return errors.Join(refusal, e.survey(ctx, t))
	})
}

// Verify compares the namespace with the target, and fails if they differ. It changes nothing, and may run beside Run.
func (e *Export) Verify(ctx context.Context) (Result, error) {
	return e.withTarget(ctx, func(t *target) error {
		err := t.reconnect(ctx, func(ctx context.Context) error {
			found, _, err := t.readOccupant(ctx)
			if err == nil {
				err = e.compareKeys(ctx, t, found == ownExport)
			}
			if err != nil || found == ownExport { // An unfinished export hasn't copied the definitions yet.
				return err
			}
			return t.findMissingDefinitions(ctx, func(noun, name string) {
				e.result.Comparison.addDifference(fmt.Sprintf("%s %q", noun, name), "it is missing or different in the target")
			})
		})
		e.result.Report = t.definitions.report
		if err == nil && e.result.Comparison.Different > 0 {
			return errDiffers
		}
		return err
	})
}

// Run copies the namespace and follows it. It returns nil once the export has finished, and the context's cause after an
// interrupt. It resumes from the checkpoints in the target.
func (e *Export) Run(ctx context.Context) (Result, error) {
	return e.withTarget(ctx, func(t *target) error {
		err := e.check(ctx, t)
		if report := t.definitions.report; err == nil && len(report) > 0 && !e.LeaveOut {
			return errLeftOut(slices.Concat(report[0].Names, []string{""})[0], report[0].Kind)
		}
		if err == nil && e.BeforeWriting != nil {
			e.BeforeWriting(ctx)
		}
		if err == nil {
			err = e.followAndFinish(ctx, t)
		}
		switch {
		case e.Finish && (errors.Is(err, errHasKeys) || errors.Is(err, errLooksFinished)):
			return e.confirmFinished(ctx, t)
		case err != nil && ctx.Err() != nil:
			return e.reportAfterInterrupt(ctx, t)
		}
		return err
	})
}

func (e *Export) followAndFinish(ctx context.Context, t *target) error {
	for attempt := 1; ; attempt++ {
		if err := e.follow(ctx, t); err != nil {
			return err
		}
		err := e.finish(ctx, t)
		if !isTransient(err) || attempt == finishAttemptsMax || ctx.Err() != nil {
			return err
		}
		e.Log.Warn("the last steps were interrupted, trying again", "err", err)
		if err := scan.Wait(ctx, retryEvery); err != nil {
			return err
		}
	}
}

func (e *Export) follow(ctx context.Context, t *target) error {
	follower := &follow.Follower{Dial: e.Dial, Target: t, Finish: e.Finish, Freeze: e.Freeze, RefuseImporting: true, Log: e.Log, Now: time.Now}
	follower.Left = func(left scan.Left) error {
		if w := unreadable(left); w != nil {
			return t.add(ctx, w)
		}
		return nil
	}
	e.progress.Store(new(func() Progress {
		now := follower.Progress()
		if now.Phase == follow.Copying {
			return Progress{Text: now.String(), Done: now.Scanned, Total: now.Total}
		}
		return Progress{Text: now.String()}
	}))
	return follower.Run(ctx)
}

// finish runs the steps that follow the last key. Each of them is safe to repeat.
func (e *Export) finish(ctx context.Context, t *target) error {
	if e.VerifyAtEnd {
		if err := e.verifyBeforeFinish(ctx, t); err != nil {
			return err
		}
	}
	if err := t.readDefinitions(ctx); err != nil {
		return err
	}
	if err := t.copyDefinitions(ctx); err != nil {
		return err
	}
	rules, err := t.createRules(ctx)
	if err != nil {
		return err
	}
	source, err := t.readSource(ctx)
	if err != nil {
		return err
	}
	if !source.readOnly {
		return errors.New("the namespace was made writable again before the export had finished: repeat the command")
	}
	if err := t.confirm(ctx); err != nil {
		return err
	}
	keys, err := t.readReport(ctx)
	if err != nil {
		return err
	}
	e.result.Report = slices.Concat(keys, rules, t.definitions.report)
	return t.removeState(ctx)
}

func (e *Export) verifyBeforeFinish(ctx context.Context, t *target) error {
	if err := e.compareKeys(ctx, t, true); err != nil || e.result.Comparison.Different == 0 {
		return err
	}
	if err := t.confirm(ctx); err != nil {
		return err
	}
	if err := t.startOver(ctx); err != nil {
		return err
	}
	return fmt.Errorf("%w: repeat the command to copy all keys again", errDiffers)
}

// confirmFinished handles a run that was killed after its last write. A finished export leaves no trace in the target, so only a
// comparison can tell it from a target with other data.
func (e *Export) confirmFinished(ctx context.Context, t *target) error {
	source, err := t.readSource(ctx)
	if err != nil || !source.readOnly {
		return errors.Join(errHasKeys, err)
	}
	if err := e.compareKeys(ctx, t, false); err != nil {
		return err
	}
	if e.result.Comparison.Different > 0 {
		return fmt.Errorf("%w. If this export has finished before, the differences may be the application's newer writes", errLooksFinished)
	}
	err = t.findMissingDefinitions(ctx, func(noun, name string) {
		t.definitions.leaveOut(noun+" that is missing or different in the target", name)
	})
	if err != nil {
		return err
	}
	e.result.AlreadyFinished = true
	e.result.Report = t.definitions.report
	return e.survey(ctx, t)
}

// reportAfterInterrupt reads the report on new connections, since the interrupt has broken the others.
func (e *Export) reportAfterInterrupt(interrupted context.Context, t *target) error {
	if !t.opened {
		return context.Cause(interrupted)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(interrupted), reportWait)
	defer cancel()
	err := t.connect(ctx, t.To)
	if err == nil {
		_, _, err = t.readOccupant(ctx)
	}
	if err == nil {
		e.result.Report, err = t.readReport(ctx)
	}
	if err != nil {
		return fmt.Errorf("read what the interrupted export has left out: %w", err)
	}
	e.result.Report = append(e.result.Report, t.definitions.report...)
	return context.Cause(interrupted)
}
