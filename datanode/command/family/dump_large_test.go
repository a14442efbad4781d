package family_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// plainDump is the dump of a list, set or sorted set of n elements.
func plainDump(form byte, n int, element func(i int) string) string {
	b := rdb.AppendLength([]byte{form}, uint64(n))
	for i := range n {
		b = append(b, element(i)...)
	}
	return exectest.Sealed(10, string(b))
}

// A dump counts against the batch's memory by what reading it allocates, not by its total uncompressed size.
func TestRestoreMemory(t *testing.T) {
	sizetest.MediumOrLong(t)
	const most = 12 << 20
	b := exectest.WithRunMemory(t, most)
	s := b.Session(t, commandtest.AWriteSecret)
	const tooLarge = "ERR the write is too large, nothing was written: this node's memory limits one batch of commands to 12582912 bytes\r\n"
	exectest.ExpectOnNewSession(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "+OK"})
	for _, test := range []struct{ name, dump, measure, want string }{
		{"string", exectest.Sealed(10, "\x00", exectest.Lengthened(strings.Repeat("x", 3<<20))), "STRLEN", ":3145728"},
		{"compressed string", exectest.Sealed(10, "\x00", exectest.CompressedZeros(8<<20)), "STRLEN", ":8388608"},
		{"sorted set", plainDump(5, 20_000, func(i int) string { return exectest.Lengthened(fmt.Sprint("member:", i)) + exectest.Millis(0) }), "ZCARD", ":20000"},
		{"list above the run's memory", plainDump(1, 16, func(int) string { return exectest.CompressedZeros(1 << 20) }), "LLEN", ":16"},
		{"string bomb", exectest.Sealed(10, "\x00", exectest.CompressedZeros(most+1)), "", ""},
		{"field and value that fit only one by one", exectest.Sealed(10, "\x04\x01", exectest.CompressedZeros(1<<20), exectest.CompressedZeros(most-1)), "", ""},
		{"element that doesn't fit twice", plainDump(1, 1, func(int) string { return exectest.CompressedZeros(most/2 + 1) }), "", ""},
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
		if got := b.Do(t, s, "IMPORT", "LOAD", "i", "0", "0", "REDIS", "REPLACE", "0", "first", "0", exectest.RDBString("x"), "0", "loaded", "0", value); got != loaded {
			t.Errorf("%s: IMPORT LOAD answers %q", test.name, got)
		}
		if test.measure == "" {
			exectest.Expect(t, b, s, "EXISTS restored loaded", ":0")
		} else {
			exectest.Expect(t, b, s, test.measure+" restored", test.want, test.measure+" loaded", test.want)
		}
	}
}

// A dump that is split into commands produces the same value as RESTORE, for every dump encoding.
func TestSplitEqualsRestore(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.NewFrozen(t)
	s := b.Session(t, commandtest.AWriteSecret)
	dumps := slices.Concat(exectest.OlderDumps(), exectest.StreamDumps())
	for _, d := range timedDumps {
		dumps = append(dumps, exectest.OlderDump{Name: d.name, Dump: d.dump, Whole: true})
	}
	scores := []uint64{0, 1, 0x7ff0 << 48, 0xfff0 << 48, 0x3fb999999999999a, 0x7fefffffffffffff, 0x4340000000000001}
	dumps = append(dumps,
		exectest.OlderDump{Name: "long string", Dump: exectest.Sealed(10, "\x00", exectest.Lengthened(strings.Repeat("0123456", 100_000))), Whole: true},
		exectest.OlderDump{Name: "long list", Dump: plainDump(1, 10_000, func(i int) string { return exectest.Lengthened(fmt.Sprintf("%0*d", i%200, i)) }), Whole: true},
		exectest.OlderDump{Name: "long sorted set", Dump: plainDump(5, 5000, func(i int) string {
			return exectest.Lengthened(fmt.Sprint("00", i)) + exectest.Millis(scores[i%len(scores)])
		}), Whole: true},
		exectest.OlderDump{Name: "stream with a deleted pending entry", Dump: exectest.Sealed(10, "\x13", exectest.StreamNodes, exectest.StreamInfo7, "\x01\x01g\x05\x04\x03\x01", exectest.RawID(5, 2), exectest.Millis(1000), "\x07\x01\x01a", exectest.Millis(3000), "\x01", exectest.RawID(5, 2)), Whole: true},
	)
	exectest.ExpectOnNewSession(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "+OK"})
	const expiry = 33177117420000
	for _, test := range dumps {
		d, err := datatype.OpenDump([]byte(test.Dump))
		if err != nil {
			continue
		}
		b.Do(t, s, "DEL", "whole", "split")
		send := func(words ...string) error {
			if got := b.Do(t, s, words...); got != ":1\r\n" {
				t.Fatalf("%s: %.60q answers %q", test.Name, words[6:10], got)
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
				t.Errorf("%s: a command has %d bytes", test.Name, size)
			}
			return send(words...)
		})
		if got := b.Do(t, s, "RESTORE", "whole", strconv.Itoa(expiry), test.Dump, "ABSTTL"); (got == "+OK\r\n") != (err == nil) {
			t.Errorf("%s: RESTORE answers %q, and Split returns %v", test.Name, got, err)
		}
		for _, read := range []string{"DUMP", "PEXPIRETIME"} {
			if whole, split := b.Do(t, s, read, "whole"), b.Do(t, s, read, "split"); whole != split {
				t.Errorf("%s: %s answers %.200q, want %.200q", test.Name, read, split, whole)
			}
		}
	}
	if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}

func TestLargeDumps(t *testing.T) {
	for body, want := range map[string]bool{
		exectest.Lengthened("small"): false, "\xc0\x07": false, exectest.CompressedZeros(4 << 20): false,
		exectest.CompressedZeros(4<<20 + 1): true, exectest.Lengthened(strings.Repeat("x", 4<<20)): true,
	} {
		if d, err := datatype.OpenValue(0, []byte(body), rdb.Redis); err != nil || d.NeedsSplit() != want {
			t.Errorf("a string of %d bytes in its dump: Large is %v, %v", len(body), d.NeedsSplit(), err)
		}
	}
}
