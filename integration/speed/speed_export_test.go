package speed

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

const (
	// The writer of testSpeedExport sends 5,000 writes a second.
	exportBatchWrites = 50
	exportBatchEvery  = 10 * time.Millisecond

	idleFeedReaders = 20
)

// testSpeedExport exports -speed.keys small strings into a redis-server, while a client overwrites 5,000 of them a second. Each round
// has new servers. No figure comes from the export's own output.
//
// Every batch of writes also creates a probe key. The lag is the time from sending a batch until the target has its probe, for
// five times -speed.run after the first copy. The pause lasts from the sending of the last batch that Atoll accepts until
// `export --finish` has exited. Peak memory is the VmHWM of the process that copies and follows.
//
//	go test ./integration/speed -run 'TestSpeed$/^export$' -speed -speed.keys 1000000 -speed.rounds 3 -v
func testSpeedExport(t *testing.T) {
	w := table(t, "keys\tfirst copy, s\twrites/s\tlag p50, ms\tlag p99, ms\tpause, ms\tpeak memory, MiB")
	for round := range *speedRounds {
		t.Run(fmt.Sprint("round=", round), func(t *testing.T) { fmt.Fprintln(w, measureExport(t)) })
	}
	fmt.Fprintln(w, "target\t\t5000\t\tbelow 2000\tbelow 3000\tat most 256")
}

func measureExport(t *testing.T) (row string) {
	server := cluster.StartServer(t)
	token := server.CreateNamespace("acme")
	tenantLoad{t: t, enter: [][]string{{"AUTH", token}}}.fill(server.RESPAddr)
	addr, _ := cluster.StartRedis(t, *speedRedis)
	target := cluster.NewRedis(&redis.Options{Addr: addr, DisableIdentity: true})
	defer target.Close()
	source := server.Redis(token)
	var writer probeWriter
	var writing sync.WaitGroup
	writing.Go(func() { writer.run(t.Context(), source) })
	t.Cleanup(writing.Wait)

	args := []string{"export", "acme", "--to", "redis://" + addr, "--resp-addr", server.RESPAddr}
	began := time.Now()
	export := startUntilCaughtUp(t, server.Command(args...))
	copied := time.Since(began)
	lags, rate := writer.measureLags(t, target, int(*speedRun*5/exportBatchEvery))
	peakKiB := kernelCount(t, strconv.Itoa(export.Real.Process.Pid), "status", "VmHWM:")

	if _, stderr, err := server.CLI(append(args, "--finish")...); err != nil {
		t.Fatalf("atoll export --finish: %v\n%s", err, stderr)
	}
	finished := time.Now()
	writing.Wait()
	if !redis.HasErrorPrefix(writer.err, "NSREADONLY") {
		t.Fatalf("the writer has ended with %v", writer.err)
	}
	if got, want := target.DBSize(t.Context()).Val(), source.DBSize(t.Context()).Val(); got != want {
		t.Fatalf("the target has %d keys, want %d", got, want)
	}
	pause := finished.Sub(writer.sent[len(writer.sent)-1])
	return fmt.Sprintf("%d\t%.1f\t%.0f\t%d\t%d\t%d\t%d", *speedKeys, copied.Seconds(), rate,
		percentile(lags, 50).Milliseconds(), percentile(lags, 99).Milliseconds(), pause.Milliseconds(), peakKiB>>10)
}

func startUntilCaughtUp(t *testing.T, export *cluster.Command) *cluster.Command {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	cluster.Must(t, err)
	defer log.Close()
	export.Stderr = log
	cluster.Must(t, export.Start())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = export.Wait() // The log has the reason.
	}()
	t.Cleanup(func() {
		_ = export.Signal(os.Kill) // It may have exited already.
		<-ended
	})
	for !strings.Contains(cluster.ReadText(log.Name()), "all is copied") {
		select {
		case <-ended:
			t.Fatalf("the export has ended:\n%s", cluster.ReadText(log.Name()))
		case <-time.After(cluster.PollEvery):
		}
	}
	return export
}

// probeWriter writes on a fixed schedule until a write fails. Batch n creates the key probe:n.
type probeWriter struct {
	err error // Valid once run has returned.

	mu   sync.Mutex
	sent []time.Time // When each accepted batch was sent.
}

func (w *probeWriter) run(ctx context.Context, source *redis.Client) {
	const stride = 7919 // A prime, which scatters the writes over all keys.
	began := time.Now()
	for n := 0; ; n++ {
		time.Sleep(time.Until(began.Add(time.Duration(n) * exportBatchEvery)))
		batch := source.Pipeline()
		for i := range exportBatchWrites - 1 {
			key := (n*exportBatchWrites + i) * stride % *speedKeys
			batch.Set(ctx, fmt.Sprint("key:", key), fmt.Sprintf("%078d", n), 0)
		}
		batch.Set(ctx, fmt.Sprint("probe:", n), "", 0)
		sent := time.Now()
		_, w.err = batch.Exec(ctx)
		if w.err != nil {
			return
		}
		w.mu.Lock()
		w.sent = append(w.sent, sent)
		w.mu.Unlock()
	}
}

func (w *probeWriter) accepted() []time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sent
}

// measureLags returns the lags of the next batches, and the rate of writes that the source took meanwhile.
func (w *probeWriter) measureLags(t *testing.T, target *redis.Client, batches int) (lags []time.Duration, perSecond float64) {
	first := len(w.accepted())
	for n := first; n < first+batches; n++ {
		cluster.WaitFor(t, func() bool {
			return n < len(w.accepted()) && target.Exists(t.Context(), fmt.Sprint("probe:", n)).Val() == 1
		})
		lags = append(lags, time.Since(w.accepted()[n]))
	}
	sent := w.accepted()[first:]
	return lags, float64((batches-1)*exportBatchWrites) / sent[batches-1].Sub(sent[0]).Seconds()
}

// testSpeedBesideFeedReaders measures a namespace's SET rate while 20 idle namespaces each have a client in CHANGES READ. Runs with and
// without the readers alternate on one server, and each ratio is that of two adjacent runs. Readers begin at the end of the log, and
// disconnect after their run, so that their backlog doesn't slow the run without them.
//
//	go test ./integration/speed -run 'TestSpeed$/^feed$' -speed -speed.rounds 11 -speed.run 1s -speed.bench-keys 100000 -v
func testSpeedBesideFeedReaders(t *testing.T) {
	server := cluster.StartServer(t)
	busy := server.CreateNamespace("busy")
	idle := strings.Fields(cluster.ReadText(createTokensFile(t, server, idleFeedReaders, "async")))
	w := table(t, "SET, pipeline\talone, commands/s\tbeside readers, ratio (least-most)\tratio of cpu_us\ttarget")
	for _, pipeline := range []string{"1", "16"} {
		run := func(tokens []string) benchResult {
			stop := startFeedReaders(t, server, tokens)
			defer stop()
			return bench(server, "--a", server.RESPAddr, "--a-token", busy, "--workloads", "set", "--pipelines", pipeline,
				"--keys", strconv.Itoa(*speedBenchKeys), "--rounds", "1", "--duration", speedRun.String())[0].A
		}
		var rates, ratios, costs []float64
		for round := range *speedRounds {
			var alone, beside benchResult
			if round%2 == 0 {
				alone = run(nil)
				beside = run(idle)
			} else {
				beside = run(idle)
				alone = run(nil)
			}
			rates = append(rates, alone.Rate)
			ratios = append(ratios, beside.Rate/alone.Rate)
			costs = append(costs, beside.CPU/alone.CPU)
		}
		fmt.Fprintf(w, "%s\t%.0f\t%s\t%s\trate at least 0.9\n", pipeline, median(rates), spread(ratios), spread(costs))
	}
}

// startFeedReaders follows the feed of each token's namespace until stop is called.
func startFeedReaders(t *testing.T, server *cluster.Process, tokens []string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	for _, token := range tokens {
		client := server.Redis(token)
		reply, err := client.Do(ctx, "CHANGES", "HEAD").Slice()
		cluster.Must(t, err)
		context.AfterFunc(ctx, func() { _ = client.Close() })
		readers.Go(func() {
			for err == nil {
				reply, err = client.Do(ctx, "CHANGES", "READ", reply[0], "BLOCK", 1000).Slice()
			}
			if ctx.Err() == nil {
				t.Errorf("CHANGES READ: %v", err)
			}
		})
	}
	return func() {
		cancel()
		readers.Wait()
	}
}
