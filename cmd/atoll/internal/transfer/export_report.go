package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// errExportInterrupted is the result of an export that a signal has stopped.
var errExportInterrupted = errors.New("the export was interrupted before it finished")

// printAbout prints a line about one namespace.
func (l *liveExport) printAbout(n *exportedNamespace, format string, args ...any) {
	if l.several {
		fmt.Fprintf(l.Stdout, "%s: ", n.export.Name)
	}
	fmt.Fprintf(l.Stdout, format+"\n", args...)
}

// printFindings prints the differences of a namespace, and what doesn't arrive unchanged.
func (l *liveExport) printFindings(n *exportedNamespace) {
	result := n.export.Result()
	if c := result.Comparison; c != nil {
		for _, line := range c.First {
			l.printAbout(n, "%s", line)
		}
		l.printAbout(n, "%d keys are compared, %d differ.", c.Keys, c.Different)
	}
	slices.SortFunc(result.Report, func(a, b importer.Note) int {
		return cmp.Or(cmp.Compare(a.Outcome, b.Outcome), cmp.Compare(a.Kind, b.Kind))
	})
	for _, note := range result.Report {
		l.printAbout(n, "%s", noteLine(note))
	}
}

// sum adds up a figure of all results.
func (l *liveExport) sum(figure func(datanode.ExportResult) int64) (total int64) {
	for _, n := range l.namespaces {
		total += figure(n.export.Result())
	}
	return total
}

// errIfLeftOut returns cli.ErrIncomplete if the reports have omissions.
func (l *liveExport) errIfLeftOut() error {
	if count := l.sum(func(r datanode.ExportResult) int64 { return r.Report.Count(importer.LeftOut) }); count > 0 {
		return fmt.Errorf("%w: %d items are left out, as listed above", cli.ErrIncomplete, count)
	}
	return nil
}

func (l *liveExport) concludeVerify(_ context.Context, err error) error {
	if err != nil {
		return err
	}
	if count := l.sum(func(r datanode.ExportResult) int64 { return r.Comparison.LeftOut }); count > 0 {
		return fmt.Errorf("%w: the target can't hold %d keys, or parts of them: --dry-run lists them", cli.ErrIncomplete, count)
	}
	return l.errIfLeftOut()
}

func (l *liveExport) concludeDryRun(_ context.Context, err error) error {
	if err != nil {
		return err
	}
	var unchecked []string
	for _, n := range l.namespaces {
		result := n.export.Result()
		for _, line := range result.Overwrites {
			l.printAbout(n, "The export %s.", line)
		}
		unchecked = append(unchecked, result.Unchecked...)
	}
	for _, text := range slices.Compact(slices.Sorted(slices.Values(unchecked))) {
		fmt.Fprintf(l.Stdout, "Not checked: %s.\n", text)
	}
	for _, n := range l.namespaces {
		result := n.export.Result()
		plan := "copy them all"
		switch {
		case result.AlreadyFinished:
			plan = "write none of them, as it seems to have finished"
		case result.Resumes:
			plan = "resume"
		case l.flags.replace && n.create == nil:
			plan += ", and delete the target's other keys"
		}
		place := n.describePlace()
		if n.create != nil {
			place += ", which the export creates"
		}
		l.printAbout(n, "The target is %s%s. The namespace has %d keys, and the export would %s. Nothing was changed.",
			adminapi.Escape(result.Target), place, result.Keys, plan)
	}
	err = l.errIfLeftOut()
	if err != nil && !l.flags.leaveOut {
		return fmt.Errorf("%w, so the export needs --leave-out to finish", err)
	}
	return err
}

func (l *liveExport) concludeRun(ctx context.Context, err error) error {
	l.printCounts(err)
	switch {
	case errors.Is(err, datanode.ErrExportSuperseded) && !l.flags.finish:
		fmt.Fprintf(l.Stdout, "This run has stopped: %v.\n", err)
		return nil
	case errors.Is(err, errExportInterrupted) && !l.flags.finish: // This is the normal way to stop.
		fmt.Fprintln(l.Stdout, "The export is not finished: repeat the command to resume it, and add --finish to complete it.")
		return l.errIfLeftOut()
	case err != nil:
		l.printReadOnlyStates()
		if l.flags.finish && l.begun.Load() && (l.several || !errors.Is(err, datanode.ErrExportSuperseded)) {
			fmt.Fprintln(l.Stdout, "This run no longer keeps the target current. To go on following, repeat the command without --finish and --verify.")
		}
		return err
	}
	return l.concludeFinish(ctx)
}

func (l *liveExport) printCounts(err error) {
	if added := l.sum(func(r datanode.ExportResult) int64 { return r.Definitions }); added > 0 {
		fmt.Fprintf(l.Stdout, "%d missing definitions were added to the target.\n", added)
	}
	values := l.sum(func(r datanode.ExportResult) int64 { return r.Values })
	deleted := l.sum(func(r datanode.ExportResult) int64 { return r.Deleted })
	if !slices.ContainsFunc(l.namespaces, func(n *exportedNamespace) bool { return !n.export.Result().AlreadyFinished }) {
		fmt.Fprintln(l.Stdout, "The export had finished already.")
	} else if err == nil || values+deleted > 0 {
		fmt.Fprintf(l.Stdout, "%d values were written, and %d keys were deleted from the target.\n", values, deleted)
	}
}

// printReadOnlyStates says what has become of the namespaces that a failed run has made read-only.
func (l *liveExport) printReadOnlyStates() {
	for _, n := range l.namespaces {
		name := adminapi.Escape(n.source.namespace)
		if n.freezer.unfrozen {
			fmt.Fprintf(l.Stdout, "The export is not finished, and %s accepts writes again.\n", name)
		} else if !n.freezer.frozenAt.IsZero() {
			fmt.Fprintf(l.Stdout, "The export is not finished, and %s stays read-only. Repeat the command, or allow writes again: atoll ns read-only %[1]s off\n", name)
		} else if n.freezer.wasReadOnly {
			fmt.Fprintf(l.Stdout, "%s was read-only before this run, and stays so.\n", name)
		}
	}
}

func (l *liveExport) concludeFinish(ctx context.Context) error {
	var pause time.Duration
	for _, n := range l.namespaces {
		if !n.freezer.frozenAt.IsZero() {
			pause = max(pause, time.Since(n.freezer.frozenAt))
		}
	}
	if pause > 0 {
		fmt.Fprintf(l.Stdout, "Writes were stopped for %s before the target was complete.\n", pause.Round(time.Millisecond))
	}
	state := adminapi.Escape(l.namespaces[0].source.namespace) + " stays read-only"
	if len(l.namespaces) > 1 {
		state = fmt.Sprintf("all %d namespaces stay read-only", len(l.namespaces))
	}
	if err := cmp.Or(l.errIfNewNamespaces(ctx), l.errIfLeftOut()); err != nil {
		fmt.Fprintf(l.Stdout, "The rest is exported, and %s.\n", state)
		return err
	}
	fmt.Fprintf(l.Stdout, "Nothing is missing, and %s: point the application at the target.\n", state)
	return nil
}

// errIfNewNamespaces returns cli.ErrIncomplete if an export of all namespaces has missed one that was created while it finished.
func (l *liveExport) errIfNewNamespaces(ctx context.Context) error {
	if !l.exportsAll() {
		return nil
	}
	routes, err := l.findNewRoutes(ctx)
	if err != nil {
		return fmt.Errorf("%w: can't check whether namespaces were created meanwhile: %w", cli.ErrIncomplete, err)
	}
	var names []string
	for _, route := range routes {
		names = append(names, adminapi.Escape(route.name))
	}
	if len(names) > 0 {
		return fmt.Errorf("%w: these namespaces are new, so repeat the command with their names: %s", cli.ErrIncomplete, strings.Join(names, " "))
	}
	return nil
}
