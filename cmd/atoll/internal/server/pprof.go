package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/host/machine"
)

// listenProfiles listens on pprof-addr. It must be a loopback address, since profiles are unauthenticated, reveal what
// the process does, and cost CPU time.
func listenProfiles(ctx context.Context, m machine.Machine, addr string) (net.Listener, error) {
	l, err := listenAddr(ctx, m, "pprof-addr", addr)
	if err != nil {
		return nil, err
	}
	if !isLoopback(l.Addr()) {
		return nil, errors.Join(fmt.Errorf("--pprof-addr (%s): %s is not a loopback address", config.EnvName("pprof-addr"), addr), l.Close())
	}
	return l, nil
}

// serveProfiles serves the pprof endpoints until the context ends.
func (n *node) serveProfiles(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return n.serveHTTP(ctx, n.lis.profiles, &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second})
}
