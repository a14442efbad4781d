package scan_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// finishing returns an import with Finish set, into a new node. Its clock advances a minute per call, so only the source's
// write counter can delay the finish.
func finishing(t *testing.T, dial func(context.Context) (*importer.Conn, error)) (*scan.Source, *restorer) {
	to, log, now := newRestorer(t), slog.New(slog.NewTextHandler(t.Output(), nil)), time.Now()
	return &scan.Source{
		Dial: dial, Finish: true, Log: log, Route: func(db int) (int, int, error) { return 0, db, nil },
		Now: func() time.Time { now = now.Add(time.Minute); return now },
		Targets: []*importer.Target{{Config: importer.Config{Name: "scan", Log: log, Dial: func(context.Context) (*importer.Conn, error) {
			return importertest.Dial(t, to.b, commandtest.AWriteSecret, func([]string) bool { return false })
		}}}},
	}, to
}

func hooked(t *testing.T, k *kvrockstest.Instance, command string, before func()) func(context.Context) (*importer.Conn, error) {
	return func(context.Context) (*importer.Conn, error) {
		return importer.NewConn(hookConn{dial(t, k).Conn, command, before}), nil
	}
}

// Kvrocks' INFO has none of Redis' write counters. A write at the end of each of the first passes must still not be lost.
func TestFinishWaitsForKvrocks(t *testing.T) {
	t.Parallel()
	k, passes := kvrockstest.Start(t, kvrockstest.Options{}), 0
	k.DoLines("", "SET k 0")
	s, to := finishing(t, hooked(t, k, "EXISTS", func() {
		if passes++; passes <= 3 {
			k.DoLines("", fmt.Sprint("SET k ", passes))
		}
	}))
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	to.expect([][2]string{{"GET k", "3"}})
}

// Published messages must not delay the finish, although Sentinels publish continuously and each message uses a Kvrocks sequence number.
func TestFinishIgnoresMessages(t *testing.T) {
	k, looks := kvrockstest.Start(t, kvrockstest.Options{}), 0
	ctx, giveUp := context.WithCancel(t.Context())
	s, _ := finishing(t, hooked(t, k, "INFO", func() {
		if k.DoLines("", "PUBLISH __sentinel__:hello text"); looks == 30 {
			giveUp()
		}
		looks++
	}))
	if err := s.Run(ctx); err != nil {
		t.Errorf("the import ends with %v", err)
	}
}

// With redis-databases set, Kvrocks' INFO doesn't show which databases have keys. All of them must still be imported.
func TestKvrocksDatabases(t *testing.T) {
	// Numbered databases need Kvrocks 2.15 or later.
	k := kvrockstest.StartStandIn(t, kvrockstest.Options{Config: map[string]string{"redis-databases": "20"}})
	k.DoLines("", "SET k zero", "SELECT 5", "SET k five")
	s, to := finishing(t, func(ctx context.Context) (*importer.Conn, error) { return k.Dial(ctx, "") })
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	to.expect([][2]string{{"GET k", "zero"}, {"SELECT 5", "+OK"}, {"GET k", "five"}})
}

// A failed first connection and a permanent error are not retried. The import gives up on a source that has gone or doesn't respond.
func TestSourceFails(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	for name, tt := range map[string]struct {
		fault     kvrockstest.Fault // injected at GET
		silent    bool
		reachable int // the number of dials that succeed
		dials     int // the expected number of dials, or 0 for several
		want      string
	}{
		"first connection": {dials: 1, want: "connection refused"},
		"permanent error":  {fault: kvrockstest.Fault{Error: "ERR IO error"}, reachable: 9, dials: 1, want: "IO error"},
		"gone":             {fault: kvrockstest.Fault{Cut: true}, reachable: 1, want: importer.ErrGaveUp.Error()},
		"silent":           {silent: true, reachable: 9, dials: 1, want: importer.ErrGaveUp.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			k := kvrockstest.New(t)
			var conn atomic.Pointer[importer.Conn]
			k.Answer = func(_ string, args []string) kvrockstest.Fault {
				if args[0] != "GET" {
					return kvrockstest.Fault{}
				}
				if tt.silent {
					<-t.Context().Done()
				}
				return tt.fault
			}
			k.Put(kvrockstest.Default, "k", kvrockstest.Text("v"), 0)
			dials := 0
			s, _ := finishing(t, func(context.Context) (*importer.Conn, error) {
				if dials++; dials > tt.reachable {
					return nil, refused
				}
				raw, err := net.Dial("tcp", k.Addr())
				conn.Store(importer.NewConn(hookConn{raw, "TYPE", func() {
					if tt.silent {
						conn.Load().SetIdleTimeout(200 * time.Millisecond)
					}
				}}))
				return conn.Load(), err
			})
			s.Left = func(l scan.Left) error { return errors.New(l.Kind()) } // as without --leave-out
			s.Patience = 300 * time.Millisecond
			if err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), tt.want) || tt.dials != 0 && dials != tt.dials {
				t.Errorf("after %d connections the import ends with %v", dials, err)
			}
		})
	}
}

// If the source rejects FUNCTION LIST, the report says so. If it rejects DUMP, the values are still imported.
func TestHiddenFunctions(t *testing.T) {
	dialRaw := compare.RedisDial(t)
	large := strings.Repeat("x", 3<<20)
	if _, err := compare.NewConn(dialRaw()).Do([]string{"SET", "k", large}, []string{"ACL", "SETUSER", "default", "-dump", "-function"}); err != nil {
		t.Fatal(err)
	}
	s, to := finishing(t, func(context.Context) (*importer.Conn, error) { return importer.NewConn(dialRaw()), nil })
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	to.expect([][2]string{{"GET k", large}})
	if s.Total.Load() != 1 || s.Values.Load() < 1 {
		t.Errorf("the progress is %d of %d", s.Values.Load(), s.Total.Load())
	}
	if report := importer.ReportOf(s.Targets); report.Count(importer.LeftOut) != 1 || !strings.Contains(report[0].Kind, "FUNCTION LIST") {
		t.Errorf("the report is %v", report)
	}
}

// FUNCTION LOAD reaches only one primary of a cluster, so each may have other libraries.
func TestLibrariesOfAllPrimaries(t *testing.T) {
	t.Parallel()
	c := startKvrocksCluster(t)
	for i, libraries := range []map[string]int{{"same": 1, "differs": 2}, {"same": 1, "differs": 3, "second": 4}} {
		for name, result := range libraries {
			c[i].Do("", []string{"FUNCTION", "LOAD", fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() return %d end)", name, result)})
		}
	}
	for i, name := range []string{"v1", "v2"} {
		c[i].Do("", []string{"FUNCTION", "LOAD", fmt.Sprintf("#!lua name=%s\nredis.register_function('both', function() return %d end)", name, 5+i)})
	}
	s, to := c.source(t, func() {})
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	to.expect([][2]string{{"FCALL same 0", ":1"}, {"FCALL differs 0", ":2"}, {"FCALL second 0", ":4"}, {"FCALL both 0", ":5"}})
	if report := importer.ReportOf(s.Targets); report.Count(importer.LeftOut) != 2 || !strings.Contains(fmt.Sprint(report), "differs") ||
		!strings.Contains(fmt.Sprint(report), "v2") {
		t.Errorf("the report is %v", report)
	}
}
