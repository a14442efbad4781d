package scan_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
)

func TestIndexesOfAtoll(t *testing.T) {
	from := newRestorer(t)
	from.expect([][2]string{
		{"FT.CREATE swapped SCHEMA t TAG", "+OK"}, {"SET k v", "+OK"}, {"SWAPDB 0 1", "+OK"},
		{"FT.CREATE i ON JSON SCHEMA $.t AS t TAG", "+OK"}, {"FT.ALIASADD a i", "+OK"}, {`JSON.SET k $ {"t":"x,y"}`, "+OK"},
	})
	s, to := finishing(t, func(context.Context) (*importer.Conn, error) {
		return importertest.Dial(t, from.b, commandtest.AWriteSecret, func([]string) bool { return false })
	})
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	to.expect([][2]string{{`FT.SEARCH a @t:{x\,y} NOCONTENT`, ":1 k"}})
	if got := fmt.Sprint(importer.ReportOf(s.Targets)); got != "[{0 search index outside database 0 1 [swapped]}]" {
		t.Errorf("the report is %s", got)
	}
}

// An index is tried at the start and at the end, and counted once.
func TestIndexIsLeftOutOnce(t *testing.T) {
	for _, without := range [][]string{nil, {"FT.INFO"}} {
		k := kvrockstest.Start(t, kvrockstest.Options{Without: without})
		if !k.HasCommand(t, "FT.CREATE") {
			return
		}
		k.DoLines("", "FT.CREATE i ON JSON SCHEMA $[ TAG")
		s, _ := finishing(t, func(ctx context.Context) (*importer.Conn, error) { return k.Dial(ctx, "") })
		if err := s.Run(t.Context()); err != nil || importer.ReportOf(s.Targets).Count(importer.LeftOut) != 1 {
			t.Errorf("without %v: %v, and the report is %v", without, err, importer.ReportOf(s.Targets))
		}
	}
}

func TestIndexOfUnselectedDatabase(t *testing.T) {
	from := newRestorer(t)
	from.expect([][2]string{{"FT.CREATE i SCHEMA t TAG", "+OK"}})
	s, _ := finishing(t, func(context.Context) (*importer.Conn, error) {
		return importertest.Dial(t, from.b, commandtest.AWriteSecret, func([]string) bool { return false })
	})
	s.Route = func(db int) (int, int, error) { return min(db-1, 0), 0, nil }
	err := s.Run(t.Context())
	if got := fmt.Sprint(importer.ReportOf(s.Targets)); err != nil || got != "[{2 search index in database 0 1 [i]}]" {
		t.Errorf("the import ends with %v, and the report is %s", err, got)
	}
}

func TestOptionThatKvrocksHides(t *testing.T) {
	k := kvrockstest.Start(t, kvrockstest.Options{})
	if !k.HasCommand(t, "FT.CREATE") {
		return
	}
	const vector = " TYPE FLOAT64 DIM 2 DISTANCE_METRIC L2"
	k.DoLines("", "FT.CREATE plain SCHEMA t TAG n NUMERIC v VECTOR HNSW 6"+vector, "FT.CREATE tag SCHEMA a TAG t TAG NOINDEX",
		"FT.CREATE number SCHEMA n NUMERIC NOINDEX", "FT.CREATE vector SCHEMA v VECTOR HNSW 6 NOINDEX"+vector, "FT.CREATE unknown SCHEMA a-b TAG")
	s, _ := finishing(t, func(ctx context.Context) (*importer.Conn, error) { return k.Dial(ctx, "") })
	err := s.Run(t.Context())
	report := importer.ReportOf(s.Targets)
	if err != nil || report.Count(importer.LeftOut) != 4 || fmt.Sprint(report[0].Names, report[1].Names) != "[number tag vector] [unknown]" {
		t.Errorf("the import ends with %v, and the report is %v", err, report)
	}
}
