package server

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/idlegc"
)

// memoryLimit returns the process's soft memory limit in bytes, or 0 to leave the runtime's setting alone. container is
// the cgroup's memory limit, or 0 if there is none. The kernel enforces that limit, but the Go runtime doesn't know
// about it.
func memoryLimit(c *config.Config, environ []string, data bool, container int64) int64 {
	if slices.ContainsFunc(environ, func(e string) bool { return strings.HasPrefix(e, "GOMEMLIMIT=") }) {
		return 0
	}
	most := config.SoftLimit(container)
	if !data {
		return most
	}
	if limit := c.Int("memory-limit"); limit > 0 {
		return limit
	}
	bound := config.ConfiguredMemory(c)
	if most > 0 {
		bound = min(bound, most)
	}
	return bound
}

// containerMemoryLimit returns the memory limit of the cgroups that the process is in, 0 if there is none.
func (n *node) containerMemoryLimit() int64 {
	limit, err := memlimit.FromCgroup()
	switch {
	case err == nil:
		return int64(min(limit, math.MaxInt64))
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup), errors.Is(err, memlimit.ErrCgroupsNotSupported), errors.Is(err, fs.ErrNotExist):
	default:
		n.log.Warn("can't read the container's memory limit; set memory-limit if there is one", "err", err)
	}
	return 0
}

// availableMemory returns the memory that the process and the kernel's cache of its files share, or 0 if it is unknown.
func (n *node) availableMemory() int64 {
	if !n.config.Machine.IsReal() {
		return 0
	}
	machine, _ := memlimit.FromSystem() // 0 if it fails.
	if n.container > 0 && (machine == 0 || uint64(n.container) < machine) {
		return n.container
	}
	return int64(min(machine, math.MaxInt64))
}

// directReadsFactor is how many times larger than the page cache the data must be for direct reads to be faster. Below
// that, the page cache's hits make up for the higher cost of its misses.
const directReadsFactor = 4

// directReadsAbove returns the size of the data above which a data node bypasses the page cache, or 0 for never. available
// is the result of availableMemory.
func directReadsAbove(c *config.Config, available int64) int64 {
	switch mode := c.Text("direct-reads"); {
	case mode == "on":
		return 1
	case mode == "off" || available == 0:
		return 0
	}
	// The heap grows to twice what the caches hold before it is collected, unless the soft limit is lower.
	process := min(2*config.CacheMemory(c), memoryLimit(c, nil, true, available))
	return max(1, directReadsFactor*(available-process))
}

// heapLimit returns the part of a memory limit that the Go runtime may use. The runtime doesn't count what Pebble
// allocates through cgo.
func heapLimit(c *config.Config, bound int64) int64 {
	if !pebbleInC {
		return bound
	}
	return max(bound-c.Int("block-cache"), bound/4)
}

// setMemoryLimit sets the garbage collector's soft limit, and warns if the container is too small for the
// configuration.
func (n *node) setMemoryLimit(environ []string, data bool) {
	container := n.container
	bound := memoryLimit(n.config, environ, data, container)
	if bound == 0 {
		return
	}
	limit := bound
	if data {
		limit = heapLimit(n.config, bound)
		if takes := max(config.CacheMemory(n.config)+config.ProcessOverhead(n.config.Int(config.MemoryKey)), bound); container > 0 && takes > container {
			n.log.Warn("the container has less memory than this node may use, so the kernel may kill it: raise the container's limit, or set memory to that limit",
				"container_bytes", container, "bytes", takes)
		}
	}
	debug.SetMemoryLimit(limit)
	n.log.Debug("set the soft memory limit", "bytes", bound, "heap_bytes", limit, "container_bytes", container)
}

// startIdleCollector runs package idlegc until stop is called, unless the operator has tuned the collector with GOGC.
func startIdleCollector(ctx context.Context, environ []string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	if !slices.ContainsFunc(environ, func(e string) bool { return strings.HasPrefix(e, "GOGC=") }) {
		running.Go(func() { idlegc.Run(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}
