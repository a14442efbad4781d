package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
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

	packagesPrinted = 10
)

// budgetColumns names the columns of budgetFile that follow the package.
var budgetColumns = []string{"quick", "medium", "race"}

// budgets limits the processor time of each package in one kind of run.
type budgets struct {
	column    string             // Empty if this kind of run has no budgets.
	multiples map[string]float64 // By folder.
	omitted   map[string]bool    // The packages that this kind of run doesn't even compile, unless they are named.

	// measured has the last multiple of each package, and is stored in measuredFile. The tests of a package that exceeds its budget
	// have passed, so without this record the next run would take them from Go's test cache, and succeed.
	measured     map[string]float64
	measuredFile string
}

// loadBudgets reads the budgets, and the last measurements from dir.
func loadBudgets(r request, dir string) (b budgets, err error) {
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
	b.measured = map[string]float64{}
	b.measuredFile = filepath.Join(dir, b.column+".json")
	text, err = os.ReadFile(b.measuredFile)
	if errors.Is(err, fs.ErrNotExist) {
		return b, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &b.measured)
	}
	if err != nil {
		return b, fmt.Errorf("read %s, which you may delete: %w", b.measuredFile, err)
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
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if len(fields) != 1+len(budgetColumns) {
			return nil, nil, fmt.Errorf("line %d: want a package and its budgets for %s", i+1, strings.Join(budgetColumns, ", "))
		}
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
		if multiples[fields[0]] != 0 {
			return nil, nil, fmt.Errorf("line %d: %s has a budget already", i+1, fields[0])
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

// isExceeded reports whether a package's last measurement is above its budget.
func (b budgets) isExceeded(folder string) bool { return b.measured[folder] > b.of(folder) }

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
	if unit == 0 {
		fmt.Fprintln(out, "\nNo budget was checked: that needs Linux, and a run without -run.")
		return
	}
	var total time.Duration
	for _, cost := range costs {
		total += cost
	}
	fmt.Fprintf(out, "\nThe tests that ran took %.0f s of processor time, and the reference package %.1f s. The most expensive packages:\n", total.Seconds(), unit.Seconds())
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "seconds\tmultiple\tbudget\t  package")
	folders := byCost(costs)
	for _, folder := range folders[:min(len(folders), packagesPrinted)] {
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

// record stores the multiples of the packages that have run. Those of an interrupted run may be too low, and so only raise a record.
func (b budgets) record(costs map[string]time.Duration, interrupted bool) error {
	unit := costs[referencePackage]
	if b.column == "" || unit == 0 {
		return nil
	}
	for folder, cost := range costs {
		multiple := float64(cost) / float64(unit)
		if !interrupted || multiple > b.measured[folder] {
			b.measured[folder] = multiple
		}
	}
	text, err := json.MarshalIndent(b.measured, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(b.measuredFile, text, 0o644)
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
