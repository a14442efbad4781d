package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

const (
	budgetFile = ".ci/budgets"
	// defaultRow is the row of budgetFile for all other packages.
	defaultRow = "*"
	// referencePackage does a fixed amount of work. Its processor time is the unit of the budgets, so that they hold on any machine.
	referencePackage = "integration/internal/runtests/reference"

	dearestPrinted = 10
)

// budgetColumns names the columns of budgetFile that follow the package.
var budgetColumns = []string{"quick", "medium", "race"}

// budgets limits the processor time of each package in one kind of run.
type budgets struct {
	column    string             // Empty if this kind of run has no budgets.
	multiples map[string]float64 // By folder.
	// markers is a directory with a file for each package that has exceeded its budget. The tests of such a package have passed,
	// so the next run would otherwise take them from Go's test cache, and succeed.
	markers string
}

func loadBudgets(r request) (b budgets, err error) {
	b.column = budgetColumn(r)
	if b.column == "" {
		return b, nil
	}
	text, err := os.ReadFile(budgetFile)
	if err != nil {
		return b, err
	}
	b.multiples, err = parseBudgets(string(text), b.column)
	if err != nil {
		return b, fmt.Errorf("%s: %w", budgetFile, err)
	}
	b.markers, err = cacheDir("over-budget-" + b.column)
	return b, err
}

// budgetColumn returns "" for the long tier, and for flags that may change how much the tests do.
func budgetColumn(r request) string {
	isOn := func(variable string) bool {
		on, _ := strconv.ParseBool(os.Getenv(variable)) // The tests report a bad value.
		return on
	}
	changesWork := func(flag string) bool { return !slices.Contains([]string{"-race", "-v", "-count=1"}, flag) }
	switch {
	case isOn("ATOLL_LONG"), isOn("ATOLL_MEDIUM") && r.race(), slices.ContainsFunc(r.flags, changesWork):
		return ""
	case r.race():
		return "race"
	case isOn("ATOLL_MEDIUM"):
		return "medium"
	}
	return "quick"
}

// parseBudgets returns one column of budgetFile. It omits the packages that have "-" there.
func parseBudgets(text, column string) (map[string]float64, error) {
	multiples := map[string]float64{}
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if len(fields) != 1+len(budgetColumns) {
			return nil, fmt.Errorf("line %d: want a package and its budgets for %s", i+1, strings.Join(budgetColumns, ", "))
		}
		field := fields[1+slices.Index(budgetColumns, column)]
		if field == "-" {
			continue
		}
		multiple, err := strconv.ParseUint(field, 10, 16)
		if err != nil || multiple == 0 {
			return nil, fmt.Errorf("line %d: the budget %q is not a whole number from 1 to 65535", i+1, field)
		}
		if multiples[fields[0]] != 0 {
			return nil, fmt.Errorf("line %d: %s has a budget already", i+1, fields[0])
		}
		multiples[fields[0]] = float64(multiple)
	}
	if multiples[defaultRow] == 0 {
		return nil, fmt.Errorf("the row %s has no budget for %s", defaultRow, column)
	}
	return multiples, nil
}

// of returns a package's budget, or 0 if there are none.
func (b budgets) of(folder string) float64 {
	return cmp.Or(b.multiples[folder], b.multiples[defaultRow])
}

func (b budgets) marker(folder string) string {
	return filepath.Join(b.markers, url.PathEscape(folder))
}

func (b budgets) exceededLastTime(folder string) bool {
	if b.column == "" {
		return false
	}
	_, err := os.Stat(b.marker(folder))
	return err == nil
}

// dearestFirst returns the measured packages.
func dearestFirst(costs map[string]time.Duration) []string {
	return slices.SortedFunc(maps.Keys(costs), func(a, b string) int { return cmp.Or(cmp.Compare(costs[b], costs[a]), cmp.Compare(a, b)) })
}

func (b budgets) printDearest(out io.Writer, costs map[string]time.Duration) {
	unit := costs[referencePackage]
	if unit == 0 {
		fmt.Fprintln(out, "\nNo budget was checked, because the reference package was not measured. That needs Linux, and no -run.")
		return
	}
	var total time.Duration
	for _, cost := range costs {
		total += cost
	}
	fmt.Fprintf(out, "\nThe tests that ran took %.0f s of processor time, and the reference package %.1f s. The dearest packages:\n", total.Seconds(), unit.Seconds())
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "seconds\tmultiple\tbudget\t  package")
	folders := dearestFirst(costs)
	for _, folder := range folders[:min(len(folders), dearestPrinted)] {
		budget := "-"
		if b.column != "" {
			budget = fmt.Sprint(b.of(folder))
		}
		fmt.Fprintf(table, "%.1f\t%.1f\t%s\t  %s\n", costs[folder].Seconds(), float64(costs[folder])/float64(unit), budget, folder)
	}
	_ = table.Flush() // There is no other place to report an error.
	if b.column == "" {
		fmt.Fprintln(out, "No budget applies to this tier or these flags.")
	}
}

// check returns an error for each package that has exceeded its budget, and updates the markers.
func (b budgets) check(costs map[string]time.Duration) error {
	unit := costs[referencePackage]
	if b.column == "" || unit == 0 && runtime.GOOS != "linux" {
		return nil
	}
	if unit == 0 {
		return fmt.Errorf("check the budgets: found no process of %s in /proc", referencePackage)
	}
	var failures []error
	for _, folder := range dearestFirst(costs) {
		multiple := float64(costs[folder]) / float64(unit)
		if multiple <= b.of(folder) {
			failures = append(failures, os.RemoveAll(b.marker(folder)))
			continue
		}
		exceeded := fmt.Errorf("%s took %.1f times the processor time of the reference package, and its %s budget in %s is %v: make its tests cheaper, or move some to a later tier",
			folder, multiple, b.column, budgetFile, b.of(folder))
		failures = append(failures, exceeded, os.WriteFile(b.marker(folder), nil, 0o644))
	}
	return errors.Join(failures...)
}
