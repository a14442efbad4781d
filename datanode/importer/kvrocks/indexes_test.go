package kvrocks_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
)

// Indexes can be queried during the import, and the run that finishes it brings their changes.
func TestIndexes(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	if !w.source.HasCommand(t, "FT.CREATE") {
		return
	}
	w.source.DoLines("ta", "FT.CREATE hashes PREFIX 1 h: SCHEMA t TAG SEPARATOR ; CASESENSITIVE v VECTOR HNSW 6 TYPE FLOAT64 DIM 1 DISTANCE_METRIC L2",
		"FT.CREATE dropped PREFIX 1 x: SCHEMA n NUMERIC", "HSET h:1 t A;b v AAAAAAAA", "HSET h:2 t a v BBBBBBBB", `JSON.SET j:1 $ {"t":"x,y","n":3}`)
	finds := func(namespace, want, index, query string) {
		t.Helper()
		got := w.node.Do(t, w.node.Session(t, secrets[namespace]), "FT.SEARCH", index, query, "NOCONTENT", "PARAMS", "2", "v", "BBBBBBBB")
		if want == "" && !strings.HasPrefix(got, "-") || want != "" && got != "*2\r\n:1\r\n$3\r\n"+want+"\r\n" {
			t.Errorf("%s in %s: got %q, want %q", query, index, got, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	if err := w.run(ctx, false, cancel); ctx.Err() == nil {
		t.Fatal(err)
	}
	finds("a", "h:1", "hashes", "@t:{A}")
	w.source.DoLines("ta", "FT.DROPINDEX dropped", "FT.CREATE json ON JSON PREFIX 1 j: SCHEMA t TAG n NUMERIC")
	w.runToEnd()
	finds("a", "h:2", "hashes", "*=>[KNN 1 @v $v]")
	finds("a", "j:1", "json", "@t:{Y} @n:[3 3]")
	finds("a", "", "dropped", "*")
	finds("b", "", "hashes", "*")
}

func TestQueriesKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	if !w.source.HasCommand(t, "FT.CREATE") {
		return
	}
	w.source.DoLines("ta", "FT.CREATE i PREFIX 1 h: SCHEMA tag TAG n NUMERIC v VECTOR HNSW 6 TYPE FLOAT64 DIM 1 DISTANCE_METRIC L2")
	for n := range 30 {
		w.source.DoLines("ta", fmt.Sprintf("HSET h:%d n %[1]d tag %s", n, []string{"red", "green", "blue"}[n%3]))
	}
	report := w.runForReport("a")
	for query, keys := range map[string]int{"-@tag:{red} @n:[0 4]": 3, "*": 30, "@tag:{red} | @tag:{green} @n:[0 4]": 12} {
		if got := w.node.Do(t, w.node.Session(t, secrets["a"]), "FT.SEARCH", "i", query); strings.Count(got, "h:") != keys {
			t.Errorf("%s: got %q, want %d keys", query, got, keys)
		}
	}
	for _, want := range []string{"FLUSHDB", "square the radius"} {
		if !strings.Contains(fmt.Sprint(report), want) || report.Count(importer.LeftOut) > 0 {
			t.Errorf("the report is %v, want %q as a conversion", report, want)
		}
	}
}

func TestIndexArrivesDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	if !w.source.HasCommand(t, "FT.CREATE") {
		return
	}
	view := commandtest.FullView(w.node.Node.Views.Revision() + 1)
	view.Cluster.FormatVersion = 4
	w.node.InstallView(t, view)
	w.source.DoLines("ta", "FT.CREATE i PREFIX 1 h: SCHEMA n NUMERIC", "HSET h:1 n 1")
	report := w.runForReport("a")
	got := w.node.Do(t, w.node.Session(t, secrets["a"]), "FT.SEARCH", "i", "*")
	if !strings.Contains(got, "h:1") || report.Count(importer.LeftOut) != 1 {
		t.Errorf("got %q, and the report is %v", got, report)
	}
}

// runForReport is like runToEnd, and returns the report of one namespace.
func (w *world) runForReport(namespace string) importer.Report {
	target := w.target(namespace)
	w.adjust = func(s *kvrocks.Source) {
		s.Target = func(n kvrocks.Namespace) *importer.Target {
			if n.Name == namespace {
				return target
			}
			return w.target(n.Name)
		}
	}
	w.runToEnd()
	return importer.ReportOf([]*importer.Target{target})
}
