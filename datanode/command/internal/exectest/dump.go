package exectest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
)

// RDBString encodes a short string as an RDB value of type 0.
func RDBString(s string) string { return "\x00" + string(rune(len(s))) + s }

// Sealed joins the parts of a dump, and appends the RDB version and the checksum.
func Sealed(version byte, parts ...string) string {
	body := strings.Join(parts, "") + string([]byte{version, 0})
	return body + string(datatype.AppendDumpSum(nil, []byte(body)))
}

// Lengthened prefixes s with its RDB length.
func Lengthened(s string) string {
	return string([]byte{0x80, byte(len(s) >> 24), byte(len(s) >> 16), byte(len(s) >> 8), byte(len(s))}) + s
}

// ziplist builds a ziplist, the packed encoding before Redis 7. Each entry is given without its prevlen field.
func ziplist(entries ...string) string {
	var body strings.Builder
	last, before := 10, 0
	for _, e := range entries {
		last = 10 + body.Len()
		size := string([]byte{byte(before)})
		if before >= 254 {
			size = string([]byte{254, byte(before), byte(before >> 8), 0, 0})
		}
		body.WriteString(size + e)
		before = len(size) + len(e)
	}
	total := 11 + body.Len()
	return string([]byte{byte(total), byte(total >> 8), 0, 0, byte(last), byte(last >> 8), 0, 0, byte(len(entries)), 0}) + body.String() + "\xff"
}

// Listpack wraps n encoded elements in a Redis 7 listpack.
func Listpack(n byte, parts string) string {
	return Lengthened(string([]byte{byte(len(parts) + 7), 0, 0, 0, n, 0}) + parts + "\xff")
}

// OlderDump is a payload for RESTORE. Whole is false if it is corrupt.
type OlderDump struct {
	Name, Dump string
	Whole      bool
}

func OlderDumps() []OlderDump {
	long := strings.Repeat("long ", 100)
	entries := []string{"\x01a", "\x02bb", "\xf1", "\xfd", "\xfe\x80", "\xc0\x00\x80", "\xf0\x00\x00\x80", "\xd0\x00\x00\x00\x80", "\xe0\xff\xff\xff\xff\xff\xff\xff\x7f", "\x41\xf4" + long, "\x80\x00\x00\x01\xf4" + long, "\x00"}
	scored := []string{"\x01a", "\xf2", "\x01b", "\x031.5", "\x01c", "\x03inf"}
	zipmap := "\x02\x01a\x02\x00xy\x02bb\x01\x02z\x00\x00\xff"
	list := []OlderDump{
		{"number", Sealed(6, "\x00\xc0\x85"), true}, {"short number", Sealed(6, "\x00\xc1\x39\x30"), true}, {"long number", Sealed(6, "\x00\xc2\x15\xcd\x5b\x07"), true},
		{"compressed", Sealed(6, "\x00\xc3\x05\x14\x00a\xe0\x0a\x00"), true},
		{"plain list", Sealed(2, "\x01\x02\x01a\xc0\x05"), true}, {"set", Sealed(2, "\x02\x02\x01a\xc0\x05"), true}, {"hash", Sealed(2, "\x04\x01\x01a\xc0\x05"), true},
		{"old sorted set", Sealed(2, "\x03\x03\x01a\x031.5\x01b\xfe\x01c\xff"), true}, {"sorted set", Sealed(8, "\x05\x01\x01a\x00\x00\x00\x00\x00\x00\xf8\x3f"), true},
		{"zipmap", Sealed(2, "\x09", Lengthened(zipmap)), true}, {"ziplist", Sealed(6, "\x0a", Lengthened(ziplist(entries...))), true},
		{"intset", Sealed(6, "\x0b", Lengthened("\x02\x00\x00\x00\x03\x00\x00\x00\xff\xff\x01\x00\x05\x00")), true}, {"wide intset", Sealed(6, "\x0b", Lengthened("\x08\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80")), true},
		{"ziplist of scores", Sealed(6, "\x0c", Lengthened(ziplist(scored...))), true}, {"ziplist of fields", Sealed(6, "\x0d", Lengthened(ziplist(entries[:4]...))), true},
		{"quicklist", Sealed(7, "\x0e\x02", Lengthened(ziplist(entries...)), Lengthened(ziplist("\x01z"))), true}, {"quicklist with an empty node", Sealed(7, "\x0e\x02", Lengthened(ziplist()), Lengthened(ziplist("\x01z"))), true},
		{"nodes", Sealed(10, "\x12\x02\x01\x03abc\x02", Lengthened("\x0a\x00\x00\x00\x01\x00\x81x\x02\xff")), true}, {"bytes behind", Sealed(10, "\x00\x01abcdef"), true},
	}
	for name, dump := range map[string]string{
		"nothing": Sealed(10), "a version to come": Sealed(18, "\x00\x01a"), "empty list": Sealed(10, "\x01\x00"), "empty node": Sealed(7, "\x0e\x01", Lengthened(ziplist())), "no nodes": Sealed(7, "\x0e\x00"),
		"twice in a set": Sealed(10, "\x02\x02\x01a\x01a"), "twice in a hash": Sealed(10, "\x04\x02\x01a\x01b\x01a\x01c"), "twice in a sorted set": Sealed(10, "\x05\x02\x01a\x00\x00\x00\x00\x00\x00\xf8\x3f\x01a\x00\x00\x00\x00\x00\x00\xf8\x3f"),
		"no number": Sealed(10, "\x05\x01\x01a\x00\x00\x00\x00\x00\x00\xf8\x7f"), "old no number": Sealed(3, "\x03\x01\x01a\xfd"), "cut string": Sealed(10, "\x00\x05abc"), "cut list": Sealed(10, "\x01\x03\x01a"),
		"unknown form": Sealed(10, "\x2a\x01a"), "a module's": Sealed(10, "\x07\x01a"), "unknown special": Sealed(10, "\x00\xc7"), "many": Sealed(10, "\x02\x81\xff\xff\xff\xff\xff\xff\xff\xff\x01a"),
		"unknown container": Sealed(10, "\x12\x01\x03\x01a"), "cut listpack": Sealed(10, "\x12\x01\x02", Lengthened("\x0b\x00\x00\x00\x01\x00\x81x\x02\xff")), "copy from nowhere": Sealed(6, "\x00\xc3\x05\x14\x00a\xe0\x0a\x01"),
		"odd intset": Sealed(6, "\x0b", Lengthened("\x03\x00\x00\x00\x01\x00\x00\x00\x01\x02\x03")), "cut intset": Sealed(6, "\x0b", Lengthened("\x02\x00\x00\x00\x03\x00\x00\x00\xff\xff")), "short": "abc", "wrong sum": Sealed(10, "\x00\x01a")[:12] + "x",
		"odd ziplist of fields": Sealed(6, "\x0d", Lengthened(ziplist("\x01a"))), "odd zipmap": Sealed(2, "\x09", Lengthened("\x02\x01a\xff")),
	} {
		list = append(list, OlderDump{name, dump, false})
	}
	slices.SortFunc(list, func(a, b OlderDump) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// CompressedZeros returns n zero bytes as an LZF-compressed RDB string.
func CompressedZeros(n int) string {
	packed, _ := rdb.AppendLZF(nil, make([]byte, n), n)
	return string(rdb.AppendLength(rdb.AppendLength([]byte{0xc3}, uint64(len(packed))), uint64(n))) + string(packed)
}

// RawID encodes a stream ID as a dump does in pending entry lists and node keys.
func RawID(ms, seq byte) string {
	return strings.Repeat("\x00", 7) + string([]byte{ms}) + strings.Repeat("\x00", 7) + string([]byte{seq})
}

// PackedNumbers encodes small integers as listpack elements.
func PackedNumbers(list ...byte) string {
	var b strings.Builder
	for _, n := range list {
		b.WriteString(string([]byte{n, 1}))
	}
	return b.String()
}

// Millis encodes a time in milliseconds as a dump does.
func Millis(ms uint64) string { return string(binary.LittleEndian.AppendUint64(nil, ms)) }

// The parts of a stream's dump: entries 5-1 and 5-4, a deleted entry between them, and a group in which both are pending.
var (
	nodeHead      = PackedNumbers(2, 1, 1) + "\x81f\x02" + PackedNumbers(0)
	nodeParts     = nodeHead + PackedNumbers(2, 0, 1, 7, 4) + PackedNumbers(3, 0, 2, 8, 4) + PackedNumbers(0, 0, 4, 2) + "\x81f\x02\x01\x01" + "\x81g\x02\x81x\x02" + PackedNumbers(8)
	StreamNodes   = "\x01\x10" + RawID(5, 0) + Listpack(24, nodeParts)
	StreamInfo5   = "\x02\x05\x04"
	StreamInfo7   = StreamInfo5 + "\x05\x01" + "\x05\x02" + "\x03"
	StreamPending = "\x02" + RawID(5, 1) + Millis(1000) + "\x01" + RawID(5, 4) + Millis(2000) + "\x02"
	pendingOf     = "\x01" + RawID(5, 4)
	rest          = "\x01" + RawID(5, 1)
)

// StreamDumps returns valid stream dumps in the formats of Redis 5 and 7.0, and corrupt ones.
func StreamDumps() []OlderDump {
	group := func(numbers, times string) string {
		return "\x01\x01g" + numbers + StreamPending + "\x02" + "\x01a" + times + pendingOf + "\x01b" + times + rest
	}
	five, seven := group("\x05\x04", Millis(3000)), group("\x05\x04\x03", Millis(3000))
	list := []OlderDump{
		{"stream of Redis 5", Sealed(9, "\x0f", StreamNodes, StreamInfo5, five), true}, {"stream of Redis 7.0", Sealed(10, "\x13", StreamNodes, StreamInfo7, seven), true},
		{"empty stream", Sealed(10, "\x13\x00\x00\x05\x04\x00\x00\x05\x04\x03\x00"), true}, {"empty stream of Redis 5", Sealed(9, "\x0f\x00\x00\x00\x00\x01\x01g\x00\x00\x00\x00"), true},
		{"stream with a node without entries", Sealed(10, "\x13\x01\x10"+RawID(5, 0)+Listpack(5, PackedNumbers(0, 0, 1)+"\x81f\x02"+PackedNumbers(0)), "\x00\x05\x04\x00\x00\x00\x00\x00\x00"), true},
	}
	for name, dump := range map[string]string{
		"stream with an odd id": Sealed(10, "\x13\x01\x03abc"+Listpack(24, nodeParts), StreamInfo7, "\x00"), "stream cut in a node": Sealed(10, "\x13", StreamNodes[:40]), "stream cut in its ids": Sealed(10, "\x13", StreamNodes, StreamInfo5),
		"stream with a node twice":               Sealed(10, "\x13\x02", StreamNodes[1:], StreamNodes[1:], StreamInfo7, "\x00"),
		"stream that ends before its last entry": Sealed(10, "\x13", StreamNodes, "\x02\x05\x03", StreamInfo7[3:], "\x00"), "stream with more parts": Sealed(10, "\x13", "\x01\x10"+RawID(5, 0)+Listpack(25, nodeParts+"\x01\x01"), StreamInfo7, "\x00"),
		"stream with a wrong number of parts": Sealed(10, "\x13\x01\x10"+RawID(5, 0)+Listpack(24, nodeParts[:len(nodeParts)-2]+"\x07\x01"), StreamInfo7, "\x00"),
		"stream with more deleted":            Sealed(10, "\x13\x01\x10"+RawID(5, 0)+Listpack(24, PackedNumbers(2, 2)+nodeParts[4:]), StreamInfo7, "\x00"),
		"stream whose entry has no fields":    Sealed(10, "\x13\x01\x10"+RawID(5, 0)+Listpack(10, PackedNumbers(1, 0, 1)+"\x81f\x02"+PackedNumbers(0, 0, 0, 1, 0, 4)), "\x01\x05\x01\x05\x01\x00\x00\x01\x00"),
		"stream with a group twice":           Sealed(10, "\x13", StreamNodes, StreamInfo7, "\x02", seven[1:], seven[1:]), "stream with a consumer twice": Sealed(10, "\x13", StreamNodes, StreamInfo7, strings.Replace(seven, "\x01b", "\x01a", 1)),
		"stream with pending of nobody": Sealed(10, "\x13", StreamNodes, StreamInfo7, strings.Replace(seven, rest, "\x00", 1)), "stream with pending of two": Sealed(10, "\x13", StreamNodes, StreamInfo7, strings.Replace(seven, rest, pendingOf, 1)),
		"stream with pending unknown to its group": Sealed(10, "\x13", StreamNodes, StreamInfo7, strings.Replace(seven, rest, "\x01"+RawID(5, 2), 1)), "stream with an entry pending twice": Sealed(10, "\x13", StreamNodes, StreamInfo7, strings.Replace(seven, RawID(5, 4), RawID(5, 1), 1)),
	} {
		list = append(list, OlderDump{name, dump, false})
	}
	return list
}

// Synced sends SYNC or PSYNC. It returns the text before the RDB file's length or EOF marker, and the file.
func Synced(t *testing.T, b *commandtest.Bench, s *command.Session, words ...string) (before, file string) {
	t.Helper()
	reply := b.Do(t, s, words...)
	before, rest, ok := strings.Cut(reply, "$")
	head, rest, _ := strings.Cut(rest, "\r\n")
	if mark, marked := strings.CutPrefix(head, "EOF:"); marked {
		file, marked = strings.CutSuffix(rest, mark)
		ok = ok && marked && len(mark) == 40
	} else {
		n, err := strconv.Atoi(head)
		file, ok = rest, ok && err == nil && n == len(rest)
	}
	if !ok {
		t.Fatalf("%v answers %.200q", words, reply)
	}
	return before, file
}

// BackAgain restores every key of an RDB file into another namespace, and checks that this namespace exports the same records.
func BackAgain(t *testing.T, b *commandtest.Bench, file string) {
	s := b.Session(t, commandtest.BWriteSecret)
	b.Do(t, s, "FLUSHALL")
	records := func(file string) (list []string) {
		r := rdb.NewReader(strings.NewReader(file), 1<<30)
		for {
			rec, err := r.Next()
			if errors.Is(err, io.EOF) {
				return list
			}
			if err != nil {
				t.Fatal(err)
			}
			if rec.Kind == rdb.Key {
				list = append(list, fmt.Sprintf("%d %s %d %d %s", rec.DB, rec.Name, rec.ExpireMS, rec.Form, rec.Value))
			}
		}
	}
	r := rdb.NewReader(strings.NewReader(file), 1<<30)
	for {
		rec, err := r.Next()
		if err != nil {
			break
		}
		if rec.Kind != rdb.Key {
			continue
		}
		dump := append(append([]byte{rec.Form}, rec.Value...), rdb.Version, 0)
		dump = datatype.AppendDumpSum(dump, dump)
		b.Do(t, s, "SELECT", strconv.Itoa(rec.DB))
		if got := b.Do(t, s, "RESTORE", string(rec.Name), strconv.FormatInt(rec.ExpireMS, 10), string(dump), "ABSTTL"); got != "+OK\r\n" {
			t.Errorf("%s answers %q", rec.Name, got)
		}
	}
	_, again := Synced(t, b, s, "SYNC")
	if got, want := records(again), records(file); !slices.Equal(got, want) {
		t.Errorf("%d keys came back of %d, or differ", len(got), len(want))
	}
}
