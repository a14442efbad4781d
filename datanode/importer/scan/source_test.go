package scan_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// writes are the commands that the source's clients send. %[1]d is a key's number, and %[2]d is a random number.
var writes = []string{
	"SET s%[1]d %[2]d", "SET s%[1]d %[2]d", "SET s%[1]d %[2]d PX 100", "SET s%[1]d %[2]d EX 1000", "DEL s%[1]d l%[1]d h%[1]d z%[1]d x%[1]d", "RPUSH l%[1]d %[2]d", "LPOP l%[1]d", "HSET h%[1]d f %[2]d",
	"ZADD z%[1]d %[2]d m%[2]d", "XADD x%[1]d * n %[2]d", "XGROUP CREATE x%[1]d g 0 MKSTREAM", "XREADGROUP GROUP g c COUNT 1 STREAMS x%[1]d >", "RENAME s%[1]d s%[2]d",
}

// looks are read commands that cover everything that writes can change.
var looks = []string{"GET s%d", "LRANGE l%d 0 -1", "HGET h%d f", "ZRANGE z%d 0 -1 WITHSCORES", "XRANGE x%d - +", "XPENDING x%d g", "EXISTS s%[1]d l%[1]d h%[1]d z%[1]d x%[1]d"}

const keysOfTest = 60

// The import copies from a redis-server that has replication disabled, while clients write to it, with and without keyspace events.
func TestScanWhileWritten(t *testing.T) {
	sizetest.MediumOrLong(t)
	for name, tt := range map[string]struct {
		events string
		cut    bool // the subscriber's connection is lost
		flush  bool
	}{
		"events": {"EA", false, false}, "events by key": {"KA", false, false}, "lost events": {"EA", true, false}, "flushed": {"EA", false, true}, "no events": {"", false, true},
	} {
		t.Run(name, func(t *testing.T) {
			dialRaw := compare.RedisDial(t, "--rename-command", "PSYNC", "", "--rename-command", "SYNC", "", "--notify-keyspace-events", tt.events)
			client := compare.NewConn(dialRaw())
			do := func(db int, line string) compare.Value {
				values, err := client.Do([]string{"SELECT", fmt.Sprint(db)}, strings.Fields(line))
				if err != nil {
					t.Fatal(err)
				}
				return values[1]
			}
			write := func() {
				do(3*rand.IntN(2), fmt.Sprintf(writes[rand.IntN(len(writes))], rand.IntN(keysOfTest), rand.IntN(keysOfTest)))
			}
			for range 20 * keysOfTest {
				write()
			}
			if _, err := client.Do([]string{"FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('seven', function() return 7 end)"}); err != nil {
				t.Fatal(err)
			}
			node, log := commandtest.New(t), slog.New(slog.NewTextHandler(t.Output(), nil))
			target := &importer.Target{Config: importer.Config{Name: "scan", Log: log, Dial: func(context.Context) (*importer.Conn, error) {
				return importertest.Dial(t, node, commandtest.AWriteSecret, func([]string) bool { return false })
			}}}
			// The import's clock is frozen until the writer has finished, so that a stalled writer isn't mistaken for an idle source.
			var ended atomic.Pointer[time.Time]
			began := time.Now()
			now := func() time.Time {
				if at := ended.Load(); at != nil {
					return began.Add(time.Since(*at))
				}
				return began
			}
			s := &scan.Source{
				Dial:    func(context.Context) (*importer.Conn, error) { return importer.NewConn(dialRaw()), nil },
				Targets: []*importer.Target{target}, Route: func(db int) (int, int, error) { return 0, db, nil }, Finish: true, Log: log, Now: now,
			}
			var writer sync.WaitGroup
			writer.Go(func() {
				for i := range 15 * keysOfTest {
					if write(); i == 7*keysOfTest && tt.cut {
						do(0, "CLIENT KILL TYPE pubsub")
					}
					if i == 8*keysOfTest && tt.flush {
						do(3, "FLUSHDB")
					}
				}
				ended.Store(new(time.Now()))
			})
			if err := s.Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			if ended.Load() == nil {
				t.Error("the import has ended while the source was written to")
			}
			writer.Wait()
			session, err := importertest.Dial(t, node, commandtest.AWriteSecret, func([]string) bool { return false })
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = session.Close() }()
			ours := compare.NewConn(session.Conn)
			if values, err := ours.Do([]string{"FCALL", "seven", "0"}); err != nil || values[0].Text != "7" {
				t.Errorf("a function answers %v, %v", values, err)
			}
			wrong := 0
			for db := 0; db < 4; db += 3 {
				for i := range keysOfTest {
					for _, look := range looks {
						line := fmt.Sprintf(look, i)
						values, err := ours.Do([]string{"SELECT", fmt.Sprint(db)}, strings.Fields(line))
						if err != nil {
							t.Fatal(err)
						}
						if got, want := fmt.Sprint(values[1]), fmt.Sprint(do(db, line)); got != want && wrong < 5 {
							wrong++
							t.Errorf("%s in %d: %.300s, want %.300s", line, db, got, want)
						}
					}
				}
			}
		})
	}
}

// A database that can't be routed to a target fails the import, instead of being skipped silently.
func TestDatabaseWithoutPlace(t *testing.T) {
	dialRaw := compare.RedisDial(t, "--databases", "20")
	if _, err := compare.NewConn(dialRaw()).Do([]string{"SELECT", "17"}, []string{"SET", "k", "v"}); err != nil {
		t.Fatal(err)
	}
	node, log, without := commandtest.New(t), slog.New(slog.NewTextHandler(t.Output(), nil)), errors.New("it has no place")
	s := &scan.Source{
		Dial: func(context.Context) (*importer.Conn, error) { return importer.NewConn(dialRaw()), nil },
		Targets: []*importer.Target{{Config: importer.Config{Name: "scan", Log: log, Dial: func(context.Context) (*importer.Conn, error) {
			return importertest.Dial(t, node, commandtest.AWriteSecret, func([]string) bool { return false })
		}}}},
		Route: func(int) (int, int, error) { return 0, 0, without }, Finish: true, Log: log, Now: time.Now,
	}
	if err := s.Run(t.Context()); !errors.Is(err, without) {
		t.Errorf("the import ends with %v", err)
	}
}
