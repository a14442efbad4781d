package exporter

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/follow"
)

// errDiffers means that a comparison has found a difference.
var errDiffers = errors.New("the namespace and the target differ")

// reportWait bounds reading the report after an interrupt.
const reportWait = 10 * time.Second

// Config describes the export of one namespace.
type Config struct {
	// Name is put before the export's errors. It may be empty.
	Name string
	// Dial connects to the namespace.
	Dial func(context.Context) (*importer.Conn, error)
	// To is the target, or any node of its cluster.
	To importer.Address
	// Create, if set, creates the namespace of Kvrocks that is the target, and returns its address. Until then, To is only used to
	// learn what the server can store.
	Create func(context.Context) (importer.Address, error)
	// Databases maps the namespace's databases to the target's, whose other databases are left alone. If it is nil, all
	// databases keep their numbers.
	Databases map[int]int
	// Replace allows a target that has keys or another export.
	Replace bool
	// LeaveOut accepts that the target can't hold something. Without it, an export neither finishes nor begins to overwrite keys
	// while anything would be missing.
	LeaveOut  bool
	NoIndexes bool
	// BeforeWriting, if set, is called once when the plans of all namespaces are accepted.
	BeforeWriting func(context.Context)
	// AfterFailure, if set, is called when the export stops following while the others of its Set may go on.
	AfterFailure func()
	// Finish ends the export once the target has caught up. Freeze must then make the namespace read-only, and be safe to repeat.
	// Unfreeze, if set, is called if the export then fails before the target is complete.
	Finish           bool
	Freeze, Unfreeze func(context.Context) error
	// HasSuccessor, if set, reports whether a newer run has begun, and may have finished. It is only called if the target can't tell.
	HasSuccessor func(context.Context) bool
	// VerifyAtEnd lets an export finish only if a comparison finds no difference.
	VerifyAtEnd bool
	Log         *slog.Logger
}

// Result says what an export has done. After an error, it has what was known by then.
type Result struct {
	Target  string // A description, such as "Redis 7.0.15".
	Resumes bool   // The target has checkpoints from which the export continues.
	// Overwrites lists what the export deletes or replaces in the target, apart from the keys that the namespace has too.
	Overwrites []string
	// Unchecked lists what a dry run can't find out.
	Unchecked []string
	// AlreadyFinished means that the target equalled the read-only namespace, so that no key was written.
	AlreadyFinished bool

	Keys        int64           // The keys that a dry run has read.
	Values      int64           // The values that this run has written.
	Deleted     int64           // The keys that this run has deleted from the target.
	Definitions int64           // The libraries, indexes and aliases that a repeat of a finished export has added.
	Report      importer.Report // It includes the earlier runs.
	Comparison  *Comparison     // Nil unless one was completed.
}

// Export is the export of one namespace. It serves one call of Run, DryRun or Verify, of its own or of a Set.
type Export struct {
	Config
	result Result

	target *target
	plan   plan
	ending ending
	// oneOfSeveral means that its Set has other exports, which go on if this one has finished.
	oneOfSeveral bool

	progress atomic.Pointer[func() Progress]
	stepKeys atomic.Int64
}

// Run is Set.Run for one namespace.
func (e *Export) Run(ctx context.Context) (Result, error) {
	err := Set{e}.Run(ctx)
	return e.result, err
}

// DryRun is Set.DryRun for one namespace.
func (e *Export) DryRun(ctx context.Context) (Result, error) {
	err := Set{e}.DryRun(ctx)
	return e.result, err
}

// Verify is Set.Verify for one namespace.
func (e *Export) Verify(ctx context.Context) (Result, error) {
	err := Set{e}.Verify(ctx)
	return e.result, err
}

// Result may be called once the export's Set has returned.
func (e *Export) Result() Result { return e.result }

// Progress is the state of the current step. Total is 0 if it is unknown.
type Progress struct {
	Text        string
	Done, Total int64
	Following   bool          // All keys are copied, and changes are followed.
	Lag         time.Duration // See follow.Progress.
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

func (e *Export) showStopped() {
	e.progress.Store(new(func() Progress { return Progress{Text: "stopped"} }))
}

// inspect finds out what both sides are, and reads the namespace's definitions.
func (e *Export) inspect(ctx context.Context) error {
	t := e.target
	source, err := t.readIdentity(ctx)
	if err != nil {
		return fmt.Errorf("connect to the namespace: %w", err)
	}
	t.owner.identity = source
	if err := follow.Probe(ctx, e.Dial); err != nil {
		return err
	}
	if err := t.inspect(ctx); err != nil {
		return err
	}
	e.result.Target = t.server.product
	if t.clustered {
		e.result.Target = "a cluster of " + t.server.product
	}
	return t.readDefinitions(ctx)
}

// verify compares the namespace with the target, and fails if they differ.
func (e *Export) verify(ctx context.Context) error {
	if e.Create != nil {
		return errors.New("the target has no such namespace")
	}
	t := e.target
	var keys importer.Report
	err := t.reconnect(ctx, func(ctx context.Context) error {
		found, _, err := t.readOccupant(ctx)
		if err == nil {
			err = e.compareKeys(ctx, found == ownExport)
		}
		if err != nil {
			return err
		}
		if found == ownExport {
			e.Log.Warn("functions and search indexes are not compared, because the export only copies them with --finish")
			keys, err = t.readLedgers(ctx, allEntries)
			return err
		}
		return t.findMissingDefinitions(ctx, func(noun, name string) {
			e.result.Comparison.addDifference(fmt.Sprintf("%s %q", noun, name), "it is missing or different in the target")
		})
	})
	e.result.Report = append(keys, t.definitions.report...)
	if err == nil && e.result.Comparison.Different > 0 {
		return errDiffers
	}
	return err
}

// follow copies the namespace and follows it. With Finish, it returns nil once the target has all keys of the read-only namespace.
// ready reports whether the namespace may be made read-only.
func (e *Export) follow(ctx context.Context, ready func(context.Context) (bool, error)) error {
	t := e.target
	for {
		err := t.retryIfFull(ctx, func() error { return e.newFollower(ctx, ready).Run(ctx) })
		if !errors.Is(err, follow.ErrSourceChanged) {
			return err
		}
		if err := t.followPromotion(ctx, err); err != nil {
			return err
		}
	}
}

func (e *Export) newFollower(ctx context.Context, ready func(context.Context) (bool, error)) *follow.Follower {
	t := e.target
	follower := &follow.Follower{
		Dial: e.Dial, Target: t, Finish: e.Finish, Ready: ready, Freeze: e.Freeze, RetryKeys: t.visitRetryKeys, RefuseImporting: true, Log: e.Log, Now: time.Now,
	}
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
		return Progress{Text: now.String(), Following: true, Lag: now.Lag}
	}))
	return follower
}

// reportAfterInterrupt reads the report on new connections, since the interrupt has broken the others. If the export had failed
// before the interrupt, it returns that error.
func (e *Export) reportAfterInterrupt(ctx context.Context) error {
	t := e.target
	switch {
	case errors.Is(e.ending.failure, ErrSuperseded):
		return nil
	case e.ending.failure != nil, !t.opened:
		return e.ending.failure
	}
	ctx, cancel := context.WithTimeout(ctx, reportWait)
	defer cancel()
	err := t.connect(ctx)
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
	return nil
}
