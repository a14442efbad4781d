package command_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

var callTimes = regexp.MustCompile(`usec=\d+,usec_per_call=[\d.]+,`)

// TestCommandStatsAsRedis runs the same commands on Atoll and redis-server, as a tenant and as an admin, and compares calls, rejected_calls
// and failed_calls.
func TestCommandStatsAsRedis(t *testing.T) {
	dial := compare.Redis(t)
	for _, secret := range []string{commandtest.AWriteSecret, commandtest.AdminSecret} {
		b := commandtest.New(t)
		ours, theirs := &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, secret)}, dial()
		stats := func(s compare.Conn) []string {
			t.Helper()
			v, err := s.Do([]string{"INFO", "commandstats"})
			if err != nil {
				t.Fatal(err)
			}
			lines := strings.Fields(callTimes.ReplaceAllString(v[0].Text, ""))
			slices.Sort(lines)
			return lines
		}
		for line := range strings.SplitSeq(`CONFIG RESETSTAT
SET k v
SET k
SET k v NOSUCH
GET k
GET k
HGET k f
LPUSH k a
INCR k
NOSUCH
OBJECT ENCODING k
OBJECT NOSUCH
CONFIG
ECHO x
EXEC
MULTI
INCR k
GET k
INCR k
EXEC
MULTI
GET
GET k
EXEC
WATCH k
SET k 1
MULTI
INCR k
EXEC
BLPOP k 0
BLPOP list x
MULTI
BLPOP k 1
EXEC
SUBSCRIBE c
UNSUBSCRIBE c
XGROUP CREATE k g 0`, "\n") {
			for _, s := range []compare.Conn{ours, theirs} {
				if _, err := s.Do(strings.Fields(line)); err != nil {
					t.Fatalf("%s: %v", line, err)
				}
			}
		}
		got, want := stats(ours), stats(theirs)
		if !slices.Equal(got, want) {
			t.Errorf("%s sees\n%s\nRedis has\n%s", secret, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}

// Each executed flush is counted once for the audit log, with the caller's token and address.
func TestFlushesAreCounted(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	s.Peer.Remote = "192.0.2.7:4000"
	exectest.Expect(t, b, s, "SET k v", "+OK", "FLUSHALL", "+OK", "FLUSHDB ASYNC", "+OK", "FLUSHALL nonsense", "-ERR", "SWAPDB 0 1", "+OK",
		"MULTI", "+OK", "FLUSHALL", "+QUEUED", "SET k v", "+QUEUED", "EXEC", "*2", "MULTI", "+OK", "FLUSHALL", "+QUEUED", "DISCARD", "+OK")
	reader := b.Session(t, commandtest.AReadSecret)
	exectest.Expect(t, b, reader, "FLUSHALL", "-NOPERM")
	select {
	case <-b.Executor.Flushed():
	default:
		t.Error("nobody is told")
	}
	list := b.Executor.TakeFlushes()
	if len(list) != 1 || list[0].NamespaceId != commandtest.AID || list[0].Count != 3 || list[0].TokenId != "t-a-rw" ||
		list[0].Source != "192.0.2.7:4000" || list[0].SinceMs == 0 {
		t.Fatalf("%v", list)
	}
	if again := b.Executor.TakeFlushes(); len(again) != 0 {
		t.Errorf("told twice: %v", again)
	}
	exectest.Expect(t, b, s, "FLUSHDB", "+OK")
	if list = b.Executor.TakeFlushes(); len(list) != 1 || list[0].Count != 1 {
		t.Errorf("after it was told: %v", list)
	}
}
