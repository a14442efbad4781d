package datatype_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cespare/xxhash/v2"
)

// crowdedMembers returns members whose hash codes begin with the same 10 bits, and of which several pairs have equal codes.
func crowdedMembers(t *testing.T) (members []string) {
	seen := map[uint64]string{}
	for i, pairs := 0, 0; pairs < 4; i++ {
		member := fmt.Sprint(i)
		code := xxhash.Sum64String(member) >> 32
		if other, found := seen[code]; found {
			members = append(members, max(member, other), min(member, other))
			pairs++
		} else if code>>22 == 0 {
			members = append(members, member)
		}
		seen[code] = member
	}
	if len(members) < 130 {
		t.Fatalf("only %d members", len(members))
	}
	return members
}

// A large packed set lists its members in the order of a spread one, also if they share a bucket or a hash code.
func TestLargePackedSetHasTheOrderOfRows(t *testing.T) {
	members := crowdedMembers(t)
	var orders [][]string
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 1)} {
		b := &bench{store: storetest.Open(t), limits: limits}
		b.write(t, func(s datatype.Space) {
			set, _ := s.Set([]byte("k"))
			for _, member := range members {
				set.Add([]byte(member))
			}
			set.Save()
			set, _ = s.Set([]byte("k"))
			if set.IsMultiRow() == (limits == datatype.DefaultLimits) {
				t.Fatalf("the set is spread: %v", set.IsMultiRow())
			}
			var order []string
			var last []byte
			for range set.Len() {
				set.EachAfter(last, func(member []byte) bool {
					last = slices.Clone(member)
					return false
				})
				if !set.Has(last) {
					t.Fatalf("the set lists %q, and lacks it", last)
				}
				order = append(order, string(last))
			}
			orders = append(orders, order)
		})
	}
	if !slices.Equal(orders[0], orders[1]) {
		t.Errorf("packed: %q\nspread: %q", orders[0], orders[1])
	}
}

// One command may replace a field many times. The old values neither stay in the hash nor make it spread.
func TestRepeatedFieldInBulkEdit(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
	b.write(t, func(s datatype.Space) {
		h, _ := s.Hash([]byte("k"))
		for i := range 2000 {
			h.Set(fmt.Append(nil, i%200), []byte(strings.Repeat("v", i%101)))
		}
		h.Save()
		h, _ = s.Hash([]byte("k"))
		var got, want []string
		h.Each(func(field, value []byte) bool {
			got = append(got, fmt.Sprintf("%s has %d bytes", field, len(value)))
			return true
		})
		for i := range 200 {
			want = append(want, fmt.Sprintf("%d has %d bytes", i, (1800+i)%101))
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) || h.IsMultiRow() {
			t.Errorf("spread: %v; fields: %q", h.IsMultiRow(), got)
		}
	})
}
