package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/probe"
)

// serveProbes answers on probe-addr until the context ends. It starts before the nodes are opened, which can take
// long, so that a supervisor doesn't take a loading process for a dead one.
func (n *node) serveProbes(ctx context.Context) {
	p := probe.NewServer(probe.Config{
		Ready: n.ready, SafeToStop: n.safeToStop, SetStopReserved: n.setStopReserved, AwaitStopKnown: n.awaitStopAnnounced,
		IsAdminToken: n.isAdminToken, AllowPlaintext: n.config.Bool("allow-plaintext"),
	})
	n.background.Go(func() { p.Run(ctx) })
	s := &http.Server{Handler: p, ReadHeaderTimeout: 2 * time.Second, ReadTimeout: 2 * time.Second}
	s.SetKeepAlivesEnabled(false)
	if err := n.serveHTTP(ctx, n.lis.probes, s); err != nil {
		n.log.Error("can't serve probes", "err", err)
	}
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
		if err := n.bootstrap.WaitReason(); err != nil {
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

func (n *node) setStopReserved(reserved bool) {
	if !n.opened.Load() {
		return
	}
	if n.data != nil {
		n.data.SetStopReserved(reserved)
	}
	if n.meta != nil {
		n.meta.SetStopReserved(reserved)
	}
}

// awaitStopAnnounced has nothing to wait for on a metadata node, because the others ask it directly in every check.
func (n *node) awaitStopAnnounced(ctx context.Context) error {
	if !n.opened.Load() || n.data == nil {
		return nil
	}
	return n.data.AwaitStopAnnounced(ctx)
}

func (n *node) isAdminToken(secret string) bool {
	switch {
	case !n.opened.Load():
		return false
	case n.meta != nil:
		return n.meta.IsAdminToken(secret)
	}
	return n.data.IsAdminToken(secret)
}
