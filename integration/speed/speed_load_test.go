package speed

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// testSpeedExecutionLimit measures the limit on execution time. A tenant sends heavy commands as fast as it is answered, while its
// neighbour sends a GET every millisecond. Each row lasts ten times -speed.run, after the limit's burst has been used up. The tenant's
// share of a processor is the server's processor time less that of the idle row, so it includes the sending of the replies.
// The rows take turns, and the table has the medians of the rounds, because a single stall of the machine decides one run's p99.
//
//	go test ./integration/speed -run 'TestSpeed$/^limit$' -speed -speed.run 1s -speed.rounds 3 -v
func testSpeedExecutionLimit(t *testing.T) {
	p := cluster.StartServer(t)
	quiet, secret := authenticated(t, p, p.CreateNamespace("quiet")), p.CreateNamespace("heavy")
	heavy := p.Redis(secret)
	for from := 0; from < *speedBenchKeys; from += 10_000 {
		cluster.Must(t, heavy.Eval(t.Context(), "for i = ARGV[1], ARGV[1] + 9999 do redis.call('ZADD', KEYS[1], i, 'member:' .. i) end return 0", []string{"z"}, from).Err())
	}
	cluster.Must(t, heavy.Close())
	zrange := respOf("ZRANGE", "z", "0", "-1", "WITHSCORES")
	loads := []heavyLoad{
		{"idle", "", 0, 0},
		{"ZRANGE, 1 connection", zrange, 1, 100},
		{"ZRANGE, 16 connections, 8 at a time", strings.Repeat(zrange, 8), 16, 100},
		{"ZRANGE BYSCORE in MULTI, 16 connections", respOf("MULTI") + respOf("ZRANGE", "z", "-inf", "+inf", "BYSCORE", "WITHSCORES") + respOf("EXEC"), 16, 100},
		{"script, 16 connections", respOf("EVAL", "for i = 1, 3e7 do end", "0"), 16, 100},
		{"ZRANGE, 4 connections, no limit", zrange, 4, 0},
	}
	uses, p99s := make([][]float64, len(loads)), make([][]float64, len(loads))
	for range *speedRounds {
		for i, load := range loads {
			use, p99 := load.measure(t, p, secret, quiet)
			uses[i], p99s[i] = append(uses[i], use), append(p99s[i], p99)
		}
	}
	middle := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
	w := table(t, "tenant\tlimit, ms/s\tprocessors\ttarget\tneighbour's p99, us (least-most)\tof idle\ttarget")
	for i, load := range loads {
		fmt.Fprintf(w, "%s\t%d\t%.3f\tat most 0.15\t%.0f (%.0f-%.0f)\t%.2f\tat most 2\n", load.name, load.limit, middle(uses[i])-middle(uses[0]),
			middle(p99s[i]), slices.Min(p99s[i]), slices.Max(p99s[i]), middle(p99s[i])/middle(p99s[0]))
	}
}

// heavyLoad is a request that the heavy tenant repeats on several connections, under a limit in milliseconds per second.
type heavyLoad struct {
	name, request string
	connections   int
	limit         uint64
}

// measure returns the processors that the server uses under the load, and the p99 of the neighbour's connection in microseconds.
func (l heavyLoad) measure(t *testing.T, p *cluster.Process, secret string, neighbour net.Conn) (processors, p99 float64) {
	in := adminapi.UpdateNamespace{Limits: map[string]*adminapi.SetLimit{"execution_ms_per_second": {Hard: l.limit}}}
	_, err := p.Admin().UpdateNamespace(t.Context(), "heavy", in, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(t, err)
	stop := flood(t, p, secret, l.request, l.connections)
	time.Sleep(*speedRun)
	var stopping atomic.Bool
	time.AfterFunc(10**speedRun, func() { stopping.Store(true) })
	used, began := processorTime(t, p.PID()), time.Now()
	took := withOmitted(latencies(t, neighbour, respOf("GET", "k"), "$-1\r\n", &stopping))
	processors = (processorTime(t, p.PID()) - used).Seconds() / time.Since(began).Seconds()
	stop()
	cluster.WaitFor(t, func() bool { // The server notices within a second that the delayed clients have gone.
		n, err := p.Admin().Namespace(t.Context(), "heavy")
		return err == nil && n.Usage != nil && n.Usage.Connections == 0
	})
	return processors, microseconds(took[len(took)*99/100])
}

// authenticated returns a connection that has sent AUTH.
func authenticated(t *testing.T, p *cluster.Process, secret string) net.Conn {
	c, err := net.Dial("tcp", p.RESPAddr)
	cluster.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	_, err = io.WriteString(c, respOf("AUTH", secret))
	cluster.Must(t, err)
	if reply, err := bufio.NewReader(c).ReadString('\n'); reply != "+OK\r\n" {
		t.Fatalf("AUTH: %q, %v", reply, err)
	}
	return c
}

// flood sends a request again and again on several connections, until stop is called. It finds the end of the replies by an ECHO, since
// parsing them would take a processor from the server.
func flood(t *testing.T, p *cluster.Process, secret, request string, connections int) (stop func()) {
	const mark = "end of the replies"
	var conns []net.Conn
	var clients sync.WaitGroup
	for range connections {
		c := authenticated(t, p, secret)
		conns = append(conns, c)
		clients.Go(func() {
			buffer := make([]byte, 256<<10)
			for _, err := io.WriteString(c, request+respOf("ECHO", mark)); err == nil; _, err = io.WriteString(c, request+respOf("ECHO", mark)) {
				for tail := ""; !strings.HasSuffix(tail, mark+"\r\n"); {
					n, err := c.Read(buffer)
					if err != nil {
						return
					}
					tail = tail[max(0, len(tail)-64):] + string(buffer[max(0, n-64):n])
				}
			}
		})
	}
	return func() {
		for _, c := range conns {
			_ = c.Close()
		}
		clients.Wait()
	}
}

// testSpeedAccounting compares cached GET on this build with that on the build that -speed.beside names, in alternating rounds.
// Commit f52aed70 is the last that doesn't count execution time:
//
//	mkdir /tmp/before && git archive f52aed70 | tar -x -C /tmp/before && go build -C /tmp/before -o atoll ./cmd/atoll
//	go test ./integration/speed -run 'TestSpeed$/^accounting$' -speed -speed.run 1s -speed.rounds 15 -speed.beside /tmp/before/atoll -v
func testSpeedAccounting(t *testing.T) {
	if *speedBeside == "" {
		t.Skip("needs -speed.beside")
	}
	this, other := cluster.StartServer(t), cluster.NewProcess(t, "server")
	other.Program = *speedBeside
	other.Restart()
	w := table(t, "command\tpipeline\tthis build/s\tthe other/s\tratio (least-most)\ttarget")
	for _, l := range bench(this, "--a", this.RESPAddr, "--b", other.RESPAddr, "--keys", strconv.Itoa(*speedBenchKeys/10), "--workloads", "get",
		"--rounds", strconv.Itoa(*speedRounds), "--duration", speedRun.String()) {
		fmt.Fprintf(w, "%s\t-P %d\t%.0f\t%.0f\t%.3f (%.2f-%.2f)\tat least 0.98\n", l.Workload, l.Pipeline, l.A.Rate, l.B.Rate, l.Ratio.Median, l.Ratio.Least, l.Ratio.Most)
	}
}
