package exporter

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/base/retry"
)

// A supervisor restarts a following run as soon as a finishing run has taken over from it. To keep the target, the finishing run
// shows that it is alive by changing a key. It uses another connection, because a step of its own may take long.
const (
	heartbeatEvery   = 500 * time.Millisecond
	heartbeatSilence = 10 * heartbeatEvery // After this time without a change, the run counts as dead.
)

var errBeingFinished = errors.New("another run is finishing this export, so nothing was written: only a run with --finish can take over")

// startHeartbeat replaces the heartbeat of the run's earlier connections.
func (t *target) startHeartbeat(ctx context.Context) error {
	t.stopHeartbeat()
	primary := t.nodeOf(heartbeatKey)
	if _, err := primary.do(ctx, "SET", heartbeatKey, t.owner.Client); err != nil {
		return err
	}
	n := &node{address: primary.address, home: primary.home}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var beating sync.WaitGroup
	beating.Go(func() {
		for retry.Sleep(ctx, heartbeatEvery) {
			n.beat(ctx)
		}
	})
	t.stopHeartbeat = func() {
		cancel()
		beating.Wait()
	}
	return nil
}

// beat changes the key until its connection fails. XX keeps a late write from bringing the key back after the export has finished.
func (n *node) beat(ctx context.Context) {
	conn, err := n.address.Dial(ctx)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	n.conn = conn
	n.db = 0
	for err == nil {
		if _, err = n.do(ctx, "SET", heartbeatKey, decimal(time.Now().UnixMicro()), "XX"); err == nil {
			err = scan.Wait(ctx, heartbeatEvery)
		}
	}
}

// failIfFinishing is called if the target's owner is a finishing run. It returns nil only if that run has died.
func (t *target) failIfFinishing(ctx context.Context, finishing owner) error {
	if t.deadRun == finishing.Run {
		return nil
	}
	n := t.nodeOf(heartbeatKey)
	first, err := n.text(ctx, "GET", heartbeatKey)
	if err == nil && first == "" && t.fence == killFence { // Release 0.4.0 has no heartbeat.
		if connections, err := n.clientsNamed(ctx, finishing.Client); err != nil || len(connections) > 0 {
			return cmp.Or(err, errBeingFinished)
		}
	}
	for waited := time.Duration(0); waited < heartbeatSilence && err == nil; waited += retryEvery {
		if err := scan.Wait(ctx, retryEvery); err != nil {
			return err
		}
		var now string
		now, err = n.text(ctx, "GET", heartbeatKey)
		if err == nil && now != first {
			return errBeingFinished
		}
	}
	if err != nil {
		return err
	}
	found, err := t.readOwner(ctx)
	if err != nil {
		return err
	}
	if found != finishing {
		return errBeingFinished
	}
	t.deadRun = finishing.Run
	return nil
}
