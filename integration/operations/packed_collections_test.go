package operations

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestPackedMembers changes, between restarts, how many members a collection may have while it is packed into one row.
// Existing collections stay readable. Those above the limit report the encoding of a spread value, and a write spreads them.
func TestPackedMembers(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		types := []struct {
			key, setting, count string
			all                 []any
			spread              string
		}{
			{"h", "hash-max-listpack-entries", "HLEN", []any{"HVALS", "h"}, "hashtable"},
			{"l", "list-max-listpack-size", "LLEN", []any{"LRANGE", "l", 0, -1}, "quicklist"},
			{"s", "set-max-listpack-entries", "SCARD", []any{"SMEMBERS", "s"}, "hashtable"},
			{"z", "zset-max-listpack-entries", "ZCARD", []any{"ZRANGE", "z", 0, -1}, "skiplist"},
		}
		do := func(args ...any) any {
			t.Helper()
			got, err := s.Do(t.Context(), "", args...)
			if err != nil {
				t.Fatalf("%v: %v", args, err)
			}
			return got
		}
		members := 0
		add := func(n int) {
			for range n {
				member := fmt.Sprintf("m%03d", members)
				members++
				do("HSET", "h", "of "+member, member)
				do("RPUSH", "l", member)
				do("SADD", "s", member)
				do("ZADD", "z", members, member)
			}
		}
		check := func(when string, most [4]int, spread bool) {
			t.Helper()
			for i, of := range types {
				if got := fmt.Sprint(do("CONFIG", "GET", of.setting)); got != fmt.Sprintf("map[%s:%d]", of.setting, most[i]) {
					t.Errorf("%s: CONFIG GET answered %s", when, got)
				}
				want := "listpack"
				if spread {
					want = of.spread
				}
				if got := do("OBJECT", "ENCODING", of.key); got != want {
					t.Errorf("%s: %s is a %v, want %s", when, of.key, got, want)
				}
				if got := do(of.count, of.key); got != int64(members) {
					t.Errorf("%s: %s has %v members, want %d", when, of.key, got, members)
				}
				var found []string
				for _, m := range do(of.all...).([]any) {
					found = append(found, fmt.Sprint(m))
				}
				slices.Sort(found)
				for k := range members {
					if want := "m" + fmt.Sprintf("%03d", k); k >= len(found) || found[k] != want {
						t.Fatalf("%s: %s has %v, not %s", when, of.key, found, want)
					}
				}
			}
		}
		again := func(most ...int) {
			s.Stop()
			s.Args = nil
			for i, of := range []string{"hash", "list", "set", "zset"} {
				s.Args = append(s.Args, "--packed-"+of+"-size", "8KiB")
				if len(most) > 0 {
					s.Args = append(s.Args, "--packed-"+of+"-members", strconv.Itoa(most[i]))
				}
			}
			s.Restart()
		}
		usual, fewer, more := [4]int{128, 128, 128, 128}, [4]int{3, 4, 5, 6}, [4]int{200, 201, 202, 203}

		// With only a few members, one more would count as a bulk edit, which leaves the value packed.
		add(100)
		check("at first", usual, false)
		again(fewer[:]...)
		check("with fewer", fewer, true)
		add(1)
		check("with fewer, and one more member", fewer, true)
		again()
		add(1)
		check("as at first", usual, true)
		do("DEL", "h", "l", "s", "z")
		members = 0
		again(more[:]...)
		add(200)
		check("with more", more, false)
		again()
		check("with fewer than there are", usual, true)
		add(1)
		check("with fewer than there are, and one more member", usual, true)
	})
}
