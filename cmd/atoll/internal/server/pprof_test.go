package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/network/connlimit"
)

func TestProfiles(t *testing.T) {
	if _, err := listenProfiles(t.Context(), machine.Machine{}, "0.0.0.0:0"); err == nil || !strings.Contains(err.Error(), "--pprof-addr (ATOLL_PPROF_ADDR)") {
		t.Errorf("profiles for everybody: %v", err)
	}
	l, err := listenProfiles(t.Context(), machine.Machine{}, "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- (&node{log: slog.New(slog.DiscardHandler), lis: listeners{profiles: l, budget: connlimit.Budget{Monitoring: 8}}}).serveProfiles(ctx)
	}()
	client := &http.Client{Transport: new(http.Transport)}
	r, err := client.Get("http://" + l.Addr().String() + "/debug/pprof/heap?debug=1")
	if err != nil {
		t.Fatal(err)
	}
	if r.StatusCode != http.StatusOK {
		t.Errorf("%s", r.Status)
	}
	_, err = io.Copy(io.Discard, r.Body) // Otherwise the server would still be writing when the test ends.
	if err := errors.Join(err, r.Body.Close()); err != nil {
		t.Error(err)
	}
	client.CloseIdleConnections()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
