package command_test

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// rawID encodes a stream ID as a dump does in pending entry lists and node keys.
func rawID(ms, seq byte) string {
	return strings.Repeat("\x00", 7) + string([]byte{ms}) + strings.Repeat("\x00", 7) + string([]byte{seq})
}

// packedNumbers encodes small integers as listpack elements.
func packedNumbers(list ...byte) string {
	var b strings.Builder
	for _, n := range list {
		b.WriteString(string([]byte{n, 1}))
	}
	return b.String()
}

// millis encodes a time in milliseconds as a dump does.
func millis(ms uint64) string { return string(binary.LittleEndian.AppendUint64(nil, ms)) }

// The parts of a stream's dump: entries 5-1 and 5-4, a deleted entry between them, and a group in which both are pending.
var (
	nodeHead  = packedNumbers(2, 1, 1) + "\x81f\x02" + packedNumbers(0)
	nodeParts = nodeHead + packedNumbers(2, 0, 1, 7, 4) + packedNumbers(3, 0, 2, 8, 4) + packedNumbers(0, 0, 4, 2) + "\x81f\x02\x01\x01" + "\x81g\x02\x81x\x02" + packedNumbers(8)
	nodes     = "\x01\x10" + rawID(5, 0) + listpack(24, nodeParts)
	info5     = "\x02\x05\x04"
	info7     = info5 + "\x05\x01" + "\x05\x02" + "\x03"
	pending   = "\x02" + rawID(5, 1) + millis(1000) + "\x01" + rawID(5, 4) + millis(2000) + "\x02"
	pendingOf = "\x01" + rawID(5, 4)
	rest      = "\x01" + rawID(5, 1)
)

// streamDumps returns valid stream dumps in the formats of Redis 5 and 7.0, and corrupt ones.
func streamDumps() []olderDump {
	group := func(numbers, times string) string {
		return "\x01\x01g" + numbers + pending + "\x02" + "\x01a" + times + pendingOf + "\x01b" + times + rest
	}
	five, seven := group("\x05\x04", millis(3000)), group("\x05\x04\x03", millis(3000))
	list := []olderDump{
		{"stream of Redis 5", sealed(9, "\x0f", nodes, info5, five), true}, {"stream of Redis 7.0", sealed(10, "\x13", nodes, info7, seven), true},
		{"empty stream", sealed(10, "\x13\x00\x00\x05\x04\x00\x00\x05\x04\x03\x00"), true}, {"empty stream of Redis 5", sealed(9, "\x0f\x00\x00\x00\x00\x01\x01g\x00\x00\x00\x00"), true},
		{"stream with a node without entries", sealed(10, "\x13\x01\x10"+rawID(5, 0)+listpack(5, packedNumbers(0, 0, 1)+"\x81f\x02"+packedNumbers(0)), "\x00\x05\x04\x00\x00\x00\x00\x00\x00"), true},
	}
	for name, dump := range map[string]string{
		"stream with an odd id": sealed(10, "\x13\x01\x03abc"+listpack(24, nodeParts), info7, "\x00"), "stream cut in a node": sealed(10, "\x13", nodes[:40]), "stream cut in its ids": sealed(10, "\x13", nodes, info5),
		"stream with a node twice":               sealed(10, "\x13\x02", nodes[1:], nodes[1:], info7, "\x00"),
		"stream that ends before its last entry": sealed(10, "\x13", nodes, "\x02\x05\x03", info7[3:], "\x00"), "stream with more parts": sealed(10, "\x13", "\x01\x10"+rawID(5, 0)+listpack(25, nodeParts+"\x01\x01"), info7, "\x00"),
		"stream with a wrong number of parts": sealed(10, "\x13\x01\x10"+rawID(5, 0)+listpack(24, nodeParts[:len(nodeParts)-2]+"\x07\x01"), info7, "\x00"),
		"stream with more deleted":            sealed(10, "\x13\x01\x10"+rawID(5, 0)+listpack(24, packedNumbers(2, 2)+nodeParts[4:]), info7, "\x00"),
		"stream whose entry has no fields":    sealed(10, "\x13\x01\x10"+rawID(5, 0)+listpack(10, packedNumbers(1, 0, 1)+"\x81f\x02"+packedNumbers(0, 0, 0, 1, 0, 4)), "\x01\x05\x01\x05\x01\x00\x00\x01\x00"),
		"stream with a group twice":           sealed(10, "\x13", nodes, info7, "\x02", seven[1:], seven[1:]), "stream with a consumer twice": sealed(10, "\x13", nodes, info7, strings.Replace(seven, "\x01b", "\x01a", 1)),
		"stream with pending of nobody": sealed(10, "\x13", nodes, info7, strings.Replace(seven, rest, "\x00", 1)), "stream with pending of two": sealed(10, "\x13", nodes, info7, strings.Replace(seven, rest, pendingOf, 1)),
		"stream with pending unknown to its group": sealed(10, "\x13", nodes, info7, strings.Replace(seven, rest, "\x01"+rawID(5, 2), 1)), "stream with an entry pending twice": sealed(10, "\x13", nodes, info7, strings.Replace(seven, rawID(5, 4), rawID(5, 1), 1)),
	} {
		list = append(list, olderDump{name, dump, false})
	}
	return list
}

// If a stream's stored length differs from the number of entries in its nodes, the entries win. Redis loads such files too.
func TestRestoreStreamWithWrongLength(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for _, dump := range []string{sealed(9, "\x0f", nodes, "\x04", info5[1:], "\x00"), sealed(10, "\x13", nodes, "\x03", info7[1:], "\x00")} {
		if got := b.Do(t, s, "RESTORE", "k", "0", dump, "REPLACE"); got != "+OK\r\n" {
			t.Fatalf("%q answers %q", dump, got)
		}
		expect(t, b, s, "XLEN k", ":2", "XRANGE k - +", "*2")
	}
}

// TestRestoreStreamOf72: Redis 7.2 adds each consumer's active time, which is -1 if it never got an entry. DUMP writes the format of Redis
// 7.0.
func TestRestoreStreamOf72(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	groups := "\x01\x01g\x05\x04\x03" + pending + "\x02" + "\x01a" + millis(3000) + millis(2500) + "\x02" + rawID(5, 1) + rawID(5, 4) + "\x01b" + millis(3000) + millis(1<<64-1) + "\x00"
	expect(t, b, s, "PING", "+PONG")
	if got := b.Do(t, s, "RESTORE", "k", "0", sealed(11, "\x15", nodes, info7, groups)); got != "+OK\r\n" {
		t.Fatal(got)
	}
	full := b.Do(t, s, "XINFO", "STREAM", "k", "FULL")
	for _, want := range []string{"$1\r\na\r\n$9\r\nseen-time\r\n:3000\r\n$11\r\nactive-time\r\n:2500\r\n", "$1\r\nb\r\n$9\r\nseen-time\r\n:3000\r\n$11\r\nactive-time\r\n:-1\r\n"} {
		if !strings.Contains(full, want) {
			t.Errorf("%q lacks %q", full, want)
		}
	}
	if dump := bulkOf(b.Do(t, s, "DUMP", "k")); dump[0] != 19 {
		t.Errorf("it is dumped in form %d", dump[0])
	}
}

// TestRestoreStreamTooLarge: a stream node stores its field names once, but every entry's row repeats them, so a small dump can be too
// large to write.
func TestRestoreStreamTooLarge(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	expect(t, b, s, "SET k here", "+OK")
	const entries, name = 100, 8 << 20
	var parts strings.Builder
	parts.WriteString(packedNumbers(entries, 0, 1) + "\xf0\x00\x00\x80\x00" + strings.Repeat("f", name) + "\x04\x80\x80\x85" + packedNumbers(0))
	for i := range byte(entries) {
		parts.WriteString(packedNumbers(2, 0, i+1, 7, 4))
	}
	blob := string(binary.LittleEndian.AppendUint32(nil, uint32(len(parts.String())+7))) + "\xff\xff" + parts.String() + "\xff"
	dump := sealed(10, "\x13\x01\x10"+rawID(5, 0), lengthened(blob), "\x40\x64\x05\x40\x64\x05\x01\x00\x00\x40\x64\x00")
	if got := b.Do(t, s, "RESTORE", "k", "0", dump, "REPLACE"); !strings.HasPrefix(got, "-ERR the write is too large") {
		t.Fatalf("%d bytes answer %.100q", len(dump), got)
	}
	expect(t, b, s, "GET k", "$4\r\nhere")
}

// TestRestoreStreamOfDeletedEntries: a deleted entry takes a few bytes of a dump however long its field names are, and must be as cheap to
// skip. Copying the names of these entries would move 4 TB.
func TestRestoreStreamOfDeletedEntries(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const entries, name = 500_000, 8 << 20
	parts := packedNumbers(0) + "\xf2\x20\xa1\x07\x04" + packedNumbers(1) + "\xf0\x00\x00\x80\x00" + strings.Repeat("f", name) + "\x04\x80\x80\x85" + packedNumbers(0) +
		strings.Repeat(packedNumbers(3, 0, 1, 7, 4), entries)
	blob := string(binary.LittleEndian.AppendUint32(nil, uint32(len(parts)+7))) + "\xff\xff" + parts + "\xff"
	if got := b.Do(t, s, "RESTORE", "k", "0", sealed(10, "\x13\x01\x10"+rawID(5, 0), lengthened(blob), "\x00\x05\x01\x00\x00\x05\x01\x01\x00")); got != "+OK\r\n" {
		t.Fatalf("%.100q", got)
	}
	expect(t, b, s, "XLEN k", ":0")
}
