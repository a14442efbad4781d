package scan_test

import (
	"context"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// DUMP lacks the rules, so the scan adds them and computes their open buckets. The source is a second node.
func TestSeriesKeepTheirRules(t *testing.T) {
	source := newRestorer(t)
	source.expect([][2]string{
		{"TS.CREATE k", "+OK"}, {"TS.CREATE twa", "+OK"}, {"TS.CREATERULE k twa AGGREGATION twa 10", "+OK"}, {"TS.MADD k 5 0 k 15 10", ":5 :15"},
		{"TS.CREATE short RETENTION 5", "+OK"}, {"TS.CREATE sum", "+OK"}, {"TS.CREATERULE short sum AGGREGATION sum 10", "+OK"}, {"TS.ADD short 6 1", ":6"},
	})
	dial := func(context.Context) (*importer.Conn, error) {
		return importertest.Dial(t, source.b, commandtest.AWriteSecret, func([]string) bool { return false })
	}
	s, to := finishing(t, dial)
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	conn, err := dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var c scan.Comparison
	if err := c.CompareDatabase(t.Context(), conn, 0, s.Targets[0], 0); err != nil || c.Keys != 4 || c.Different > 0 {
		t.Errorf("of %d keys, these differ: %v (%v)", c.Keys, c.First, err)
	}
	to.expect([][2]string{{"TS.ADD k 25 20", ":25"}, {"TS.RANGE twa - +", ":0 +2.5 :10 +10"}})
	if report := importer.ReportOf(s.Targets); report.Count(importer.LeftOut) != 1 || report[0].Names[0] != "short" {
		t.Errorf("the report is %v", report)
	}
}

// These writes change a rule's other key, for which Redis publishes no event.
func TestRulesWithoutEvents(t *testing.T) {
	for _, c := range []struct{ write, destination, want string }{
		{"TS.ADD k 2 4", "sum", ":0 +5 :10 +2"},
		{"TS.DEL k 1 1", "sum", ":10 +2"},
		{"RENAME sum total", "total", ":0 +1 :10 +2"},
	} {
		t.Run(c.write, func(t *testing.T) {
			dial := compare.RedisDial(t, "--notify-keyspace-events", "EA")
			client := importer.NewConn(dial())
			for _, line := range []string{"TS.CREATE k", "TS.CREATE sum", "TS.CREATERULE k sum AGGREGATION sum 10", "TS.MADD k 1 1 k 11 2"} {
				if _, err := client.Do(t.Context(), strings.Fields(line)...); importer.UnknownCommand(err) {
					t.Skip("redis-server lacks the module RedisTimeSeries")
				}
			}
			var s *scan.Source
			written := false
			s, to := finishing(t, func(context.Context) (*importer.Conn, error) {
				return importer.NewConn(hookConn{dial(), "INFO", func() {
					if s.Copied.Load() && !written {
						written = true
						if _, err := client.Do(t.Context(), strings.Fields(c.write)...); err != nil {
							t.Error(err)
						}
					}
				}}), nil
			})
			if err := s.Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			to.expect([][2]string{{"TS.ADD k 20 0", ":20"}, {"TS.RANGE " + c.destination + " - +", c.want}})
		})
	}
}
