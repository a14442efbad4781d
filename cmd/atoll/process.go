package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"net/http"
	"net/http/pprof"
	"runtime/debug"
	"strings"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/atolldb/atoll/datanode"
)

// memoryLimit returns the bound of the process, in bytes; 0: the runtime's own. container is the limit of the cgroups that the process is in, 0 if
// there is none: beyond it the kernel kills, and Go's runtime doesn't know it.
func memoryLimit(c *config, environ []string, data bool, container int64) int64 {
	for _, e := range environ {
		if strings.HasPrefix(e, "GOMEMLIMIT=") {
			return 0
		}
	}
	most := softLimit(container)
	if !data {
		return most
	}
	if limit := c.number("memory-limit"); limit > 0 {
		return limit
	}
	bound := configuredMemory(c)
	if most > 0 {
		bound = min(bound, most)
	}
	return bound
}

// configuredMemory is what a data node may take by its keys.
func configuredMemory(c *config) int64 {
	return cacheMemory(c) + c.number("client-memory") + datanode.CommandBytes + memoryBeside
}

// cacheMemory is what a data node always takes once it has served for a while.
func cacheMemory(c *config) int64 {
	return c.number("block-cache") + c.number("row-cache") + datanode.WriteBuffers*c.number("write-buffer")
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

// heapLimit returns what of a bound the Go runtime may use: it counts nothing that Pebble takes from C.
func heapLimit(c *config, bound int64) int64 {
	if !pebbleInC {
		return bound
	}
	return max(bound-c.number("block-cache"), bound/4)
}

// boundMemory has the garbage collector work harder where the process would grow beyond its bound.
func (n *node) boundMemory(environ []string, data bool) {
	container := n.containerMemory()
	bound := memoryLimit(n.config, environ, data, container)
	if bound == 0 {
		return
	}
	limit := bound
	if data {
		limit = heapLimit(n.config, bound)
		if takes := max(cacheMemory(n.config)+besideKeys(n.config.number(memoryKey)), bound); container > 0 && takes > container {
			n.log.Warn("the container has less memory than this node may take, and the kernel would kill it: give it more, or set memory to what it has",
				"container_bytes", container, "bytes", takes)
		}
	}
	debug.SetMemoryLimit(limit)
	n.log.Debug("the memory's soft limit is set", "bytes", bound, "heap_bytes", limit, "container_bytes", container)
}

// listenProfiles takes the address of the runtime's profiles. They tell whoever asks what the process does, and cost it
// time, so only this machine may.
func listenProfiles(ctx context.Context, addr string) (net.Listener, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, listenError("pprof-addr", addr, err)
	}
	if !isLoopback(l.Addr()) {
		return nil, errors.Join(fmt.Errorf("--pprof-addr (%s): %s is no loopback address", envName("pprof-addr"), addr), l.Close())
	}
	return l, nil
}

// serveProfiles serves them until the context ends.
func serveProfiles(ctx context.Context, l net.Listener) error {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	s := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second, BaseContext: func(net.Listener) context.Context { return ctx }}
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	defer stop()
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
