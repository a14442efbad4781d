package speed

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// editsCount is the number of commands in one transaction, script or pipeline. A client's Bloom filter with seven hash
// functions sends that many for 5,000 items.
const editsCount = 35_000

// smallEdit is a command that changes or reads a small part of the key k. # stands for a scattered number below span.
type smallEdit struct {
	name, setup, command string
	span                 int
	module               bool // redis-server lacks the command without a module.
}

func smallEdits() []smallEdit {
	return []smallEdit{
		{"INCR, for comparison", "", "INCR k", 1, false},
		{"SETBIT, 1 KB", "", "SETBIT k # 1", 8 << 10, false},
		{"SETBIT, 16 KB", "", "SETBIT k # 1", 8 * 16_000, false},
		{"SETBIT, 120 KB", "", "SETBIT k # 1", 8 * 120_000, false},
		{"SETBIT, 4 MB", "", "SETBIT k # 1", 32 << 20, false},
		{"GETBIT, 120 KB", "SETRANGE k 0 " + strings.Repeat("v", 120_000), "GETBIT k #", 8 * 120_000, false},
		{"GETBIT, 4 MB", "SETRANGE k 0 " + strings.Repeat("v", 4<<20), "GETBIT k #", 32 << 20, false},
		{"BITFIELD, 16 KB", "", "BITFIELD k INCRBY u4 # 1", 8 * 16_000, false},
		{"BITFIELD, 120 KB", "", "BITFIELD k INCRBY u4 # 1", 8 * 120_000, false},
		{"SETRANGE, 120 KB", "", "SETRANGE k # value", 120_000, false},
		{"APPEND", "", "APPEND k v#", 1000, false},
		{"PFADD", "", "PFADD k m#", 1 << 30, false},
		{"HSET, 100 fields", "", "HSET k f# value", 100, false},
		{"HINCRBY, 100 fields", "", "HINCRBY k f# 1", 100, false},
		{"SADD, 100 members", "", "SADD k m#", 100, false},
		{"ZINCRBY, 100 members", "", "ZINCRBY k 1 m#", 100, false},
		{"BF.ADD", "BF.RESERVE k 0.01 100000", "BF.ADD k m#", 1 << 30, true},
		{"JSON.NUMINCRBY, 1 KB", `JSON.SET k $ {"n":0,"text":"` + strings.Repeat("v", 1000) + `"}`, "JSON.NUMINCRBY k $.n 1", 1, true},
	}
}

const editsStride = 1_000_003 // A prime, so that consecutive numbers are far apart and all differ.

func appendCommand(request []byte, args ...string) []byte {
	request = fmt.Appendf(request, "*%d\r\n", len(args))
	for _, arg := range args {
		request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return request
}

// request returns the bytes that run the edit editsCount times in the given way, and the number of replies to them.
func (e smallEdit) request(way string) (request []byte, replies int) {
	add := func(args ...string) {
		request = appendCommand(request, args...)
		replies++
	}
	if way == "script" {
		args := strings.NewReplacer(" k ", "',KEYS[1],'", " ", "','", "#", "'..n..'").Replace(e.command)
		add("EVAL", fmt.Sprintf("for i=1,%d do local n=i*%d%%%d redis.call('%s') end", editsCount, editsStride, e.span, args), "1", "k")
		return request, replies
	}
	if way == "MULTI" {
		add("MULTI")
	}
	for i := int64(1); i <= editsCount; i++ {
		add(strings.Fields(strings.ReplaceAll(e.command, "#", strconv.FormatInt(i*editsStride%int64(e.span), 10)))...)
	}
	if way == "MULTI" {
		add("EXEC")
	}
	return request, replies
}

// cost sends a request to a new key, and returns the server's processor time for each of its commands, in microseconds.
func (e smallEdit) cost(t *testing.T, conn meteredServer, request []byte, replies int) float64 {
	expectReply(t, conn.RawClient, "DEL", "k")
	if e.setup != "" {
		expectReply(t, conn.RawClient, strings.Fields(e.setup)...)
	}
	before, sent := conn.processorSeconds(t), make(chan error, 1)
	go func() {
		_, err := conn.Conn.Write(request)
		sent <- err
	}()
	for range replies {
		if got, err := conn.Reply(); err != nil || strings.HasPrefix(got[0], "-") {
			t.Fatalf("%s: %.100q, %v", e.name, got, err)
		}
	}
	cluster.Must(t, <-sent)
	return (conn.processorSeconds(t) - before) * 1e6 / editsCount
}

// meteredServer is a connection to a server whose processor time is measured.
type meteredServer struct {
	*cluster.RawClient
	pid string
}

// processorSeconds returns the time for which the server's threads have run. It is more precise than processorTime.
func (s meteredServer) processorSeconds(t *testing.T) (sum float64) {
	threads, _ := filepath.Glob("/proc/" + s.pid + "/task/*/schedstat")
	if len(threads) == 0 {
		t.Skip("needs Linux's scheduler statistics")
	}
	for _, name := range threads {
		var nanoseconds float64
		_, _ = fmt.Sscan(cluster.ReadText(name), &nanoseconds) // The thread may have ended.
		sum += nanoseconds / 1e9
	}
	return sum
}

// dialBoth starts Atoll and redis-server, and connects to each.
func dialBoth(t *testing.T) (atoll, redis meteredServer) {
	dial := func(addr string) *cluster.RawClient {
		conn, err := cluster.DialRaw(addr)
		cluster.Must(t, err)
		t.Cleanup(conn.Close)
		return conn
	}
	p, pidFile := cluster.StartServer(t), filepath.Join(t.TempDir(), "pid")
	addr, _ := cluster.StartRedis(t, *speedRedis, "--pidfile", pidFile)
	return meteredServer{dial(p.RESPAddr), strconv.Itoa(p.PID())}, meteredServer{dial(addr), strings.TrimSpace(cluster.ReadText(pidFile))}
}

// testSpeedEdits compares the servers' processor time for many small changes of one value.
func testSpeedEdits(t *testing.T) {
	atoll, redis := dialBoth(t)
	t.Run("stream group", testSpeedStreamGroup)
	for _, way := range []string{"MULTI", "script", "pipeline"} {
		t.Run(way, func(t *testing.T) {
			w := table(t, "35,000 times\tAtoll, us\tredis-server, us\tratio (least-most)")
			for _, e := range smallEdits() {
				request, replies := e.request(way)
				var ours, theirs, ratios []float64
				for i := range *speedRounds {
					if ours = append(ours, e.cost(t, atoll, request, replies)); !e.module {
						theirs = append(theirs, e.cost(t, redis, request, replies))
						ratios = append(ratios, ours[i]/theirs[i])
					}
				}
				if e.module {
					fmt.Fprintf(w, "%s\t%.2f\t\t\n", e.name, median(ours))
				} else {
					fmt.Fprintf(w, "%s\t%.2f\t%.2f\t%s\n", e.name, median(ours), median(theirs), spread(ratios))
				}
			}
		})
	}
}
