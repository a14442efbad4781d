package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Reshard splits a namespace into more shards, in the given groups or in all. It returns once the metadata names the new
// shards, which the data nodes may not know yet. Any goroutine may call it.
func Reshard(ctx context.Context, admin *adminapi.Client, name string, shards int, groups ...uint32) (adminapi.Reshard, error) {
	ctx, cancel := context.WithTimeout(ctx, ReadyWait)
	defer cancel()
	out, err := admin.ReshardNamespace(ctx, name, adminapi.ReshardNamespace{Shards: uint32(shards), Groups: groups, Force: true, Confirm: true})
	r := out.Reshard
	for err == nil && r.State == adminapi.MoveRunning && retry.Sleep(ctx, 10*time.Millisecond) {
		r, err = admin.ReshardStatus(context.WithoutCancel(ctx), name)
	}
	if err == nil && r.State != adminapi.MoveDone {
		err = fmt.Errorf("the reshard is %+v", r)
	}
	return r, err
}

// Reshard calls the function Reshard on a metadata node once the groups are ready for it, and returns the namespace's shards.
func (p *Process) Reshard(name string, shards int, groups ...uint32) []adminapi.Shard {
	p.T.Helper()
	admin := p.Admin()
	p.RetryUntil("accepting a reshard of "+name, func(ctx context.Context) error {
		_, err := admin.ReshardNamespace(ctx, name, adminapi.ReshardNamespace{Shards: uint32(shards), Groups: groups, Force: true}, adminapi.DryRun())
		return err
	})
	_, err := Reshard(p.T.Context(), admin, name, shards, groups...)
	if err != nil {
		p.T.Fatal(err)
	}
	n, err := admin.Namespace(p.T.Context(), name)
	if err != nil {
		p.T.Fatal(err)
	}
	return n.Shards
}
