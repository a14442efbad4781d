package server

import (
	"errors"
	"io/fs"
	"math"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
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

// containerMemory returns the memory limit of the cgroups that the process is in, 0 if there is none.
func (n *node) containerMemory() int64 {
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
	container := n.containerMemory()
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
