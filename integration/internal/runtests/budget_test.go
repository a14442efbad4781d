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
		multiples, err := parseBudgets(string(text), column)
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
		"* 1 2":            "line 1: want a package and its budgets for quick, medium, race",
		"* 1 2 3\na 1 x 1": `line 2: the budget "x" is not`,
		"* 1 0 3":          `line 1: the budget "0" is not`,
		"* 1 2 3\n* 1 2 3": "line 2: * has a budget already",
		"a 1 2 3":          "the row * has no budget for medium",
	} {
		multiples, err := parseBudgets(text, "medium")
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
	b := budgets{column: "quick", multiples: map[string]float64{defaultRow: 2, "a/dear": 5}, markers: t.TempDir()}
	for _, run := range []struct {
		costs    map[string]time.Duration
		failure  string
		exceeded bool
	}{
		{map[string]time.Duration{referencePackage: 10, "a/dear": 50, "a/new": 20}, "", false},
		{map[string]time.Duration{referencePackage: 10, "a/dear": 50, "a/new": 21}, "a/new took 2.1 times", true},
		{map[string]time.Duration{referencePackage: 10, "a/dear": 51}, "a/dear took 5.1 times", true},
		{map[string]time.Duration{referencePackage: 20, "a/new": 21}, "", false},
	} {
		err := b.check(run.costs)
		if (err != nil) != (run.failure != "") || !strings.Contains(fmt.Sprint(err), run.failure) {
			t.Errorf("%v: got %v, want %q", run.costs, err, run.failure)
		}
		if got := b.exceededLastTime("a/new"); got != run.exceeded {
			t.Errorf("%v: exceededLastTime is %t", run.costs, got)
		}
	}
}

func TestPrintDearest(t *testing.T) {
	costs := map[string]time.Duration{referencePackage: 2 * time.Second}
	for i := range 12 {
		costs[fmt.Sprint("p", i)] = time.Duration(10+i) * time.Second
	}
	var out strings.Builder
	budgets{column: "quick", multiples: map[string]float64{defaultRow: 30}}.printDearest(&out, costs)
	rows := strings.Split(strings.TrimSpace(out.String()), "\n")[2:]
	if len(rows) != 10 || strings.Join(strings.Fields(rows[0]), " ") != "21.0 10.5 30 p11" || !strings.HasSuffix(rows[9], " p2") {
		t.Errorf("printed:\n%s", &out)
	}
}
