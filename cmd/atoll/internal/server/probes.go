package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/internal/units"
)

const (
	probeConnsMax   = 1024
	probeWaitersMax = 16 // Requests that may wait for /safe-to-stop at once. Others are answered without waiting.
	probeWaitMax    = 10 * time.Minute
	// safeToStopEvery is how long a result of the check is reused. That bounds the calls to other metadata nodes that
	// unauthenticated requests can cause.
	safeToStopEvery = 200 * time.Millisecond
)

// probes answers the HTTP probes of a supervisor or a load balancer.
type probes struct {
	ready      func() (primary bool, err error)
	safeToStop func(context.Context) error
	waiters    chan struct{}

	mu      sync.Mutex
	checked time.Time
	unsafe  error // The result of safeToStop at checked.
}

// serveProbes answers on probe-addr until the context ends. It starts before the nodes are opened, which can take
// long, so that a supervisor doesn't take a loading process for a dead one.
func (n *node) serveProbes(ctx context.Context) {
	p := &probes{ready: n.ready, safeToStop: n.safeToStop, waiters: make(chan struct{}, probeWaitersMax)}
	s := &http.Server{Handler: p.handler(), ReadHeaderTimeout: 2 * time.Second, ReadTimeout: 2 * time.Second}
	s.SetKeepAlivesEnabled(false)
	if err := n.serveHTTP(ctx, netutil.LimitListener(n.lis.probes, probeConnsMax), s); err != nil {
		n.log.Error("can't serve probes", "err", err)
	}
}

func (p *probes) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { respond(w, nil) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		_, err := p.ready()
		respond(w, err)
	})
	mux.HandleFunc("GET /readyz/primary", func(w http.ResponseWriter, _ *http.Request) {
		primary, err := p.ready()
		if err == nil && !primary {
			err = errors.New("this node is not a primary")
		}
		respond(w, err)
	})
	mux.HandleFunc("GET /safe-to-stop", p.serveSafeToStop)
	return mux
}

// respond answers 200 with "ok", or 503 with the reason.
func respond(w http.ResponseWriter, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ok")
}

// serveSafeToStop answers at once, or with the parameter wait as soon as the node is safe to stop or the time is over.
func (p *probes) serveSafeToStop(w http.ResponseWriter, r *http.Request) {
	var end time.Time
	if text := r.URL.Query().Get("wait"); text != "" {
		wait, err := units.ParseDuration(text)
		if err != nil || wait < 0 || wait > probeWaitMax {
			http.Error(w, "wait: expected a duration of 0s to 10m", http.StatusBadRequest)
			return
		}
		select {
		case p.waiters <- struct{}{}:
			defer func() { <-p.waiters }()
			end = time.Now().Add(wait)
		default:
		}
	}
	err := p.checkSafeToStop(r.Context())
	for err != nil && time.Now().Before(end) && retry.Sleep(r.Context(), safeToStopEvery) {
		err = p.checkSafeToStop(r.Context())
	}
	respond(w, err)
}

func (p *probes) checkSafeToStop(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.checked) >= safeToStopEvery {
		p.unsafe = p.safeToStop(context.WithoutCancel(ctx)) // Other requests share the result.
		p.checked = time.Now()
	}
	return p.unsafe
}

// ready returns nil if the process should get new clients. With a data node that means Redis clients, which are served
// also while the metadata service has no leader.
func (n *node) ready() (primary bool, err error) {
	switch {
	case !n.opened.Load():
		return false, errors.New("loading: the node is opening its data directory")
	case n.stopping.Load():
		return false, errors.New("draining: the process is stopping")
	}
	if n.bootstrap != nil {
		if err := n.bootstrap.Waiting(); err != nil {
			return false, fmt.Errorf("joining: %w", err)
		}
	}
	if n.data != nil {
		return n.data.Ready()
	}
	return false, n.meta.Ready()
}

// safeToStop returns nil if stopping the process costs neither the metadata service's quorum nor a group's min-insync.
func (n *node) safeToStop(ctx context.Context) error {
	if !n.opened.Load() { // The cluster already does without this node.
		return nil
	}
	if n.data != nil {
		if err := n.data.SafeToStop(); err != nil {
			return err
		}
	}
	if n.meta != nil {
		return n.meta.SafeToStop(ctx)
	}
	return nil
}
