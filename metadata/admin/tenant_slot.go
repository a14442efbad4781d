package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// How a tenant's request yields its slot to another tenant.
//
// A request can be ended while its body arrives and while its response leaves, which is where a slow client keeps it. In between, only
// a GET can be ended. Canceling a change would leave its outcome unknown, and a change has a timeout of its own.

// responseChunkBytes is how much of a response is written between two reports of progress.
const responseChunkBytes = 16 << 10

// endedResponseWait is how long the response of an ended request may still take. It lets the error response through.
const endedResponseWait = 250 * time.Millisecond

// errYielded is the cause of a context that was canceled to free its request's slot.
var errYielded = errors.New("the request has yielded its slot")

// requestSlot is the slot of a tenant's request. Its holder is the caller's limitKey.
type requestSlot = fairshare.Slot[uint64]

func busyProblem() *problem {
	return newProblem(adminapi.CodeTooMuch, "the server is busy, so the request was not executed: retry in a second")
}

// yieldingContext returns a context that is canceled with errYielded if the pool ends the slot's work.
func yieldingContext[H comparable](ctx context.Context, slot *fairshare.Slot[H]) (_ context.Context, cancel func()) {
	ctx, cancelWith := context.WithCancelCause(ctx)
	slot.AllowEnd(func() { cancelWith(errYielded) })
	return ctx, func() { cancelWith(nil) }
}

// explainYield replaces the error of work whose context was canceled to free its slot, whichever step has noticed that.
func explainYield(ctx context.Context, err error) error {
	if err != nil && errors.Is(context.Cause(ctx), errYielded) {
		return busyProblem()
	}
	return err
}

// takeBodyInSlot is takeBody for a request that may have a slot.
func takeBodyInSlot(w http.ResponseWriter, r *http.Request, slot *requestSlot) ([]byte, *problem) {
	if slot == nil {
		return takeBody(w, r, adminapi.BodyBytesMax)
	}
	r.Body = meteredBody{r.Body, slot}
	slot.AllowEnd(func() { _ = http.NewResponseController(w).SetReadDeadline(time.Unix(1, 0)) }) // The console's calls have no deadlines, and never stall.
	slot.BeginStall()
	body, p := takeBody(w, r, adminapi.BodyBytesMax)
	slot.EndStall()
	slot.ForbidEnd()
	if slot.Ended() {
		w.Header().Set("Connection", "close")
		return nil, busyProblem()
	}
	return body, p
}

type meteredBody struct {
	io.ReadCloser
	slot *requestSlot
}

func (b meteredBody) Read(into []byte) (int, error) {
	n, err := b.ReadCloser.Read(into)
	b.slot.AddBytes(n)
	return n, err
}

// serveInSlot calls the handler of a request that may have a slot.
func serveInSlot(h http.Handler, w http.ResponseWriter, r *http.Request, slot *requestSlot) {
	if slot == nil {
		h.ServeHTTP(w, r)
		return
	}
	response := &meteredResponse{ResponseWriter: w, slot: slot, cancel: func() {}}
	if r.Method == http.MethodGet {
		ctx, cancel := yieldingContext(r.Context(), slot)
		defer cancel()
		r = r.WithContext(ctx)
		response.cancel = cancel
	}
	h.ServeHTTP(response, r)
}

type meteredResponse struct {
	http.ResponseWriter
	slot   *requestSlot
	cancel func() // Ends the handler of a GET, which may wait between two writes.
	begun  bool
}

// Unwrap is for http.ResponseController.
func (m *meteredResponse) Unwrap() http.ResponseWriter { return m.ResponseWriter }

// end interrupts a request whose response has begun.
func (m *meteredResponse) end() {
	m.cancel()
	_ = http.NewResponseController(m).SetWriteDeadline(time.Now().Add(endedResponseWait)) // As in takeBodyInSlot.
}

func (m *meteredResponse) Write(b []byte) (written int, err error) {
	if !m.begun {
		m.begun = true
		m.slot.AllowEnd(m.end)
	}
	m.slot.BeginStall()
	defer m.slot.EndStall()
	for written < len(b) && err == nil {
		var n int
		n, err = m.ResponseWriter.Write(b[written:min(len(b), written+responseChunkBytes)])
		written += n
		m.slot.AddBytes(n)
	}
	return written, err
}
