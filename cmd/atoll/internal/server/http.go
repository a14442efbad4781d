package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/atolldb/atoll/internal/network/connlimit"
)

// httpDrain is how long shutdown waits for running requests for metrics, probes and profiles.
const httpDrain = 2 * time.Second

// serveHTTP runs s on l until the context ends, which also cancels the running requests.
func (n *node) serveHTTP(ctx context.Context, l net.Listener, s *http.Server) error {
	s.MaxHeaderBytes = 16 << 10
	s.ConnContext, s.Handler = connlimit.ConnContext, holdingConnection(s.Handler)
	s.BaseContext = func(net.Listener) context.Context { return ctx }
	s.ErrorLog = slog.NewLogLogger(n.log.Handler(), slog.LevelDebug)
	stopped := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(stopped)
		// Wait for running requests, since they may read from nodes that are about to be closed. A client that is still
		// reading its response after the timeout is disconnected.
		wait, done := context.WithTimeout(context.WithoutCancel(ctx), httpDrain)
		defer done()
		if s.Shutdown(wait) != nil {
			_ = s.Close() // Errors from closing client connections don't matter.
		}
	})
	if err := s.Serve(connlimit.Listen(l, n.lis.budget.Monitoring)); !errors.Is(err, http.ErrServerClosed) {
		stop()
		return err
	}
	<-stopped
	return nil
}

// holdingConnection keeps new connections from displacing one whose request h is answering.
func holdingConnection(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if release, ok := connlimit.Hold(r.Context(), connlimit.Sender{Privileged: true}); ok { // Otherwise the connection is already closed.
			defer release()
			h.ServeHTTP(w, r)
		}
	})
}
