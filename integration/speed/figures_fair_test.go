package speed

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// storm is the load that a noisy namespace generates while another namespace is measured. Each connection repeatedly sends a pipeline and
// reads its replies.
type storm struct {
	name  string
	conns int
	send  []byte
	reply int // total bytes of the pipeline's replies
}

// stormRuns is the duration of a round, as a multiple of -speed.run. Beside scripts, one request to Redis can take a second.
const stormRuns = 2

func storms() []storm {
	set := func(key string, bytes int) string { return respOf("SET", key, strings.Repeat("v", bytes)) }
	mset := []string{"MSET"}
	for i := range 100 {
		mset = append(mset, fmt.Sprint("m", i), strings.Repeat("v", 1000))
	}
	return []storm{
		{"none", 0, nil, 0},
		{"64 connections, SET", 64, []byte(set("s", 100)), 5},
		{"1,000 connections, GET", 1000, []byte(respOf("GET", "absent")), 5},
		{"16 connections, 512 SET at once", 16, []byte(strings.Repeat(set("s", 100), 512)), 512 * 5},
		{"16 connections, 16 MSET of 100 KB at once", 16, []byte(strings.Repeat(respOf(mset...), 16)), 16 * 5},
		{"8 connections, SET of 4 MiB", 8, []byte(set("l", 4<<20)), 5},
		{"16 connections, scripts of 10 million steps", 16, []byte(respOf("EVAL", "for i = 1, 1e7 do end return 1", "0")), 4},
		{"8 connections, scripts that fill tables of 10 MB", 8, []byte(respOf("EVAL", "local t = {} for i = 1, 2e5 do t[i] = 'x' .. i end return 1", "0")), 4},
	}
}

func respOf(words ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(words))
	for _, w := range words {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(w), w)
	}
	return b.String()
}

// measureFair measures one namespace's latency while another namespace without limits generates heavy load. The server is pinned to one
// CPU and the clients to another, as if on separate machines, so that they don't compete for CPU time.
//
// There are two baselines. The same storm on redis-server shows a server that runs commands sequentially, without tenant isolation. The
// "floor" shows the latency that the machine itself adds: the storm goes to Atoll, and the quiet client to a separate redis-server that
// preempts Atoll immediately. The storm runs up to 1.4 times as fast there, since Atoll has no other tenant to yield to.
func measureFair(t *testing.T) []fairLine {
	var p *cluster.Process
	var redis, apart fairTarget
	onProcessor(t, 0, func() {
		p = cluster.StartServer(t)
		redis.addr, _ = cluster.StartRedis(t, *speedRedis)
		apart.addr, _ = cluster.StartRedis(t, *speedRedis)
	})
	preferRedis(t, apart.addr)
	loud, quiet := fairTarget{p.RESPAddr, p.CreateNamespace("loud")}, fairTarget{p.RESPAddr, p.CreateNamespace("quiet")}
	w := table(t, "storm of another namespace\tcommands/s\tp50 of SET, us\tp99, us\ttimes\tfloor: commands/s\tp99, us\ttimes\tredis: commands/s\tp50, us\tp99, us\ttimes\ttarget of times")
	var alone []weather
	var lines []fairLine
	for i, s := range storms() {
		here, floor, there := s.weather(t, i, loud, quiet), s.weather(t, i, loud, apart), s.weather(t, i, redis, redis)
		if s.conns == 0 {
			alone = []weather{here, floor, there}
		}
		fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.0f\t%.1f\t%.0f\t%.0f\t%.1f\t%.0f\t%.0f\t%.0f\t%.1f\tat most 3\n", s.name, here.rate, here.p50, here.p99, here.p99/alone[0].p99,
			floor.rate, floor.p99, floor.p99/alone[1].p99, there.rate, there.p50, there.p99, there.p99/alone[2].p99)
		lines = append(lines, fairLine{s.name, here.p99, floor.p99, there.p99, here.rate, there.rate})
	}
	return lines
}

// fairLine is the quiet client's p99 beside one storm, in microseconds, and the storm's own rate.
type fairLine struct {
	Storm string  `json:"storm"`
	Atoll float64 `json:"atoll_p99_us"`
	Floor float64 `json:"floor_p99_us"`
	Peer  float64 `json:"peer_p99_us"`

	AtollStormRate float64 `json:"atoll_storm_per_second"`
	PeerStormRate  float64 `json:"peer_storm_per_second"`
}

// preferRedis raises redis-server's scheduling priority above all processes without a real-time policy.
func preferRedis(t *testing.T, addr string) {
	t.Helper()
	c, err := cluster.DialRaw(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	info, err := c.Do("INFO", "server")
	pid := regexp.MustCompile(`process_id:(\d+)`).FindStringSubmatch(fmt.Sprint(info))
	if pid == nil {
		t.Fatalf("INFO has no process id: %v, %v", info, err)
	}
	if out, err := exec.Command("chrt", "--fifo", "--pid", "1", pid[1]).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// fairTarget is where a client sends its commands.
type fairTarget struct{ addr, token string }

// weather is the result of a measurement: the storm's commands per second, and the quiet client's SET latencies in microseconds.
type weather struct{ rate, p50, p99 float64 }

// weather returns the medians of several rounds. Only redis-server's first round competes with Atoll's background work
// after a storm.
func (s *storm) weather(t *testing.T, i int, loud, quiet fairTarget) weather {
	t.Helper()
	var rates, p50s, p99s []float64
	for range *speedRounds {
		w := s.round(t, i, loud, quiet)
		rates, p50s, p99s = append(rates, w.rate), append(p50s, w.p50), append(p99s, w.p99)
	}
	return weather{median(rates), median(p50s), median(p99s)}
}

func (s *storm) round(t *testing.T, i int, loud, quiet fairTarget) (w weather) {
	t.Helper()
	var storm, gauge *fairClient
	onProcessor(t, 1, func() {
		storm = startFairClient(t, "--idle", loud, "-speed.storm", strconv.Itoa(i))
		time.Sleep(500 * time.Millisecond) // until all are connected
		gauge = startFairClient(t, "--fifo", quiet, "-speed.gauge")
	})
	time.Sleep(stormRuns * *speedRun)
	gauge.end(t, "latencies: %g %g", &w.p50, &w.p99)
	storm.end(t, "rounds: %g", &w.rate)
	w.rate *= float64(max(1, bytes.Count(s.send, []byte("SET\r\n"))))
	return w
}

// fairClient is a child process of the test binary that sends load to a server until its stdin is closed.
type fairClient struct {
	cmd *exec.Cmd
	in  io.Closer
	out bytes.Buffer
}

// startFairClient starts a fairClient with a scheduling policy, so that the storm can't starve the measuring client.
func startFairClient(t *testing.T, policy string, to fairTarget, args ...string) *fairClient {
	t.Helper()
	priority := "0"
	if policy == "--fifo" {
		priority = "1"
	}
	c := &fairClient{cmd: exec.Command("chrt", append([]string{policy, priority, os.Args[0], "-test.run", "^TestFairClient$"}, args...)...)}
	c.cmd.Env = append(cluster.Environ(), "CLIENT_ADDR="+to.addr, "CLIENT_TOKEN="+to.token)
	c.cmd.Stdout, c.cmd.Stderr = &c.out, &c.out
	in, err := c.cmd.StdinPipe()
	if err == nil {
		c.in, err = in, c.cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// end stops the client and parses its output.
func (c *fairClient) end(t *testing.T, format string, values ...any) {
	t.Helper()
	err := errors.Join(c.in.Close(), c.cmd.Wait())
	text := c.out.String()
	word, _, _ := strings.Cut(format, " ")
	if at := strings.Index(text, word); err == nil && at >= 0 {
		_, err = fmt.Sscanf(text[at:], format, values...)
	} else if err == nil {
		err = errors.New("it has printed nothing")
	}
	if err != nil {
		t.Fatalf("%v: %v\n%s", c.cmd.Args, err, text)
	}
}

var (
	speedStorm = flag.Int("speed.storm", -1, "be the storm of that number, until stdin ends")
	speedGauge = flag.Bool("speed.gauge", false, "be the one that measures beside a storm, until stdin ends")
)

// TestFairClient is the main function of the processes that measureFair starts.
func TestFairClient(t *testing.T) {
	if *speedStorm < 0 && !*speedGauge {
		t.Skip("it is a part of TestFigures/fair")
	}
	var stopping atomic.Bool
	var done sync.WaitGroup
	done.Go(func() {
		if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
			t.Error(err)
		}
		stopping.Store(true)
	})
	defer done.Wait()
	if *speedGauge {
		gauge(t, &stopping)
		return
	}
	s := append(storms(), queryStorms()...)[*speedStorm]
	var rounds atomic.Int64
	began := time.Now()
	for range s.conns {
		c := fairConn(t)
		done.Go(func() {
			for reply := make([]byte, s.reply); !stopping.Load(); rounds.Add(1) {
				if !exchange(t, c, s.send, reply) {
					return
				}
			}
		})
	}
	done.Wait()
	fmt.Printf("rounds: %g a second\n", float64(rounds.Load())/time.Since(began).Seconds())
}

// exchange sends commands and reads their replies. It fails the test if the first reply is an error.
func exchange(t *testing.T, c net.Conn, send, reply []byte) bool {
	t.Helper()
	_, err := c.Write(send)
	if err == nil {
		_, err = io.ReadFull(c, reply)
	}
	if err != nil || reply[0] == '-' {
		t.Errorf("%v: %q", err, reply)
		return false
	}
	return true
}

func fairConn(t *testing.T) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", os.Getenv("CLIENT_ADDR"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if token := os.Getenv("CLIENT_TOKEN"); token != "" && !exchange(t, c, []byte(respOf("AUTH", token)), make([]byte, len("+OK\r\n"))) {
		t.FailNow()
	}
	return c
}
