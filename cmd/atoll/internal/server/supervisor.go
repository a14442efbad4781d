package server

import (
	"context"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	// foundingWaitMax bounds the wait for a new cluster, whose first node may be configured so that it can't serve alone.
	foundingWaitMax = 30 * time.Second
	foundingPoll    = 10 * time.Millisecond
)

// notifyReady tells the supervisor that the node has started. Usually that only means that its ports are open: whether it can serve
// depends on other nodes, and is reported by atoll health and the probes. A node that founds a cluster by itself first waits until it
// serves, because the next command of a script needs the admin token that it is about to write.
func (n *node) notifyReady(ctx context.Context) {
	if n.foundsAlone && n.config.Getenv("NOTIFY_SOCKET") != "" {
		n.awaitReady(ctx)
	}
	n.notify(daemon.SdNotifyReady)
}

func (n *node) awaitReady(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, foundingWaitMax)
	defer cancel()
	for range retry.Ticks(ctx, foundingPoll) {
		if _, err := n.ready(); err == nil {
			return
		}
	}
}

// notify reports the process's state to a supervisor that has set NOTIFY_SOCKET, as systemd does with Type=notify.
func (n *node) notify(state string) {
	if !n.config.Machine.IsReal() {
		return
	}
	if _, err := daemon.SdNotify(false, state); err != nil {
		n.log.Warn("can't notify the supervisor", "state", state, "err", err)
	}
}
