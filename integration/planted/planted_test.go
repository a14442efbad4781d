package planted

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"text/tabwriter"
	"time"

	"github.com/atolldb/atoll/internal/testkit/simtest"
)

var (
	planted     = flag.Bool("planted", false, "run the tests of each planted bug, which takes several minutes")
	plantedOnly = flag.String("planted.only", "", "run only the bugs whose name begins with a match of this regular expression, such as group/")
)

var plantedBugs = slices.Concat(balancerBugs, changesBugs, commandBugs, consensusBugs, routeBugs, dataBugs, directLogBugs, diskBugs, evictionBugs, failbackBugs, lifetimeBugs, lineageBugs, logBugs, metaBugs, moveBugs, moveNodeBugs, operatorViewBugs, promiseBugs, proxyBugs, recoveryBugs, regionDisasterBugs, regionMoveBugs, regionMembershipBugs, regionStatusBugs, regionRaftBugs, regionSwitchBugs, regionDataBugs, replicationBugs, repairBugs, regionPromotionBugs, retentionBugs, searchBugs, seriesBugs, simulationBugs, splitBugs, storeBugs, writeStreamBugs)

// root is the repository's root, relative to this package.
const root = "../.."

// plantedTries is how often a test is repeated until it fails. Some tests only meet their bug through a race, or through
// a power cut at the right moment.
const plantedTries = "30"

// bug is a deliberate fault, with the tests that must detect it.
type bug struct {
	name  string // the package and one word for the fault, such as "replog/nosync"
	about string
	tests string // the package's folder, test names separated by "|", and flags; one failing test is enough
	says  string // what the failure must say; empty means anything
	edits []edit
}

// edit replaces a text that its file has exactly once. In the new text the word "planted" is true while the bug is on.
type edit struct{ file, old, new string }

const (
	switchFile = "planted_bug.go" // in each package that has bugs, in the overlay alone
	switchEnv  = "PLANTED_BUG"    // the names of the bugs that are on, separated by spaces
)

// switchCode is the format of switchFile.
const switchCode = `package %s

import ("os"; "strings")

var plantedBugs = func() map[string]bool {
	on := map[string]bool{}
	for _, name := range strings.Fields(os.Getenv(%q)) {
		on[name] = true
	}
	return on
}()
`

var plantedWord = regexp.MustCompile(`\bplanted\b`)

// plant returns the files that differ in a build with the bugs, and what is wrong with the bugs.
func plant(root fs.FS, bugs []bug) (files map[string][]byte, faults []string) {
	type place struct {
		at, end int
		new     string
		bug     string
	}
	places := make(map[string][]place)
	files = make(map[string][]byte)
	for _, b := range bugs {
		wrong := func(format string, args ...any) { faults = append(faults, b.name+": "+fmt.Sprintf(format, args...)) }
		used := false
		for _, e := range b.edits {
			used = used || plantedWord.MatchString(e.new)
			text, err := fs.ReadFile(root, e.file)
			if err != nil {
				wrong("%v", err)
				continue
			}
			files[e.file] = text
			if n := strings.Count(string(text), e.old); n != 1 {
				wrong("%s has its old text %d times, not once:\n%s", e.file, n, e.old)
				continue
			}
			at := strings.Index(string(text), e.old)
			code := plantedWord.ReplaceAllString(e.new, fmt.Sprintf("(plantedBugs[%q])", b.name))
			places[e.file] = append(places[e.file], place{at, at + len(e.old), code, b.name})
		}
		if !used {
			wrong("no new text has the word planted, so nothing turns the bug on")
		}
		faults = append(faults, missingTests(root, b)...)
	}
	for name, text := range files {
		list := places[name]
		slices.SortFunc(list, func(a, b place) int { return a.at - b.at })
		var out []byte
		from := 0
		for _, p := range list {
			if p.at < from {
				faults = append(faults, fmt.Sprintf("%s: its old text in %s is another bug's too", p.bug, name))
				continue
			}
			out, from = append(append(out, text[from:p.at]...), p.new...), p.end
		}
		files[name] = append(out, text[from:]...)
	}
	for _, name := range slices.Collect(maps.Keys(files)) {
		file, err := parser.ParseFile(token.NewFileSet(), name, files[name], parser.SkipObjectResolution)
		if err != nil {
			faults = append(faults, fmt.Sprintf("with the planted bugs: %v", err))
			continue
		}
		files[path.Join(path.Dir(name), switchFile)] = fmt.Appendf(nil, switchCode, file.Name.Name, switchEnv)
	}
	return files, faults
}

// missingTests names the tests of a bug that their folder doesn't have.
func missingTests(root fs.FS, b bug) (faults []string) {
	folder, names, _ := b.command()
	sources, _ := fs.Glob(root, folder+"/*_test.go")
	var all []byte
	for _, s := range sources {
		text, _ := fs.ReadFile(root, s)
		all = append(all, text...)
	}
	names, _, _ = strings.Cut(names, "/")
	for name := range strings.SplitSeq(names, "|") {
		if !bytes.Contains(all, []byte("\nfunc "+name+"(")) {
			faults = append(faults, fmt.Sprintf("%s: %s has no %s", b.name, folder, name))
		}
	}
	return faults
}

func (b bug) isSelected() bool {
	return regexp.MustCompile("^(" + *plantedOnly + ")").MatchString(b.name)
}

// command splits the tests field.
func (b bug) command() (folder, names string, flags []string) {
	f := strings.Fields(b.tests)
	return f[0], f[1], f[2:]
}

// TestBugsApply fails when a bug quotes code, or names a test, that no longer exists.
func TestBugsApply(t *testing.T) {
	_, faults := plant(os.DirFS(root), plantedBugs)
	for _, fault := range faults {
		t.Error(fault)
	}
}

// TestInvalidBugs breaks each rule that TestBugsApply checks.
func TestInvalidBugs(t *testing.T) {
	root := fstest.MapFS{
		"a/a.go":      {Data: []byte("package a\n\nfunc yes() bool { return true }\n\nfunc no() bool { return false }\n")},
		"a/a_test.go": {Data: []byte("package a\n\nfunc TestTrue(t *testing.T) {}\n")},
	}
	good := edit{"a/a.go", "return true", "return !planted"}
	tests := []struct {
		name  string
		tests string
		edits []edit
		want  string // part of the one fault; empty where there is none
	}{
		{"good", "a TestTrue", []edit{good}, ""},
		{"text that is gone", "a TestTrue", []edit{good, {"a/a.go", "return nil", "return nil"}}, "0 times"},
		{"text that is there twice", "a TestTrue", []edit{good, {"a/a.go", "return", "return"}}, "2 times"},
		{"file that is gone", "a TestTrue", []edit{good, {"a/b.go", "x", "x"}}, "file does not exist"},
		{"switch unused", "a TestTrue", []edit{{"a/a.go", "return true", "return false"}}, "nothing turns the bug on"},
		{"overlap", "a TestTrue", []edit{good, {"a/a.go", "true", "planted"}}, "another bug's"},
		{"no Go", "a TestTrue", []edit{{"a/a.go", "return true", "return planted +"}}, "expected operand"},
		{"test that is gone", "a TestTrue|TestFalse", []edit{good}, "a has no TestFalse"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, faults := plant(root, []bug{{name: "a/x", tests: tt.tests, edits: tt.edits}})
			switch {
			case tt.want == "" && len(faults) != 0:
				t.Errorf("found %q", faults)
			case tt.want != "" && (len(faults) != 1 || !strings.Contains(faults[0], tt.want)):
				t.Errorf("found %q, want one fault with %q", faults, tt.want)
			}
		})
	}
}

// TestPlantedBugs runs the tests of each bug with that bug on, and requires that one fails: a test that has never
// failed has shown nothing. One build has all bugs.
func TestPlantedBugs(t *testing.T) {
	if !slices.ContainsFunc(plantedBugs, bug.isSelected) {
		t.Fatalf("-planted.only: no bug's name begins with a match of %q", *plantedOnly)
	}
	if !*planted {
		t.Skip("needs -planted: it runs tests of other packages many times")
	}
	bugs := slices.DeleteFunc(slices.Clone(plantedBugs), func(b bug) bool { return !b.isSelected() })
	dir := t.TempDir()
	buildPlanted(t, dir, bugs)
	var mu sync.Mutex
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	t.Run("bugs", func(t *testing.T) {
		for _, b := range slices.Concat(bugs, secondRuns(bugs)) {
			t.Run(b.name, func(t *testing.T) {
				t.Parallel()
				began := time.Now()
				test := b.run(t, dir)
				mu.Lock()
				defer mu.Unlock()
				fmt.Fprintf(w, "%s\t%s\t%s\n", b.name, test, time.Since(began).Round(100*time.Millisecond))
			})
		}
	})
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	t.Logf("planted bugs, the test that caught each, and how long that took:\n%s", table.String())
}

// TestBugsCompile fails when the code of a bug no longer fits the declarations that it uses.
func TestBugsCompile(t *testing.T) {
	if !*planted {
		t.Skip("needs -planted: it compiles most packages again")
	}
	overlay := writeOverlay(t, t.TempDir(), plantedBugs)
	packages := []string{"build", "-overlay", overlay}
	tests := []string{"test", "-vet=off", "-run", "^$", "-overlay", overlay} // go build leaves out test files.
	for _, b := range plantedBugs {
		for _, e := range b.edits {
			folder := root + "/" + path.Dir(e.file)
			packages = append(packages, folder)
			if strings.HasSuffix(e.file, "_test.go") {
				tests = append(tests, folder)
			}
		}
	}
	runGo(t, packages...)
	runGo(t, tests...)
}

// writeOverlay writes the files with the bugs to dir, and returns the argument for the go command's -overlay.
func writeOverlay(t *testing.T, dir string, bugs []bug) string {
	t.Helper()
	files, faults := plant(os.DirFS(root), bugs)
	if len(faults) > 0 {
		t.Fatal(strings.Join(faults, "\n"))
	}
	replace := make(map[string]string)
	for name, text := range files {
		at, err := filepath.Abs(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		replace[at] = filepath.Join(dir, strings.ReplaceAll(name, "/", "-"))
		if err := os.WriteFile(replace[at], text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	overlay := filepath.Join(dir, "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err == nil {
		err = os.WriteFile(overlay, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return overlay
}

// buildPlanted builds the program and the tests of every package that a bug names, all with all bugs.
func buildPlanted(t *testing.T, dir string, bugs []bug) {
	t.Helper()
	overlay := writeOverlay(t, dir, bugs)
	tests := []string{"test", "-c", "-vet=off", "-tags", simtest.BuildTag, "-ldflags", simtest.LinkerFlag, "-overlay", overlay, "-o", dir + "/"}
	for _, b := range slices.Concat(bugs, secondRuns(bugs)) {
		if folder, _, _ := b.command(); !slices.Contains(tests, root+"/"+folder) {
			tests = append(tests, root+"/"+folder)
		}
	}
	runGo(t, tests...)
	runGo(t, "build", "-overlay", overlay, "-o", filepath.Join(dir, "atoll"), root+"/cmd/atoll")
}

func runGo(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput(); err != nil {
		t.Fatalf("build with the planted bugs: %v\n%s", err, out)
	}
}

// run returns the test that has caught the bug. The test binaries and the program are in dir.
func (b bug) run(t *testing.T, dir string) string {
	folder, names, flags := b.command()
	bin := filepath.Join(dir, path.Base(folder)+".test")
	top, sub, _ := strings.Cut(names, "/")
	args := append([]string{"-test.v", "-test.timeout=3m", "-test.run", "^(" + top + ")$/" + sub, "-test.failfast", "-test.count", plantedTries}, flags...)
	cmd := exec.CommandContext(t.Context(), bin, args...)
	cmd.Env = append(os.Environ(), switchEnv+"="+b.name, "ATOLL_LONG=1", "ATOLL_PROGRAM="+filepath.Join(dir, "atoll"))
	cmd.Dir = filepath.Join(root, folder)
	out, err := cmd.CombinedOutput()
	test := caughtBy(out)
	if err == nil || test == "" || !bytes.Contains(out, []byte(b.says)) {
		t.Errorf("not caught: %v\n%s", err, out[max(0, len(out)-4000):])
		return "-"
	}
	if n := bytes.Count(out, []byte("--- PASS: "+test+" ")) + 1; n > 1 {
		test += fmt.Sprintf(" in run %d", n)
	}
	if m := tries.Find(out); m != nil {
		test += " " + string(m)
	}
	return test
}

var (
	tries      = regexp.MustCompile(`after \d+ schedules|-seed \d+`)
	testFailed = regexp.MustCompile(`(?m)^--- FAIL: (\w+)`)
	testBegan  = regexp.MustCompile(`(?m)^=== RUN\s+(\w+)`)
)

// caughtBy finds the test that failed, or that a panic has ended. A timeout doesn't count.
func caughtBy(out []byte) string {
	if bytes.Contains(out, []byte("panic: test timed out")) {
		return ""
	}
	if m := testFailed.FindSubmatch(out); m != nil {
		return string(m[1])
	}
	if all := testBegan.FindAllSubmatch(out, -1); all != nil && bytes.Contains(out, []byte("panic: ")) {
		return string(all[len(all)-1][1])
	}
	return ""
}
