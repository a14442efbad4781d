package speed

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
)

var speedSeries = flag.Int("speed.series", 100_000, "time series of 1,000 samples each in the subtest timeseries/size")

const (
	sampleStartMS = 1_800_000_000_000
	sampleEveryMS = 10_000
)

// sampleWriter appends to its own series in turn. Each is a gauge with two decimal places, which changes by up to 0.05 every ten seconds.
type sampleWriter struct {
	conn       *cluster.RawClient
	in         *bufio.Reader
	keys       []string
	hundredths []int64
	written    int
	request    []byte
}

// createSeries creates series with three labels, and divides them among writers.
func createSeries(t *testing.T, addr, prefix string, series, writers int) (list []*sampleWriter) {
	for n := range writers {
		conn, err := cluster.DialRaw(addr)
		cluster.Must(t, err)
		t.Cleanup(conn.Close)
		w := &sampleWriter{conn: conn, in: bufio.NewReader(conn.Conn)}
		for i := n; i < series; i += writers {
			w.keys, w.hundredths = append(w.keys, fmt.Sprintf("%s:%06d", prefix, i)), append(w.hundredths, 20_000+rand.Int64N(10_000))
			expectReply(t, conn, "TS.CREATE", w.keys[len(w.keys)-1], "LABELS", "kind", prefix, "host", strconv.Itoa(i/10), "metric", strconv.Itoa(i%10))
		}
		cluster.Must(t, conn.Conn.SetDeadline(time.Time{}))
		list = append(list, w)
	}
	return list
}

func createRules(t *testing.T, writers []*sampleWriter) {
	for _, w := range writers {
		for _, key := range w.keys {
			expectReply(t, w.conn, "TS.CREATE", key+":avg")
			expectReply(t, w.conn, "TS.CREATERULE", key, key+":avg", "AGGREGATION", "avg", strconv.Itoa(6*sampleEveryMS))
		}
		cluster.Must(t, w.conn.Conn.SetDeadline(time.Time{}))
	}
}

// send sends a pipeline of TS.ADD, or of TS.MADD if a command has several samples.
func (w *sampleWriter) send(commands, samples int) error {
	name, lines, b := "TS.ADD", 1, w.request[:0]
	if samples > 1 {
		name, lines = "TS.MADD", 1+samples
	}
	var text [24]byte
	for range commands {
		b = redcon.AppendBulkString(redcon.AppendArray(b, 1+3*samples), name)
		for range samples {
			i, step := w.written%len(w.keys), w.written/len(w.keys)
			v := max(0, w.hundredths[i]+rand.Int64N(11)-5)
			w.hundredths[i], w.written = v, w.written+1
			b = redcon.AppendBulk(redcon.AppendBulkString(b, w.keys[i]), strconv.AppendInt(text[:0], sampleStartMS+int64(step)*sampleEveryMS, 10))
			b = redcon.AppendBulk(b, append(strconv.AppendInt(text[:0], v/100, 10), '.', byte('0'+v/10%10), byte('0'+v%10)))
		}
	}
	w.request = b
	if _, err := w.conn.Conn.Write(b); err != nil {
		return err
	}
	for range commands * lines {
		if line, err := w.in.ReadSlice('\n'); err != nil || line[0] != ':' && line[0] != '*' {
			return errors.Join(fmt.Errorf("%s: %q", name, line), err)
		}
	}
	return nil
}

// writeSamples lets each writer send pipelines while more returns true, and returns the samples per second.
func writeSamples(t *testing.T, writers []*sampleWriter, commands, samples int, more func(*sampleWriter) bool) float64 {
	var clients sync.WaitGroup
	var total atomic.Int64
	began := time.Now()
	for _, w := range writers {
		clients.Go(func() {
			for ; more(w); total.Add(int64(commands * samples)) {
				if err := w.send(commands, samples); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	clients.Wait()
	return float64(total.Load()) / time.Since(began).Seconds()
}

// testSpeedTimeSeries needs a -speed.redis with RedisTimeSeries, which persists nothing, or -speed.beside.
// If ATOLL_KVROCKS is set, it measures that too.
func testSpeedTimeSeries(t *testing.T) {
	t.Run("add", testSpeedAddSamples)
	t.Run("range", testSpeedAggregatedRange)
	t.Run("size", testSpeedManySeries)
}

// startTimeSeriesServers returns the addresses of Atoll, its peer and perhaps Kvrocks.
func startTimeSeriesServers(t *testing.T) []string {
	peer := startPeer(t).addr
	conn, err := cluster.DialRaw(peer)
	cluster.Must(t, err)
	defer conn.Close()
	if reply, err := conn.Do("TS.CREATE", "probe"); err != nil || reply[0] != "OK" {
		t.Skipf("needs a -speed.redis with RedisTimeSeries: %q, %v", reply, err)
	}
	addrs := []string{cluster.StartServer(t).RESPAddr, peer}
	if os.Getenv("ATOLL_KVROCKS") != "" {
		o := kvrockstest.Options{Config: map[string]string{"rocksdb.block_cache_size": "1024", "rocksdb.write_buffer_size": "64", "workers": "2"}}
		addrs = append(addrs, kvrockstest.StartReal(t, o).Addr())
	}
	return addrs
}

// compareRates measures the servers in alternating rounds. It returns table cells: Atoll's rate, and each rival's with Atoll's ratio to it.
func compareRates(servers int, rate func(server int) float64) string {
	rates, ratios := make([][]float64, servers), make([][]float64, servers)
	for round := range *speedRounds {
		for i := range servers {
			rates[i] = append(rates[i], rate(i))
			ratios[i] = append(ratios[i], rates[0][round]/rates[i][round])
		}
	}
	cells := []string{fmt.Sprintf("%.0f", median(rates[0]))}
	for i := 1; i < servers; i++ {
		cells = append(cells, fmt.Sprintf("%.0f", median(rates[i])), spread(ratios[i]))
	}
	return strings.Join(cells, "\t")
}

// testSpeedAddSamples appends to 10,000 series over 50 connections. For the last line, each gets a rule that averages six samples.
func testSpeedAddSamples(t *testing.T) {
	var writers [][]*sampleWriter
	for _, addr := range startTimeSeriesServers(t) {
		writers = append(writers, createSeries(t, addr, "gauge", 10_000, 50))
	}
	w := table(t, "pipeline\tsamples in a command\trules\tatoll samples/s\tpeer\tratio, target 0.8\tkvrocks\tratio, target 1")
	for _, c := range []struct{ commands, samples, rules int }{{1, 1, 0}, {16, 1, 0}, {1, 10, 0}, {1, 100, 0}, {16, 1, 1}} {
		if c.rules > 0 {
			createRules(t, slices.Concat(writers...))
		}
		fmt.Fprintf(w, "%d\t%d\t%d\t%s\n", c.commands, c.samples, c.rules, compareRates(len(writers), func(server int) float64 {
			defer time.Sleep(time.Second) // Flushes and compactions must not slow down the next server.
			end := time.Now().Add(*speedRun)
			return writeSamples(t, writers[server], c.commands, c.samples, func(*sampleWriter) bool { return time.Now().Before(end) })
		}))
	}
}

// testSpeedAggregatedRange aggregates a million samples into a thousand buckets, over one connection.
func testSpeedAggregatedRange(t *testing.T) {
	var conns []*cluster.RawClient
	for _, addr := range startTimeSeriesServers(t) {
		writers := createSeries(t, addr, "long", 1, 1)
		writeSamples(t, writers, 1, 1000, func(w *sampleWriter) bool { return w.written < 1_000_000 })
		conns = append(conns, writers[0].conn)
	}
	w := table(t, "aggregator\tatoll ranges/s\tpeer\tratio, target 0.7\tkvrocks\tratio")
	for _, aggregator := range []string{"avg", "max", "sum", "std.p"} {
		fmt.Fprintf(w, "%s\t%s\n", aggregator, compareRates(len(conns), func(server int) float64 {
			n, began := 0.0, time.Now()
			for ; time.Since(began) < *speedRun/3; n++ {
				expectReply(t, conns[server], "TS.RANGE", "long:000000", "-", "+", "AGGREGATION", aggregator, strconv.Itoa(1000*sampleEveryMS))
			}
			return n / time.Since(began).Seconds()
		}))
	}
}

// testSpeedManySeries fills series in a container, one sample for each in turn. The size is that of all sstables after a restart,
// without a manual compaction, and includes the keys, the labels and their index.
func testSpeedManySeries(t *testing.T) {
	const samples = 1000
	server, _ := startAtollContainer(t, []string{cluster.BuildImage(t) + ":test"})
	writers := createSeries(t, server.addr, "gauge", *speedSeries, 10)
	rate := writeSamples(t, writers, 1, 100, func(w *sampleWriter) bool { return w.written < samples*len(w.keys) })
	w := table(t, "measure\tresult")
	fmt.Fprintf(w, "samples/s\t%.0f\n", rate)
	awaitIdle(t, server.pid)
	for _, query := range []string{
		"TS.MRANGE - + AGGREGATION avg 600000 FILTER kind=gauge host=7",
		"TS.MGET FILTER metric=3",
		"TS.MRANGE - + AGGREGATION avg 600000 FILTER metric=3 GROUPBY kind REDUCE max",
		"TS.MRANGE - + AGGREGATION count 1000000000000 FILTER kind=gauge GROUPBY kind REDUCE sum",
	} {
		began := time.Now()
		reply, err := writers[0].conn.Do(strings.Fields(query)...)
		cluster.Must(t, err)
		if strings.HasPrefix(reply[0], "-") || strings.Contains(query, "count") && reply[len(reply)-1] != strconv.Itoa(samples**speedSeries) {
			t.Errorf("%s: %.200q", query, reply)
		}
		fmt.Fprintf(w, "%s\t%v\n", query, time.Since(began).Round(100*time.Microsecond))
	}
	fmt.Fprintf(w, "peak memory\t%d MiB\n", server.count("status", "VmHWM:")>>10)
	server.restart()
	awaitIdle(t, server.pid)
	var size int64
	for _, name := range server.tables() {
		info, err := os.Stat(name)
		cluster.Must(t, err)
		size += info.Size()
	}
	fmt.Fprintf(w, "bytes per sample, target 3\t%.2f\n", float64(size)/float64(samples**speedSeries))
}
