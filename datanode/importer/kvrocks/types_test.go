package kvrocks_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// framing matches the lengths and type bytes of a reply.
var framing = regexp.MustCompile(`(?m)^([*$]\d+\r$|[+:])`)

// expectReplies takes pairs of a command for the namespace a, and the words of its reply.
func (w *world) expectReplies(pairs ...string) {
	w.t.Helper()
	s := w.node.Session(w.t, secrets["a"])
	for pair := range slices.Chunk(pairs, 2) {
		reply := w.node.Do(w.t, s, strings.Fields(pair[0])...)
		if got := strings.Join(strings.Fields(framing.ReplaceAllString(reply, "")), " "); got != pair[1] {
			w.t.Errorf("%s: %q, want %q", pair[0], got, pair[1])
		}
	}
}

// expectDifferences verifies the namespace a. keys must be sorted.
func (w *world) expectDifferences(keys ...string) {
	w.t.Helper()
	conn, err := w.dialSource(w.t.Context(), "ta")
	if err != nil {
		w.t.Fatal(err)
	}
	defer conn.Close()
	c := scan.Comparison{IgnoreUnreadable: true}
	err = c.CompareDatabase(w.t.Context(), conn, 0, w.target("a"), 0)
	if err != nil || len(c.First) != len(keys) {
		w.t.Fatalf("the differences are %v (%v), want %q", c.First, err, keys)
	}
	for i, d := range c.First {
		if d.Key != keys[i] {
			w.t.Errorf("the differences are %v, want %q", c.First, keys)
		}
	}
}

func (w *world) setFormat(format uint64) {
	view := commandtest.FullView(w.node.Node.Views.Current().Revision() + 1)
	view.Cluster.FormatVersion = format
	w.node.InstallView(w.t, view)
}

func (w *world) runToEnd() {
	w.t.Helper()
	if err := w.run(w.t.Context(), true, nil); err != nil {
		w.t.Fatal(err)
	}
}

// collectLeft returns a map that gets the report's entry for each key that is left out or converted. Only one namespace may have any.
func (w *world) collectLeft() map[string]string {
	left := map[string]string{}
	w.adjust = func(s *kvrocks.Source) {
		s.Left = func(_ string, l scan.Left) error { left[l.Key] = l.Kind(); return nil }
	}
	return left
}

// The format version at the start of an import decides the type of all its sorted integers.
func TestSortedIntsKeepTheirFirstType(t *testing.T) {
	t.Parallel()
	for format, want := range map[uint64]struct{ kind, count, report string }{3: {"set", "SCARD", "sorted integers as set"}, 4: {"sortedint", "SICARD", ""}} {
		w, add := newWorld(t, kvrockstest.Options{}), "SIADD changed 18446744073709551615"
		for n := range 2000 {
			add += fmt.Sprint(" ", n)
		}
		left := w.collectLeft()
		w.source.DoLines("ta", add, "SIADD same 0")
		w.setFormat(format)
		w.interrupt()
		w.setFormat(4)
		w.source.DoLines("ta", "SIADD changed 5000", "SIADD new 1")
		w.runToEnd()
		w.expectReplies("TYPE same", want.kind, "TYPE new", want.kind, want.count+" changed", "2002")
		if w.expectDifferences(); left["new"] != want.report {
			t.Errorf("from format version %d, the report has %v", format, left)
		}
	}
}

func newWorldWithSeries(t *testing.T) *world {
	w := newWorld(t, kvrockstest.Options{})
	if !w.source.HasCommand(t, "TS.CREATERULE") {
		t.SkipNow()
	}
	return w
}

// A rule goes on in Atoll with the samples that its open bucket had in Kvrocks, whichever of its keys was read last.
func TestSeriesArriveWithTheirRules(t *testing.T) {
	t.Parallel()
	w := newWorldWithSeries(t)
	lines := []string{
		"TS.CREATE gauge LABELS note a,(b) room 007", "TS.CREATE count", "TS.CREATE sum", "TS.ADD exact 0 1.0000000000000002", "TS.CREATE labeled", "SIADD ints 1", "SIADD retyped 1",
		"TS.CREATERULE gauge count AGGREGATION count 100000 0", "TS.CREATERULE gauge sum AGGREGATION sum 100000 5",
	}
	for n := range 2500 {
		lines = append(lines, fmt.Sprint("TS.ADD gauge ", 10+n, " 2"))
	}
	w.source.DoLines("ta", lines...)
	w.interrupt()
	w.source.DoLines("ta", "TS.ADD gauge 9000 7", "PEXPIREAT sum 7258118400000")
	w.runToEnd()
	w.expectDifferences()
	w.expectReplies("TS.QUERYINDEX room=007", "gauge", "PEXPIRETIME sum", "7258118400000", "TS.RANGE exact - +", "0 1.0000000000000002",
		"TS.ADD gauge 200000 1", "200000", "TS.RANGE count - +", "0 2501", "TS.RANGE sum - +", "5 5007")

	w.source.DoLines("ta", "DEL labeled retyped", "TS.CREATE labeled LABELS a b", "SIADD ints 2", "SADD retyped 1")
	w.expectDifferences("count", "gauge", "ints", "labeled", "retyped", "sum")
}

func TestSeriesThatCannotBeStoredAreNamed(t *testing.T) {
	t.Parallel()
	for format, want := range map[uint64]string{3: "time series", 4: "timestamp"} {
		w := newWorldWithSeries(t)
		left := w.collectLeft()
		w.setFormat(format)
		w.source.DoLines("ta", "TS.ADD far 1 1", "TS.ADD far 9223372036854775808 1", "TDIGEST.CREATE digest")
		w.runToEnd()
		if w.expectReplies("DBSIZE", "0"); !strings.Contains(left["far"], want) || left["digest"] != "t-digest" {
			t.Errorf("at format version %d, the report has %v", format, left)
		}
		w.expectDifferences()
	}
}

// If a rule's source is deleted and created again, Kvrocks restores the rule without a write to its destination.
func TestRuleThatIsCreatedAgain(t *testing.T) {
	t.Parallel()
	w := newWorldWithSeries(t)
	const rule = "TS.CREATERULE gauge sum AGGREGATION sum 10 0"
	w.source.DoLines("ta", "TS.CREATE gauge", "TS.CREATE sum", rule, "DEL gauge")
	w.interrupt()
	w.source.DoLines("ta", "TS.CREATE gauge", rule, "TS.ADD gauge 1 5")
	w.runToEnd()
	w.expectReplies("TS.ADD gauge 10 1", "10", "TS.RANGE sum - +", "0 5")
}
