package hotkeys

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// The bounds hold for any order of uses, also if some of them come from scripts.
func TestCountsAgainstExactOnes(t *testing.T) {
	const uses = 60_000
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	zipf := rand.NewZipf(random, 1.1, 1, 1<<20)
	for name, next := range map[string]func(i int) int{
		"zipf":      func(int) int { return int(zipf.Uint64()) },
		"cycle":     func(i int) int { return i % (keysMax + 1) },
		"hot first": func(i int) int { return max(i, uses/90) },
		"hot last":  func(i int) int { return min(i, uses-uses/90) },
		"hot, rare": func(i int) int { return i * min(i%90, 1) },
	} {
		c := newCounter(maphash.MakeSeed())
		script := newCounter(c.seed)
		exact := map[string]uint64{}
		for i := range uses {
			key := fmt.Sprint(next(i))
			exact[key]++
			[]*Counter{c, script}[random.IntN(2)].add(use{name: []byte(key)})
			if (i+1)%10_000 == 0 {
				c.merge(script)
				script = newCounter(c.seed)
			}
			if len(c.entries) > keysMax {
				t.Fatalf("%s: %d entries", name, len(c.entries))
			}
		}
		report := c.Report(nil)
		if report.Total != uses || report.UndercountMax > uses/100 {
			t.Errorf("%s: %d uses, with an error of %d", name, report.Total, report.UndercountMax)
		}
		counted := map[string]uint64{}
		for _, key := range report.Keys {
			counted[key.Name.Text] = key.Uses()
		}
		for key, want := range exact {
			if got := counted[key]; got > want || got+report.UndercountMax < want {
				t.Fatalf("%s: key %s has %d of %d uses, with an error of %d", name, key, got, want, report.UndercountMax)
			}
		}
	}
}

func TestLongNamesAreCutAndToldApart(t *testing.T) {
	c := newCounter(maphash.MakeSeed())
	for _, end := range "aab" {
		c.add(use{name: []byte(strings.Repeat("€", 20_000) + string(end))})
	}
	for _, e := range c.entries {
		if cap(e.name) > 2*nameBytesMax {
			t.Errorf("an entry holds %d bytes", cap(e.name))
		}
	}
	keys := c.Report(nil).Keys
	if len(keys) != 2 || keys[0].Checksum == keys[1].Checksum {
		t.Fatalf("got %v", keys)
	}
	if name := keys[0].Name; !name.Truncated || name.Bytes != 60_001 || name.Text != strings.Repeat("€", 341) {
		t.Errorf("got %v", name)
	}
}

// watchAll starts requests of a minute, and returns the channel of their results.
func watchAll(t *testing.T, r *Registry, namespaces, each int, byTenant bool) <-chan error {
	results := make(chan error, namespaces*each)
	for i := range namespaces * each {
		go func() {
			_, err := r.Watch(t.Context(), uint64(i/each), byTenant, time.Minute)
			results <- err
		}()
		bubbletest.Wait()
	}
	return results
}

func TestRequestsAreBounded(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r, limits := NewRegistry(), fairshare.HotKeys.Limits()
		watchAll(t, r, 20, 10, true)
		watchAll(t, r, 20, 10, false)
		started := 0
		for namespace := range uint64(20) {
			started += len(r.For(namespace))
		}
		if started != 2*limits.Slots || len(r.For(0)) != 2*limits.HolderRequestsMax {
			t.Errorf("%d requests have started, %d of them for one namespace", started, len(r.For(0)))
		}
		script := r.For(0).NewPending()
		time.Sleep(2 * time.Minute)
		script.Flush() // A script may outlast its requests.
		if r.byNamespace.Load() != nil {
			t.Error("the node still counts")
		}
	})
}

func TestLargestNamespaceYields(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := NewRegistry()
		earlier := watchAll(t, r, 8, 4, true)
		if _, err := r.Watch(t.Context(), 100, true, time.Second); err != nil {
			t.Errorf("the newcomer: %v", err)
		}
		if len(earlier) != 1 || !errors.Is(<-earlier, ErrBusy) {
			t.Error("exactly one request must yield, with ErrBusy")
		}
	})
}

func BenchmarkCount(b *testing.B) {
	get := &family.Spec{Flags: family.FlagReadOnly, Keys: family.At("1 RO access")}
	for _, keys := range []int{100, 100_000} {
		b.Run(fmt.Sprint(keys, " keys"), func(b *testing.B) {
			var calls [][][]byte
			for i := range keys {
				calls = append(calls, [][]byte{nil, fmt.Append(nil, "user:", i)})
			}
			r := NewRegistry()
			stop := r.start(1)
			defer stop()
			for i := 0; b.Loop(); i++ {
				r.For(1).Count(get, 0, calls[i%keys])
			}
		})
	}
}
