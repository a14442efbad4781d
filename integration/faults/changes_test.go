package faults

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// change is something that an operator requests at the start of an episode.
type change struct {
	name    string
	steps   []step
	request func(*episodeRun) error

	needsBackups bool
}

var (
	noChange      = change{name: "no change"}
	switchover    = change{name: "switchover", steps: []step{fenced, leading}, request: viaAPI((*episodeRun).switchOver)}
	leaderChange  = change{name: "transfer of the metadata leadership", steps: []step{elected}, request: viaAPI((*episodeRun).transferLeadership)}
	move          = change{name: "move", steps: moveSteps, request: viaAPI((*episodeRun).move)}
	split         = change{name: "split", steps: moveSteps, request: viaAPI((*episodeRun).split)}
	regionSwitch  = change{name: "region switch", steps: switchSteps, request: (*episodeRun).switchRegion}
	drill         = change{name: "drill", request: (*episodeRun).rehearsePromotion, needsBackups: true}
	save          = change{name: "save", steps: []step{{"saved", []string{"made a save"}}}, request: (*episodeRun).save}
	upgradeFinish = change{name: "end of the upgrade", request: (*episodeRun).finishUpgrade}
	export        = change{name: "export", request: (*episodeRun).export}
	restoreCopy   = change{name: "restore", steps: restoreSteps, request: (*episodeRun).restoreAmidFaults}
	backup        = change{name: "backup", steps: backupSteps, request: (*episodeRun).backUp, needsBackups: true}

	restoreSteps = []step{{"restoring", []string{"restore began"}}, {"restored", []string{"restore done"}}}
	backupSteps  = []step{{"backing-up", []string{"a backup was asked for"}}, {"backed-up", []string{"made a backup"}}}
)

// viaAPI sends a request to whichever metadata node accepts it.
func viaAPI(send func(*episodeRun, context.Context, *adminapi.Client) error) func(*episodeRun) error {
	return func(r *episodeRun) error {
		return r.bed.admin.Try(context.Background(), func(ctx context.Context, client *adminapi.Client) error { return send(r, ctx, client) })
	}
}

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

func (r *episodeRun) switchRegion() error {
	return r.bed.runCommand("region", "switch", r.bed.nodesOf(standbyRegion, 0, nil, nil)[0].region)
}

func (r *episodeRun) backUp() error { return r.bed.runCommand("backup", "run") }

// save asks any node of the group, because each makes its own saves.
func (r *episodeRun) save() error {
	nodes := r.bed.nodesOf(wholeGroup, r.shard().Group, nil, nil)
	ctx, cancel := context.WithTimeout(context.Background(), requestBound)
	defer cancel()
	_, err := pick(newRandom(r.seed), nodes).Do(ctx, cluster.DeclaredAdminToken, "SAVE")
	return err
}

// rehearsePromotion promotes the standby in isolation, and then wipes it. No client uses it meanwhile, but it reaches the backups.
func (r *episodeRun) rehearsePromotion() error {
	b := r.bed
	if err := r.pauseAdminLoad(); err != nil {
		return err
	}
	standbys := b.nodesOf(standbyRegion, 0, nil, nil)
	b.load.SetEndpoints(allEndpoints(b.nodesOf(activeRegion, 0, nil, nil)))
	defer b.load.SetEndpoints(allEndpoints(b.nodes))
	time.Sleep(leadIn) // Requests that are under way end.
	for _, n := range standbys {
		n.isolated.Store(true)
	}
	b.regions.Cut()
	time.Sleep(workload.FailoverAfter)
	_, err := standbys[0].run("region", "promote", "--accept-loss")
	time.Sleep(3 * archiveEvery)
	var starts []func()
	for _, n := range standbys {
		starts = append(starts, n.holdDown(n.wipe))
		n.isolated.Store(false)
	}
	b.regions.Heal()
	for _, start := range starts {
		start()
	}
	return err
}
