package datatype_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// later is 2096-10-02, in Unix milliseconds.
const later = 4_000_000_000_000

func ms(at int64) string { return string(binary.LittleEndian.AppendUint64(nil, uint64(at))) }

// pack encodes a listpack as an RDB string. It supports strings under 64 bytes, the integers 0 to 127, and large ones such as later.
func pack(parts ...any) string {
	b := make([]byte, 6)
	for _, p := range parts {
		switch p := p.(type) {
		case int:
			if p < 128 {
				b = append(b, byte(p), 1)
			} else {
				b = append(append(append(b, 0xf4), ms(int64(p))...), 9)
			}
		case string:
			b = append(append(append(b, 0x80|byte(len(p))), p...), byte(len(p)+1))
		}
	}
	b = append(b, 0xff)
	binary.LittleEndian.PutUint32(b, uint32(len(b)))
	binary.LittleEndian.PutUint16(b[4:], uint16(len(parts)))
	return string(rdb.AppendLength(nil, uint64(len(b)))) + string(b)
}

// streamBody encodes a stream with the entries 5-1 (a 1) and 5-2 (a 2), both pending in group g. In ofC, "C" stands for consumer c, which
// owns 5-1. In rest, "R" stands for a list with the id 5-2.
func streamBody(ofC, rest, producers string) string {
	node := "\x10" + strings.Repeat("\x00", 7) + "\x05" + strings.Repeat("\x00", 7) + "\x01" + pack(2, 0, 1, "a", 0, 2, 0, 0, 1, 4, 2, 0, 1, 2, 4)
	id := func(seq string) string { return strings.Repeat("\x00", 7) + "\x05" + strings.Repeat("\x00", 7) + seq }
	pending := "\x02" + id("\x01") + ms(7) + "\x01" + id("\x02") + ms(8) + "\x03"
	consumer := "\x01c" + ms(9) + ms(9) + "\x01" + id("\x01")
	return "\x01" + node + "\x02\x05\x02\x05\x01\x00\x00\x02" + "\x01\x01g\x05\x02\x02" + pending + strings.ReplaceAll(ofC, "C", consumer) +
		strings.ReplaceAll(rest, "R", "\x01"+id("\x02")) + producers
}

// newerValues are handmade values in the formats of Redis 7.4 to 8.12 and Valkey 9.0 to 10. They follow those servers' source code and
// other parsers of their files.
var newerValues = []struct {
	name, head, file string // head is the file's header. file is the RDB type, the key and the value.
	want             string
}{
	{"hash of a preview of Redis 7.4", "REDIS0012", "\x16\x01k\x02\x00\x01a\xc0\x01\x81" + big(later) + "\x01b\xc0\x02", "hash a=1@0 b=2@4000000000000"},
	{"small hash of it", "REDIS0012", "\x17\x01k" + pack("b", 2, later, "a", 1, 0), "hash a=1@0 b=2@4000000000000"},
	{"hash of Redis 7.4", "REDIS0012", "\x18\x01k" + ms(later-1) + "\x02\x00\x01a\xc0\x01\x02\x01b\xc0\x02", "hash a=1@0 b=2@4000000000000"},
	{"hash of Valkey 9.0", "VALKEY080", "\x16\x01k\x03\x01a\xc0\x01" + ms(-1) + "\x01b\xc0\x02" + ms(later) + "\x01c\xc0\x03" + ms(1<<62), "hash a=1@0 b=2@4000000000000 c=3@70368744177663"},
	{"stream of Redis 8.6", "REDIS0013", "\x1a\x01k" + streamBody("\x02C\x01d"+ms(1)+ms(1)+"\x01"+strings.Repeat("\x00", 7)+"\x05"+strings.Repeat("\x00", 7)+"\x02", "",
		"\x40\x64\x0a\x01\x02me\x02\x01x\x05\x01\x01y\x05\x02\x02\x00"), "stream 5-1 5-2 g:c=5-1 g:d=5-2"},
	{"stream of Redis 8.8", "REDIS0014", "\x1b\x01k" + streamBody("\x01C", "R", "\x40\x64\x0a\x00\x00\x00"), "stream 5-1 5-2 g:c=5-1 g:released=5-2"},
	{"stream with a consumer named released", "REDIS0014", "\x1b\x01k" + streamBody("\x02\x08released"+ms(1)+ms(1)+"\x00\x06worker"+ms(1)+ms(1)+"\x01"+big(5)+big(1),
		"R", "\x40\x64\x0a\x00\x00\x00"), "stream 5-1 5-2 g:released=5-2 g:worker=5-1"},
	{"stream with nothing released", "REDIS0014", "\x1b\x01k\x00\x00\x05\x02\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00", "stream"},
	{"array", "REDIS0014", "\x1c\x01k\x04\x01\x05\x00\x00\x01a\x01\x01" + ms(5) + "\x02\x02" + ms(5) + "\x40\xff\x03\x01b", "skipped array"},
	{"hash of a template", "REDIS0015\xf2\x05\x02\x01a\x01b", "\x20\x01k\x05\xc0\x01\xc0\x02", "hash a=1@0 b=2@0"},
	{"small hash of a template", "REDIS0015\xf2\x40\x80\x02\x01a\x01b", "\x1e\x01k" + packOf(0xc0, 0x80, 2, 1, 1, 2, 1), "hash a=1@0 b=2@0"},
	{"hash with its template", "REDIS0015", "\x1f\x01k\x01\x02\x01a\x01b\xc0\x01\xc0\x02", "hash a=1@0 b=2@0"},
	{"small hash with its template", "REDIS0015", "\x1d\x01k\x00" + pack("a", "b") + pack(5, 1, "2"), "hash a=1@0 b=2@0"},
	{"roaring bitmap", "REDIS0017", "\x21\x01k\x08\x03abc", "skipped roaring bitmap"},
	{"small set with times", "REDIS0017", "\x22\x01k" + ms(later) + pack("a", 0, "b", later), "error " + datatype.ErrMemberTimes.Error()},
	{"small set whose times are over", "REDIS0017", "\x22\x01k" + ms(1) + pack("a", 0, "b", 1), "set a"},
	{"set with times", "REDIS0017", "\x23\x01k" + ms(later) + "\x02\x00\x01a\x01\x01b", "error " + datatype.ErrMemberTimes.Error()},
	{"set whose times are over", "REDIS0017", "\x23\x01k" + ms(1) + "\x02\x00\x01a\x01\x01b", "set a"},
	{"rate limiter", "REDIS0017", "\x24\x01k\x81" + big(later), "skipped rate limiter"},
	{"path hash", "VALKEY081", "\x17\x01k\x01\x01p\x02\x01a\x01b\x01c\x01d", "skipped path hash"},
	{"set of Valkey 10", "VALKEY082", "\x18\x01k\x02\x01a" + ms(-1) + "\x01b" + ms(1), "set a"},
	{"set with times of Valkey 10", "VALKEY082", "\x18\x01k\x02\x01a" + ms(-1) + "\x01b" + ms(later), "error " + datatype.ErrMemberTimes.Error()},
	{"key with metadata, which isn't evicted", "REDIS0017\xf1\xf3\x02attr\x02\x05\x00rate\x05\x02xy\x04" + ms(1) + "\x00", "\x00\x01k\x01v", "string v"},
	{"JSON document", "REDIS0010", moduleKey("ReJSON-RL", 3) + "\x05\x02{}\x00", "ReJSON-RL {}"},
	{"JSON document of an unknown version", "REDIS0010", moduleKey("ReJSON-RL", 5) + "\x02\x05\x05\x02{}\x00", "skipped module ReJSON-RL in the unknown encoding 5"},
	{"cuckoo filter", "REDIS0010", moduleKey("MBbloomCF", 4) + "\x02\x05\x05\x02{}\x00", "skipped module MBbloomCF"},
	{"key after a module's count of 0 indexes", "REDIS0010\xf7\x81" + big(int64(moduleID("ft_index0", 23))) + "\x02\x01\x02\x00\x00", "\x00\x01k\x01v", "string v"},
}

func big(n int64) string { return string(binary.BigEndian.AppendUint64(nil, uint64(n))) }

// packOf encodes a listpack of three elements, given as raw bytes, as an RDB string.
func packOf(parts ...byte) string {
	b := append([]byte{byte(len(parts) + 7), 0, 0, 0, 3, 0}, parts...)
	return string(byte(len(b)+1)) + string(b) + "\xff"
}

// moduleKey returns the start of a module's value at the key k.
func moduleKey(name string, version uint64) string {
	return "\x07\x01k\x81" + big(int64(moduleID(name, version)))
}

func moduleID(name string, version uint64) (id uint64) {
	for _, c := range name {
		id = id<<6 | uint64(strings.IndexRune("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_", c))
	}
	return id<<10 | version
}

// TestNewerValues reads each of newerValues from an RDB file and stores it, packed and spread, if Atoll supports its type. The next key in
// the file must still be readable.
func TestNewerValues(t *testing.T) {
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 40)} {
		b, clock := newTimedBench(t, limits)
		clock.Store(1_800_000_000_000)
		for _, v := range newerValues {
			r := rdb.NewReader(strings.NewReader(v.head+v.file+"\x00\x04next\x01v\xff"+ms(0)), 1<<20)
			if got := kept(t, b, r); got != v.want {
				t.Errorf("%s: %s, want %s", v.name, got, v.want)
			}
			if next, err := r.Next(); err != nil || string(next.Name) != "next" {
				t.Errorf("%s: %q and %v come behind it", v.name, next.Name, err)
			}
			if _, err := r.Next(); !errors.Is(err, io.EOF) {
				t.Errorf("%s: %v", v.name, err)
			}
		}
	}
}

// kept restores the next record, and returns the stored value as text.
func kept(t *testing.T, b *bench, r *rdb.Reader) (got string) {
	rec, err := r.Next()
	if err != nil {
		return err.Error()
	}
	if rec.Kind == rdb.Skipped {
		return "skipped " + rec.What
	}
	d, err := datatype.OpenValue(rec.Form, rec.Value, r.Flavour)
	if err != nil {
		return "no value: " + err.Error()
	}
	b.write(t, func(s datatype.Space) {
		if err := s.Restore(rec.Name, d, rec.ExpireMS); err != nil {
			got = "error " + err.Error()
			return
		}
		got = strings.Join(content(s, rec.Name), " ")
		s.DeleteKey(rec.Name)
	})
	return got
}

// content returns a key's type and its elements, in order.
func content(s datatype.Space, key []byte) (list []string) {
	row, _ := s.Row(key)
	kind := "string"
	switch row.Type {
	case store.TypeString:
		v, _, _ := s.String(key)
		list = append(list, string(v))
	case store.TypeJSON:
		kind, list = row.Type.Name(), append(list, string(s.JSONText(key, &row)))
	case store.TypeHash:
		kind = "hash"
		h, _ := s.Hash(key)
		h.EachWithExpiry(func(field, value []byte, ms int64) bool {
			list = append(list, fmt.Sprintf("%s=%s@%d", field, value, ms))
			return true
		})
	case store.TypeSet:
		kind = "set"
		set, _ := s.Set(key)
		set.Each(func(member []byte) bool {
			list = append(list, string(member))
			return true
		})
	case store.TypeStream:
		kind = "stream"
		st, _ := s.Stream(key)
		st.Each(datatype.StreamID{}, datatype.MaxStreamID, false, func(id datatype.StreamID, _ datatype.Fields) bool {
			list = append(list, fmt.Sprintf("%d-%d", id.MS, id.Seq))
			return true
		})
		st.EachGroup(func(g *datatype.Group) bool {
			g.EachConsumer(func(c *datatype.Consumer) bool {
				c.EachPending(datatype.StreamID{}, func(id datatype.StreamID) bool {
					list = append(list, fmt.Sprintf("%s:%s=%d-%d", g.Name(), c.Name, id.MS, id.Seq))
					return true
				})
				return true
			})
			return true
		})
	}
	slices.Sort(list)
	return append([]string{kind}, list...)
}

// TestOpenValue checks that an RDB type is interpreted according to the server that wrote it (Redis or Valkey), and that an unsupported
// type is refused immediately.
func TestOpenValue(t *testing.T) {
	for _, test := range []struct {
		form    byte
		flavour rdb.Flavour
		opens   bool
	}{
		{22, rdb.Valkey, true}, {4, rdb.Valkey, true}, {25, rdb.Valkey, false}, {25, rdb.Redis, true}, {7, rdb.Redis, false}, {28, rdb.Redis, false}, {30, rdb.Redis, false},
	} {
		if _, err := datatype.OpenValue(test.form, nil, test.flavour); err == nil != test.opens || !test.opens && !errors.Is(err, datatype.ErrDump) {
			t.Errorf("form %d of %d: %v", test.form, test.flavour, err)
		}
	}
}

// FuzzValue restores arbitrary bytes as any RDB type. The store's counters must stay exact, and a refused value must leave no key.
func FuzzValue(f *testing.F) {
	for _, v := range newerValues {
		r := rdb.NewReader(strings.NewReader(v.head+v.file+"\xff"+ms(0)), 1<<20)
		if rec, err := r.Next(); err != nil {
			f.Fatal(err)
		} else if rec.Kind == rdb.Key {
			f.Add(rec.Form, r.Flavour == rdb.Valkey, slices.Clone(rec.Value))
		}
	}
	b, _ := newTimedBench(f, datatype.LimitsOf(4, 90))
	f.Fuzz(func(t *testing.T, form byte, valkey bool, body []byte) {
		flavour := rdb.Redis
		if valkey {
			flavour = rdb.Valkey
		}
		d, err := datatype.OpenValue(form, body, flavour)
		if err != nil || len(body) > 1<<16 {
			return
		}
		b.write(t, func(s datatype.Space) {
			if err := s.Restore([]byte("k"), d, 0); err != nil && s.Exists([]byte("k")) {
				t.Errorf("%v, and the key is there", err)
			}
		})
		if err := datatypetest.Check(b.store, namespace, 0); err != nil {
			t.Fatal(err)
		}
		b.write(t, func(s datatype.Space) { s.DeleteKey([]byte("k")) })
	})
}
