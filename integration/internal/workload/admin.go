package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

const adminTimeout = 5 * time.Second

// Admin reaches the admin API through whichever metadata node answers. It is safe for concurrent use.
type Admin struct {
	Clients []*adminapi.Client
	last    atomic.Int64 // The index of the client that succeeded last.
}

// Try makes a request on each metadata node until it succeeds.
func (a *Admin) Try(ctx context.Context, request func(context.Context, *adminapi.Client) error) error {
	var failures error
	first := int(a.last.Load())
	for i := range a.Clients {
		index := (first + i) % len(a.Clients)
		attempt, cancel := context.WithTimeout(ctx, adminTimeout)
		err := request(attempt, a.Clients[index])
		cancel()
		if err == nil {
			a.last.Store(int64(index))
			return nil
		}
		failures = errors.Join(failures, err)
	}
	return failures
}

// Retry repeats Try for up to limit.
func (a *Admin) Retry(limit time.Duration, request func(context.Context, *adminapi.Client) error) error {
	return Within(limit, func() error { return a.Try(context.Background(), request) })
}

// CheckInSync is CheckMembers for a group of the usual size.
func CheckInSync(ctx context.Context, client *adminapi.Client, group uint32) error {
	return CheckMembers(ctx, client, group, 1+usualReplicas)
}

// CheckMembers returns an error unless a group has at least size members and all serve. Each must be able to take over, except that
// no standby may be in the in-sync set.
func CheckMembers(ctx context.Context, client *adminapi.Client, group uint32, size int) error {
	g, err := client.Group(ctx, group)
	if err != nil {
		return err
	}
	if g.Failover != adminapi.FailoverOn || g.Promotion != nil || len(g.Members) < size {
		return fmt.Errorf("the group is %+v", g.Group)
	}
	for _, m := range g.Members {
		if m.InSync == m.Standby || m.Restarted || m.State != "serving" {
			return fmt.Errorf("%s is %s, in sync: %t, restarted: %t; %s", m.ID, m.State, m.InSync, m.Restarted, cmp.Or(g.Stuck, m.Note))
		}
	}
	return nil
}

// CheckNoMoves returns an error while a move or a split is queued or running.
func CheckNoMoves(ctx context.Context, client *adminapi.Client) error {
	moves, err := client.Moves(ctx)
	for _, m := range moves {
		if !m.Ended() {
			return fmt.Errorf("the move of %s is %s after %d attempts: %s", m.Namespace, m.State, m.Attempts, cmp.Or(m.Delay, m.Error))
		}
	}
	return err
}
