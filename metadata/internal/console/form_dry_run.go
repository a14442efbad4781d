package console

import (
	"fmt"
	"net/http"
)

// dryRunListMax bounds the rows, and the warnings, that a dry run shows.
const dryRunListMax = 50

// dryRunResult says what a form would do with its present values.
type dryRunResult struct {
	Lines    []string // One paragraph each.
	Warnings []string
	Header   []string
	Rows     []dryRunRow
	Err      error // Why the change would be refused.
}

type dryRunRow struct {
	Name, Detail string   // The first cell.
	Cells        []string // The others.
}

// Label returns the heading of an element of dryRunRow.Cells.
func (d *dryRunResult) Label(cell int) string { return d.Header[cell+1] }

// HasDryRun reports whether the form has a button for a dry run.
func (f *form) HasDryRun() bool { return f.dryRun != nil }

func (f *form) isDryRunRequest(r *request) bool {
	return f.HasDryRun() && r.PostFormValue("dry_run") != ""
}

// showDryRun adds a dry run to the page. A refusal leaves the form usable, because other values may be accepted. It returns
// only the errors for which that is not so, or that the user's input has caused.
func (f *form) showDryRun(r *request) error {
	result, err := f.dryRun()
	switch statusOf(err) {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound:
		return err
	case http.StatusUnprocessableEntity:
		if r.Method == http.MethodPost {
			return err
		}
	}
	if len(result.Rows) > dryRunListMax {
		result.Lines = append(result.Lines, fmt.Sprintf("Only the first %d of %d rows are shown.", dryRunListMax, len(result.Rows)))
		result.Rows = result.Rows[:dryRunListMax]
	}
	if more := len(result.Warnings) - dryRunListMax; more > 0 {
		result.Warnings = append(result.Warnings[:dryRunListMax], fmt.Sprintf("And %d more.", more))
	}
	if err != nil {
		result = dryRunResult{Err: err}
	}
	f.DryRunResult = &result
	return nil
}
