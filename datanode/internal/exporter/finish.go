package exporter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
)

var (
	// errStaysReadOnly means that a failed export could not undo Config.Freeze.
	errStaysReadOnly = errors.New("the namespace can't be made writable again")
	// errDiffersAfterFinish adds to errLooksFinished the likely cause of differences.
	errDiffersAfterFinish = fmt.Errorf("%w. If this export has finished before, the differences may be the application's newer writes", errLooksFinished)
)

// ownerCheckWait bounds how long a failed run keeps the writes stopped to ask the target for its owner.
const ownerCheckWait = 2 * time.Second

// ending is the state of an export's last steps.
type ending struct {
	ready   atomic.Bool     // It has caught up, and nothing known would keep it from finishing.
	rules   importer.Report // The compaction rules that the target has refused.
	done    bool            // Its own keys are gone from the target.
	failure error           // Why it has stopped following, before any interrupt.
}

// complete gives the target everything that the namespace has, and makes the namespace read-only for that once all of the set are
// ready. Each step is safe to repeat.
func (e *Export) complete(ctx context.Context, set Set) error {
	t := e.target
	ready := func(ctx context.Context) (bool, error) {
		if !e.ending.ready.Load() {
			if err := e.checkCanFinish(ctx); err != nil {
				return false, err
			}
			e.ending.ready.Store(true)
		}
		return set.allReady(), nil
	}
	err := e.follow(ctx, ready)
	if errors.Is(err, errHasKeys) || errors.Is(err, errLooksFinished) { // The reply to the last deletion of an earlier attempt was lost.
		e.ending.ready.Store(true)
		return e.confirmFinished(ctx)
	}
	if err != nil {
		return err
	}
	if err := e.checkCanFinish(ctx); err != nil {
		return err
	}
	if e.ending.rules, err = t.createRules(ctx); err != nil {
		return err
	}
	if e.VerifyAtEnd || t.owner.Unfenced {
		if err := e.verifyBeforeFinish(ctx); err != nil {
			return err
		}
	}
	if _, err := t.copyDefinitions(ctx, overwrite); err != nil {
		return err
	}
	return e.refuseLeftOut(slices.Concat(e.ending.rules, t.definitions.report))
}

// checkCanFinish repeats the checks of the plan that the tenant's writes may have outdated.
func (e *Export) checkCanFinish(ctx context.Context) error {
	t := e.target
	if err := t.readDefinitions(ctx); err != nil {
		return err
	}
	if err := t.tryDefinitions(ctx); err != nil || e.LeaveOut {
		return err
	}
	keys, err := t.readLedgers(ctx, needsLeaveOut)
	if err != nil {
		return err
	}
	if err := e.refuseLeftOut(slices.Concat(keys, t.definitions.report)); err != nil {
		return err
	}
	return e.refuseUnconfirmed()
}

func (e *Export) verifyBeforeFinish(ctx context.Context) error {
	t := e.target
	if err := e.compareKeys(ctx, true); err != nil || e.result.Comparison.Different == 0 {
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

// confirm checks that both sides are still as complete left them, and makes the report.
func (e *Export) confirm(ctx context.Context) error {
	if e.ending.done {
		return nil
	}
	t := e.target
	if err := t.checkPrimary(ctx); err != nil {
		return err
	}
	if err := t.awaitReplicas(ctx); err != nil {
		return err
	}
	if err := e.refuseUnconfirmed(); err != nil {
		return err
	}
	if err := t.confirm(ctx); err != nil {
		return err
	}
	keys, err := t.readReport(ctx)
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
	e.result.Report = slices.Concat(keys, e.ending.rules, t.definitions.report, t.reportUnconfirmed())
	return nil
}

func (e *Export) removeState(ctx context.Context) error {
	if e.ending.done {
		return nil
	}
	err := e.target.removeState(ctx)
	e.ending.done = err == nil
	return err
}

// unfreeze undoes Config.Freeze, unless another run is finishing the export or has finished it.
func (e *Export) unfreeze(ctx context.Context) error {
	if e.Unfreeze == nil || e.ending.done || !e.ending.ready.Load() {
		return nil
	}
	check, cancel := context.WithTimeout(ctx, ownerCheckWait)
	defer cancel()
	finished, err := e.target.isFinishedByAnother(check)
	if err != nil {
		finished = e.HasSuccessor != nil && e.HasSuccessor(ctx)
	}
	if finished {
		return nil
	}
	if err := e.Unfreeze(ctx); err != nil {
		return fmt.Errorf("%w: %w", errStaysReadOnly, err)
	}
	return nil
}

// confirmFinished handles the repeat of an export that has finished. Such an export leaves no trace in the target, so only a
// comparison can tell it from a target with other data. It adds missing definitions, and writes no key.
func (e *Export) confirmFinished(ctx context.Context) error {
	t := e.target
	source, err := t.readSource(ctx)
	if err != nil || !source.readOnly {
		return errors.Join(errHasKeys, err)
	}
	if err := e.compareKeys(ctx, false); err != nil {
		return err
	}
	comparison := e.result.Comparison
	if comparison.Different > 0 && comparison.missing+comparison.LeftOut >= comparison.Keys {
		return errLooksFinished // The target has none of the namespace's keys, so it may be any server.
	}
	if !t.server.rightsKnown {
		if err := t.probeRights(ctx, byRunning); err != nil {
			return err
		}
	}
	added, err := t.copyDefinitions(ctx, addOnly)
	e.result.Definitions += added
	if err != nil {
		return err
	}
	if comparison.Different > 0 {
		e.result.Report = t.definitions.report
		return errDiffersAfterFinish
	}
	if err := e.survey(ctx); err != nil {
		return err
	}
	e.result.AlreadyFinished = true
	e.result.Report = e.plannedReport()
	e.ending.done = true
	return nil
}

// dryRunFinished fails if confirmFinished would find a difference.
func (e *Export) dryRunFinished(ctx context.Context) error {
	if err := e.compareKeys(ctx, false); err != nil || e.result.Comparison.Different == 0 {
		return err
	}
	return errDiffersAfterFinish
}
