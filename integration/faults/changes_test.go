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
	request func(*episodeRun, context.Context, *adminapi.Client) error
}

var (
	noChange     = change{name: "no change"}
	switchover   = change{"switchover", []step{fenced, promoted}, (*episodeRun).switchOver}
	leaderChange = change{"transfer of the metadata leadership", []step{elected}, (*episodeRun).transferLeadership}
	move         = change{"move", moveSteps, (*episodeRun).move}
	split        = change{"split", moveSteps, (*episodeRun).split}
)

func otherGroup(group uint32) uint32 { return 3 - group }

// shards returns the shards of the episode's tenant. An only shard has the id 0.
func (r *episodeRun) shards() (shards []adminapi.Shard, err error) {
	err = r.bed.admin.Retry(recoveryBound, func(ctx context.Context, client *adminapi.Client) error {
		n, err := client.Namespace(ctx, r.tenant.String())
		shards = n.Shards
		if len(shards) == 0 {
			shards = []adminapi.Shard{{Group: n.Group}}
		}
		return err
	})
	return shards, err
}

// shard returns the shard that the episode is about. It is the first of the longest, because a reshard splits that one.
func (r *episodeRun) shard() adminapi.Shard {
	return slices.MaxFunc(r.shardsBefore, func(a, b adminapi.Shard) int { return (a.LastSlot - a.FirstSlot) - (b.LastSlot - b.FirstSlot) })
}

func (r *episodeRun) once() adminapi.Option {
	return adminapi.WithIdempotencyKey(fmt.Sprint("the change of the episode ", r.seed))
}

func (r *episodeRun) switchOver(ctx context.Context, client *adminapi.Client) error {
	_, err := client.Promote(ctx, r.shard().Group, adminapi.Promote{}, r.once())
	return err
}

func (r *episodeRun) transferLeadership(ctx context.Context, client *adminapi.Client) error {
	_, err := client.TransferLeadership(ctx, adminapi.Transfer{})
	return err
}

func (r *episodeRun) move(ctx context.Context, client *adminapi.Client) error {
	request := adminapi.MoveNamespace{To: otherGroup(r.shard().Group), BytesPerSecond: r.copyRate}
	_, err := client.MoveNamespace(ctx, r.tenant.String(), request, adminapi.WithShard(r.shard().ID), r.once())
	return err
}

// split requests one split. A namespace's first split has up to 16 children.
func (r *episodeRun) split(ctx context.Context, client *adminapi.Client) error {
	random := newRandom(r.seed)
	request := adminapi.ReshardNamespace{Shards: uint32(len(r.shardsBefore) + 1), BytesPerSecond: r.copyRate, Confirm: true}
	if len(r.shardsBefore) == 1 {
		request.Shards = pick(random, []uint32{2, 2, 2, 2, 2, 2, 3, 3, 5, 16})
	}
	if oneIn(random, 4) {
		request.Groups = []uint32{otherGroup(r.shard().Group)}
	}
	_, err := client.ReshardNamespace(ctx, r.tenant.String(), request, r.once())
	return err
}

func (r *episodeRun) cancel(ctx context.Context, client *adminapi.Client) (err error) {
	if r.change.name == split.name {
		_, err = client.CancelReshard(ctx, r.tenant.String())
	} else {
		_, err = client.CancelMove(ctx, r.tenant.String(), adminapi.WithShard(r.shard().ID))
	}
	return err
}
