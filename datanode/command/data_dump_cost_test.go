package command_test

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// largeValues are commands that add the element text to the key k. i is the element's number.
var largeValues = map[string]func(i int, text string) []string{
	"string": func(_ int, text string) []string { return line("APPEND k", text) },
	"list":   func(_ int, text string) []string { return line("RPUSH k", text) },
	"set":    func(_ int, text string) []string { return line("SADD k", text) },
	"zset":   func(i int, text string) []string { return line("ZADD k", fmt.Sprint(i), text) },
	"hash":   func(i int, text string) []string { return line("HSET k", fmt.Sprint(i), text) },
	"stream": func(i int, text string) []string { return line("XADD k", fmt.Sprint(i+1, "-0"), "f", text) },
}

// A large value is serialized and restored in steps, with yields between them, and its payload isn't copied as it grows.
func TestLargeDumpsTakeSteps(t *testing.T) {
	sizetest.MediumOrLong(t)
	for name, add := range largeValues {
		t.Run(name, func(t *testing.T) {
			b := commandtest.NewFrozen(t)
			s := b.Session(t, commandtest.AWriteSecret)
			var lines [][]string
			for i := range 3000 {
				var text strings.Builder
				for j := range 128 {
					fmt.Fprintf(&text, "%08x", uint32(i*128+j)*2654435761)
				}
				lines = append(lines, add(i, text.String()))
			}
			b.Pipeline(t, s, lines...)
			var yields atomic.Int64
			b.Executor.SetYield(func() { yields.Add(1) })
			do := func(yieldsMin int64, args ...string) string {
				yields.Store(0)
				reply := b.Do(t, s, args...)
				if yields.Load() < yieldsMin || reply[0] == '-' {
					t.Fatalf("%s has yielded %d times, with the reply %.40q", args[0], yields.Load(), reply)
				}
				return reply
			}
			reply := do(20, "DUMP", "k")
			_, payload, _ := strings.Cut(strings.TrimSuffix(reply, "\r\n"), "\r\n")
			do(3, "RESTORE", "restored", "0", payload)
			do(1, "COPY", "k", "copied")
			if do(20, "DUMP", "restored") != reply {
				t.Error("the restored value has another payload")
			}
			least := uint64(math.MaxUint64) // The store allocates in the background too.
			for range 3 {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				do(20, "DUMP", "k")
				runtime.ReadMemStats(&after)
				least = min(least, after.TotalAlloc-before.TotalAlloc)
			}
			if copies := least / uint64(len(payload)); copies > 6 {
				t.Errorf("DUMP allocates %d times its payload", copies)
			}
		})
	}
}
