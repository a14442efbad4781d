package speed

import (
	"bufio"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// collection describes a Redis type whose values can have millions of members.
type collection struct {
	name string
	// add appends the arguments for member i to a create command.
	add    func(args []string, i int) []string
	create []string
	// ask returns commands on a collection of n members whose cost should hardly depend on n.
	ask func(n int) [][]string
}

func collections() []collection {
	member := func(i int) string { return fmt.Sprintf("member:%09d", i) }
	return []collection{
		{"hash", func(a []string, i int) []string { return append(a, member(i), "value") }, []string{"HSET", "c"}, func(n int) [][]string {
			return [][]string{{"HGET", "c", member(n / 2)}, {"HSET", "c", member(n / 2), "new"}, {"HLEN", "c"}, {"HRANDFIELD", "c"}, {"HSCAN", "c", "0"}}
		}},
		{"set", func(a []string, i int) []string { return append(a, member(i)) }, []string{"SADD", "c"}, func(n int) [][]string {
			return [][]string{{"SISMEMBER", "c", member(n / 2)}, {"SCARD", "c"}, {"SRANDMEMBER", "c"}, {"SPOP", "c"}, {"SSCAN", "c", "0"}}
		}},
		{"sorted set", func(a []string, i int) []string { return append(a, strconv.Itoa(i), member(i)) }, []string{"ZADD", "c"}, func(n int) [][]string {
			return [][]string{{"ZSCORE", "c", member(n / 2)}, {"ZRANK", "c", member(n / 2)}, {"ZRANGE", "c", strconv.Itoa(n / 2), strconv.Itoa(n/2 + 9)},
				{"ZCOUNT", "c", strconv.Itoa(n / 4), strconv.Itoa(n / 2)}, {"ZPOPMIN", "c"}}
		}},
		{"list", func(a []string, i int) []string { return append(a, member(i)) }, []string{"RPUSH", "c"}, func(n int) [][]string {
			return [][]string{{"LINDEX", "c", strconv.Itoa(n / 2)}, {"LRANGE", "c", strconv.Itoa(n / 2), strconv.Itoa(n/2 + 9)}, {"LSET", "c", strconv.Itoa(n / 2), "new"},
				{"LPOP", "c"}, {"RPUSH", "c", "new"}}
		}},
		{"stream", nil, nil, func(n int) [][]string {
			id := fmt.Sprint(n/2, "-0")
			return [][]string{{"XRANGE", "c", id, "+", "COUNT", "10"}, {"XLEN", "c"}, {"XREAD", "COUNT", "10", "STREAMS", "c", id}, {"XDEL", "c", id}, {"XADD", "c", "*", "f", "v"}}
		}},
	}
}

// testSpeedCollections measures what commands cost on collections of ten thousand, a million and ten million members.
func testSpeedCollections(t *testing.T) {
	p := cluster.StartServer(t)
	w := table(t, "collection\tmembers\tDEL, us\tother commands, us\tmemory of the server, MiB")
	for _, c := range collections() {
		for _, n := range []int{10_000, *speedBenchKeys, 10 * *speedBenchKeys} {
			conn, err := cluster.DialRaw(p.RESPAddr)
			if err != nil {
				t.Fatal(err)
			}
			c.fill(t, conn, n)
			var cells []string
			for _, args := range c.ask(n) {
				cells = append(cells, fmt.Sprintf("%s %.0f", args[0], c.time(t, conn, args)))
			}
			rss := residentMiB(t, p)
			began := time.Now()
			expectReply(t, conn, "DEL", "c")
			fmt.Fprintf(w, "%s\t%d\t%.0f\t%s\t%.0f\n", c.name, n, microseconds(time.Since(began)), strings.Join(cells, ", "), rss)
			conn.Close()
		}
	}
}

func microseconds(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }

// time returns a command's median latency in microseconds.
func (c *collection) time(t *testing.T, conn *cluster.RawClient, args []string) float64 {
	t.Helper()
	var took []float64
	for range 101 {
		began := time.Now()
		expectReply(t, conn, args...)
		took = append(took, microseconds(time.Since(began)))
	}
	return median(took)
}

func expectReply(t *testing.T, conn *cluster.RawClient, args ...string) {
	t.Helper()
	if got, err := conn.Do(args...); err != nil || len(got) > 0 && strings.HasPrefix(got[0], "-") {
		t.Fatalf("%q: %q, %v", args, got, err)
	}
}

// fill creates a collection of n members, using pipelined commands of many members each.
func (c *collection) fill(t *testing.T, conn *cluster.RawClient, n int) {
	t.Helper()
	const members, window = 100, 64
	out, waiting := bufio.NewWriterSize(conn.Conn, 1<<20), 0
	read := func(least int) {
		if err := out.Flush(); err != nil {
			t.Fatal(err)
		}
		for ; waiting > least; waiting-- {
			_ = conn.Conn.SetDeadline(time.Now().Add(time.Minute))
			if got, err := conn.Reply(); err != nil || strings.HasPrefix(got[0], "-") {
				t.Fatalf("fill a %s: %q, %v", c.name, got, err)
			}
		}
	}
	send := func(args ...string) {
		_, _ = out.WriteString(respOf(args...)) // the Flush in read reports any error
		if waiting++; waiting == window {
			read(window / 2)
		}
	}
	for i := 0; i < n; {
		if c.add == nil {
			i++
			send("XADD", "c", fmt.Sprint(i, "-0"), "f", "v")
			continue
		}
		args := append([]string(nil), c.create...)
		for end := min(n, i+members); i < end; i++ {
			args = c.add(args, i)
		}
		send(args...)
	}
	read(0)
}
