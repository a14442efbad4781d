package transfer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// errImportInterrupted is the result of an import that a signal has stopped.
var errImportInterrupted = errors.New("the import was interrupted before it finished")

// imported is a namespace in an import's report. It has a target for each primary of a source that replicates to it.
type imported struct {
	name    string
	targets []*importer.Target
}

// importedBy pairs the targets of an import that has ended with the names of their namespaces.
func importedBy(l *importer.Live, names []string) (namespaces []imported) {
	if len(names) == 1 {
		return []imported{{names[0], l.Targets()}}
	}
	return routedBy(l, names)
}

// finishImport prints how many values an import has written and how it has ended. It returns the command's result.
func finishImport(ctx context.Context, p *cli.Program, err error, namespaces []imported) error {
	var keys int64
	for _, n := range namespaces {
		for _, t := range n.targets {
			keys += t.Done.Keys
		}
	}
	if keys > 0 || err == nil {
		fmt.Fprintf(p.Stdout, "%d values were written.\n", keys)
	}
	return reportImport(ctx, p, err, namespaces)
}

// reportImport prints the final summary of an import: what was left out or converted, by namespace and kind.
func reportImport(ctx context.Context, p *cli.Program, err error, namespaces []imported) error {
	report := printReport(p, namespaces)
	switch {
	case err != nil && ctx.Err() != nil:
		fmt.Fprintln(p.Stdout, "The import is not finished: repeat the command to resume it, and add --finish to complete it.")
		return errImportInterrupted
	case err != nil && strings.HasPrefix(err.Error(), "BUSYKEY "):
		return fmt.Errorf("a destination namespace already has keys or search indexes, so nothing was written: use --replace to delete them first (%w)", err)
	case err != nil:
		return err
	case report.Count(importer.LeftOut) > 0:
		fmt.Fprintln(p.Stdout, "The rest is imported, and the namespaces take writes.")
		return fmt.Errorf("%w: %d items were not imported, as listed above", cli.ErrIncomplete, report.Count(importer.LeftOut))
	case report.Count(importer.Unselected) > 0:
		fmt.Fprintln(p.Stdout, "All that was selected is imported, and the namespaces take writes: point the application here.")
	default:
		fmt.Fprintln(p.Stdout, "Nothing is missing, and the namespaces take writes: point the application here.")
	}
	return nil
}

// printReport prints the reports of the namespaces' targets, and returns all their notes.
func printReport(p *cli.Program, namespaces []imported) importer.Report {
	var report importer.Report
	for _, namespace := range namespaces {
		for _, n := range importer.ReportOf(namespace.targets) {
			line := noteLine(n)
			if len(n.Names) > 0 && n.Outcome != importer.Unselected {
				line += " in namespace " + adminapi.Escape(namespace.name)
			}
			fmt.Fprintln(p.Stdout, line)
			report = append(report, n)
		}
	}
	return report
}

// noteLine returns a line such as `Left out: module MBbloomCF: 25 ("a", "b", ...)`.
func noteLine(n importer.Note) string {
	outcomes := map[importer.Outcome]string{importer.LeftOut: "Left out", importer.Converted: "Converted", importer.Unselected: "Not selected"}
	line := fmt.Sprintf("%s: %s: %d", outcomes[n.Outcome], adminapi.Escape(n.Kind), n.Count)
	if len(n.Names) == 0 {
		return line
	}
	var names []string
	for _, name := range n.Names {
		names = append(names, strconv.Quote(name))
	}
	if n.Count > int64(len(names)) {
		names = append(names, "...")
	}
	return line + " (" + strings.Join(names, ", ") + ")"
}

// stillImporting adds advice to an error of the comparison that runs before an import finishes.
func stillImporting(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, cli.ErrIncomplete) { // Drop ErrIncomplete, whose exit code would suggest that the import has finished.
		err = errors.New(err.Error())
	}
	return fmt.Errorf("%w. The namespaces stay read-only. To accept them as they are, run the import without --verify; to copy again, "+
		"run atoll ns end-import NAME and then the import with --replace", err)
}
