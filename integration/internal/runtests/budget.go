package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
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

	packagesPrinted = 10
)

// budgetColumns names the columns of budgetFile that follow the package.
var budgetColumns = []string{"quick", "medium", "race"}

// budgets limits the processor time of each package in one kind of run.
type budgets struct {
	column    string             // Empty if this kind of run has no budgets.
	multiples map[string]float64 // By folder.
	omitted   map[string]bool    // The packages that this kind of run doesn't even compile, unless they are named.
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
	b.multiples, b.omitted, err = parseBudgets(string(text), b.column)
	if err != nil {
		return b, fmt.Errorf("%s: %w", budgetFile, err)
	}
	return b, nil
}

// budgetColumn returns "" for the long tier, and for flags that may change how much the tests do.
func budgetColumn(r request) string {
	changesWork := func(flag string) bool { return !slices.Contains([]string{"-race", "-v", "-count=1"}, flag) }
	tier := currentTier()
	switch {
	case tier == "long", tier == "medium" && r.race(), slices.ContainsFunc(r.flags, changesWork):
		return ""
	case r.race():
		return "race"
	}
	return tier
}

// parseBudgets returns one column of budgetFile. A package with "-" there is in neither result.
func parseBudgets(text, column string) (multiples map[string]float64, omitted map[string]bool, err error) {
	multiples = map[string]float64{}
	omitted = map[string]bool{}
	seen := map[string]bool{}
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if len(fields) != 1+len(budgetColumns) {
			return nil, nil, fmt.Errorf("line %d: want a package and its budgets for %s", i+1, strings.Join(budgetColumns, ", "))
		}
		if seen[fields[0]] {
			return nil, nil, fmt.Errorf("line %d: %s has a budget already", i+1, fields[0])
		}
		seen[fields[0]] = true
		field := fields[1+slices.Index(budgetColumns, column)]
		if field == "-" {
			continue
		}
		if field == "omit" && column == "quick" {
			omitted[fields[0]] = true
			continue
		}
		multiple, err := strconv.ParseUint(field, 10, 16)
		if err != nil || multiple == 0 {
			return nil, nil, fmt.Errorf("line %d: the budget %q is not a whole number from 1 to 65535", i+1, field)
		}
		multiples[fields[0]] = float64(multiple)
	}
	if multiples[defaultRow] == 0 {
		return nil, nil, fmt.Errorf("the row %s has no budget for %s", defaultRow, column)
	}
	return multiples, omitted, nil
}

// of returns a package's budget, or 0 if there are none.
func (b budgets) of(folder string) float64 {
	return cmp.Or(b.multiples[folder], b.multiples[defaultRow])
}

// sortForRun puts the reference package first, so that an interrupted run has a unit. The packages with the largest budgets follow,
// so that none of them is left running alone at the end.
func (b budgets) sortForRun(folders []string) {
	weight := func(folder string) float64 {
		if folder == referencePackage {
			return math.Inf(1)
		}
		return b.of(folder)
	}
	slices.SortStableFunc(folders, func(x, y string) int { return cmp.Compare(weight(y), weight(x)) })
}

// byCost returns the measured packages, the most expensive first.
func byCost(costs map[string]time.Duration) []string {
	return slices.SortedFunc(maps.Keys(costs), func(a, b string) int { return cmp.Or(cmp.Compare(costs[b], costs[a]), cmp.Compare(a, b)) })
}

func (b budgets) printMostExpensive(out io.Writer, costs map[string]time.Duration) {
	unit := costs[referencePackage]
	if len(costs) == 0 {
		fmt.Fprintln(out, "\nNo processor time was measured: the tests were cached or very short, or this isn't Linux.")
		return
	}
	var total time.Duration
	for _, cost := range costs {
		total += cost
	}
	fmt.Fprintf(out, "\nThe tests that ran took %.0f s of processor time", total.Seconds())
	if unit > 0 {
		fmt.Fprintf(out, ", and the reference package %.1f s", unit.Seconds())
	}
	fmt.Fprintln(out, ". The most expensive packages:")
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "seconds\tmultiple\tbudget\t  package")
	folders := byCost(costs)
	for _, folder := range folders[:min(len(folders), packagesPrinted)] {
		multiple, budget := "-", "-"
		if b.column != "" && unit > 0 {
			multiple = fmt.Sprintf("%.1f", float64(costs[folder])/float64(unit))
			budget = fmt.Sprint(b.of(folder))
		}
		fmt.Fprintf(table, "%.1f\t%s\t%s\t  %s\n", costs[folder].Seconds(), multiple, budget, folder)
	}
	_ = table.Flush() // There is no other place to report an error.
	if b.column == "" {
		fmt.Fprintln(out, "No budget applies to this tier or these flags.")
	}
}

// check returns an error for each package that has run, and has exceeded its budget.
func (b budgets) check(costs map[string]time.Duration) error {
	unit := costs[referencePackage]
	if b.column == "" || unit == 0 && runtime.GOOS != "linux" {
		return nil
	}
	if unit == 0 {
		return fmt.Errorf("check the budgets: found no process of %s in /proc", referencePackage)
	}
	var failures []error
	for _, folder := range byCost(costs) {
		if multiple := float64(costs[folder]) / float64(unit); multiple > b.of(folder) {
			failures = append(failures, fmt.Errorf("%s took %.1f times the processor time of the reference package, and its %s budget in %s is %v: "+
				"make its tests cheaper, or move some to a later tier", folder, multiple, b.column, budgetFile, b.of(folder)))
		}
	}
	return errors.Join(failures...)
}
