package speed

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/porttest"
)

const (
	coresConnections = 50
	coresPipeline    = 16
	coresWarmRuns    = 10
	coresMeasureRuns = 30
	// compactionsMax is the store's limit on concurrent compactions, on a node with 32 cores or more.
	compactionsMax = 16
)

// serialStage is work that each write causes, and that only a fixed number of goroutines of a node can do at once.
type serialStage struct {
	timePart
	goroutines int
}

// primaryStages returns the stages of a primary. Each replica has its own sender.
func primaryStages() []serialStage {
	return []serialStage{
		{part("leader", "(*Store).leadCommitGroup"), 1},
		{part("flush", "(*Store).flushLoop"), 1},
		{part("compactions", "(*DB).compact"), compactionsMax},
		{part("log sync", "(*Store).syncLoop"), 1},
		{part("sender", "(*Member).streamLog"), 1},
		{part("sweeper", "(*Store).sweepLoop"), 1},
	}
}

// replicaStages returns the stages that only a replica has.
func replicaStages() []serialStage {
	return []serialStage{
		{part("receiver", "(*receiver).receiveMessages"), 1},
		{part("applier", "(*Store).ApplyTo"), 1},
	}
}

func stageParts(stages []serialStage) (parts []timePart) {
	for _, stage := range stages {
		parts = append(parts, stage.timePart)
	}
	return parts
}

// coresLoad is a row of testSpeedCores.
type coresLoad struct {
	name       string
	durability string
	pipeline   int
	keys       int
	valueBytes int
	command    func(key int, value string) []string
}

// testSpeedCores measures the processor time that a write takes in each stage that is serial for all tenants. From these times it
// computes the highest rate of one group, and the number of cores that the primary keeps busy at that rate.
//
// Each row has a new primary with one replica. Fifty connections write incompressible values to random keys: first in pipelines for
// 10 times -speed.run, and then as the row says for 30 times as long, while both nodes are profiled. A stage's time is its share of the
// profile, times the node's processor time for a write. The last columns are the elapsed times of atoll_store_busy_seconds_total.
//
//	go test ./integration/speed -run 'TestSpeed$/^cores$' -speed -speed.run 1s -v
func testSpeedCores(t *testing.T) {
	// Build pprof now, or the first profile would begin late.
	if out, err := exec.Command("go", "tool", "-n", "pprof").CombinedOutput(); err != nil {
		t.Fatalf("build pprof: %v\n%s", err, out)
	}
	head := []string{"microseconds a write", "writes/s", "primary", "replica"}
	for _, stage := range slices.Concat(primaryStages(), replicaStages()) {
		head = append(head, stage.name)
	}
	w := table(t, strings.Join(head, "\t")+"\tlimit\tcomputed writes/s\tcomputed cores\tbusy: commit\tflush\tapply")

	set := func(key int, value string) []string { return []string{"SET", "key:" + strconv.Itoa(key), value} }
	setExpiring := func(key int, value string) []string { return append(set(key, value), "PX", "2000") }
	hset := func(key int, value string) []string {
		return []string{"HSET", "hash:" + strconv.Itoa(key%1000), "field:" + strconv.Itoa(key/1000), value}
	}
	keys := *speedBenchKeys
	for _, row := range []coresLoad{
		{"set", "async", 1, keys, 100, set},
		{"set-replicated", "replicated", 1, keys, 100, set},
		{"set-pipelined", "async", coresPipeline, keys, 100, set},
		{"hset-pipelined", "async", coresPipeline, keys, 100, hset},
		{"expiring-pipelined", "async", coresPipeline, 1000 * keys, 100, setExpiring}, // Nearly every key is new, and expires.
		{"1KB-pipelined", "async", coresPipeline, keys / 2, 1000, set},
		{"20KB", "async", 1, keys / 40, 20_000, set},
	} {
		t.Run(row.name, func(t *testing.T) { row.measure(t, w) })
	}
}

func (l coresLoad) measure(t *testing.T, w io.Writer) {
	primary := newProfiledNode(t, primaryStages(), func(args ...string) *cluster.Process { return cluster.StartServer(t, args...) })
	replica := newProfiledNode(t, replicaStages(), primary.StartDataNode)
	replica.WaitReady()
	secret := cluster.ReadText(createTokensFile(t, primary.Process, 1, l.durability))

	_, stop := l.start(t, primary.Process, secret, coresPipeline)
	time.Sleep(coresWarmRuns * *speedRun)
	stop()
	written, stop := l.start(t, primary.Process, secret, l.pipeline)
	var profiles sync.WaitGroup
	began := time.Now()
	profiles.Go(func() { primary.profile(t) })
	profiles.Go(func() { replica.profile(t) })
	profiles.Wait()
	writes := float64(written.Load())
	rate := writes / time.Since(began).Seconds()
	stop()
	if t.Failed() {
		return
	}

	micros := func(seconds float64) float64 { return seconds * 1e6 / writes }
	fmt.Fprintf(w, "%s\t%.0f\t%.2f\t%.2f", l.name, rate, micros(primary.seconds), micros(replica.seconds))
	limit, limitSeconds := "", 0.0
	for _, node := range []*profiledNode{primary, replica} {
		for i, stage := range node.stages {
			seconds := node.shares[i] * node.seconds
			fmt.Fprintf(w, "\t%.2f", micros(seconds))
			if each := seconds / float64(stage.goroutines); each > limitSeconds {
				limit, limitSeconds = stage.name, each
			}
		}
	}
	fmt.Fprintf(w, "\t%s\t%.0f\t%.1f", limit, writes/limitSeconds, primary.seconds/limitSeconds)
	fmt.Fprintf(w, "\t%.2f\t%.2f\t%.2f\n", micros(primary.busy["commit"]), micros(primary.busy["flush"]), micros(replica.busy["apply"]))
}

// start sends the load until stop is called, and counts the writes that have succeeded.
func (l coresLoad) start(t *testing.T, p *cluster.Process, secret string, pipeline int) (written *atomic.Int64, stop func()) {
	noise := make([]byte, 16<<20)
	_, _ = rand.Read(noise) // It never fails.
	values := string(noise)
	written = new(atomic.Int64)
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for range coresConnections {
		conn := authenticated(t, p, secret)
		clients.Go(func() {
			replies := bufio.NewReader(conn)
			var request []byte
			for ctx.Err() == nil {
				request = request[:0]
				for range pipeline {
					value := values[mathrand.IntN(len(values)-l.valueBytes):][:l.valueBytes]
					request = appendRequest(request, l.command(mathrand.IntN(l.keys), value))
				}
				if err := exchangeWrites(conn, replies, request, pipeline); err != nil {
					t.Error(err)
					return
				}
				written.Add(int64(pipeline))
			}
		})
	}
	return written, func() {
		cancel()
		clients.Wait()
	}
}

// appendRequest is like respOf, but cheap enough to leave most of the processors to the servers.
func appendRequest(b []byte, words []string) []byte {
	b = append(strconv.AppendInt(append(b, '*'), int64(len(words)), 10), "\r\n"...)
	for _, word := range words {
		b = append(strconv.AppendInt(append(b, '$'), int64(len(word)), 10), "\r\n"...)
		b = append(append(b, word...), "\r\n"...)
	}
	return b
}

// exchangeWrites sends commands whose replies have one line each, and reads those.
func exchangeWrites(conn net.Conn, replies *bufio.Reader, request []byte, commands int) error {
	if _, err := conn.Write(request); err != nil {
		return err
	}
	for range commands {
		line, err := replies.ReadSlice('\n')
		if err != nil {
			return err
		}
		if line[0] == '-' {
			return fmt.Errorf("a write has failed: %s", line)
		}
	}
	return nil
}

// profiledNode is a data node that serves profiles and metrics.
type profiledNode struct {
	*cluster.Process
	stages                 []serialStage
	pprofAddr, metricsAddr string

	// The results of profile.
	seconds float64            // Processor time.
	shares  []float64          // Each stage's part of it.
	busy    map[string]float64 // The increase of atoll_store_busy_seconds_total, by its label.
}

func newProfiledNode(t *testing.T, stages []serialStage, start func(args ...string) *cluster.Process) *profiledNode {
	n := &profiledNode{stages: stages, pprofAddr: porttest.Addr(t), metricsAddr: porttest.Addr(t)}
	n.Process = start("--pprof-addr", n.pprofAddr, "--metrics-addr", n.metricsAddr)
	return n
}

func (n *profiledNode) profile(t *testing.T) {
	busyBefore := n.busySeconds(t)
	before := processorTime(t, n.PID())
	seconds := max(1, int((coresMeasureRuns * *speedRun).Seconds()))
	n.shares = profileShares(t, fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", n.pprofAddr, seconds), stageParts(n.stages))
	n.seconds = (processorTime(t, n.PID()) - before).Seconds()
	n.busy = n.busySeconds(t)
	for stage := range n.busy {
		n.busy[stage] -= busyBefore[stage]
	}
}

func (n *profiledNode) busySeconds(t *testing.T) map[string]float64 {
	text, err := cluster.HTTPGet(t.Context(), "http://"+n.metricsAddr+"/metrics")
	if err != nil {
		t.Error(err)
	}
	busy := map[string]float64{}
	for line := range strings.Lines(text) {
		rest, found := strings.CutPrefix(line, `atoll_store_busy_seconds_total{stage="`)
		if !found {
			continue
		}
		stage, value, _ := strings.Cut(strings.TrimSpace(rest), `"} `)
		if busy[stage], err = strconv.ParseFloat(value, 64); err != nil {
			t.Error(err)
		}
	}
	return busy
}
