package probe

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	// reservedFor is how long a reservation lasts. From SIGTERM on, the other nodes know of the stop without one.
	reservedFor = 30 * time.Second
	// reservedHeader is set to reservedFor in a response that has reserved the stop.
	reservedHeader = "Atoll-Stop-Reserved"
	// collisionWait is the longest random delay after two nodes have tried to reserve at once. It is several times as
	// long as an attempt, so that their next attempts rarely overlap.
	collisionWait = 2 * time.Second
)

// errBadToken ends a wait, since the token may be revoked while it lasts.
var errBadToken = errors.New("the token is not a valid admin token")

// reservation keeps two nodes from both being told that they are safe to stop when only one of them is.
//
// A check alone isn't enough, because each node would count on the other until it gets its SIGTERM. An arbiter's memory
// isn't either: the metadata leader and the primary may be among the nodes that stop. So each node holds its own
// reservation. It first sets a flag that makes the others count it as stopping, and then checks. Of two nodes that do
// this at once, at least one sees the other's flag. If both do, both clear their flags and retry after a random delay.
type reservation struct {
	config Config

	mu    sync.Mutex // Held during an attempt.
	until time.Time
}

// tryReserve reserves the stop or extends the reservation, if the node is safe to stop. collided reports a failure that came
// only after the flag was set. A failure doesn't end an earlier reservation, whose holder may still stop the node.
func (r *reservation) tryReserve(ctx context.Context) (collided bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// The confirmation of an earlier attempt's flag must not be taken for that of this one.
	if err := r.awaitPeersAndCheckSafeToStop(ctx); err != nil {
		return false, err
	}
	r.config.SetStopReserved(true)
	if err := r.awaitPeersAndCheckSafeToStop(ctx); err != nil {
		r.config.SetStopReserved(time.Now().Before(r.until))
		return true, err
	}
	r.until = time.Now().Add(reservedFor)
	return false, nil
}

// awaitPeersAndCheckSafeToStop checks that the node is safe to stop, once the other nodes know the state of its flag.
func (r *reservation) awaitPeersAndCheckSafeToStop(ctx context.Context) error {
	unknown := r.config.AwaitStopKnown(ctx)
	if err := r.config.SafeToStop(ctx); err != nil { // This reason is the more useful one.
		return err
	}
	return unknown
}

// updateReservedFlag sets the flag according to the time.
func (r *reservation) updateReservedFlag() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.config.SetStopReserved(time.Now().Before(r.until))
}

// isLocal reports whether a request comes from the node's own machine, or its own container.
func isLocal(r *http.Request) bool {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return err == nil && (remote.Addr().IsLoopback() || ok && local.IP.Equal(remote.Addr().AsSlice()))
}

// reserveStopAsAdmin reserves the stop for a caller that has sent an admin token.
func (s *Server) reserveStopAsAdmin(w http.ResponseWriter, r *http.Request, wait time.Duration) {
	if !s.config.AllowPlaintext {
		http.Error(w, "probe-addr has no TLS, so it accepts tokens only if allow-plaintext is set: send the request from the node's own machine, where no token is needed", http.StatusForbidden)
		return
	}
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	authorized := func() bool { return strings.EqualFold(scheme, "Bearer") && s.config.IsAdminToken(secret) }
	if authorized() {
		s.reserveStop(w, r, wait, authorized)
		return
	}
	if delay, _ := s.guesses.RecordFailure(r.RemoteAddr, "", time.Now()); delay > 0 {
		defer s.guesses.EndDelay(r.RemoteAddr)
		retry.Sleep(r.Context(), delay)
	}
	http.Error(w, errBadToken.Error(), http.StatusUnauthorized)
}

// reserveStop answers once it has reserved the stop, the time is over, or the caller is no longer authorized.
func (s *Server) reserveStop(w http.ResponseWriter, r *http.Request, wait time.Duration, authorized func() bool) {
	ctx := r.Context()
	err := repeat(ctx, s.reservers, wait, func() error {
		if !authorized() {
			return errBadToken
		}
		collided, err := s.reservation.tryReserve(ctx)
		if collided {
			retry.Sleep(ctx, rand.N(collisionWait))
		}
		return err
	})
	if errors.Is(err, errBadToken) {
		http.Error(w, err.Error(), http.StatusUnauthorized)
		return
	}
	if err == nil {
		w.Header().Set(reservedHeader, reservedFor.String())
	}
	respond(w, err)
}

// repeat calls tryReserve until it succeeds or returns errBadToken, or until wait has passed. If all slots are taken, it calls
// try only once.
func repeat(ctx context.Context, slots chan struct{}, wait time.Duration, try func() error) error {
	var end time.Time
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
		end = time.Now().Add(wait)
	default:
	}
	err := try()
	for err != nil && !errors.Is(err, errBadToken) && time.Now().Before(end) && retry.Sleep(ctx, checkEvery) {
		err = try()
	}
	return err
}
