package layout

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// realClockFile lists the tests outside the long tier that may use the real clock. A paragraph has a reason in lines that begin
// with "#", and then lines with a folder and the names of tests or helpers.
const realClockFile = "integration/layout/testdata/real_clock.txt"

// checkRealClock requires that realClockFile lists exactly the tests that use the real clock. A busy machine can fail such a test.
func checkRealClock(t *tree) []string {
	text, _ := fs.ReadFile(t.root, realClockFile) // Without the file, no test is allowed.
	listed, bad := parseReasonList(realClockFile, string(text))
	found, helpers := realClockTests(t, listed)
	for _, test := range slices.Sorted(maps.Keys(found)) {
		if !listed[test] {
			bad = append(bad, fmt.Sprintf("%s uses the real clock (%s): run it in simulation, call sizetest.LongOnly, or list it with a reason in %s",
				test, found[test], realClockFile))
		}
	}
	for _, test := range slices.Sorted(maps.Keys(listed)) {
		if found[test] == "" && !helpers[test] {
			bad = append(bad, fmt.Sprintf("%s: remove %s, which is gone, simulated or in the long tier", realClockFile, test))
		}
	}
	return bad
}

// parseReasonList returns the entries of a file such as realClockFile, as "FOLDER NAME".
func parseReasonList(file, text string) (listed map[string]bool, bad []string) {
	listed = map[string]bool{}
	hasReason := false
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0:
			hasReason = false
		case strings.HasPrefix(fields[0], "#"):
			hasReason = hasReason || len(fields) > 1
		default:
			if !hasReason {
				bad = append(bad, fmt.Sprintf("%s:%d: the paragraph doesn't begin with a reason", file, i+1))
			}
			for _, name := range fields[1:] {
				listed[fields[0]+" "+name] = true
			}
		}
	}
	return listed, bad
}

func TestRealClockRule(t *testing.T) {
	const imports = `package a
import ("net"; "os/exec"; clock "time"; "` + modulePath + `/rpc/bubbletest"; "` + modulePath + `/internal/testkit/sizetest"; "` + modulePath + `/b/btest")
`
	const support = `package btest
import "time"
type Node struct{}
func Start() *Node { return nil }
func (*Node) Wait() { time.Sleep(1) }
`
	const sleeps = "func TestA(t *testing.T) { clock.Sleep(1) }"
	for _, tt := range []struct{ name, code, list, want string }{
		{"sleep", sleeps, "", "a TestA uses the real clock (time.Sleep)"},
		{"socket", `func TestA(t *testing.T) { net.Listen("tcp", "") }`, "", "(net.Listen)"},
		{"process", `func TestA(t *testing.T) { exec.Command("a") }`, "", "(exec.Command)"},
		{"fuzz target", "func FuzzA(f *testing.F) { clock.Sleep(1) }", "", "a FuzzA uses"},
		{"helper", "func TestA(t *testing.T) { wait() }\nfunc wait() { <-clock.After(1) }", "", "(time.After in a wait)"},
		{"table", "func TestA(t *testing.T) { rows[0]() }\nvar rows = []func(){func() { clock.Sleep(1) }}", "", "(time.Sleep in a rows)"},
		{"method of a support package", "func TestA(t *testing.T) { btest.Start().Wait() }", "", "(time.Sleep in b/btest Node.Wait)"},
		{"method of an unused type", "func TestA(t *testing.T) { group.Wait() }", "", ""},
		{"only the date", "func TestA(t *testing.T) { _ = clock.Now() }", "", ""},
		{"benchmark", "func BenchmarkA(b *testing.B) { clock.Sleep(1) }", "", ""},
		{"bubble", "func TestA(t *testing.T) { bubbletest.Run(t, func(*testing.T) { clock.Sleep(1) }) }", "", ""},
		{"before the bubble", "func TestA(t *testing.T) { clock.Sleep(1); bubbletest.Run(t, body) }", "", "(time.Sleep)"},
		{"helper with a bubble", `func TestA(t *testing.T) { run(t, func() { clock.Sleep(1) }) }
			func run(t *testing.T, f func()) { bubbletest.Run(t, func(*testing.T) { f() }) }`, "", ""},
		{"helper that also runs it outside", `func TestA(t *testing.T) { run(t, func() { clock.Sleep(1) }) }
			func run(t *testing.T, f func()) { f(); bubbletest.Run(t, func(*testing.T) { f() }) }`, "", "(time.Sleep)"},
		{"table of simulations", `func TestA(t *testing.T) {
			for _, row := range []func(){func() { clock.Sleep(1) }} { bubbletest.Run(t, func(*testing.T) { row() }) } }`, "", ""},
		{"call in a table of simulations", `func TestA(t *testing.T) {
			_ = bed{c: exec.Command("a")}; bubbletest.Run(t, body) }`, "", "(exec.Command)"},
		{"long tier", "func TestA(t *testing.T) { sizetest.LongOnly(t); clock.Sleep(1) }", "", ""},
		{"long tier by a helper", "func TestA(t *testing.T) { setUp(t); clock.Sleep(1) }\nfunc setUp(t *testing.T) { sizetest.LongOnly(t) }", "", ""},
		{"sometimes in the long tier", "func TestA(t *testing.T) { if big { sizetest.LongOnly(t) }; clock.Sleep(1) }", "", "(time.Sleep)"},
		{"subtest in the long tier", `func TestA(t *testing.T) { t.Run("", func(t *testing.T) { sizetest.LongOnly(t); clock.Sleep(1) }) }`, "", ""},
		{"needs a flag", "func TestA(t *testing.T) { if !*speed { t.Skip() }; clock.Sleep(1) }", "", ""},
		{"listed", sleeps, "# A reason.\na TestA\n", ""},
		{"listed helper", "func TestA(t *testing.T) { btest.Start().Wait() }", "# A reason.\nb/btest Node.Wait\n", ""},
		{"beside a listed helper", "func TestA(t *testing.T) { btest.Start().Wait(); clock.Sleep(1) }", "# A reason.\nb/btest Node.Wait\n", "(time.Sleep)"},
		{"helper listed needlessly", "func TestA(t *testing.T) {}", "# A reason.\nb/btest Node.Wait\n", "remove b/btest Node.Wait"},
		{"listed without a reason", sleeps, "# A reason.\n\na TestA\n", "doesn't begin with a reason"},
		{"listed needlessly", "func TestA(t *testing.T) {}", "# A reason.\na TestA\n", "remove a TestA"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tree, err := readTree(fstest.MapFS{
				"a/a_test.go":      {Data: []byte(imports + tt.code)},
				"b/btest/btest.go": {Data: []byte(support)},
				realClockFile:      {Data: []byte(tt.list)},
			})
			if err != nil {
				t.Fatal(err)
			}
			bad := checkRealClock(tree)
			switch {
			case tt.want == "" && len(bad) != 0:
				t.Errorf("found %q in a file that is fine", bad)
			case tt.want != "" && (len(bad) != 1 || !strings.Contains(bad[0], tt.want)):
				t.Errorf("found %q, want one message with %q", bad, tt.want)
			}
		})
	}
}
