package main

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestSplitIntoBatches(t *testing.T) {
	got := splitIntoBatches([]string{"a/x", "a/y", "b/x", "c/over", "c/x", "b/y", "z"}, func(folder string) bool { return folder == "c/over" })
	const want = "[{1 false [a/x a/y z]} {2 false [b/x b/y]} {1 true [c/over]} {3 false [c/x]}]"
	if fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestConcurrentRunsHaveTheirOwnBinaries(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	lock := func() *os.File {
		dir, err := lockBinaries("settings")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { dir.Close() })
		return dir
	}
	first, second := lock(), lock()
	first.Close()
	if third := lock(); second.Name() == first.Name() || third.Name() != first.Name() {
		t.Errorf("got %s and %s at once, and then %s", first.Name(), second.Name(), third.Name())
	}
}

// module is a small repository with the layout that runtests expects.
type module struct {
	t       *testing.T
	dir     string
	program string
	env     []string
	args    []string
}

func (m module) withArgs(args ...string) module {
	m.args = args
	return m
}

func (m module) write(name, text string) {
	m.t.Helper()
	name = filepath.Join(m.dir, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		m.t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o700); err != nil {
		m.t.Fatal(err)
	}
}

// writeTest gives a package one test, which may call burn to use milliseconds of processor time. The test logs the
// module's directory, so that Go's test cache has no result for it from an earlier module.
func (m module) writeTest(folder, body string) {
	m.write(folder+"/a_test.go", fmt.Sprintf(`package %s
		import ("os"; "os/exec"; "syscall"; "testing")
		var _, _ = os.Getenv, exec.Command
		func burn(ms int64) { for u := new(syscall.Rusage); u.Utime.Nano()+u.Stime.Nano() < ms*1e6; { syscall.Getrusage(0, u) } }
		func TestA(t *testing.T) { t.Log(%q); %s }`, path.Base(folder), m.dir, body))
}

// expect runs the program, and matches its output and its error against regular expressions.
func (m module) expect(step string, patterns ...string) {
	m.t.Helper()
	cmd := exec.CommandContext(m.t.Context(), m.program, m.args...)
	cmd.Dir = m.dir
	cmd.Env = m.env
	out, err := cmd.CombinedOutput()
	out = fmt.Appendf(out, "error: %v", err)
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).Match(out) {
			m.t.Fatalf("%s: the output doesn't match %s:\n%s", step, pattern, out)
		}
	}
}

func TestReruns(t *testing.T) {
	sizetest.LongOnly(t)
	if runtime.GOOS != "linux" {
		t.Skip("the budgets need Linux")
	}
	output := func(args ...string) string {
		out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).Output()
		if err != nil {
			t.Fatalf("%v: %v", args, err)
		}
		return strings.TrimSpace(string(out))
	}
	m := module{t: t, dir: t.TempDir(), program: filepath.Join(t.TempDir(), "runtests")}
	installed := module{t: t, dir: t.TempDir()}
	m.env = append(os.Environ(), "ATOLL_LONG=", "ATOLL_MEDIUM=", "XDG_CACHE_HOME="+t.TempDir(), "GOCACHE="+output("go", "env", "GOCACHE"),
		"PATH="+installed.dir+":"+os.Getenv("PATH"))
	output("go", "build", "-o", m.program, ".")
	output("git", "init", m.dir)
	installed.write("tool", "#!/bin/sh\nexec sh ../script\n")
	m.write("script", "exit 0")
	m.write("go.mod", "module "+modulePath+"\n\ngo 1.26\n")
	m.write(budgetFile, "* 1 1 1")
	m.writeTest(referencePackage, `os.Getenv("`+runVariable+`"); burn(1000)`)
	m.writeTest("plain", `if os.Getenv("ATOLL_MEDIUM") == "1" { os.Getenv("ANOTHER") }`)
	m.writeTest("outside", `if err := exec.Command("tool").Run(); err != nil { t.Fatal(err) }`)

	const passed, failed = `error: <nil>`, `error: exit status 1`
	m.expect("the first run", passed)
	m.expect("nothing has changed", passed, `plain\s+\(cached\)`, `outside\s+\(cached\)`, `reference\s+\d`)
	medium := m
	medium.env = append(slices.Clip(m.env), "ATOLL_MEDIUM=1")
	medium.expect("another tier", passed, `plain\s+\d`)
	m.expect("the first tier again", passed, `plain\s+\(cached\)`)
	m.writeTest("plain", `t.Log("changed")`)
	m.expect("a test has changed", passed, `plain\s+\d`, `outside\s+\(cached\)`)
	m.write("script", "exit 7")
	m.expect("a file that the program reads has changed", failed, `exit status 7`, `plain\s+\(cached\)`)
	m.write("script", "exit 0")
	installed.write("tool", "#!/bin/sh\nexit 8\n")
	m.expect("the program has changed", failed, `exit status 8`)
	installed.write("tool", "#!/bin/sh\n")
	m.writeTest("plain", "burn(3000)")
	m.expect("a package is too expensive", failed, `plain took \S+ times`)
	m.expect("it is still too expensive", failed, `plain took \S+ times`)
	m.writeTest("plain", "burn(3000) }; func Unused() {") // The linker drops the second function.
	m.expect("only unused code has changed", failed, `plain took \S+ times`)
	m.writeTest("plain", "burn(400)")
	m.expect("another version of it is cheap", passed)
	m.writeTest("plain", "burn(3000)")
	m.expect("the expensive version is back", failed, `plain took \S+ times`)
	m.write(budgetFile, "* 1 1 1\nplain 50 - -")
	m.expect("its budget is raised", passed)
	m.expect("it is cached again", passed, `plain\s+\(cached\)`)
	m.write(budgetFile, "* 1 1 1")
	m.expect("its budget is lowered", failed, `plain took \S+ times`)
	m.write("outside/b_test.go", `package outside; import "flag"; var _ = flag.Bool("own", false, "")`)
	m.withArgs("./outside", "-own").expect("a package has its own flag", passed)
	for _, pattern := range []string{"./plane", "./plane/...", "plain"} {
		m.withArgs("./outside", pattern).expect("a package is misspelled", failed, `^there is no package `+regexp.QuoteMeta(pattern))
	}
	m.write("plain/b_test.go", "not Go")
	m.expect("a test doesn't compile", failed, `b_test.go:1`)
	m.write(budgetFile, "* 1 1 1\nplain omit - -")
	m.expect("its package is omitted", passed, `later tier: plain`)
	for _, pattern := range []string{"./plain", "./plain/", modulePath + "/plain", m.dir + "/plain"} {
		m.withArgs("./outside", pattern).expect("it is named as "+pattern, failed, `b_test.go:1`)
	}
	medium.expect("the next tier has it", failed, `b_test.go:1`)
}
