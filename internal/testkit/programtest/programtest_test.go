package programtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

const exampleTest = `package example

import (
	"os/exec"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/programtest"
)

func TestProgram(t *testing.T) {
	if err := exec.Command(programtest.Path(t)).Run(); err != nil {
		t.Fatal(err)
	}
}
`

const exampleMain = `package main

import (
	"os"

	"github.com/atolldb/atoll/server"
)

func main() { os.Exit(server.ExitCode) }
`

// TestCachedPassIsNotReused runs `go test` in a small module, and breaks a package that only the program imports.
func TestCachedPassIsNotReused(t *testing.T) {
	sizetest.LongOnly(t)
	t.Setenv("ATOLL_PROGRAM", "")
	t.Setenv("ATOLL_RACE", "")
	t.Setenv(ChecksumVariable, "")
	root := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "./example")
		cmd.Dir = root
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Fatalf("go test: %v\n%s\nwant %q", err, out, want)
		}
	}
	source, err := os.ReadFile("programtest.go")
	if err != nil {
		t.Fatal(err)
	}
	write("go.mod", "module github.com/atolldb/atoll\n\ngo 1.26\n")
	write("internal/testkit/programtest/programtest.go", string(source))
	write("example/example_test.go", exampleTest)
	write("cmd/atoll/main.go", exampleMain)
	write("server/server.go", "package server\n\nconst ExitCode = 0\n")
	expect("ok ")
	expect("(cached)")
	write("server/server.go", "package server\n\nconst ExitCode = 7\n")
	expect("exit status 7")
}

type errorCounter struct {
	testing.TB
	errors int
}

func (c *errorCounter) Errorf(string, ...any) { c.errors++ }

func TestCheckRaces(t *testing.T) {
	for output, want := range map[string]int{
		"ready\n": 0,
		"==================\nWARNING: DATA RACE\nWrite at 0x00c0\n==================\n": 1,
	} {
		counter := &errorCounter{TB: t}
		if CheckRaces(counter, output); counter.errors != want {
			t.Errorf("%d errors for %q, want %d", counter.errors, output, want)
		}
	}
}
