package command_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// TestDataVersion: every command that changes the export of a namespace changes its data version.
func TestDataVersion(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	field := regexp.MustCompile(`namespace_data_version:\d+`)
	state := func() (version, content string) {
		_, file := exectest.Synced(t, b, s, "SYNC")
		_, content, _ = strings.Cut(file[:len(file)-8], "ctime") // The time and the checksum vary.
		return field.FindString(b.Do(t, s, "INFO", "namespace")), content[11:]
	}
	run := func(words ...string) {
		version, content := state()
		b.Do(t, s, words...)
		if newVersion, newContent := state(); newContent != content && newVersion == version {
			t.Fatalf("%q has changed the data, but not %q", words, version)
		}
	}
	samples := map[string][]string{
		"H": {"HSET k f 1 n 1 long " + strings.Repeat("x", 10_000)}, "Z": {"ZADD k 1 a 2 b"}, "L": {"RPUSH k a b"}, "R": {"RPUSH k a b"}, "S": {"SADD k a b"},
		"X": {"XADD k 1-1 f v", "XGROUP CREATE k g 0", "XREADGROUP GROUP g c STREAMS k >"}, "J": {"JSON.SET k $ [1]"}, "T": {"TS.ADD k 0 1"},
	}
	for _, line := range sizetest.Sample(t, 40, slices.Concat(lookupLines, slices.Sorted(maps.Keys(newerLookupLines)))) {
		for _, sample := range [][]string{{"SET k 12 EX 9999"}, samples[line[:1]]} {
			b.Do(t, s, "DEL", "k", "new", "m")
			for _, setup := range sample {
				b.Do(t, s, strings.Fields(setup)...)
			}
			run(strings.Fields(strings.ReplaceAll(line+" ", " K ", " k "))...)
		}
	}
	run("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)")
	for line := range strings.SplitSeq("FUNCTION FLUSH,FT.CREATE i SCHEMA t TAG,FT.ALTER i SCHEMA ADD u TAG,FT.ALIASADD a i,FT.ALIASDEL a,FT.DROPINDEX i,FLUSHDB,UNFLUSH,FLUSHALL", ",") {
		run(strings.Fields(line)...)
	}
}

func TestLinkEndsWithFirstWrite(t *testing.T) {
	for _, tt := range []struct {
		handshake       string
		closed, refused bool
	}{
		{"REPLCONF listening-port 1,PSYNC ? -1", true, true},
		{"REPLCONF listening-port 1,SYNC", true, true},
		{"PSYNC ? -1", true, true},
		{"SYNC", true, false},
		{"SYNC,DBSIZE", false, false},
		{"REPLCONF rdb-only 1,SYNC", false, false},
		{"REPLCONF rdb-only 1,PSYNC ? -1", false, false},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			b := commandtest.New(t)
			writer := b.Session(t, commandtest.AWriteSecret)
			var closed atomic.Bool
			connections := 0
			connect := func(handshake string) (s *command.Session, refused bool) {
				connections++
				s = b.Registry.Open(command.Peer{Remote: fmt.Sprint("192.0.2.1:", connections)}, 0, time.Now(), func() { closed.Store(true) })
				t.Cleanup(func() { b.Registry.Remove(s) })
				b.Do(t, s, "AUTH", commandtest.AReadSecret)
				for line := range strings.SplitSeq(handshake, ",") {
					refused = strings.Contains(b.Do(t, s, strings.Fields(line)...), "atoll export")
				}
				return s, refused
			}
			check := func(what string, got, want bool) {
				if got != want {
					t.Errorf("%s: %s is %v", tt.handshake, what, got)
				}
			}
			exectest.Expect(t, b, writer, "SET brief v PX 100", "+OK", "SET k 1", "+OK")
			link, _ := connect(tt.handshake)
			exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), "SET k 1", "+OK")
			time.Sleep(10 * time.Second)
			exectest.Expect(t, b, writer, "DBSIZE", ":1")
			check("closed after an expiry and a neighbour's write", closed.Load(), false)
			check("pinged", strings.Contains(b.Do(t, link, "REPLCONF", "ACK", "0"), "PING"), tt.refused)

			link.SetUnsentBytes(1)
			exectest.Expect(t, b, writer, "SET k 2", "+OK")
			time.Sleep(time.Second)
			check("closed before the end of the file", closed.Load(), false)
			link.SetUnsentBytes(0)
			time.Sleep(time.Second)
			check("closed", closed.Load(), tt.closed)

			_, refused := connect(tt.handshake)
			check("refused", refused, tt.refused)
			_, refused = connect("REPLCONF listening-port 2,PSYNC ? -1")
			check("another replica refused", refused, false)
			time.Sleep(5 * time.Minute)
			_, refused = connect(tt.handshake)
			check("refused later", refused, false)
		})
	}
}
