package importer

import (
	"bytes"
	"context"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// slotOfA is the slot of the key a.
const slotOfA = "15495"

// startCluster starts two shards.
func startCluster(t *testing.T) (low, high *source) {
	t.Helper()
	low, high = startSource(t, "--port", "--cluster-enabled", "yes"), startSource(t, "--port", "--cluster-enabled", "yes")
	meet(t, low, high)
	return low, high
}

// meet joins two servers into a cluster in which low has the key b, and high has the key a. low gets the higher config epoch,
// so that delayed gossip can't take a migrated slot back from it.
func meet(t *testing.T, low, high *source) {
	t.Helper()
	low.do("CLUSTER SET-CONFIG-EPOCH 2", "CLUSTER ADDSLOTSRANGE 0 8191")
	high.do("CLUSTER SET-CONFIG-EPOCH 1", "CLUSTER ADDSLOTSRANGE 8192 16383", "CLUSTER MEET 127.0.0.1 "+low.port+" "+low.bus)
	for _, s := range []*source{low, high} {
		await(t, "the cluster", func() bool { return strings.Contains(s.do("CLUSTER INFO"), "cluster_state:ok") })
	}
	low.do("SET b 1")
	high.do("SET a 1")
}

// migrate moves the key a, and leaves its slot in the MIGRATING and IMPORTING states.
func migrate(from, to *source) {
	to.do("CLUSTER SETSLOT " + slotOfA + " IMPORTING " + from.do("CLUSTER MYID"))
	from.do("CLUSTER SETSLOT "+slotOfA+" MIGRATING "+to.do("CLUSTER MYID"), "MIGRATE 127.0.0.1 "+to.port+" a 0 60000")
}

// After an interruption, each shard resumes at its stored position, even with Replace.
func TestClusterGoesOn(t *testing.T) {
	t.Parallel()
	low, high := startCluster(t)
	m := newMove(t, high.addr)
	m.replace = true
	m.interrupt(2)
	low.do("INCR b")
	high.do("INCR a")
	m.finishes(0)
}

// Stored positions are invalid once a slot has moved, even if each shard's first slot is unchanged.
func TestClusterResharded(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	low, high := startCluster(t)
	m := newMove(t, low.addr)
	m.interrupt(2)
	migrate(high, low)
	for _, s := range []*source{low, high} {
		s.do("CLUSTER SETSLOT " + slotOfA + " NODE " + low.do("CLUSTER MYID"))
	}
	m.finishes(2)
}

// If a key has migrated to another shard and back, only the shards' replication streams show it. The import must still detect it.
func TestClusterMovedBack(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	low, high := startCluster(t)
	m := newMove(t, low.addr)
	m.interrupt(2)
	migrate(high, low)
	high.do("CLUSTER SETSLOT " + slotOfA + " STABLE")
	low.do("MIGRATE 127.0.0.1 "+high.port+" a 0 60000", "CLUSTER SETSLOT "+slotOfA+" STABLE")
	m.stops("slots are migrating")
	m.replace = true
	m.finishes(2)
}

// The import doesn't finish while a slot is migrating, even if the seed node doesn't know about the migration.
func TestClusterOpenSlot(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	low, high := startCluster(t)
	high.do("CLUSTER SETSLOT " + slotOfA + " MIGRATING " + low.do("CLUSTER MYID"))
	newMove(t, low.addr).stops("slots are migrating")
}

// Verify lists the keys that only the namespace has, even if both sides have the same number of keys.
func TestVerifyCluster(t *testing.T) {
	t.Parallel()
	low, high := startCluster(t)
	if _, err := high.conn.Do(t.Context(), "FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 1 end)"); err != nil {
		t.Fatal(err)
	}
	m := newMove(t, low.addr)
	m.finishes(2)
	m.ask("SET " + ExportKey + " v")
	if lines := m.differences(); len(lines) > 0 {
		t.Errorf("with an export's key: %q", lines)
	}
	low.do("SET {b}missing 1", "SET {b}missing2 1", "SET {b}missing3 1")
	m.ask("DEL "+ExportKey, "FUNCTION DELETE lib", "SET {a}extra 1", "SET {b}extra 1", "SELECT 3", "SET a 1")
	const missing, extra = ": it is missing or different in ns", ": ns has it, and the source doesn't"
	want := []string{
		"0 lib" + missing, "0 {a}extra" + extra, "0 {b}extra" + extra,
		"0 {b}missing" + missing, "0 {b}missing2" + missing, "0 {b}missing3" + missing, "3 a" + extra,
	}
	if lines := m.differences(); !slices.Equal(lines, want) {
		t.Errorf("found %q, want %q", lines, want)
	}
}

// Which of the primaries' conflicting libraries arrives depends on the kind of import and on timing. Verify accepts each, and reports
// that the others are left out.
func TestVerifyClusterWithConflictingLibraries(t *testing.T) {
	t.Parallel()
	load := func(name, function string) []string {
		return []string{"FUNCTION", "LOAD", "#!lua name=" + name + "\nredis.register_function('" + function + "', function() return 1 end)"}
	}
	a, b, c1, c2 := load("a", "f"), load("b", "F"), load("c", "c1"), load("c", "c2")
	low, high := startCluster(t)
	m := newMove(t, low.addr)
	m.finishes(2)
	for s, commands := range map[*source][][]string{low: {a, c1}, high: {b, c2}} {
		for _, words := range commands {
			if _, err := s.conn.Do(t.Context(), words...); err != nil {
				t.Fatal(err)
			}
		}
	}
	session := m.node.bench.Session(t, commandtest.AWriteSecret)
	for _, tt := range []struct {
		loaded             [][]string
		different, leftOut string
	}{
		{[][]string{a, c1}, "", "b c"},
		{[][]string{b, c2}, "", "a c"},
		{[][]string{c1}, "a b", "c"},
		{[][]string{a}, "c", "b"},
		{[][]string{a, load("c", "c3")}, "c", "b"},
	} {
		m.ask("FUNCTION FLUSH")
		for _, words := range tt.loaded {
			m.node.bench.Do(t, session, words...)
		}
		var different, leftOut []string
		l := m.live()
		if _, err := l.Verify(t.Context(), func(d Difference) { different = append(different, d.Key) }); err != nil {
			t.Fatal(err)
		}
		for _, note := range ReportOf(l.Routes.Targets) {
			leftOut = append(leftOut, note.Names...)
		}
		if strings.Join(different, " ") != tt.different || strings.Join(leftOut, " ") != tt.leftOut {
			t.Errorf("with %q, %q differ and %q are left out, want %q and %q", tt.loaded, different, leftOut, tt.different, tt.leftOut)
		}
	}
}

// repeatingHost dials real servers. On its connections, a page of SCAN with only the key b has that key twice.
type repeatingHost struct{ machine.Host }

func (repeatingHost) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	return repeatingConn{c}, err
}

type repeatingConn struct{ net.Conn }

func (c repeatingConn) Read(p []byte) (int, error) {
	const key = "$1\r\nb\r\n"
	n, err := c.Conn.Read(p)
	return copy(p, bytes.Replace(p[:n], []byte("*1\r\n"+key), []byte("*2\r\n"+key+key), 1)), err
}

// A key that SCAN returns twice must not hide a key that only the namespace has.
func TestVerifyClusterWithRepeatedKey(t *testing.T) {
	t.Parallel()
	low, _ := startCluster(t)
	m := newMove(t, low.addr)
	m.finishes(2)
	m.ask("SET extra 1")
	m.from.Machine = machine.Simulated(repeatingHost{})
	if lines := m.differences(); !slices.Equal(lines, []string{"0 extra: ns has it, and the source doesn't"}) {
		t.Errorf("found %q", lines)
	}
}

// A failed primary counts as a shard until another node owns its slots. CLUSTER NODES prints IPv6 addresses without brackets.
func TestParseSourceShards(t *testing.T) {
	list, err := parseSourceShards(`1 :7000@17000 myself,master - 0 0 1 connected 0-99
2 192.0.2.2:7000@17000,two.example master,fail - 0 0 2 disconnected 100-199
3 2001:db8::3:7000@17000 master - 0 0 3 connected 200-16383
4 192.0.2.4:7000@17000 master,fail - 0 0 1 disconnected
`, "192.0.2.1")
	var addrs []string
	for _, s := range list {
		addrs = append(addrs, s.addr)
	}
	if got := strings.Join(addrs, " "); err != nil || got != "192.0.2.1:7000 192.0.2.2:7000 [2001:db8::3]:7000" {
		t.Errorf("the shards are %s, %v", got, err)
	}
}
