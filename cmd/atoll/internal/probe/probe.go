// Package probe answers the HTTP probes of supervisors and load balancers on probe-addr, and reserves a node's stop for
// those that are about to stop it.
package probe

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/guess"
)

const (
	// WaitMax is the longest that a request may wait for /safe-to-stop.
	WaitMax = 10 * time.Minute
	// waitersMax limits the requests that wait for /safe-to-stop at once. Others are answered without waiting. Requests
	// that may reserve are counted separately, so that anonymous ones can't take their places.
	waitersMax = 16
	// checkEvery is how long a result of the check is reused. That bounds the calls to other metadata nodes that
	// unauthenticated requests can cause.
	checkEvery = 200 * time.Millisecond
)

// Config connects the probes to a process. Its functions are called concurrently, also while the process is starting.
type Config struct {
	Ready func() (primary bool, err error)
	// SafeToStop returns nil if the cluster can do without this node and all nodes that have reserved a stop.
	SafeToStop func(context.Context) error
	// SetStopReserved sets whether the other nodes count this one as stopping.
	SetStopReserved func(bool)
	// AwaitStopKnown returns once SafeToStop is certain to see the reservations of all nodes that have missed the
	// last SetStopReserved.
	AwaitStopKnown func(context.Context) error
	IsAdminToken   func(secret string) bool
	AllowPlaintext bool // Tokens may be sent over the network without TLS.
}

// Server is the handler of probe-addr.
type Server struct {
	*http.ServeMux
	config             Config
	reservation        reservation
	guesses            *guess.Guard
	waiters, reservers chan struct{}

	mu      sync.Mutex
	checked time.Time
	unsafe  error // The result of SafeToStop at checked.
}

// NewServer returns a Server. Its reservations expire only while Run is running.
func NewServer(config Config) *Server {
	s := &Server{
		ServeMux: http.NewServeMux(), config: config, reservation: reservation{config: config}, guesses: guess.NewGuard(),
		waiters: make(chan struct{}, waitersMax), reservers: make(chan struct{}, waitersMax),
	}
	s.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { respond(w, nil) })
	s.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		_, err := config.Ready()
		respond(w, err)
	})
	s.HandleFunc("GET /readyz/primary", func(w http.ResponseWriter, _ *http.Request) {
		primary, err := config.Ready()
		if err == nil && !primary {
			err = errors.New("this node is not a primary")
		}
		respond(w, err)
	})
	s.HandleFunc("GET /safe-to-stop", s.serveSafeToStop)
	return s
}

// Run ends expired reservations until ctx ends. It also passes on a reservation that was made while the process was
// still opening its nodes.
func (s *Server) Run(ctx context.Context) {
	for range retry.Ticks(ctx, time.Second) {
		s.reservation.updateReservedFlag()
	}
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
// A successful wait reserves the stop if the caller may do that.
func (s *Server) serveSafeToStop(w http.ResponseWriter, r *http.Request) {
	text := r.URL.Query().Get("wait")
	if text == "" {
		respond(w, s.cachedSafeToStop(r.Context()))
		return
	}
	wait, err := units.ParseDuration(text)
	if err != nil || wait < 0 || wait > WaitMax {
		http.Error(w, "wait: expected a duration of 0s to 10m", http.StatusBadRequest)
		return
	}
	switch {
	case isLocal(r):
		s.reserveStop(w, r, wait, func() bool { return true })
	case r.Header.Get("Authorization") != "":
		s.reserveStopAsAdmin(w, r, wait)
	default:
		respond(w, repeat(r.Context(), s.waiters, wait, func() error { return s.cachedSafeToStop(r.Context()) }))
	}
}

// cachedSafeToStop returns a recent result of SafeToStop.
func (s *Server) cachedSafeToStop(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.checked) >= checkEvery {
		s.unsafe = s.config.SafeToStop(context.WithoutCancel(ctx)) // Other requests share the result.
		s.checked = time.Now()
	}
	return s.unsafe
}
