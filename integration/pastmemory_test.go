//go:build linux

package integration

import (
	"crypto/rand"
	"flag"
	"fmt"
	"strings"
	"syscall"
	"testing"
)

var restoreMemory = flag.String("restore.memory", "", "path of an atoll program, best one built with cgo, for TestRestoreStaysWithinMemory")

// Restores of a million keys don't take a node beyond its memory.
func TestRestoreStaysWithinMemory(t *testing.T) {
	if *restoreMemory == "" {
		t.Skip("it takes a minute: give -restore.memory")
	}
	const keys, memoryMiB = 1_000_000, 512
	s := newProcess(t, "server", "--memory", fmt.Sprint(memoryMiB, "MiB"))
	s.program = *restoreMemory
	s.start()
	s.waitReady()
	pipe := s.redis(s.createNamespace("acme")).Pipeline()
	for i := range 2 * keys { // writes in scattered order, then reads that fill the caches
		if i < keys {
			pipe.Set(t.Context(), fmt.Sprint("key:", i*7919%keys), strings.Repeat(rand.Text(), 8), 0)
		} else {
			pipe.StrLen(t.Context(), fmt.Sprint("key:", i-keys))
		}
		if pipe.Len() == 1000 {
			_, err := pipe.Exec(t.Context())
			must(t, err)
		}
	}
	for range 2 {
		s.mustCLI("ns", "restore", "acme", "--at", "1ms", "--timeout", "60s")
	}
	s.stop()
	peak := s.cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss >> 10
	t.Logf("peak resident memory: %d MiB", peak)
	if peak > memoryMiB {
		t.Errorf("that is more than %d MiB", memoryMiB)
	}
}
