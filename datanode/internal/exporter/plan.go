package exporter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/follow"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// namesShown is the number of keys that a line of the plan names.
const namesShown = 5

// lostNamespace is the kind of a namespace that a Set doesn't follow.
const lostNamespace = "namespace that is read-only, and whose target has keys, as after a finished export"

// purpose says what a plan is made for. A dry run reads more, because it must report on what a run would only meet later.
type purpose int

const (
	dryRun purpose = iota
	realRun
)

// plan is what an export has found out before its first write.
type plan struct {
	own        bool // The target holds an unfinished run of this export.
	overwrites bool // The target has keys, and no unfinished run of this export.
	finished   bool // The target has such keys, and the namespace is read-only, so the export may have finished.
	// keys lists the keys that wouldn't arrive unchanged, as far as they have been read. types has the types of those that were read.
	keys  importer.Report
	types [keytype.End]bool
}

// makePlan checks everything that can be checked without a write, and returns the error with which the export is refused.
func (e *Export) makePlan(ctx context.Context, why purpose) error {
	t := e.target
	e.plan = plan{}
	e.result.Overwrites = nil
	source, err := t.awaitSource(ctx)
	if err != nil {
		return err
	}
	if source.readOnly && why == realRun && !e.Finish {
		e.Log.Warn("the namespace is read-only; if a --finish was killed, repeat that or run: atoll ns read-only " + source.name + " off")
	}
	refusal := follow.ErrImporting
	if !source.importing {
		refusal = t.reconnect(ctx, func(ctx context.Context) error { return e.checkTarget(ctx, source) })
	}
	if why == realRun && refusal != nil {
		return refusal
	}
	if why == dryRun || e.needsSurvey(source) {
		err = e.survey(ctx)
	} else if e.plan.own && e.Finish && !e.LeaveOut {
		err = e.surveyRetryKeys(ctx)
	}
	if err == nil && why == dryRun && e.plan.own {
		err = t.retry(ctx, e.addRefusedKeys)
	}
	if err == nil && refusal == nil {
		err = e.checkRightsToVerify()
	}
	if err == nil && refusal == nil && (e.plan.overwrites || why == dryRun && e.plan.own) {
		err = t.retry(ctx, e.countDeletions)
	}
	if err == nil && why == dryRun && e.plan.finished && e.Finish {
		err = t.retry(ctx, e.dryRunFinished)
	}
	if why == dryRun {
		e.result.AlreadyFinished = e.plan.finished
		e.result.Report = e.plannedReport()
		e.result.Unchecked = t.listUnchecked()
		return errors.Join(refusal, err)
	}
	if err != nil {
		return err
	}
	return e.refuseLosses()
}

// checkTarget decides whether the export may write to the target, and what it can do there.
func (e *Export) checkTarget(ctx context.Context, source sourceStatus) error {
	t := e.target
	t.warnIfEvicting()
	if err := t.probeRights(ctx, byQueueing); err != nil {
		return err
	}
	if e.Create == nil {
		if err := e.checkOccupant(ctx, source); err != nil {
			return err
		}
	}
	if err := t.checkPrimary(ctx); err != nil || e.plan.finished {
		return err
	}
	changes, err := t.planDefinitions(ctx, overwrite)
	e.result.Overwrites = changes.overwrites()
	return err
}

func (e *Export) checkOccupant(ctx context.Context, source sourceStatus) error {
	t := e.target
	found, _, err := t.admit(ctx)
	if (e.Finish || e.oneOfSeveral) && source.readOnly && (errors.Is(err, errHasKeys) || errors.Is(err, errLooksFinished)) {
		e.plan.finished = true
		return nil
	}
	if err != nil {
		return err
	}
	e.plan.own = found == ownExport
	e.result.Resumes = t.isResumable()
	if e.plan.own {
		return nil
	}
	err = t.failIfKeys(ctx, errHasKeys)
	e.plan.overwrites = errors.Is(err, errHasKeys)
	if e.plan.overwrites {
		return nil
	}
	return err
}

// needsSurvey reports whether a run must read all values before it begins. Otherwise it learns of them while it copies.
func (e *Export) needsSurvey(source sourceStatus) bool {
	switch {
	case e.plan.finished:
		return false
	case e.VerifyAtEnd && e.target.server.deniesReads():
		return true
	case source.readOnly && !e.plan.overwrites: // Nothing can be harmed, and the tenant is waiting.
		return false
	}
	return !e.plan.own && e.mustBeComplete()
}

// mustBeComplete reports whether the run is refused if anything would be left out. A run that only follows goes on, because an
// incomplete way back is better than none.
func (e *Export) mustBeComplete() bool {
	return !e.LeaveOut && !e.plan.finished && (e.Finish || e.plan.overwrites)
}

func (e *Export) plannedReport() importer.Report {
	if e.plan.finished && !e.Finish {
		return importer.Report{}.With(importer.LeftOut, lostNamespace, e.Name)
	}
	return slices.Concat(e.plan.keys, e.target.definitions.report)
}

// refuseLosses fails if the plan leaves something out, and the run may not.
func (e *Export) refuseLosses() error {
	if !e.mustBeComplete() {
		return nil
	}
	if err := e.refuseLeftOut(e.plannedReport()); err != nil || !e.Finish {
		return err
	}
	return e.refuseUnconfirmed()
}

// refuseLeftOut fails if a report has omissions, and then makes it the export's result.
func (e *Export) refuseLeftOut(report importer.Report) error {
	i := slices.IndexFunc(report, func(n importer.Note) bool { return n.Outcome == importer.LeftOut })
	if i < 0 || e.LeaveOut {
		return nil
	}
	e.result.Report = report
	name := slices.Concat(report[i].Names, []string{""})[0]
	return fmt.Errorf("can't export %.200q (%s): repeat the command with --leave-out to skip and count such items", name, report[i].Kind)
}

// tryWrites finds out what only a write can show. It writes under reserved names alone.
func (e *Export) tryWrites(ctx context.Context) error {
	t := e.target
	if e.plan.finished && e.Finish {
		return t.retry(ctx, e.confirmFinished)
	}
	if e.plan.finished {
		e.Log.Warn("not followed", "kind", lostNamespace)
		e.result.Report = e.plannedReport()
		e.ending.done = true
		return nil
	}
	if e.Create != nil {
		to, err := e.Create(ctx)
		if err != nil {
			return err
		}
		e.To = to
		e.Create = nil
		if err := e.makePlan(ctx, realRun); err != nil { // Kvrocks keeps the keys of a deleted namespace.
			return err
		}
	}
	if !t.server.rightsKnown {
		if err := t.retry(ctx, func(ctx context.Context) error { return t.probeRights(ctx, byRunning) }); err != nil {
			return err
		}
		if err := e.makePlan(ctx, realRun); err != nil {
			return err
		}
	}
	try := func() error { return t.retry(ctx, t.tryDefinitions) }
	var err error
	if e.plan.own {
		err = t.retryIfFull(ctx, try)
	} else {
		err = try()
	}
	if err != nil {
		return err
	}
	return e.refuseLosses()
}

// begin announces the plan.
func (e *Export) begin(ctx context.Context) error {
	if e.ending.done {
		return nil
	}
	for _, line := range e.result.Overwrites {
		e.Log.Warn("the export " + line)
	}
	for _, note := range e.target.definitions.report {
		e.target.warnLeftOut(note.Kind, strings.Join(note.Names, ", "))
	}
	if e.BeforeWriting != nil {
		e.BeforeWriting(ctx)
	}
	return nil
}

// listUnchecked names what a plan doesn't know until the run has written something.
func (t *target) listUnchecked() []string {
	list := []string{"whether the target has room for the keys, and accepts each value"}
	if !t.server.rightsKnown {
		list = append(list, "which commands the target's user may run, because the target refuses MULTI")
	}
	if t.fence == noFence {
		list = append(list, "whether a write on a broken connection arrives late, because the target refuses CLIENT KILL, and has no usable transactions: "+
			"after a broken connection, --finish compares all keys")
	}
	if t.server.kvrocks {
		list = append(list, "which strings are bitmaps: only those that the target has as bitmaps stay bitmaps")
	}
	return append(list, t.definitions.unchecked...)
}
