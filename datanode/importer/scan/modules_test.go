package scan_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// A Bloom filter that is read with BF.SCANDUMP encodes to the same value as its DUMP.
func TestReadBloom(t *testing.T) {
	source, to := newRestorer(t), newRestorer(t)
	source.expect([][2]string{{"BF.INSERT filter CAPACITY 2 ITEMS a b c d e", ":1 :1 :1 :1 :1"}})
	c, err := importertest.Dial(t, source.b, commandtest.AWriteSecret, func([]string) bool { return false })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	v, complete, err := importer.ReadBloom(t.Context(), c, "filter")
	if v.Key = []byte("filter"); err != nil || !complete {
		t.Fatal(complete, err)
	}
	if err := to.Load(t.Context(), &v); err != nil {
		t.Fatal(err)
	}
	if got, want := to.b.Do(t, to.s, "DUMP", "filter"), source.b.Do(t, source.s, "DUMP", "filter"); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// Redis publishes no events for Bloom filters, and those for JSON documents may be switched off. Writes after the first pass must arrive
// nevertheless, whether the source allows DUMP or not.
func TestModulesWithoutEvents(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		events, write, look, want string
		options                   []string
	}{
		{"EA", "BF.MADD filter b", "BF.MEXISTS filter a b", ":1 :1", nil},
		{"EA", "BF.ADD new b", "BF.CARD new", ":1", []string{"--rename-command", "DUMP", ""}},
		{"Eg$lshzet", "JSON.SET document $[0] 2", "JSON.GET document", "[2]", nil},
	} {
		t.Run(c.write, func(t *testing.T) {
			dial := compare.RedisDial(t, append(c.options, "--notify-keyspace-events", c.events)...)
			client := compare.NewConn(dial())
			values, err := client.Do(strings.Fields("JSON.SET document $ [1]"), strings.Fields("BF.ADD filter a"), strings.Fields("CF.ADD cuckoo a"))
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(fmt.Sprint(values), "unknown command") {
				t.Skip("redis-server lacks the modules RedisJSON and RedisBloom")
			}
			var s *scan.Source
			written := false
			s, to := finishing(t, func(context.Context) (*importer.Conn, error) {
				return importer.NewConn(hookConn{dial(), "INFO", func() {
					if s.Copied.Load() && !written {
						written = true
						if _, err := client.Do(strings.Fields(c.write)); err != nil {
							t.Error(err)
						}
					}
				}}), nil
			})
			if err := s.Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			to.expect([][2]string{{c.look, c.want}, {"BF.EXISTS filter a", ":1"}, {"TYPE document", "+ReJSON-RL"}})
			if report := importer.ReportOf(s.Targets); len(report) != 1 || report[0].Count != 1 || !strings.HasSuffix(report[0].Kind, "MBbloomCF") {
				t.Errorf("the report is %v", report)
			}
		})
	}
}
