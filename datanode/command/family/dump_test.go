package family_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// TestRestoreWithinALimit: a dump counts against the byte limit with its uncompressed size.
func TestRestoreWithinALimit(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET k "+strings.Repeat("x", 20_000), "+OK")
	dump := exectest.BulkOf(b.Do(t, s, "DUMP", "k"))
	if len(dump) > 500 {
		t.Fatalf("the dump has %d bytes", len(dump))
	}
	exectest.Expect(t, b, s, "DEL k", ":1")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(10_000)})
	if got := b.Do(t, s, "RESTORE", "k", "0", dump); !strings.HasPrefix(got, "-LIMIT bytes") {
		t.Errorf("a large one answers %.100q", got)
	}
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(30_000)})
	if got := b.Do(t, s, "RESTORE", "k", "0", dump); got != "+OK\r\n" {
		t.Errorf("one that fits answers %.100q", got)
	}
}

// TestRestoreTooLarge: a value that is too large for one batch is refused before anything is written, however small its dump is.
func TestRestoreTooLarge(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET k here", "+OK", "SET zeros "+strings.Repeat("0", 8<<20), "+OK")
	zeros := exectest.BulkOf(b.Do(t, s, "DUMP", "zeros"))
	one := zeros[1 : len(zeros)-10] // a compressed string of 8 MiB
	dump := exectest.Sealed(10, "\x01\x40\xff", strings.Repeat(one, 255))
	if got := b.Do(t, s, "RESTORE", "k", "0", dump, "REPLACE"); !strings.HasPrefix(got, "-ERR the write is too large") {
		t.Fatalf("%d bytes answer %.100q", len(dump), got)
	}
	exectest.Expect(t, b, s, "GET k", "$4\r\nhere")
}

// TestDamagedDumps flips bits in dumps of all types, truncates some, and recomputes the checksums. A restored value must be consistent, and
// a refused dump must change nothing.
func TestDamagedDumps(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	b.Env.Data.Limits = datatype.LimitsOf(8, 200)
	s := b.Session(t, commandtest.AWriteSecret)
	lines := []string{"HSET timed a b 1 2 c d", "SET string " + strings.Repeat("abc", 30), "RPUSH list a b 1 -5000 " + strings.Repeat("long", 40), "SADD numbers 1 2 70000", "SADD set a b c d e f g h i j", "HSET hash a b 1 2", "ZADD zset 1 a 2.5 b inf c", "XADD stream 5-1 a b 1 2"}
	tries := sizetest.Pick(t, 400, 2000)
	random, restored, refused := rand.New(rand.NewPCG(1, 1)), 0, 0
	for _, line := range lines {
		words := strings.Fields(line)
		b.Do(t, s, words...)
		switch words[1] {
		case "timed":
			exectest.Expect(t, b, s, "HEXPIREAT timed 33177117420 FIELDS 2 a 1", "*2\r\n:1\r\n:1")
		case "stream":
			exectest.Expect(t, b, s, "XADD stream 5-2 a b", "$3\r\n5-2", "XADD stream 5-7 a b 1 3", "$3\r\n5-7", "XDEL stream 5-2", ":1", "XGROUP CREATE stream g 0", "+OK", "XGROUP CREATE stream h 5-1", "+OK")
			b.Do(t, s, "XREADGROUP", "GROUP", "g", "c", "COUNT", "1", "STREAMS", "stream", ">")
			b.Do(t, s, "XREADGROUP", "GROUP", "g", "d", "STREAMS", "stream", ">")
		}
		dump := exectest.BulkOf(b.Do(t, s, "DUMP", words[1]))
		for range tries {
			body := []byte(dump[:len(dump)-10])
			for range 1 + random.IntN(3) {
				body[random.IntN(len(body))] ^= 1 << random.IntN(8)
			}
			if random.IntN(4) == 0 {
				body = body[:random.IntN(len(body))]
			}
			b.Do(t, s, "SET", "k", "here")
			switch got := b.Do(t, s, "RESTORE", "k", "0", exectest.Sealed(10, string(body)), "REPLACE"); {
			case got == "+OK\r\n":
				restored++
				if b.Do(t, s, "EXISTS", "k") == ":0\r\n" && words[1] == "timed" {
					continue // all its fields have expired
				}
				again := exectest.BulkOf(b.Do(t, s, "DUMP", "k"))
				if got := b.Do(t, s, "RESTORE", "k", "0", again, "REPLACE"); got != "+OK\r\n" {
					t.Fatalf("%q is restored, and its dump %q answers %q", body, again, got)
				}
			case strings.HasPrefix(got, "-ERR Bad data format"):
				refused++
				exectest.Expect(t, b, s, "GET k", "$4\r\nhere")
			default:
				t.Fatalf("%q answers %q", body, got)
			}
		}
		if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
			t.Fatal(err)
		}
	}
	if restored < tries/20 || refused < tries/2 {
		t.Errorf("%d dumps were restored and %d refused", restored, refused)
	}
}

// timedDumps are dumps of hashes with field TTLs, in the encodings of Redis 7.4 (rdb.c: HASH_METADATA, HASH_LISTPACK_EX). The expiry times
// are far in the future, except for one at Unix time 1 ms.
var timedDumps = []struct{ name, dump, times string }{
	{"pairs", exectest.Sealed(12, "\x18\x00\x13\xef\xcdK\x02\x00\x00\x03\x01\x01a\xc0\x01\x43\xe9\x01b\xc0\x02\x00\x01c\xc0\x03"), ":2524600800000 :2524600801000 :-1"},
	{"triples", exectest.Sealed(12, "\x19\x01\x00\x00\x00\x00\x00\x00\x00", exectest.Listpack(9,
		"\x81b\x02\x01\x01\x01\x01"+"\x81a\x02\x01\x01\xf4\x00\x13\xef\xcd\x4b\x02\x00\x00\x09"+"\x81c\x02\x82de\x03\x00\x01")), ":2524600800000 :-2 :-1"},
}

// TestRestoreTimedHashes restores timedDumps in the packed and spread layouts. Expired fields are omitted, and invalid times are refused.
func TestRestoreTimedHashes(t *testing.T) {
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 90)} {
		b := commandtest.New(t)
		b.Env.Data.Limits = limits
		s := b.Session(t, commandtest.AWriteSecret)
		for _, d := range timedDumps {
			if got := b.Do(t, s, "RESTORE", d.name, "0", d.dump); got != "+OK\r\n" {
				t.Fatalf("%s answers %q", d.name, got)
			}
			exectest.Expect(t, b, s, "HPEXPIRETIME "+d.name+" FIELDS 3 a b c", "*3\r\n"+strings.ReplaceAll(d.times, " ", "\r\n"))
		}
		for _, d := range []string{
			"\x18\xff\xff\xff\xff\xff\xff\xff\xff\x01\x02\x01a\x01b", "\x18\x00\x00\x00\x00\x00\x00\x00\x00\x01\x81\xff\xff\xff\xff\xff\xff\xff\xff\x01a\x01b", "\x18\x00\x00",
			"\x19\x00\x00\x00\x00\x00\x00\x00\x00" + exectest.Listpack(3, "\x81a\x02\x01\x01\x81x\x02"),
		} {
			if got := b.Do(t, s, "RESTORE", "k", "0", exectest.Sealed(12, d)); got != "-ERR Bad data format\r\n" {
				t.Errorf("%q answers %q", d, got)
			}
		}
		if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
			t.Error(err)
		}
	}
}

// FuzzRestore restores arbitrary bytes with a valid checksum.
func FuzzRestore(f *testing.F) {
	for _, d := range append(exectest.OlderDumps(), exectest.StreamDumps()...) {
		if len(d.Dump) > 10 {
			f.Add([]byte(d.Dump[:len(d.Dump)-10]))
		}
	}
	for _, d := range timedDumps {
		f.Add([]byte(d.dump[:len(d.dump)-10]))
	}
	for _, d := range slices.Concat(jsonDumps(), bloomDumps()) {
		f.Add([]byte(d.value))
	}
	b := commandtest.NewFrozen(f)
	b.Env.Data.Limits = datatype.LimitsOf(4, 90)
	s := b.Session(f, commandtest.AWriteSecret)
	f.Fuzz(func(t *testing.T, body []byte) {
		if len(body) > 1<<16 {
			return
		}
		b.Do(t, s, "DEL", "k", "again")
		if got := b.Do(t, s, "RESTORE", "k", "0", exectest.Sealed(10, string(body))); got != "+OK\r\n" {
			namesLimit := strings.Contains(got, "JSON document") || strings.Contains(got, "Bloom filter")
			if got != "-ERR Bad data format\r\n" && !strings.HasPrefix(got, "-ERR the set has members with expiry") && !namesLimit {
				t.Fatalf("%q answers %q", body, got)
			}
			exectest.Expect(t, b, s, "EXISTS k", ":0")
			return
		}
		if b.Do(t, s, "EXISTS", "k") == ":0\r\n" {
			return // all its fields have expired
		}
		dump := exectest.BulkOf(b.Do(t, s, "DUMP", "k"))
		if got := b.Do(t, s, "RESTORE", "again", "0", dump); got != "+OK\r\n" {
			t.Fatalf("the dump %q of %q answers %q", dump, body, got)
		}
		if got := b.Do(t, s, "DUMP", "again"); exectest.BulkOf(got) != dump {
			t.Fatalf("%q becomes %q", dump, got)
		}
		if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
			t.Fatal(fmt.Errorf("%q: %w", body, err))
		}
	})
}

// TestRestoreExpired: expired hash fields aren't restored, and a hash without other fields creates no key. The reported
// events match Redis 7.4, which removes such fields right after restoring them.
func TestRestoreExpired(t *testing.T) {
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 40)} {
		b := commandtest.New(t)
		b.Env.Data.Limits = limits
		exectest.EnableEvents(t, b, "EAn")
		s, l := b.Session(t, commandtest.AWriteSecret), exectest.ListenToEvents(t, b, commandtest.AReadSecret)
		all := exectest.Sealed(12, "\x18\x05\x00\x00\x00\x00\x00\x00\x00\x02\x01\x01a\xc0\x01\x02\x01b\xc0\x02")
		some := exectest.Sealed(12, "\x18\x05\x00\x00\x00\x00\x00\x00\x00\x02\x01\x01a\xc0\x01\x00\x01b\xc0\x02")
		for _, test := range []struct {
			dump  string
			there int
			told  []string
		}{
			{all, 0, []string{"new k", "restore k", "hexpired k", "del k"}},
			{some, 1, []string{"new k", "restore k", "hexpired k"}},
		} {
			b.Do(t, s, "DEL", "k")
			for _, options := range [][]string{nil, {"REPLACE"}} {
				exectest.EventsOf(l)
				if got := b.Do(t, s, append([]string{"RESTORE", "k", "0", test.dump}, options...)...); got != "+OK\r\n" {
					t.Errorf("answers %q", got)
				}
				if got := exectest.EventsOf(l); !slices.Equal(got, test.told) {
					t.Errorf("%v: told %q, want %q", options, got, test.told)
				}
				exectest.Expect(t, b, s, "HLEN k", ":"+strconv.Itoa(test.there), "EXISTS k", ":"+strconv.Itoa(test.there))
				if test.there == 0 {
					b.Do(t, s, "SET", "k", "v")
				}
			}
		}
	}
}

// TestDumpBytes: the DUMP of a string matches Redis byte for byte, including its compression.
func TestDumpBytes(t *testing.T) {
	redis, atoll := compare.Redis(t)(), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range sizetest.Pick(t, 200, 2000) {
		words := make([]string, 1+rng.IntN(12))
		for i := range words {
			words[i] = "abcdabdcabcacbddabcd"[rng.IntN(8):][:1+rng.IntN(12)]
		}
		var text strings.Builder
		for range 1 + rng.IntN(1<<rng.IntN(11)) {
			text.WriteString(words[rng.IntN(len(words))] + strings.Repeat(" ", rng.IntN(3)*rng.IntN(20)))
		}
		var dumps [2]string
		for i, c := range []compare.Conn{atoll, redis} {
			replies, err := c.Do([]string{"SET", "k", text.String()}, []string{"DUMP", "k"})
			if err != nil {
				t.Fatal(err)
			}
			dumps[i] = replies[1].Text
		}
		if dumps[0] != dumps[1] {
			t.Fatalf("%q is dumped as\n%q, and by Redis as\n%q", text.String(), dumps[0], dumps[1])
		}
	}
}
