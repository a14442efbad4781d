package family_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/cespare/xxhash/v2"
)

// fillCollection adds n members to the key k, in descending order, for the scan command that reads them.
func fillCollection(t *testing.T, c compare.Conn, scan string, n int, member func(i int) string) {
	words := []string{map[string]string{"HSCAN": "HSET", "SSCAN": "SADD", "ZSCAN": "ZADD"}[scan], "k"}
	for i := n - 1; i >= 0; i-- {
		switch scan {
		case "HSCAN":
			words = append(words, member(i), "v")
		case "SSCAN":
			words = append(words, member(i))
		default:
			words = append(words, strconv.Itoa(i), member(i))
		}
	}
	exectest.Ask(t, c, words...)
}

func padded(width int) func(int) string {
	return func(i int) string { return fmt.Sprintf("m%0*d", width-1, i) }
}

func bulkTexts(v compare.Value) (texts []string) {
	for _, item := range v.List {
		texts = append(texts, item.Text)
	}
	return texts
}

// A scan returns a collection in one call if Redis would keep it as a listpack or an intset.
func TestScanOfSmallCollections(t *testing.T) {
	t.Run("large packed", func(t *testing.T) { scanSmallCollections(t, datatype.DefaultLimits) })
	t.Run("spread", func(t *testing.T) { scanSmallCollections(t, datatype.LimitsOf(128, 2<<10)) })
}

func scanSmallCollections(t *testing.T, limits datatype.Limits) {
	c := exectest.NewMemoryServer(t, limits)
	for _, row := range []struct {
		scan   string
		most   int
		member func(int) string
		sorted bool
	}{{"HSCAN", 512, padded(64), false}, {"SSCAN", 128, padded(64), false}, {"SSCAN", 512, strconv.Itoa, true}, {"ZSCAN", 128, padded(64), true}} {
		scan := func(n int, member func(int) string) (cursor string, members []string) {
			exectest.Ask(t, c, "DEL", "k")
			fillCollection(t, c, row.scan, n, member)
			reply := exectest.Ask(t, c, row.scan, "k", "0", "COUNT", "1")
			for i, text := range bulkTexts(reply.List[1]) {
				if row.scan == "SSCAN" || i%2 == 0 {
					members = append(members, text)
				}
			}
			return reply.List[0].Text, members
		}
		cursor, members := scan(row.most, row.member)
		if cursor != "0" || len(members) != row.most {
			t.Errorf("%s of %d members returns %d and the cursor %s", row.scan, row.most, len(members), cursor)
		}
		for i, member := range members {
			if row.sorted && member != row.member(i) {
				t.Fatalf("%s returns %s at position %d", row.scan, member, i)
			}
		}
		if _, members := scan(row.most+1, row.member); len(members) != 1 {
			t.Errorf("%s of %d members returns %d", row.scan, row.most+1, len(members))
		}
		if _, members := scan(row.most, padded(65)); len(members) != 1 {
			t.Errorf("%s of long members returns %d", row.scan, len(members))
		}
	}
}

// Every command that lists a small set of integers does so in ascending order.
func TestIntegerSetsAreSorted(t *testing.T) {
	c := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	for _, n := range []int{4, 128, 129, 512} {
		member := func(i int) string { return strconv.Itoa(7*i - 12) }
		exectest.Ask(t, c, "FLUSHALL")
		fillCollection(t, c, "SSCAN", n, member)
		exectest.Ask(t, c, "SADD", "last", member(n-1))
		exectest.Ask(t, c, "SUNIONSTORE", "copy", "last", "k")
		var want []string
		for i := range n {
			want = append(want, member(i))
		}
		for _, line := range []string{"SMEMBERS k", "SMEMBERS copy", "SINTER k copy", "SUNION last k", "SDIFF k missing", "SORT k BY nosort", "SRANDMEMBER k 600", "SPOP k 600"} {
			if got := bulkTexts(exectest.Ask(t, c, strings.Fields(line)...)); !slices.Equal(got, want) {
				t.Errorf("%s of %d members: %.60s", line, n, fmt.Sprint(got))
			}
		}
	}
	// Redis converts an intset to a listpack at the first other member, and appends from then on.
	exectest.Ask(t, c, "SADD", "mixed", "3", "1", "02", "2", "0")
	if got := fmt.Sprint(bulkTexts(exectest.Ask(t, c, "SMEMBERS", "mixed"))); got != "[1 3 02 2 0]" {
		t.Errorf("a mixed set: %s", got)
	}
}

// collidingMembers returns two members whose rows have the same hash code.
func collidingMembers() [2]string {
	seen := map[uint64]string{}
	for i := 0; ; i++ {
		member := "c" + strconv.Itoa(i)
		code := xxhash.Sum64String(member) >> 32
		if other, ok := seen[code]; ok {
			return [2]string{other, member}
		}
		seen[code] = member
	}
}

// A collection's cursor works on every server that has the collection, and each member is returned exactly once.
func TestCollectionCursorsNeedNoState(t *testing.T) {
	const n = 600
	colliding := collidingMembers()
	member := func(i int) string {
		if i < len(colliding) {
			return colliding[i]
		}
		return padded(8)(i)
	}
	servers := []compare.Conn{exectest.NewMemoryServer(t, datatype.DefaultLimits), exectest.NewMemoryServer(t, datatype.DefaultLimits)}
	for _, scan := range []string{"HSCAN", "SSCAN", "ZSCAN"} {
		for _, c := range servers {
			exectest.Ask(t, c, "DEL", "k")
			fillCollection(t, c, scan, n, member)
		}
		seen, calls := map[string]int{}, 0
		for cursor := "0"; calls == 0 || cursor != "0"; calls++ {
			reply := exectest.Ask(t, servers[calls%2], scan, "k", cursor, "COUNT", "1")
			for _, text := range bulkTexts(reply.List[1]) {
				seen[text]++
			}
			cursor = reply.List[0].Text
			if _, err := strconv.ParseUint(cursor, 10, 32); err != nil || calls > n {
				t.Fatalf("%s returns the cursor %s in call %d", scan, cursor, calls)
			}
		}
		if calls != n-1 { // The colliding members come in one call.
			t.Errorf("%s took %d calls", scan, calls)
		}
		for i := range n {
			if seen[member(i)] != 1 {
				t.Fatalf("%s returned %s %d times", scan, member(i), seen[member(i)])
			}
		}
	}
}

// Expired fields count towards COUNT, so they can't make one call arbitrarily long.
func TestHashScanCountsExpiredFields(t *testing.T) {
	c := exectest.NewClockedServer(t, datatype.DefaultLimits)
	fillCollection(t, c, "HSCAN", 1000, padded(8))
	expire := []string{"HPEXPIRE", "k", "1", "FIELDS", "999"}
	for i := range 999 {
		expire = append(expire, padded(8)(i))
	}
	exectest.Ask(t, c, expire...)
	exectest.Ask(t, c, "CLIENT", "PAUSE", "3600000", "WRITE") // Otherwise the sweeper may delete the fields during the scan.
	c.Now.Add(2)
	exectest.Ask(t, c, "SWEEP")
	var found []string
	calls := 0
	for cursor := "0"; calls == 0 || cursor != "0"; calls++ {
		reply := exectest.Ask(t, c, "HSCAN", "k", cursor, "COUNT", "100")
		cursor, found = reply.List[0].Text, append(found, bulkTexts(reply.List[1])...)
	}
	if calls != 10 || !slices.Equal(found, []string{padded(8)(999), "v"}) {
		t.Errorf("%d calls found %q", calls, found)
	}
}

// Abandoned scans don't take the place of a cursor that a client may send again.
func TestAbandonedCursorsAge(t *testing.T) {
	for _, width := range []int{4, 4000} { // The table is bounded by the number of cursors, and by their bytes.
		c := exectest.NewMemoryServer(t, datatype.DefaultLimits)
		for i := range 5 {
			exectest.Ask(t, c, "SET", padded(width)(i), "v")
		}
		for range 1400 {
			exectest.Ask(t, c, "SCAN", "0", "COUNT", "1")
		}
		cursor := exectest.Ask(t, c, "SCAN", "0", "COUNT", "1").List[0].Text
		for range 1400 {
			if got := bulkTexts(exectest.Ask(t, c, "SCAN", cursor, "COUNT", "1").List[1]); !slices.Equal(got, []string{padded(width)(1)}) {
				t.Fatalf("the repeated call returns %.20q", got)
			}
		}
	}
}
