package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// If the source or the target has several shards, the restore consists of parts. A part copies one shard of the past
// into those of the target's shards that one group owns, and is an ordinary job on that group's primary, except that it
// stops before its last step. The primary that owns the target's slot 0 coordinates the parts, and has the restore's status.
//
// A node has one temporary store, so a part occupies both the group that writes and the group that it reads from. The
// parts that need only one group run first, in all groups at once, and the others follow one by one. The coordinator
// occupies its node's runner for the whole time, so the parts on that node use a second Jobs.
//
// Once all parts are staged, every group checks that it still serves its shards, and only then do they commit. A failure
// before that changes nothing. A failure during the commits can leave some shards restored, and is reported as such. The
// replaced data is one store.SharedFlush, so it can be brought back in either case.

// commitTimeout bounds the wait for the groups' commits, which can't be stopped.
const commitTimeout = time.Minute

// errPartlyRestored marks a failure during the commits.
var errPartlyRestored = fmt.Errorf("%w in some shards", store.ErrMaybe)

// isPart reports whether the job is one part of a restore.
func (o *restoreJob) isPart() bool { return o.request.GetPart() != nil }

// hasParts reports whether the job stands for all parts of a restore.
func (o *restoreJob) hasParts() bool { return len(o.request.GetSources()) > 0 }

func slotsOf(s *atollpb.RestoreSource) hashslot.Range {
	return hashslot.Range{First: int(s.GetFirstSlot()), Last: int(s.GetLastSlot())}
}

// stepFunc has a group carry out one request, and passes its progress to report. An error of report cancels the step.
type stepFunc func(r *atollpb.RestoreRequest, report func(*atollpb.RestoreResponse) error) error

// coordinator runs the parts of one restore.
type coordinator struct {
	job    *restoreJob
	groups map[uint32]stepFunc
	// The parts that need only the group that writes, and those that read from another primary.
	local, remote map[uint32][]*atollpb.RestoreRequest
}

// runParts carries out a restore that has parts.
func (o *restoreJob) runParts(ctx context.Context) error {
	jobs := New(o.jobs.cfg)
	jobs.partsOf = o.status.partID()
	o.jobs.parts.Store(jobs)
	defer o.jobs.parts.Store(nil)
	defer jobs.Close()
	steps, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	ignoreStop := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
	own := newParticipant(steps, jobs, o.store)
	defer own.close()

	c := o.planParts(func(group uint32) stepFunc {
		if group == o.group {
			return own.step
		}
		return o.remoteSteps(steps, group)
	})
	if err := c.stage(cancel); err != nil || o.request.GetOnly() != "" {
		if err != nil {
			err = cmp.Or(context.Cause(steps), err)
		}
		return err
	}
	if !ignoreStop() {
		return context.Cause(ctx)
	}
	defer time.AfterFunc(commitTimeout, func() { cancel(nil) }).Stop()
	o.setStep("change places")
	return c.commit()
}

func (o *restoreJob) planParts(connect func(group uint32) stepFunc) *coordinator {
	c := &coordinator{o, map[uint32]stepFunc{}, map[uint32][]*atollpb.RestoreRequest{}, map[uint32][]*atollpb.RestoreRequest{}}
	template, targets := proto.CloneOf(o.request), o.targetShards(o.target)
	template.Sources, template.Id, template.Revision = nil, o.status.partID(), o.view.Revision()
	o.setStep("restore the shards")
	for _, source := range o.request.GetSources() {
		shards := map[uint32][]uint64{}
		for _, s := range targets {
			if s.Slots.Overlaps(slotsOf(source)) {
				shards[s.Owner()] = append(shards[s.Owner()], uint64(s.ID))
			}
		}
		for group, ids := range shards {
			r, list := proto.CloneOf(template), c.remote
			r.Part, r.SourceGroup, r.SourceBackups, r.TargetShards = source, source.GetGroup(), source.GetBackups(), ids
			if group == source.GetGroup() || source.GetBackups() {
				list = c.local
			}
			list[group], c.groups[group] = append(list[group], r), connect(group)
			o.status.update(func(r *atollpb.RestoreResponse) { r.Most++ })
		}
	}
	return c
}

// inAllGroups calls f for all groups at once.
func (c *coordinator) inAllGroups(f func(group uint32) error) error {
	var all sync.WaitGroup
	errs := make([]error, len(c.groups))
	for i, group := range slices.Sorted(maps.Keys(c.groups)) {
		all.Go(func() { errs[i] = f(group) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// stage runs all parts, and makes sure that all groups can commit. The first part that fails cancels the others.
func (c *coordinator) stage(cancel context.CancelCauseFunc) error {
	run := func(group uint32, parts []*atollpb.RestoreRequest) error {
		for _, r := range parts {
			if err := c.runPart(group, r); err != nil {
				cancel(err)
				return err
			}
		}
		return nil
	}
	err := c.inAllGroups(func(group uint32) error { return run(group, c.local[group]) })
	for group, parts := range c.remote {
		if err == nil {
			err = run(group, parts)
		}
	}
	if err != nil || c.job.request.GetOnly() != "" {
		return err
	}
	return cmp.Or(c.askAll(&atollpb.RestoreRequest{Op: atollpb.RestoreOp_RESTORE_OP_CHECK}), c.job.checkStillAllowed())
}

// runPart runs a part, and adds its keys to the restore's status.
func (c *coordinator) runPart(group uint32, part *atollpb.RestoreRequest) error {
	var counted *atollpb.RestoreResponse
	err := c.groups[group](part, func(now *atollpb.RestoreResponse) error {
		if now.GetKeys() < counted.GetKeys() && part.GetOnly() != "" { // The keys of an interrupted attempt remain written.
			now.Keys = counted.GetKeys()
		}
		c.job.status.update(func(r *atollpb.RestoreResponse) {
			r.Keys, r.Refused, r.Why = r.Keys+now.GetKeys()-counted.GetKeys(), r.Refused+now.GetRefused()-counted.GetRefused(), cmp.Or(r.Why, now.GetWhy())
		})
		counted = now
		return c.job.checkStillAllowed()
	})
	if err != nil {
		return fmt.Errorf("restore slots %v in group %d: %w", slotsOf(part.GetPart()), group, err)
	}
	c.job.status.update(func(r *atollpb.RestoreResponse) { r.Done++ })
	return nil
}

func (c *coordinator) askAll(r *atollpb.RestoreRequest) error {
	return c.inAllGroups(func(group uint32) error {
		if err := c.groups[group](proto.CloneOf(r), nil); err != nil {
			return fmt.Errorf("group %d: %w", group, err)
		}
		return nil
	})
}

func (c *coordinator) commit() error {
	o := c.job
	flush := o.store.Shard(o.target.ShardOfSlot(0).ID).NewSharedFlush(o.group, hashslot.Count)
	if err := c.askAll(&atollpb.RestoreRequest{Op: atollpb.RestoreOp_RESTORE_OP_COMMIT, Flush: flush.Number}); err != nil {
		return fmt.Errorf("%w: %w", errPartlyRestored, err)
	}
	return nil
}
