package importer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// differences returns the differences that Verify finds, one per line.
func (m *move) differences() (lines []string) {
	m.t.Helper()
	if _, err := m.live().Verify(m.t.Context(), func(d Difference) {
		lines = append(lines, fmt.Sprintf("%d %s: %s", d.DB, d.Key, fmt.Sprintf(d.What, "ns")))
	}); err != nil {
		m.t.Fatal(err)
	}
	return lines
}

// Values that span several pages compare equal after an import, and Verify then finds every single change.
func TestVerify(t *testing.T) {
	t.Parallel()
	s := startSource(t, "--port", "--databases", "20")
	for _, line := range []string{"'RPUSH','list',i", "'SADD','set','m'..i", "'HSET','hash',i,i", "'ZADD','zset',i/10,i", "'XADD','entries','1-'..i,'f',i", "'XADD','owner','1-'..i,'f',i"} {
		if _, err := s.conn.Do(t.Context(), "EVAL", "for i=1,1100 do redis.call("+line+") end", "0"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.conn.Do(t.Context(), "FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 1 end)"); err != nil {
		t.Fatal(err)
	}
	s.do("SETRANGE text 2000000 x", "SET timed v PXAT 4102444800000", "XGROUP CREATE owner g 0", "XREADGROUP GROUP g alice STREAMS owner >")
	for _, key := range []string{"group", "cursor", "acked", "lastid"} {
		s.do("XADD "+key+" 1-1 f v", "XGROUP CREATE "+key+" g 0", "XREADGROUP GROUP g alice STREAMS "+key+" >")
	}
	s.do("HSET fields f v", "SELECT 3", "SET gone v", "SELECT 0")
	m := newMove(t, s.addr)
	m.valueMax = 4 << 20
	m.finishes(14)

	s.do("LSET list -1 x", "SREM set m1100", "HSET hash 1100 x", "ZINCRBY zset 0.001 1100", "XDEL entries 1-1100", "XCLAIM owner g bob 0 1-1100", "SETRANGE text 2000000 y",
		"PEXPIREAT timed 4102444800001", "XGROUP CREATE group lost 0", "XGROUP SETID cursor g 0", "XACK acked g 1-1", "XSETID lastid 5-5", "FUNCTION DELETE lib",
		"SELECT 3", "FLUSHDB", "SELECT 17", "SET far v")
	m.ask("HPEXPIREAT fields 4102444800000 FIELDS 1 f")
	var found []string
	lines := m.differences()
	for _, line := range lines {
		place, _, _ := strings.Cut(line, ":")
		found = append(found, place)
	}
	want := []string{"0 lib", "0 acked", "0 cursor", "0 entries", "0 fields", "0 group", "0 hash", "0 lastid", "0 list", "0 owner", "0 set", "0 text", "0 timed", "0 zset", "3 gone", "17 "}
	if !slices.Equal(found, want) {
		t.Errorf("found\n%s\nwant %q", strings.Join(lines, "\n"), want)
	}
}

// A value that Verify isn't allowed to read causes an error, instead of counting as equal or different.
func TestVerifyWithoutRights(t *testing.T) {
	t.Parallel()
	s := startSource(t, "--port")
	s.do("RPUSH l a", "XADD x 1-1 f v", "XGROUP CREATE x g 0", replicaUser+" ~* +@read +select")
	m := newMove(t, address(t, "redis://mover:secret@"+s.addr.Host, nil))
	m.finishes(2)
	if lines := m.differences(); len(lines) > 0 {
		t.Errorf("without the right to list functions: %q", lines)
	}
	s.do("ACL SETUSER mover -lrange")
	if _, err := m.live().Verify(t.Context(), func(Difference) {}); err == nil || !strings.Contains(err.Error(), "NOPERM") {
		t.Errorf("the comparison ends with %v", err)
	}
}
