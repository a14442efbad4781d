package family_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// If a stream's stored length differs from the number of entries in its nodes, the entries win. Redis loads such files too.
func TestRestoreStreamWithWrongLength(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for _, dump := range []string{exectest.Sealed(9, "\x0f", exectest.StreamNodes, "\x04", exectest.StreamInfo5[1:], "\x00"), exectest.Sealed(10, "\x13", exectest.StreamNodes, "\x03", exectest.StreamInfo7[1:], "\x00")} {
		if got := b.Do(t, s, "RESTORE", "k", "0", dump, "REPLACE"); got != "+OK\r\n" {
			t.Fatalf("%q answers %q", dump, got)
		}
		exectest.Expect(t, b, s, "XLEN k", ":2", "XRANGE k - +", "*2")
	}
}

// TestRestoreStreamOf72: Redis 7.2 adds each consumer's active time, which is -1 if it never got an entry. DUMP writes the format of Redis
// 7.0.
func TestRestoreStreamOf72(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	groups := "\x01\x01g\x05\x04\x03" + exectest.StreamPending + "\x02" + "\x01a" + exectest.Millis(3000) + exectest.Millis(2500) + "\x02" + exectest.RawID(5, 1) + exectest.RawID(5, 4) + "\x01b" + exectest.Millis(3000) + exectest.Millis(1<<64-1) + "\x00"
	exectest.Expect(t, b, s, "PING", "+PONG")
	if got := b.Do(t, s, "RESTORE", "k", "0", exectest.Sealed(11, "\x15", exectest.StreamNodes, exectest.StreamInfo7, groups)); got != "+OK\r\n" {
		t.Fatal(got)
	}
	full := b.Do(t, s, "XINFO", "STREAM", "k", "FULL")
	for _, want := range []string{"$1\r\na\r\n$9\r\nseen-time\r\n:3000\r\n$11\r\nactive-time\r\n:2500\r\n", "$1\r\nb\r\n$9\r\nseen-time\r\n:3000\r\n$11\r\nactive-time\r\n:-1\r\n"} {
		if !strings.Contains(full, want) {
			t.Errorf("%q lacks %q", full, want)
		}
	}
	if dump := exectest.BulkOf(b.Do(t, s, "DUMP", "k")); dump[0] != 19 {
		t.Errorf("it is dumped in form %d", dump[0])
	}
}

// TestRestoreStreamTooLarge: a stream node stores its field names once, but every entry's row repeats them, so a small dump can be too
// large to write.
func TestRestoreStreamTooLarge(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET k here", "+OK")
	const entries, name = 100, 8 << 20
	var parts strings.Builder
	parts.WriteString(exectest.PackedNumbers(entries, 0, 1) + "\xf0\x00\x00\x80\x00" + strings.Repeat("f", name) + "\x04\x80\x80\x85" + exectest.PackedNumbers(0))
	for i := range byte(entries) {
		parts.WriteString(exectest.PackedNumbers(2, 0, i+1, 7, 4))
	}
	blob := string(binary.LittleEndian.AppendUint32(nil, uint32(len(parts.String())+7))) + "\xff\xff" + parts.String() + "\xff"
	dump := exectest.Sealed(10, "\x13\x01\x10"+exectest.RawID(5, 0), exectest.Lengthened(blob), "\x40\x64\x05\x40\x64\x05\x01\x00\x00\x40\x64\x00")
	if got := b.Do(t, s, "RESTORE", "k", "0", dump, "REPLACE"); !strings.HasPrefix(got, "-ERR the write is too large") {
		t.Fatalf("%d bytes answer %.100q", len(dump), got)
	}
	exectest.Expect(t, b, s, "GET k", "$4\r\nhere")
}

// TestRestoreStreamOfDeletedEntries: a deleted entry takes a few bytes of a dump however long its field names are, and must be as cheap to
// skip. Copying the names of these entries would move 4 TB.
func TestRestoreStreamOfDeletedEntries(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const entries, name = 500_000, 8 << 20
	parts := exectest.PackedNumbers(0) + "\xf2\x20\xa1\x07\x04" + exectest.PackedNumbers(1) + "\xf0\x00\x00\x80\x00" + strings.Repeat("f", name) + "\x04\x80\x80\x85" + exectest.PackedNumbers(0) +
		strings.Repeat(exectest.PackedNumbers(3, 0, 1, 7, 4), entries)
	blob := string(binary.LittleEndian.AppendUint32(nil, uint32(len(parts)+7))) + "\xff\xff" + parts + "\xff"
	if got := b.Do(t, s, "RESTORE", "k", "0", exectest.Sealed(10, "\x13\x01\x10"+exectest.RawID(5, 0), exectest.Lengthened(blob), "\x00\x05\x01\x00\x00\x05\x01\x01\x00")); got != "+OK\r\n" {
		t.Fatalf("%.100q", got)
	}
	exectest.Expect(t, b, s, "XLEN k", ":0")
}

// streamWithActiveTimes returns a dump of Redis 7.2 with two groups. The first consumer of each was never active.
func streamWithActiveTimes(consumers uint64) string {
	groups := []byte{2}
	for _, name := range []string{"g", "h"} {
		groups = rdb.AppendLength(append(groups, "\x01"+name+"\x05\x04\x03\x00"...), consumers)
		for i := range consumers {
			groups = fmt.Appendf(groups, "\x06c%05d%s%s\x00", i, exectest.Millis(90_000), exectest.Millis(i-1))
		}
	}
	return exectest.Sealed(11, "\x15", exectest.StreamNodes, exectest.StreamInfo7, string(groups))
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
		_, file := exectest.Synced(t, b, s, "SYNC")
		exectest.BackAgain(t, b, file)
		other := b.Session(t, commandtest.BWriteSecret)
		b.Do(t, other, "RESTORE", "dumped", "0", exectest.BulkOf(b.Do(t, s, "DUMP", "a")))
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
	_, file := exectest.Synced(t, b, s, "SYNC")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "dump.rdb"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	replies, err := compare.Redis(t, "--dir", dir, "--sanitize-dump-payload", "yes")().Do(
		[]string{"RESTORE", "dumped", "0", exectest.BulkOf(b.Do(t, s, "DUMP", "exported"))},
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
	group := "\x01\x01g\x05\x04\x03\x00\x01\x01a" + exectest.Millis(3000) + "\x00"
	for trailer, want := range map[string]string{
		exectest.Millis(7) + mark: "7", mark: "3000", exectest.Millis(7): "3000", "abc" + mark: "3000", exectest.Millis(7) + exectest.Millis(8) + mark: "3000",
	} {
		b.Do(t, s, "DEL", "k")
		b.Do(t, s, "RESTORE", "k", "0", exectest.Sealed(10, "\x13", exectest.StreamNodes, exectest.StreamInfo7, group, trailer))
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
	dump, err := datatype.OpenDump([]byte(exectest.BulkOf(b.Do(t, s, "DUMP", "whole"))))
	if err != nil {
		t.Fatal(err)
	}
	err = dump.Split([]byte("k"), 0, func(form byte, body []byte) error {
		b.Do(t, s, "RESTORE", "k", "0", exectest.Sealed(10, string([]byte{form}), string(body)))
		return nil
	}, func([][]byte) error { return nil })
	if got := b.Do(t, s, "XINFO", "CONSUMERS", "k", "h"); err != nil || !strings.Contains(got, "inactive\r\n:-1\r\n") {
		t.Errorf("got %q, %v", got, err)
	}
}
