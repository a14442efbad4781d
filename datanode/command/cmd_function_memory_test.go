package command_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// dumpOfLibraries returns a FUNCTION DUMP payload of n libraries, each of which ends with rest.
func dumpOfLibraries(n int, rest string) string {
	var dump []byte
	for i := range n {
		dump = datatype.AppendLibraryDump(dump, []byte(library(fmt.Sprint("l", i), fmt.Sprint("f", i), reads, "")+rest))
	}
	return string(datatype.EndLibraryDump(dump, 0))
}

// The work of loading, calling and deleting a library doesn't grow with the number of libraries.
func TestFunctionChangesTakeConstantWork(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	allocations := func() float64 {
		return testing.AllocsPerRun(20, func() {
			load(t, b, s, library("x", "x", reads, ""))
			load(t, b, s, library("x", "y", reads, ""))
			exectest.Expect(t, b, s, "FCALL y 1 k", "$-1", "FCALL x 1 k", "-ERR Function not found", "FUNCTION DELETE x", "+OK", "FCALL y 1 k", "-ERR Function not found")
		})
	}
	few := allocations()
	if got := b.Do(t, s, "FUNCTION", "RESTORE", dumpOfLibraries(1000, "")); got != "+OK\r\n" {
		t.Fatal(got)
	}
	// Under the race detector sync.Pool drops interpreters at random, which adds several hundred allocations to either count.
	if many := allocations(); many > few+3000 {
		t.Errorf("%.0f allocations without other libraries, %.0f beside 1000", few, many)
	}
	exectest.Expect(t, b, s, "FUNCTION LIST", "*1000", "FCALL F999 1 k", "$-1")
}

// A transaction that is rolled back leaves the functions as they were.
func TestFunctionChangesRollBack(t *testing.T) {
	b := newScriptBench(t)
	s := b.Session(t, commandtest.AWriteSecret)
	load(t, b, s, library("a", "old", reads, ""))
	got := b.Pipeline(t, s, []string{"MULTI"}, []string{"FUNCTION", "LOAD", "REPLACE", library("a", "new", reads, "")},
		[]string{"EVAL", "return ('x'):rep(1e9)", "0"}, []string{"EXEC"})
	if !strings.Contains(got, "exceeds the memory limit") {
		t.Fatalf("the transaction: %q", got)
	}
	exectest.Expect(t, b, s, "FCALL old 1 k", "$-1", "FCALL new 1 k", "-ERR Function not found")
}

func TestFunctionRestoreIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := newScriptBench(t)
	s := b.Session(t, commandtest.AWriteSecret)
	described := "\nredis.register_function{function_name='d', callback=function() end, description='x'..d}"
	for name, c := range map[string]struct{ dump, want string }{
		"decompression": {dumpOfLibraries(60, strings.Repeat(" ", 1<<20)), "-LIMIT memory"},
		"compilation":   {dumpOfLibraries(1, " "+denseScript(2<<20, 1)), "-LIMIT memory"},
		"descriptions":  {dumpOfLibraries(200, " local d='x' for i=1,19 do d=d..d end"+described), "-ERR"},
	} {
		var got string
		if bytes := bytesAllocatedBy(func() { got = b.Do(t, s, "FUNCTION", "RESTORE", c.dump) }); !strings.HasPrefix(got, c.want) || bytes > 3*scriptBudget {
			t.Errorf("%s: %.80q after allocating %d bytes", name, got, bytes)
		}
		exectest.Expect(t, b, s, "FUNCTION LIST", "*0", "FUNCTION FLUSH", "+OK")
	}
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Limits = &atollpb.Limits{ValueBytes: exectest.HardLimit(1000)} })
	for padding, want := range map[int]string{5000: "-LIMIT value", 500: "+OK"} {
		dump := dumpOfLibraries(1, strings.Repeat(" ", padding))
		if got := b.Do(t, s, "FUNCTION", "RESTORE", dump, "FLUSH"); len(dump) > 1000 || !strings.HasPrefix(got, want) {
			t.Errorf("a library of over %d bytes in a dump of %d: %q", padding, len(dump), got)
		}
	}
}

// Compiled libraries are cached within the budget, and one that doesn't fit can still be called.
func TestLibrariesAreCharged(t *testing.T) {
	b := newScriptBench(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for _, c := range []struct{ size, least int }{{64 << 10, 1 << 20}, {256 << 10, 0}} {
		load(t, b, s, library("l", "f", denseScript(c.size, c.size), ""))
		exectest.Expect(t, b, s, "FCALL f 0", fmt.Sprint(":", c.size), "FCALL f 0", fmt.Sprint(":", c.size))
		if used := b.Executor.Budget().Used(); used < c.least || used > scriptBudget/4 {
			t.Errorf("a library of %d bytes is charged %d", c.size, used)
		}
	}
}

// FUNCTION LOAD leaves the count of long scripts as it was. Commands look for a long script that holds their locks only while it is positive.
func TestBusyAfterFunctionLoad(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	load(t, b, s, library("l", "f", "while true do end", ""))
	done := make(chan string)
	go func() { done <- b.Do(t, s, "FCALL", "f", "1", "k") }()
	for !strings.Contains(b.Do(t, other, "FUNCTION", "STATS"), "duration_ms") {
		runtime.Gosched()
	}
	if n := other.LongScripts(); n != 1 {
		t.Errorf("%d long scripts are counted", n)
	}
	exectest.Expect(t, b, other, "FUNCTION KILL", "+OK")
	<-done
}

// A function's arguments stay charged although its library's code, which runs first, can't reach them. FUNCTION STATS is charged for its copy of them.
func TestArgumentsOfARunningFunctionAreCharged(t *testing.T) {
	const size = 7 << 20
	b := newScriptBench(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	load(t, b, s, library("l", "f", "redis.call('PING') while true do end", "")+"\nfor i=1,5000 do local garbage={i} end")
	done := make(chan string)
	go func() { done <- b.Do(t, s, "FCALL", "f", "1", "k", strings.Repeat("x", size)) }()
	for !strings.Contains(b.Do(t, other, "INFO", "commandstats"), "cmdstat_ping") || other.LongScripts() == 0 {
		runtime.Gosched()
	}
	if used := b.Executor.Budget().Used(); used < size {
		t.Errorf("%d bytes are charged for %d bytes of arguments", used, size)
	}
	var got string
	if bytes := bytesAllocatedBy(func() { got = b.Do(t, other, "FUNCTION", "STATS") }); !strings.HasPrefix(got, "-LIMIT memory") || bytes > size/2 {
		t.Errorf("FUNCTION STATS: %.80q after allocating %d bytes", got, bytes)
	}
	exectest.Expect(t, b, other, "FUNCTION KILL", "+OK")
	<-done
}
