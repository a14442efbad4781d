package scan_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// FLUSHDB causes no keyspace event, and is visible only in INFO. Whichever INFO call sees it first, the flushed keys must be
// deleted from the target.
func TestFlushBeforeEachLook(t *testing.T) {
	t.Parallel()
	dialRaw := compare.RedisDial(t, "--notify-keyspace-events", "EA")
	client, log := compare.NewConn(dialRaw()), slog.New(slog.NewTextHandler(t.Output(), nil))
	do := func(words ...string) {
		if _, err := client.Do(words); err != nil {
			t.Fatal(err)
		}
	}
	for at := 1; ; at++ {
		do("SET", "k", "v")
		node, looks, now := commandtest.New(t), 0, time.Now()
		before := func() {
			if looks++; looks == at {
				do("FLUSHDB")
			}
		}
		s := &scan.Source{
			Dial: func(context.Context) (*importer.Conn, error) {
				return importer.NewConn(hookConn{dialRaw(), "INFO", before}), nil
			},
			Targets: []*importer.Target{{Config: importer.Config{Name: "scan", Log: log, Dial: func(context.Context) (*importer.Conn, error) {
				return importertest.Dial(t, node, commandtest.AWriteSecret, func([]string) bool { return false })
			}}}},
			Route: func(db int) (int, int, error) { return 0, db, nil }, Finish: true, Log: log,
			Now: func() time.Time { now = now.Add(time.Minute); return now }, // The source always appears idle for long enough.
		}
		if err := s.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		got := node.Do(t, node.Session(t, commandtest.AWriteSecret), "EXISTS", "k")
		if looks < at {
			if looks == 0 || got != ":1\r\n" {
				t.Errorf("after %d looks and no flush, EXISTS answers %q", looks, got)
			}
			return
		}
		if got != ":0\r\n" {
			t.Errorf("a key that was flushed before look %d of %d is in the target", at, looks)
		}
	}
}
