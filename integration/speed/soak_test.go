package speed

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/porttest"
)

var (
	soakFor      = flag.Duration("soak", 0, "how long TestSoak runs; a key lives for a sixth of it")
	soakMultiple = flag.Int("soak.multiple", 10, "size of the soak's live keys and values, as a multiple of -speed.memory")
)

const (
	soakLifetimes = 6  // Number of key lifetimes in a soak.
	soakSamples   = 24 // Number of lines in its table.
	soakPipeline  = 16
	// soakGrowthMax bounds the disk use and the compaction debt in the last third of a soak, as a multiple of those in its middle third.
	soakGrowthMax = 1.25
	// soakKeysMax bounds the stored keys, which include expired keys that are not yet deleted, as a multiple of the live keys.
	soakKeysMax = 1.1
)

// TestSoak inserts keys in the order of their names at a fixed rate, and each key expires after the same time. Meanwhile other clients read
// and overwrite random live keys as fast as they can. The oldest end of the keyspace so turns into tombstones, and the newest end grows.
//
// The test fails if a command fails or times out, a live key is missing or wrong, the process exceeds its memory, expired keys pile up, or the disk
// use or the compaction debt keeps growing. The rates are printed, and not asserted.
func TestSoak(t *testing.T) {
	if *soakFor == 0 {
		t.Skip("needs -soak: it runs for that long")
	}
	metrics := porttest.Addr(t)
	server, p := startAtollContainer(t, []string{cluster.BuildImage(t) + ":test"}, "--metrics-addr", metrics)
	s := &soak{client: p.Redis(""), began: time.Now(), lifetime: *soakFor / soakLifetimes, live: int64(*soakMultiple * *speedMemory * diskKeysPerMiB)}
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for _, step := range []func(context.Context) error{s.insert, s.readAndOverwrite, s.readAndOverwrite} {
		clients.Go(func() {
			for ctx.Err() == nil {
				if err := step(ctx); err != nil && ctx.Err() == nil {
					t.Error(err)
					stop()
				}
			}
		})
	}

	var keys, disk, debt, rates []float64
	var inserted, mixed int64
	interval := *soakFor / soakSamples
	t.Log("minute      keys  inserts/s  others/s  slowest ms  memory MiB  data MiB  log MiB  debt MiB  L0 sublevels")
	for range retry.Ticks(ctx, interval) {
		text, err := cluster.HTTPGet(ctx, "http://"+metrics+"/metrics")
		cluster.Must(t, err)
		data, log := metricValue(t, text, "atoll_pebble_disk_bytes")/(1<<20), metricValue(t, text, `atoll_disk_used_bytes{part="log"}`)/(1<<20)
		newInserts, newMixed := s.inserted.Load()-inserted, s.mixed.Load()-mixed
		inserted, mixed = inserted+newInserts, mixed+newMixed
		keys, disk, rates = append(keys, metricValue(t, text, "atoll_store_keys")), append(disk, data+log), append(rates, float64(newMixed)/interval.Seconds())
		debt = append(debt, metricValue(t, text, "atoll_pebble_compaction_debt_bytes")/(1<<20))
		t.Logf("%6.1f %9.0f %10.0f %9.0f %11d %11d %9.0f %8.0f %9.0f %13.0f", time.Since(s.began).Minutes(), keys[len(keys)-1],
			float64(newInserts)/interval.Seconds(), rates[len(rates)-1], s.slowestMS.Swap(0), server.count("status", "VmRSS:")>>10, data, log,
			debt[len(debt)-1], metricValue(t, text, "atoll_pebble_l0_sublevels"))
		if len(keys) == soakSamples {
			if most := slices.Max(keys); most > soakKeysMax*float64(s.live) {
				t.Errorf("up to %.0f keys were stored, of which %d were live", most, s.live)
			}
			checkSoak(t, server, disk, debt, rates)
			return
		}
	}
}

// checkSoak compares the last third of a soak's samples with the middle third.
func checkSoak(t *testing.T, server *container, disk, debt, rates []float64) {
	// growth doesn't divide by less than least, because small figures vary too much for a ratio.
	growth := func(samples []float64, least float64) float64 {
		const third = soakSamples / 3
		return median(samples[2*third:]) / max(median(samples[third:2*third]), least)
	}
	diskGrowth, debtGrowth, peak := growth(disk, 1), growth(debt, slices.Max(disk)/4), server.count("status", "VmHWM:")>>10
	t.Logf("the last third as a multiple of the middle one: disk use %.2f, debt %.2f, rate %.2f; peak memory %d MiB", diskGrowth, growth(debt, 1), growth(rates, 1), peak)
	if max(diskGrowth, debtGrowth) > soakGrowthMax {
		t.Errorf("the disk use or the compaction debt has grown more than %.2f times", soakGrowthMax)
	}
	if peak > int64(*speedMemory) {
		t.Errorf("the process has taken more than %d MiB", *speedMemory)
	}
}

// metricValue returns the value of a series in Prometheus' text format.
func metricValue(t *testing.T, text, series string) (value float64) {
	t.Helper()
	_, rest, _ := strings.Cut(text, "\n"+series+" ")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		t.Fatalf("metric %s: %v", series, err)
	}
	return value
}

// soak is the load of TestSoak. Key n is due n/live lifetimes after the start, and expires one lifetime later.
type soak struct {
	client   *redis.Client
	began    time.Time
	lifetime time.Duration
	live     int64 // Number of live keys once the first key has expired.

	inserted  atomic.Int64 // Number of acknowledged inserts.
	mixed     atomic.Int64 // Number of reads and overwrites.
	slowestMS atomic.Int64 // The slowest pipeline since the last sample.
}

func (s *soak) due(n int64) time.Time {
	return s.began.Add(time.Duration(float64(n) / float64(s.live) * float64(s.lifetime)))
}

func soakKey(n int64) string { return fmt.Sprintf("key:%012d", n) }

// soakValue returns the key followed by random letters.
func soakValue(key string) []byte {
	value := append(make([]byte, 0, diskValueBytes), key...)
	for len(value) < diskValueBytes {
		for bits, i := rand.Uint64(), 0; i < 12 && len(value) < diskValueBytes; bits, i = bits>>5, i+1 {
			value = append(value, 'A'+byte(bits&31))
		}
	}
	return value
}

// insert sends the next keys when they are due.
func (s *soak) insert(ctx context.Context) error {
	const keys = 256
	first := s.inserted.Load()
	time.Sleep(time.Until(s.due(first)))
	if late := time.Since(s.due(first)); late > s.lifetime/4 {
		return fmt.Errorf("the inserts are %s late", late)
	}
	pipe := s.client.Pipeline()
	for n := first; n < first+keys; n++ {
		key := soakKey(n)
		pipe.Do(ctx, "SET", key, soakValue(key), "PXAT", s.due(n+s.live).UnixMilli())
	}
	_, err := s.exec(ctx, pipe)
	s.inserted.Add(keys)
	return err
}

// readAndOverwrite sends one pipeline, in which half of the commands read a random live key and half overwrite one.
func (s *soak) readAndOverwrite(ctx context.Context) error {
	// Skip the oldest twentieth of the live keys, which might expire meanwhile.
	oldest := max(0, int64((time.Since(s.began).Seconds()/s.lifetime.Seconds()-0.95)*float64(s.live)))
	count := s.inserted.Load() - oldest
	if count <= 0 {
		time.Sleep(time.Millisecond)
		return nil
	}
	pipe := s.client.Pipeline()
	for range soakPipeline / 2 {
		pipe.Get(ctx, soakKey(oldest+rand.Int64N(count)))
		key := soakKey(oldest + rand.Int64N(count))
		pipe.SetArgs(ctx, key, soakValue(key), redis.SetArgs{Mode: "XX", KeepTTL: true})
	}
	replies, err := s.exec(ctx, pipe)
	for _, reply := range replies {
		if get, ok := reply.(*redis.StringCmd); ok && err == nil && (len(get.Val()) != diskValueBytes || !strings.HasPrefix(get.Val(), fmt.Sprint(get.Args()[1]))) {
			return fmt.Errorf("wrong value: %v", get)
		}
	}
	s.mixed.Add(soakPipeline)
	return err
}

// exec sends a pipeline. A missing key is an error, and so is a reply that takes longer than the client's timeout.
func (s *soak) exec(ctx context.Context, pipe redis.Pipeliner) ([]redis.Cmder, error) {
	began := time.Now()
	replies, err := pipe.Exec(ctx)
	if ms := time.Since(began).Milliseconds(); ms > s.slowestMS.Load() {
		s.slowestMS.Store(ms)
	}
	for _, reply := range replies {
		if reply.Err() != nil {
			return nil, fmt.Errorf("%s %v: %w", reply.Name(), reply.Args()[1], reply.Err())
		}
	}
	return replies, err
}
