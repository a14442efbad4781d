package scan_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
	"github.com/atolldb/atoll/datanode/importer/internal/seriesinfo"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
)

// DUMP lacks the rules, so the scan adds them and computes their open buckets. The source is a second node.
func TestSeriesKeepTheirRules(t *testing.T) {
	source := newRestorer(t)
	source.expect([][2]string{
		{"TS.CREATE k", "+OK"}, {"TS.CREATE twa", "+OK"}, {"TS.CREATERULE k twa AGGREGATION twa 10", "+OK"}, {"TS.MADD k 5 0 k 15 10", ":5 :15"},
		{"TS.CREATE short RETENTION 5", "+OK"}, {"TS.CREATE avg", "+OK"}, {"TS.CREATERULE short avg AGGREGATION avg 10", "+OK"}, {"TS.ADD short 6 1", ":6"},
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
	t.Parallel()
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

// seriesSource is a second node, or a redis-server with modules.
type seriesSource struct {
	t    *testing.T
	dial func(context.Context) (*importer.Conn, error)
}

func newSeriesSource(t *testing.T, redis bool) seriesSource {
	if redis {
		dial := compare.RedisDial(t)
		return seriesSource{t, func(context.Context) (*importer.Conn, error) { return importer.NewConn(dial()), nil }}
	}
	return newRestorer(t).asSource(t)
}

func (r *restorer) asSource(t *testing.T) seriesSource {
	return seriesSource{t, func(context.Context) (*importer.Conn, error) {
		return importertest.Dial(t, r.b, commandtest.AWriteSecret, func([]string) bool { return false })
	}}
}

func (s seriesSource) connect() *importer.Conn {
	c, err := s.dial(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// do runs commands that are separated by semicolons, and returns the last reply.
func (s seriesSource) do(lines string) (reply any) {
	c := s.connect()
	defer c.Close()
	for line := range strings.SplitSeq(lines, ";") {
		var err error
		if reply, err = c.Do(s.t.Context(), strings.Fields(line)...); importer.UnknownCommand(err) {
			s.t.Skip("redis-server lacks the modules of Redis 8")
		} else if err != nil {
			s.t.Fatal(line, ": ", err)
		}
	}
	return reply
}

// An open bucket closes with the same value as at the source, or its series is reported as incomplete.
func TestOpenBucketsAreExactOrReported(t *testing.T) {
	scenarios := map[string]string{
		"ordinary": "RULE;TS.MADD $ 5 1 $ 101 -9 $ 102 70 $ 150 0.1",
		"constant": "RULE;TS.MADD $ 101 0.1 $ 102 0.1 $ 150 0.1",
		"nan":      "RULE;TS.MADD $ 5 1 $ 101 2 $ 102 nan",
		"unused":   "TS.MADD $ 101 -9 $ 102 70;RULE",
		"young":    "TS.MADD $ 101 -9 $ 102 70;RULE;TS.MADD $ 150 3 $ 151 5",
		"expired":  "TS.ALTER $ RETENTION 10;RULE;TS.MADD $ 101 -9 $ 102 70 $ 150 3 $ 151 5",
	}
	for _, redis := range []bool{false, true} {
		t.Run(fmt.Sprint("redis=", redis), func(t *testing.T) {
			source, want, got := newSeriesSource(t, redis), map[string]bool{}, map[string]bool{}
			for name, scenario := range scenarios {
				for f := aggregate.Min; f.Valid(); f++ {
					key := name + "-" + f.String()
					lines := "TS.CREATE $;TS.CREATE $:to;" + strings.Replace(scenario, "RULE", "TS.CREATERULE $ $:to AGGREGATION "+f.String()+" 100", 1)
					source.do(strings.ReplaceAll(lines, "$", key))
					want[key] = (name == "young" || name == "expired") && slices.Contains(strings.Fields("avg twa range std.p std.s var.p var.s"), strings.ToLower(f.String()))
				}
			}
			s, to := finishing(t, source.dial)
			s.Left = func(l scan.Left) error { got[l.Key] = got[l.Key] || l.As == ""; return nil }
			if err := s.Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			for key := range want {
				closing := strings.ReplaceAll("TS.MADD $ 155 4 $ 200 1;TS.RANGE $:to - +", "$", key)
				a, _ := seriesinfo.AppendSamples(nil, source.do(closing))
				b, _ := seriesinfo.AppendSamples(nil, to.asSource(t).do(closing))
				if got[key] != want[key] || !got[key] && !slices.Equal(a, b) {
					t.Errorf("%s: reported is %t, and the buckets are %v, want %v", key, got[key], b, a)
				}
			}
		})
	}
}

// A write between the reads of a series and of its open bucket is no reason for a note.
func TestWriteBeforeOpenBucketIsRead(t *testing.T) {
	for _, write := range []string{"TS.ADD k 13 9", "TS.ADD k 11 9 ON_DUPLICATE LAST", "TS.ADD k 20 9"} {
		source := newSeriesSource(t, false)
		source.do("TS.CREATE k;TS.CREATE avg;TS.CREATERULE k avg AGGREGATION avg 10;TS.MADD k 1 1 k 11 2 k 12 3")
		r := scan.Reader{Target: newRestorer(t), Modules: true, Series: true, Now: time.Now, Left: func(l scan.Left) error { return errors.New(l.Kind()) }}
		r.Conn = importer.NewConn(hookConn{source.connect().Conn, "LATEST", func() { source.do(write) }})
		if err := r.CopyKeys(t.Context(), []string{"k"}); err != nil {
			t.Errorf("%s: %v", write, err)
		}
	}
}

// The survey names a series whose open bucket can lose samples, although none has expired yet.
func TestSurveyPredictsExpiredBuckets(t *testing.T) {
	for retention, want := range map[string]bool{"0": false, "8": true, "9": false} {
		source, got := newSeriesSource(t, false), false
		source.do("TS.CREATE k RETENTION " + retention + ";TS.CREATE avg;TS.CREATERULE k avg AGGREGATION avg 10;TS.ADD k 11 1")
		r := scan.Reader{Conn: source.connect(), Series: true, Now: time.Now, Left: func(l scan.Left) error { got = got || l.As == ""; return nil }}
		if err := r.FindUnsupportedKeys(t.Context(), &scan.Cursor{}); err != nil || got != want {
			t.Errorf("with a retention of %s, reported is %t (%v)", retention, got, err)
		}
	}
}

// olderConn imitates an older server: TS.INFO has an odd chunk size and no duplicate policy, and MODULE LIST has no arguments.
type olderConn struct{ net.Conn }

func (c olderConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	return copy(p, strings.NewReplacer("chunkSize\r\n:4096", "chunkSize\r\n:3", "+block\r", "$-1\r", "\nargs\r", "\nnone\r").Replace(string(p[:n]))), err
}

func TestInexactOptionsAreReported(t *testing.T) {
	source := newSeriesSource(t, false)
	source.do("TS.CREATE k")
	var got []scan.Left
	r := scan.Reader{Conn: importer.NewConn(olderConn{source.connect().Conn}), Series: true, Now: time.Now, Left: func(l scan.Left) error { got = append(got, l); return nil }}
	want := []scan.Left{{Key: "k", Type: seriesinfo.OddChunkSize, As: seriesinfo.RoundedChunkSize}, {Key: "k", Type: seriesinfo.UnknownPolicy, Estimated: true}}
	if err := r.FindUnsupportedKeys(t.Context(), &scan.Cursor{}); err != nil || !slices.Equal(got, want) {
		t.Errorf("the notes are %v (%v)", got, err)
	}
}
