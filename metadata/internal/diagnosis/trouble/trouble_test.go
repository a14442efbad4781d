package trouble

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// catchAll is the alert for the problems that no other alert covers.
const catchAll = "AtollProblem"

// The diagnosis can only raise a Kind, so this covers all its codes.
func TestEverythingIsInOneRow(t *testing.T) {
	var rowsOfKind [kindCount]int
	seen := map[string]bool{}
	wantNew := func(name string) {
		if seen[name] || name == "" {
			t.Errorf("%q is empty, or is in the table twice", name)
		}
		seen[name] = true
	}
	for _, row := range allTroubles() {
		wantNew(row.Title)
		for _, p := range row.Problems {
			wantNew(p.Code)
			rowsOfKind[p.Kind]++
		}
		for _, a := range row.Alerts {
			wantNew(a.Name)
		}
	}
	for kind, rows := range rowsOfKind {
		if rows != 1 {
			t.Errorf("the kind with the number %d is in %d rows", kind, rows)
		}
	}
}

func TestRowsAreComplete(t *testing.T) {
	for _, row := range allTroubles() {
		if row.Meaning == "" || len(row.Problems)+len(row.Alerts) == 0 {
			t.Errorf("%s: a row needs a meaning, and a problem or an alert", row.Title)
		}
		if !strings.HasSuffix(row.Action, ".") || strings.Contains(row.Action, "](") {
			t.Errorf("%s: an action consists of sentences without links", row.Title)
		}
		for _, a := range row.Alerts {
			if a.Expr == "" || a.Summary == "" || a.Severity == "" {
				t.Errorf("%s lacks an expression, a summary or a severity", a.Name)
			}
		}
	}
}

// The verdict is the severity of the first problem that is listed.
func TestKindsAreOrderedBySeverity(t *testing.T) {
	last := 0
	for _, p := range Problems() {
		rank := slices.Index([]string{critical, unknown, warning}, p.Severity)
		if rank < last {
			t.Errorf("%s is out of order", p.Code)
		}
		last = rank
	}
}

// The command line makes up a problem when the service can't answer, and may not import this package.
func TestCodesOfTheCommandLine(t *testing.T) {
	files, err := filepath.Glob(root + "cmd/atoll/internal/ctl/*.go")
	if err != nil {
		t.Fatal(err)
	}
	literal := regexp.MustCompile(`Code: "(\w+)", Severity: adminapi\.Severity(\w+)`)
	var found [][]string
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(file, "_test.go") {
			found = append(found, literal.FindAllStringSubmatch(string(text), -1)...)
		}
	}
	if len(found) == 0 {
		t.Fatal("no codes were found")
	}
	for _, m := range found {
		if !slices.ContainsFunc(Problems(), func(p Problem) bool { return p.Code == m[1] && p.Severity == strings.ToLower(m[2]) }) {
			t.Errorf("the table lacks %s", m[0])
		}
	}
}

var codeSelector = regexp.MustCompile(`atoll_problems\{code=~?"([^"]+)"`)

// selectedCodes returns the codes that an alert selects from the metric atoll_problems.
func selectedCodes(t *testing.T, a Alert) (codes []string) {
	t.Helper()
	for _, selector := range codeSelector.FindAllStringSubmatch(a.Expr, -1) {
		for pattern := range strings.SplitSeq(selector[1], "|") {
			before := len(codes)
			matcher := regexp.MustCompile("^" + pattern + "$")
			for _, p := range Problems() {
				if matcher.MatchString(p.Code) {
					codes = append(codes, p.Code)
				}
			}
			if len(codes) == before {
				t.Errorf("%s selects %s, which is no code", a.Name, pattern)
			}
		}
	}
	return codes
}

func TestAlertsCoverTheProblems(t *testing.T) {
	selectedBy := map[string]string{}
	for _, row := range allTroubles() {
		for _, a := range row.Alerts {
			for _, code := range selectedCodes(t, a) {
				if other := selectedBy[code]; other != "" {
					t.Errorf("both %s and %s select %s", other, a.Name, code)
				}
				selectedBy[code] = a.Name
				inRow := slices.ContainsFunc(row.Problems, func(p Problem) bool { return p.Code == code })
				if !inRow && a.Name != catchAll {
					t.Errorf("%s selects %s, which is in another row", a.Name, code)
				}
			}
		}
	}
	for _, row := range allTroubles() {
		for _, p := range row.Problems {
			if len(row.Alerts) == 0 && selectedBy[p.Code] != catchAll {
				t.Errorf("%s needs an alert: one in its row, or its code in the expression of %s", p.Code, catchAll)
			}
		}
	}
}

func TestActionOfAKindReadsAsAMessage(t *testing.T) {
	if got, want := MetadataOutdated.Action(), "start all nodes, and run atoll meta recover"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
