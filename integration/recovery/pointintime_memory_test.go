//go:build linux

package recovery

import (
	"crypto/rand"
	"flag"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var restoreMemory = flag.String("restore.memory", "", "path of an atoll program, best one built with cgo, for TestRestoreStaysWithinMemory")

// Restoring a million keys doesn't take a node beyond its --memory.
func TestRestoreStaysWithinMemory(t *testing.T) {
	sizetest.LongOnly(t)
	if *restoreMemory == "" {
		t.Skip("it takes a minute: give -restore.memory")
	}
	const keys, memoryMiB = 1_000_000, 512
	s := cluster.NewProcess(t, "server", "--memory", fmt.Sprint(memoryMiB, "MiB"))
	s.Program = *restoreMemory
	s.Start()
	s.WaitReady()
	pipe := s.Redis(s.CreateNamespace("acme")).Pipeline()
	for i := range 2 * keys { // writes in scattered order, then reads that fill the caches
		if i < keys {
			pipe.Set(t.Context(), fmt.Sprint("key:", i*7919%keys), strings.Repeat(rand.Text(), 8), 0)
		} else {
			pipe.StrLen(t.Context(), fmt.Sprint("key:", i-keys))
		}
		if pipe.Len() == 1000 {
			_, err := pipe.Exec(t.Context())
			cluster.Must(t, err)
		}
	}
	for range 2 {
		s.MustCLI("ns", "restore", "acme", "--at", "1ms", "--timeout", "60s")
	}
	s.Stop()
	peak := s.Cmd.Real.ProcessState.SysUsage().(*syscall.Rusage).Maxrss >> 10
	t.Logf("peak resident memory: %d MiB", peak)
	if peak > memoryMiB {
		t.Errorf("that is more than %d MiB", memoryMiB)
	}
}
