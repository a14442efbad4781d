package command_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// withRunMemory returns a node on which one batch may use the given number of bytes.
func withRunMemory(t *testing.T, bytes int) *commandtest.Bench {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.RunsBytes = bytes / 3 * 4
	return commandtest.NewOver(t, storetest.OpenWith(t, o))
}

// plainDump is the dump of a list, set or sorted set of n elements.
func plainDump(form byte, n int, element func(i int) string) string {
	b := rdb.AppendLength([]byte{form}, uint64(n))
	for i := range n {
		b = append(b, element(i)...)
	}
	return sealed(10, string(b))
}

// compressedZeros returns n zero bytes as an LZF-compressed RDB string.
func compressedZeros(n int) string {
	packed, _ := rdb.AppendLZF(nil, make([]byte, n), n)
	return string(rdb.AppendLength(rdb.AppendLength([]byte{0xc3}, uint64(len(packed))), uint64(n))) + string(packed)
}

// A dump counts against the batch's memory by what reading it allocates, not by its total uncompressed size.
func TestRestoreMemory(t *testing.T) {
	sizetest.MediumOrLong(t)
	const most = 12 << 20
	b := withRunMemory(t, most)
	s := b.Session(t, commandtest.AWriteSecret)
	const tooLarge = "ERR the write is too large, nothing was written: this node's memory limits one batch of commands to 12582912 bytes\r\n"
	importing(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "+OK"})
	for _, test := range []struct{ name, dump, measure, want string }{
		{"string", sealed(10, "\x00", lengthened(strings.Repeat("x", 3<<20))), "STRLEN", ":3145728"},
		{"compressed string", sealed(10, "\x00", compressedZeros(8<<20)), "STRLEN", ":8388608"},
		{"sorted set", plainDump(5, 20_000, func(i int) string { return lengthened(fmt.Sprint("member:", i)) + millis(0) }), "ZCARD", ":20000"},
		{"list above the run's memory", plainDump(1, 16, func(int) string { return compressedZeros(1 << 20) }), "LLEN", ":16"},
		{"string bomb", sealed(10, "\x00", compressedZeros(most+1)), "", ""},
		{"field and value that fit only one by one", sealed(10, "\x04\x01", compressedZeros(1<<20), compressedZeros(most-1)), "", ""},
		{"element that doesn't fit twice", plainDump(1, 1, func(int) string { return compressedZeros(most/2 + 1) }), "", ""},
	} {
		restored, loaded := "+OK\r\n", ":2\r\n"
		if test.measure == "" {
			restored, loaded = "-"+tooLarge, "-IMPORTAT 1 "+tooLarge
		}
		b.Do(t, s, "DEL", "restored", "loaded")
		if got := b.Do(t, s, "RESTORE", "restored", "0", test.dump); got != restored {
			t.Errorf("%s: RESTORE answers %q", test.name, got)
		}
		value := test.dump[:len(test.dump)-10]
		if got := b.Do(t, s, "IMPORT", "LOAD", "i", "0", "0", "REDIS", "REPLACE", "0", "first", "0", form0("x"), "0", "loaded", "0", value); got != loaded {
			t.Errorf("%s: IMPORT LOAD answers %q", test.name, got)
		}
		if test.measure == "" {
			expect(t, b, s, "EXISTS restored loaded", ":0")
		} else {
			expect(t, b, s, test.measure+" restored", test.want, test.measure+" loaded", test.want)
		}
	}
}

// A dump that is split into commands produces the same value as RESTORE, for every dump encoding.
func TestSplitEqualsRestore(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.NewFrozen(t)
	s := b.Session(t, commandtest.AWriteSecret)
	dumps := slices.Concat(olderDumps(), streamDumps())
	for _, d := range timedDumps {
		dumps = append(dumps, olderDump{d.name, d.dump, true})
	}
	scores := []uint64{0, 1, 0x7ff0 << 48, 0xfff0 << 48, 0x3fb999999999999a, 0x7fefffffffffffff, 0x4340000000000001}
	dumps = append(dumps,
		olderDump{"long string", sealed(10, "\x00", lengthened(strings.Repeat("0123456", 100_000))), true},
		olderDump{"long list", plainDump(1, 10_000, func(i int) string { return lengthened(fmt.Sprintf("%0*d", i%200, i)) }), true},
		olderDump{"long sorted set", plainDump(5, 5000, func(i int) string { return lengthened(fmt.Sprint("00", i)) + millis(scores[i%len(scores)]) }), true},
		olderDump{"stream with a deleted pending entry", sealed(10, "\x13", nodes, info7, "\x01\x01g\x05\x04\x03\x01", rawID(5, 2), millis(1000), "\x07\x01\x01a", millis(3000), "\x01", rawID(5, 2)), true},
	)
	importing(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "+OK"})
	const expiry = 33177117420000
	for _, test := range dumps {
		d, err := datatype.OpenDump([]byte(test.dump))
		if err != nil {
			continue
		}
		b.Do(t, s, "DEL", "whole", "split")
		send := func(words ...string) error {
			if got := b.Do(t, s, words...); got != ":1\r\n" {
				t.Fatalf("%s: %.60q answers %q", test.name, words[6:10], got)
			}
			return nil
		}
		err = d.Split([]byte("split"), expiry, func(form byte, body []byte) error {
			return send("IMPORT", "LOAD", "i", "0", "0", "REDIS", "NEW", "0", "split", "0", string([]byte{form})+string(body))
		}, func(args [][]byte) error {
			words, size := []string{"IMPORT", "APPLY", "i", "0", "0", "STRICT", "0", strconv.Itoa(len(args))}, 0
			for _, a := range args {
				words, size = append(words, string(a)), size+len(a)
			}
			if size > 300<<10 {
				t.Errorf("%s: a command has %d bytes", test.name, size)
			}
			return send(words...)
		})
		if got := b.Do(t, s, "RESTORE", "whole", strconv.Itoa(expiry), test.dump, "ABSTTL"); (got == "+OK\r\n") != (err == nil) {
			t.Errorf("%s: RESTORE answers %q, and Split returns %v", test.name, got, err)
		}
		for _, read := range []string{"DUMP", "PEXPIRETIME"} {
			if whole, split := b.Do(t, s, read, "whole"), b.Do(t, s, read, "split"); whole != split {
				t.Errorf("%s: %s answers %.200q, want %.200q", test.name, read, split, whole)
			}
		}
	}
	if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}

func TestLargeDumps(t *testing.T) {
	for body, want := range map[string]bool{
		lengthened("small"): false, "\xc0\x07": false, compressedZeros(4 << 20): false,
		compressedZeros(4<<20 + 1): true, lengthened(strings.Repeat("x", 4<<20)): true,
	} {
		if d, err := datatype.OpenValue(0, []byte(body), rdb.Redis); err != nil || d.NeedsSplit() != want {
			t.Errorf("a string of %d bytes in its dump: Large is %v, %v", len(body), d.NeedsSplit(), err)
		}
	}
}
