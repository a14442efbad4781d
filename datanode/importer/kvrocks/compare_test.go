package kvrocks_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// libraryOf returns a library with one function, which returns 7.
func libraryOf(name, function string) string {
	return fmt.Sprintf("#!lua name=%s\nredis.register_function('%s', function() return 7 end)", name, function)
}

func (w *world) loadLibrary(code string) {
	w.source.Do("admin", []string{"FUNCTION", "LOAD", code})
}

// listLibraries makes the source answer FUNCTION LIST WITHCODE with reply.
func (w *world) listLibraries(reply string) {
	w.before = func(request string) string {
		if asks(request, "WITHCODE") {
			return reply
		}
		return ""
	}
}

// check compares the namespace a, and fails if anything differs.
func check(ctx context.Context, s *kvrocks.Source) error {
	var c scan.Comparison
	if err := s.Compare(ctx, kvrocks.Namespace{Name: "a"}, &c); err != nil || c.Different == 0 {
		return err
	}
	return fmt.Errorf("these differ: %v", c.First)
}

func withCheck(s *kvrocks.Source) {
	s.Check = func(ctx context.Context) error { return check(ctx, s) }
}

// expectComparison compares the namespace a, as a separate command would. want has the names of the keys and libraries that differ.
// It returns that comparison's report.
func (w *world) expectComparison(want ...string) importer.Report {
	w.t.Helper()
	target := w.target("a")
	s := kvrocks.Source{
		Server: w.server, Dial: w.dialSource, Admin: "admin", Log: w.log, Now: time.Now,
		Target: func(kvrocks.Namespace) *importer.Target { return target },
	}
	var c scan.Comparison
	if err := s.Compare(w.t.Context(), kvrocks.Namespace{Name: "a"}, &c); err != nil {
		w.t.Fatal(err)
	}
	var names []string
	for _, d := range c.First {
		names = append(names, d.Key)
	}
	if !slices.Equal(names, want) || c.Different != int64(len(want)) {
		w.t.Errorf("%d differences: %q, want %q", c.Different, names, want)
	}
	return importer.ReportOf([]*importer.Target{target})
}

func TestCompareFindsLibrariesAndOtherDatabases(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.loadLibrary("#!lua name=lib\nredis.register_function('f', function() return 7 end, {'no-writes'})")
	w.adjust = withCheck
	w.runToEnd()
	w.expectComparison()
	w.expectReplies("FCALL f 0", "7", "FUNCTION DELETE lib", "OK", "SELECT 3", "OK", "SET far v", "OK")
	w.expectComparison("lib", "far")
}

// A namespace's token may not read the settings, so only SELECT could tell it whether there are numbered databases.
func TestCompareWithoutSelect(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{Without: []string{"SELECT"}})
	w.source.DoLines("ta", "SET k v")
	w.adjust = withCheck
	w.runToEnd()
	w.expectReplies("DEL k", "1")
	w.expectComparison("k")
}

// A library that the source deletes after a failed check must not be in the namespace when the resumed import ends.
func TestLibraryDeletedBetweenChecks(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.loadLibrary(libraryOf("lib", "f"))
	failure := errors.New("a key differs")
	w.adjust = func(s *kvrocks.Source) {
		s.Check = func(context.Context) error { return failure }
	}
	if err := w.run(t.Context(), true, nil); !errors.Is(err, failure) {
		t.Fatalf("the import ends with %v", err)
	}
	w.listLibraries("*0\r\n")
	w.adjust = withCheck
	w.runToEnd()
	w.expectReplies("FUNCTION LIST", "")
}

func TestLibraryLoadedDuringCheck(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	var once sync.Once
	w.adjust = func(s *kvrocks.Source) {
		s.Check = func(ctx context.Context) error {
			once.Do(func() { w.loadLibrary(libraryOf("late", "f")) })
			return check(ctx, s)
		}
	}
	w.runToEnd()
	w.expectReplies("FCALL f 0", "7")
}

// Kvrocks allows two libraries to have the same function, and Atoll doesn't.
func TestLibrariesWithSameFunction(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.loadLibrary(libraryOf("first", "f"))
	w.loadLibrary(libraryOf("second", "f"))
	target := w.target("a")
	w.adjust = func(s *kvrocks.Source) {
		withCheck(s)
		s.Namespaces = []kvrocks.Namespace{{Name: "a", Token: "ta"}}
		s.Target = func(kvrocks.Namespace) *importer.Target { return target }
	}
	w.runToEnd()
	for _, report := range []importer.Report{importer.ReportOf([]*importer.Target{target}), w.expectComparison()} {
		if report.Count(importer.LeftOut) != 1 || report[0].Names[0] != "second" {
			t.Errorf("the report is %v", report)
		}
	}
}

// Kvrocks 2.7 lists all libraries in one flat array, in which only the code is a bulk string.
func TestLibrariesOfKvrocks27(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	var reply strings.Builder
	reply.WriteString("*8\r\n")
	for _, name := range []string{"f", "g"} {
		code := libraryOf(name, name)
		fmt.Fprintf(&reply, "+library_name\r\n+%s\r\n+library_code\r\n$%d\r\n%s\r\n", name, len(code), code)
	}
	w.listLibraries(reply.String())
	w.runToEnd()
	w.expectReplies("FCALL f 0", "7", "FCALL g 0", "7", "FUNCTION DELETE g", "OK")
	w.expectComparison("g")
}
