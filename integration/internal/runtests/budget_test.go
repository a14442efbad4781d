package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const root = "../../.."

func TestBudgetFile(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, budgetFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, column := range budgetColumns {
		multiples, _, err := parseBudgets(string(text), column)
		if err != nil {
			t.Fatal(err)
		}
		for folder := range multiples {
			if _, err := os.Stat(filepath.Join(root, folder)); err != nil && folder != defaultRow {
				t.Errorf("%s has a row for a package that is gone: %v", budgetFile, err)
			}
		}
	}
}

func TestParseBudgets(t *testing.T) {
	for text, want := range map[string]string{
		"# A comment.\r\n* 1 2 3\r\n\r\na\t4 5 6 # Another.\r\nb 7 - -": "map[*:2 a:5]",
		"* 1 2":               "line 1: want a package and its budgets for quick, medium, race",
		"* 1 2 3\na 1 x 1":    `line 2: the budget "x" is not`,
		"* 1 2 3\na 1 omit 1": `line 2: the budget "omit" is not`,
		"* 1 0 3":             `line 1: the budget "0" is not`,
		"* 1 2 3\n* 1 2 3":    "line 2: * has a budget already",
		"a omit - -\na 1 2 3": "line 2: a has a budget already",
		"a 1 2 3":             "the row * has no budget for medium",
	} {
		multiples, _, err := parseBudgets(text, "medium")
		if got := fmt.Sprint(multiples, err); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestBudgetColumn(t *testing.T) {
	for _, tt := range []struct{ medium, long, args, want string }{
		{"", "", "", "quick"},
		{"0", "0", "./a ./b -count=1 -v", "quick"},
		{"1", "", "", "medium"},
		{"", "", "./a -race", "race"},
		{"1", "", "-race", ""},
		{"1", "1", "", ""},
		{"", "", "-count=2", ""},
		{"", "", "-run TestA", ""},
	} {
		t.Setenv("ATOLL_MEDIUM", tt.medium)
		t.Setenv("ATOLL_LONG", tt.long)
		if got := budgetColumn(parseArgs(strings.Fields(tt.args))); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

func TestExceededBudgetIsRememberedUntilItIsMet(t *testing.T) {
	b := budgets{column: "quick", multiples: map[string]float64{defaultRow: 2, "a/large": 5}}
	measured := measurements{dir: t.TempDir(), column: b.column}
	type costs = map[string]time.Duration
	for _, run := range []struct {
		costs       costs
		interrupted bool
		failure     string
		exceeded    bool
	}{
		{costs{referencePackage: 10, "a/large": 50, "a/new": 20}, false, "", false},
		{costs{referencePackage: 10, "a/large": 50, "a/new": 21}, true, "a/new took 2.1 times", true},
		{costs{referencePackage: 10, "a/large": 51}, false, "a/large took 5.1 times", true},
		{costs{referencePackage: 10, "a/new": 1}, true, "", true},
		{costs{referencePackage: 20, "a/new": 21}, false, "", false},
	} {
		if err := measured.record(run.costs, run.interrupted); err != nil {
			t.Fatal(err)
		}
		err := b.check(run.costs)
		if (err != nil) != (run.failure != "") || !strings.Contains(fmt.Sprint(err), run.failure) {
			t.Errorf("%v: got %v, want %q", run.costs, err, run.failure)
		}
		if got := measured.last("a/new") > b.of("a/new"); got != run.exceeded {
			t.Errorf("%v: the record exceeds the budget: %t", run.costs, got)
		}
	}
	module{t: t, dir: "/"}.write(measured.file("a/new", ""), "")
	if got := measured.last("a/new"); got <= b.of("a/new") {
		t.Errorf("a truncated record counts as %v, which is within the budget", got)
	}
}

func TestPrintMostExpensive(t *testing.T) {
	costs := map[string]time.Duration{referencePackage: 2 * time.Second}
	for i := range 12 {
		costs[fmt.Sprint("p", i)] = time.Duration(10+i) * time.Second
	}
	var out strings.Builder
	budgets{column: "quick", multiples: map[string]float64{defaultRow: 30}}.printMostExpensive(&out, costs)
	rows := strings.Split(strings.TrimSpace(out.String()), "\n")[2:]
	if len(rows) != 10 || strings.Join(strings.Fields(rows[0]), " ") != "21.0 10.5 30 p11" || !strings.HasSuffix(rows[9], " p2") {
		t.Errorf("printed:\n%s", &out)
	}
}
