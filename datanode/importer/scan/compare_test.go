package scan_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// libraryOf returns a library whose only function has the library's name.
func libraryOf(name string, result int) string {
	return fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() return %d end)", name, result)
}

func (r *restorer) mustDo(words ...string) {
	r.t.Helper()
	if reply := r.b.Do(r.t, r.s, words...); strings.HasPrefix(reply, "-") {
		r.t.Fatalf("%q: %s", words, reply)
	}
}

// expectDifferences compares the two sides of an import, as a separate command would. It returns that comparison's report.
func expectDifferences(t *testing.T, imported *scan.Source, want ...string) importer.Report {
	t.Helper()
	s := scan.Source{
		Dial: imported.Dial, Primaries: imported.Primaries, Route: imported.Route, Log: imported.Log, Now: imported.Now,
		Targets: []*importer.Target{{Config: imported.Targets[0].Config}},
	}
	var c scan.Comparison
	if err := s.Compare(t.Context(), &c); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, d := range c.First {
		place := fmt.Sprint(d.DB)
		if d.Library {
			place = "library"
		}
		got = append(got, fmt.Sprintf("%s %s: %s", place, d.Key, fmt.Sprintf(d.What, "ns")))
	}
	if !slices.Equal(got, want) || c.Different != int64(len(want)) {
		t.Errorf("%d differences: %q, want %q", c.Different, got, want)
	}
	return importer.ReportOf(s.Targets)
}

// A library that the import has adapted or left out is no difference.
func TestCompareLibraries(t *testing.T) {
	t.Parallel()
	k := kvrockstest.Start(t, kvrockstest.Options{})
	for _, code := range []string{
		libraryOf("changed", 1), libraryOf("deleted", 1),
		"#!lua name=flags\nredis.register_function('flags', function() return 1 end, {'no-writes'})",
		"#!lua name=rounding\nlocal floor = math.floor\nredis.register_function('rounding', function() return floor(7.5) end)",
	} {
		k.Do("", []string{"FUNCTION", "LOAD", code})
	}
	s, to := finishing(t, dialing(k))
	s.Targets[0].Refused = func(*importer.Refusal) bool { return true }
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if report := expectDifferences(t, s); len(report) != 1 || report.Count(importer.LeftOut) != 1 || report[0].Names[0] != "rounding" {
		t.Errorf("the report is %v", report)
	}

	to.mustDo("FUNCTION", "DELETE", "deleted")
	for _, name := range []string{"changed", "extra", "rounding"} {
		to.mustDo("FUNCTION", "LOAD", "REPLACE", libraryOf(name, 2))
	}
	expectDifferences(t, s, "library changed: it has a different value in ns", "library deleted: it is missing in ns",
		"library extra: ns has it, and the source doesn't", "library rounding: it has a different value in ns")
}

func TestCompareLibrariesOfAllPrimaries(t *testing.T) {
	t.Parallel()
	c := startKvrocksCluster(t)
	c[0].Do("", []string{"FUNCTION", "LOAD", libraryOf("conflict", 1)})
	c[1].Do("", []string{"FUNCTION", "LOAD", libraryOf("conflict", 2)}, []string{"FUNCTION", "LOAD", libraryOf("second", 1)})
	s, to := c.source(t, func() {})
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	to.mustDo("FUNCTION", "DELETE", "second")
	if report := expectDifferences(t, s, "library second: it is missing in ns"); report.Count(importer.LeftOut) != 1 {
		t.Errorf("the report is %v", report)
	}
}

// Atoll refuses the function FA beside fa, and Kvrocks doesn't.
func TestCompareFunctionsThatDifferInCase(t *testing.T) {
	t.Parallel()
	k := kvrockstest.Start(t, kvrockstest.Options{})
	k.Do("", []string{"FUNCTION", "LOAD", libraryOf("FA", 1)}, []string{"FUNCTION", "LOAD", libraryOf("fa", 2)})
	s, _ := finishing(t, dialing(k))
	s.Targets[0].Refused = func(*importer.Refusal) bool { return true }
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	const want = "function library that conflicts with another library"
	for _, report := range []importer.Report{importer.ReportOf(s.Targets), expectDifferences(t, s)} {
		if report.Count(importer.LeftOut) != 1 || report[0].Kind != want || report[0].Names[0] != "fa" {
			t.Errorf("the report is %v", report)
		}
	}
}

// A Kvrocks without functions has no libraries. One that only hides them may have any, which is reported as by the import.
func TestCompareUnlistedLibraries(t *testing.T) {
	t.Parallel()
	for without, want := range map[string][]string{"FUNCTION": nil, "FUNCTION FCALL": {"library own: ns has it, and the source doesn't"}} {
		s, to := finishing(t, dialing(kvrockstest.Start(t, kvrockstest.Options{Without: strings.Fields(without)})))
		if err := s.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got, imported := expectDifferences(t, s), importer.ReportOf(s.Targets); fmt.Sprint(got) != fmt.Sprint(imported) {
			t.Errorf("without %s, the report is %v, and the import's is %v", without, got, imported)
		}
		to.mustDo("FUNCTION", "LOAD", libraryOf("own", 1))
		expectDifferences(t, s, want...)
	}
}

// An import copies the libraries last, so a comparison beside it must not miss them.
func TestCompareBesideImport(t *testing.T) {
	t.Parallel()
	k := kvrockstest.Start(t, kvrockstest.Options{})
	k.Do("", []string{"FUNCTION", "LOAD", libraryOf("late", 1)})
	s, _ := finishing(t, dialing(k))
	if err := s.Targets[0].Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer s.Targets[0].Close()
	if err := s.Targets[0].Begin(t.Context(), importer.Hold, "copying"); err != nil {
		t.Fatal(err)
	}
	expectDifferences(t, s)

	var c scan.Comparison
	if err := s.Compare(t.Context(), &c); err != nil || c.Different != 1 {
		t.Errorf("the import's own comparison ends with %v, %v", c, err)
	}
}

// The source has the first of the two databases, and lacks the second.
func TestCompareEmptyDatabasesAbove15(t *testing.T) {
	t.Parallel()
	k := kvrockstest.StartStandIn(t, kvrockstest.Options{Config: map[string]string{"redis-databases": "20"}})
	s, to := finishing(t, dialing(k))
	s.Route = func(db int) (int, int, error) {
		if to, routed := map[int]int{17: 1, 300: 2}[db]; routed {
			return 0, to, nil
		}
		return -1, 0, nil
	}
	for _, db := range []string{"1", "2", "3"} {
		to.mustDo("SELECT", db)
		to.mustDo("SET", "k", "v")
	}
	expectDifferences(t, s, "17 k: ns has it, and the source doesn't", "300 k: ns has it, and the source doesn't")
}

// A database may get its first key after the source's databases were listed, and a running import then copies that key.
func TestCompareDatabaseThatGetsKeys(t *testing.T) {
	t.Parallel()
	k := kvrockstest.StartStandIn(t, kvrockstest.Options{Config: map[string]string{"redis-databases": "4"}})
	s, to := finishing(t, dialing(k))
	to.mustDo("SELECT", "2")
	to.mustDo("SET", "k", "v")
	var once sync.Once
	dialTarget := s.Targets[0].Dial
	s.Targets[0].Dial = func(ctx context.Context) (*importer.Conn, error) {
		once.Do(func() { k.DoLines("", "SELECT 2", "SET k v") })
		return dialTarget(ctx)
	}
	expectDifferences(t, s)
}
