package command_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// streamWithActiveTimes returns a dump of Redis 7.2 with two groups. The first consumer of each was never active.
func streamWithActiveTimes(consumers uint64) string {
	groups := []byte{2}
	for _, name := range []string{"g", "h"} {
		groups = rdb.AppendLength(append(groups, "\x01"+name+"\x05\x04\x03\x00"...), consumers)
		for i := range consumers {
			groups = fmt.Appendf(groups, "\x06c%05d%s%s\x00", i, millis(90_000), millis(i-1))
		}
	}
	return sealed(11, "\x15", nodes, info7, string(groups))
}

func TestDumpAndExportKeepActiveTimes(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, consumers := range []uint64{0, 1, 3, 2500} {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		for _, key := range []string{"a", "b"} {
			if got := b.Do(t, s, "RESTORE", key, "0", streamWithActiveTimes(consumers)); got != "+OK\r\n" {
				t.Fatal(got)
			}
		}
		want := b.Do(t, s, "XINFO", "STREAM", "a", "FULL")
		_, file := synced(t, b, s, "SYNC")
		backAgain(t, b, file)
		other := b.Session(t, commandtest.BWriteSecret)
		b.Do(t, other, "RESTORE", "dumped", "0", bulkOf(b.Do(t, s, "DUMP", "a")))
		for _, key := range []string{"a", "b", "dumped"} {
			if got := b.Do(t, other, "XINFO", "STREAM", key, "FULL"); got != want {
				t.Errorf("%d consumers, key %s: got %.900q, want %.900q", consumers, key, got, want)
			}
		}
	}
}

func TestRedisReadsStreamsWithActiveTimes(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "RESTORE", "exported", "0", streamWithActiveTimes(3))
	_, file := synced(t, b, s, "SYNC")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "dump.rdb"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	replies, err := compare.Redis(t, "--dir", dir, "--sanitize-dump-payload", "yes")().Do(
		[]string{"RESTORE", "dumped", "0", bulkOf(b.Do(t, s, "DUMP", "exported"))},
		strings.Fields("XINFO CONSUMERS dumped h"), strings.Fields("XINFO CONSUMERS exported h"))
	if err != nil || len(replies[1].List) != 3 || len(replies[2].List) != 3 {
		t.Errorf("got %v, %v", replies, err)
	}
}

// Like Redis, RESTORE ignores bytes after the value that it doesn't understand.
func TestRestoreIgnoresMalformedActiveTimes(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const mark = "atoll-active-times"
	group := "\x01\x01g\x05\x04\x03\x00\x01\x01a" + millis(3000) + "\x00"
	for trailer, want := range map[string]string{
		millis(7) + mark: "7", mark: "3000", millis(7): "3000", "abc" + mark: "3000", millis(7) + millis(8) + mark: "3000",
	} {
		b.Do(t, s, "DEL", "k")
		b.Do(t, s, "RESTORE", "k", "0", sealed(10, "\x13", nodes, info7, group, trailer))
		if got := b.Do(t, s, "XINFO", "STREAM", "k", "FULL"); !strings.Contains(got, "active-time\r\n:"+want+"\r\n") {
			t.Errorf("%q: got %q", trailer, got)
		}
	}
}

// An import sends a large stream in pieces, of which the first has the consumers.
func TestSplitDumpKeepsActiveTimes(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "RESTORE", "whole", "0", streamWithActiveTimes(1))
	dump, err := datatype.OpenDump([]byte(bulkOf(b.Do(t, s, "DUMP", "whole"))))
	if err != nil {
		t.Fatal(err)
	}
	err = dump.Split([]byte("k"), 0, func(form byte, body []byte) error {
		b.Do(t, s, "RESTORE", "k", "0", sealed(10, string([]byte{form}), string(body)))
		return nil
	}, func([][]byte) error { return nil })
	if got := b.Do(t, s, "XINFO", "CONSUMERS", "k", "h"); err != nil || !strings.Contains(got, "inactive\r\n:-1\r\n") {
		t.Errorf("got %q, %v", got, err)
	}
}
