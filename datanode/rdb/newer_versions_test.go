package rdb

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

const noSum = "\xff\x00\x00\x00\x00\x00\x00\x00\x00"

// records returns one line for each record of an RDB file, followed by the final error unless that is io.EOF.
func records(r *Reader) (list []string) {
	for {
		rec, err := r.Next()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				list = append(list, err.Error())
			}
			return list
		}
		switch rec.Kind {
		case Key:
			list = append(list, fmt.Sprintf("%d %s: %d %q", rec.DB, rec.Name, rec.Form, rec.Value))
		case Skipped:
			list = append(list, fmt.Sprintf("%d %s: no %s", rec.DB, rec.Name, rec.What))
		case Command:
			list = append(list, fmt.Sprintf("%d %q", rec.DB, rec.Args))
		default:
			list = append(list, fmt.Sprintf("%d %s=%s", rec.Kind, rec.Name, rec.Value))
		}
	}
}

func TestNewerFiles(t *testing.T) {
	const bound = 200
	for _, test := range []struct{ name, file, want string }{
		{"commands between keys", "VALKEY081\xfe\x02\x00\x01a\x01v\xf2*3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\n\r\n\r\n\x00\x01b\x01v" + noSum, `2 a: 0 "\x01v" | 2 ["SET" "a" "\r\n"] | 2 b: 0 "\x01v"`},
		{"a damaged command", "VALKEY081\xf2*1\r\n$3\r\nSETTT" + noSum, `not a complete, valid RDB file: at byte 23: an argument of a command isn't followed by CRLF`},
		{"a command of another kind", "VALKEY081\xf2PING\r\n" + noSum, `not a complete, valid RDB file: at byte 16: a command has "PING" where * and a number were expected`},
		{"slots on their way", "VALKEY080\xf3\x03job\x02\x01\x05\x07\x07\x00\x01a\x01v" + noSum, `0 : no import that hadn't ended, of the keys in slots 1-5 7-7 | 0 a: 0 "\x01v"`},
		{"an early function", "REDIS0010\xf6\x01n\x03lua\x01\x01d\x04code\x00\x01a\x01v" + noSum, "2 n=#!lua name=n\ncode | " + `0 a: 0 "\x01v"`},
		{"an unknown form", "REDIS0017\x25\x03key\x01v" + noSum, `not a complete, valid RDB file: at byte 14: the key "key" has a value of the unknown type 37, which can't be skipped`},
		{"an opcode of the other", "VALKEY080\xf1\x00\x01a\x01v" + noSum, `not a complete, valid RDB file: at byte 10: opcode 241 is unknown`},
		{"no such template", "REDIS0015\xf2\x01\x01\x01a\x20\x03key\x02\x01v" + noSum, `not a complete, valid RDB file: at byte 20: the key "key" refers to hash template 2, which doesn't exist`},
		{"large templates", "REDIS0015" + strings.Repeat("\xf2\x01\x01\x01a", 3) + noSum, `a part of the file is too large: at byte 19: the templates of hashes take more than 200 bytes`},
		{"a newer version", "REDIS0018" + noSum, `this RDB version is not supported: REDIS0018; the newest supported versions are REDIS0017 and VALKEY082`},
		{"a large string", "REDIS0010\x00\x03key\x41\x00" + strings.Repeat("x", 256) + "\x00\x01a\x01v" + noSum, `0 key: no value above 200 bytes | 0 a: 0 "\x01v"`},
		{"a large list", "REDIS0010\x01\x03key\x14" + strings.Repeat("\x14"+strings.Repeat("x", 20), 20) + "\x00\x01a\x01v" + noSum, `0 key: no value above 200 bytes | 0 a: 0 "\x01v"`},
		{"a large announcement", "REDIS0010\x00\x03key\x81\x7f\xff\xff\xff\xff\xff\xff\xff" + noSum, `not a complete, valid RDB file: it ends after 32 bytes`},
	} {
		if got := strings.Join(records(NewReader(strings.NewReader(test.file), bound)), " | "); got != test.want {
			t.Errorf("%s:\n%s\nwant\n%s", test.name, got, test.want)
		}
	}
}

func TestDumpFlavour(t *testing.T) {
	var got []string
	for _, version := range []int{6, 12, 17, 18, 79, 80, 82, 83} {
		f, known := DumpFlavour(version)
		got = append(got, fmt.Sprint(f, known))
	}
	if want := []string{"0 true", "0 true", "0 true", "0 false", "0 false", "1 true", "1 true", "1 false"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
