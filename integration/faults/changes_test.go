package faults

import (
	"context"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// change is something that an operator requests at the start of an episode.
type change struct {
	name    string
	steps   []step
	request func(*performance, context.Context, *adminapi.Client) error
}

var (
	noChange     = change{name: "no change", steps: failoverSteps}
	switchover   = change{"switchover", []step{fenced, promoted}, (*performance).switchOver}
	leaderChange = change{"transfer of the metadata leadership", []step{elected}, (*performance).transferLeadership}
	move         = change{"move", moveSteps, (*performance).move}
	split        = change{"split", moveSteps, (*performance).split}
)

func otherGroup(group uint32) uint32 { return 3 - group }

// shards returns the shards of the episode's tenant. An only shard has the id 0.
func (p *performance) shards() (shards []adminapi.Shard, err error) {
	err = p.bed.admin.Retry(recoveryBound, func(ctx context.Context, client *adminapi.Client) error {
		n, err := client.Namespace(ctx, p.tenant.String())
		shards = n.Shards
		if len(shards) == 0 {
			shards = []adminapi.Shard{{Group: n.Group}}
		}
		return err
	})
	return shards, err
}

// shard returns the shard that the episode is about. It is the first of the longest, because a reshard splits that one.
func (p *performance) shard() adminapi.Shard {
	return slices.MaxFunc(p.shardsBefore, func(a, b adminapi.Shard) int { return (a.LastSlot - a.FirstSlot) - (b.LastSlot - b.FirstSlot) })
}

func (p *performance) once() adminapi.Option {
	return adminapi.WithIdempotencyKey(fmt.Sprint("the change of the episode ", p.seed))
}

func (p *performance) switchOver(ctx context.Context, client *adminapi.Client) error {
	_, err := client.Promote(ctx, p.shard().Group, adminapi.Promote{}, p.once())
	return err
}

func (p *performance) transferLeadership(ctx context.Context, client *adminapi.Client) error {
	_, err := client.TransferLeadership(ctx, adminapi.Transfer{})
	return err
}

func (p *performance) move(ctx context.Context, client *adminapi.Client) error {
	request := adminapi.MoveNamespace{To: otherGroup(p.shard().Group)}
	_, err := client.MoveNamespace(ctx, p.tenant.String(), request, adminapi.WithShard(p.shard().ID), p.once())
	return err
}

// split requests one split. A namespace's first split has up to five children.
func (p *performance) split(ctx context.Context, client *adminapi.Client) error {
	random := newRandom(p.seed)
	request := adminapi.ReshardNamespace{Shards: uint32(len(p.shardsBefore) + 1), Confirm: true}
	if len(p.shardsBefore) == 1 {
		request.Shards = pick(random, []uint32{2, 2, 2, 2, 2, 3, 3, 5})
	}
	if oneIn(random, 4) {
		request.Groups = []uint32{otherGroup(p.shard().Group)}
	}
	_, err := client.ReshardNamespace(ctx, p.tenant.String(), request, p.once())
	return err
}

func (p *performance) cancel(ctx context.Context, client *adminapi.Client) (err error) {
	if p.change.name == "split" {
		_, err = client.CancelReshard(ctx, p.tenant.String())
	} else {
		_, err = client.CancelMove(ctx, p.tenant.String(), adminapi.WithShard(p.shard().ID))
	}
	return err
}
