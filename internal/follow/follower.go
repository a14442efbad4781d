package follow

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

var (
	// ErrNoFeed means that the source lacks CHANGES, or that the token may not run a command that following needs.
	ErrNoFeed = errors.New("the source's feed of changes can't be read")
	// ErrImporting is the result of Follower.RefuseImporting.
	ErrImporting = errors.New("an import holds the namespace: finish it, or run atoll ns end-import NAME")
	// ErrResyncs means that a shard's cursor was lost during each of several copies in a row.
	ErrResyncs = errors.New("the copy can't catch up: the source must retain more of its log, or stop moving the namespace")
	// ErrSourceChanged means that the source no longer has the result of Identify with which the run began.
	ErrSourceChanged = errors.New("the address now leads to another namespace, or to a restored cluster")
	// errResync means that a shard must be copied again.
	errResync = errors.New("the feed can't be continued")
)

const (
	pollEvery = 100 * time.Millisecond
	// commitEvery is the interval of checkpoints without changes. They keep an idle tenant's cursor within the retained log,
	// and show that the Follower is alive.
	commitEvery   = 500 * time.Millisecond
	shardsAtOnce  = 16 // A page of the feed has up to 1 MiB.
	resyncsMax    = 3
	resyncBackoff = time.Second // Grows by this much with each RESYNC in a row.
)

// Follower copies all shards and databases of a namespace to a Target, and follows their changes. Its memory doesn't depend on
// the number of keys, but it holds each value whole. It doesn't copy functions or index definitions.
type Follower struct {
	Dial   Dialer // It is called concurrently.
	Target Target
	// Finish makes Run return once the writes have stopped and the target has all of them.
	Finish bool
	// Freeze makes the namespace read-only. With Finish, it is called once, when the target has caught up. If it is nil, the
	// Follower waits until the namespace is read-only or has had no writes for a second.
	Freeze func(context.Context) error
	// Ready, if set, is called before Freeze. The Follower goes on following, and asks again, until it returns true.
	Ready func(context.Context) (bool, error)
	// RetryKeys, if set, names keys that are copied although they may not have changed. It is called until it has succeeded once.
	RetryKeys func(ctx context.Context, visit func(db int, keys []string) error) error
	// RefuseImporting ends Run when an import holds the source, before the target sees that the import has emptied it.
	RefuseImporting bool
	// Selected, if set, chooses the databases to copy. It must be the same when a run resumes.
	Selected func(db int) bool
	// Stores, if set, reports whether the target's format version has a type. Keys of other types are left out.
	Stores func(keytype.Type) bool
	// Left is called after the Delete or Load of a key that is left out or converted, and its error ends Run.
	// If it is nil, so does any such key.
	Left func(scan.Left) error
	// Patience is how long either side may keep failing. 0 means importer.Patience.
	Patience time.Duration
	Log      *slog.Logger
	Now      func() time.Time

	source      string // See Identify.
	selected    dbSet
	shards      []*shard // In the order of their slots.
	out         output
	targetRetry importer.Retry
	nextPoll    time.Time // When a full copy is next interrupted to read the feed.
	ending      ending
	meter       meter
}

// Run copies and follows until the context ends. It returns nil only with Finish.
func (f *Follower) Run(ctx context.Context) error {
	for db := range databases {
		if f.Selected == nil || f.Selected(db) {
			f.selected.add(db)
		}
	}
	f.targetRetry = importer.Retry{Peer: "the target", Log: f.Log, Patience: f.Patience}
	for {
		err := f.runSession(ctx)
		if err != nil && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !errors.Is(err, ErrTargetLost) {
			return err
		}
		// Only the text is passed on, since Retry would take a wrapped reply such as MOVED for permanent.
		if err := f.targetRetry.Wait(ctx, errors.New(err.Error())); err != nil {
			return err
		}
	}
}

// runSession continues from the target's checkpoints, and runs until the end or until the target fails.
func (f *Follower) runSession(ctx context.Context) error {
	f.shards = nil
	defer func() { closeShards(f.shards) }()
	listed, err := f.listShards(ctx)
	if err != nil {
		return err
	}
	texts, err := f.Target.Open(ctx)
	if err != nil {
		return err
	}
	stored := usableCheckpoints(texts, f.source)
	if len(stored) > 0 {
		f.Log.Info("the copy goes on from the target's checkpoint")
		f.meter.update(func(p *Progress) { p.Resumed = true })
	}
	f.out = output{session: rand.Text()[:10]}
	f.adoptLayout(listed)
	for {
		err := f.startShards(ctx, stored)
		if err == nil {
			stored = nil
			err = f.follow(ctx)
		}
		failure, ofShard := errors.AsType[*shardError](err)
		if !ofShard || !importer.Refused(err) {
			return err
		}
		if err := f.recoverShard(ctx, failure); err != nil {
			return err
		}
	}
}

// follow is the main loop.
func (f *Follower) follow(ctx context.Context) error {
	if err := f.commit(ctx); err != nil {
		return err
	}
	if err := f.copyRetryKeys(ctx); err != nil {
		return err
	}
	for announced := false; ; {
		if err := f.copyDatabases(ctx); err != nil {
			return err
		}
		atEnd, err := f.copyChanges(ctx, postponeLarge)
		if err != nil {
			return err
		}
		if !atEnd {
			continue
		}
		if !announced && f.complete() {
			announced = true
			f.Log.Info("all is copied, and changes are followed")
		}
		if f.Finish {
			if done, err := f.tryFinish(ctx); done || err != nil {
				return err
			}
		}
		if err := scan.Wait(ctx, pollEvery); err != nil {
			return err
		}
	}
}

func (f *Follower) copyRetryKeys(ctx context.Context) error {
	if f.RetryKeys == nil {
		return nil
	}
	err := f.RetryKeys(ctx, func(db int, keys []string) error {
		for i, own := range f.divideByShard(keys) {
			if err := f.transfer(ctx, f.shards[i], db, own, (*scan.Reader).CopyKeys); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = f.settle(ctx)
	}
	if err == nil {
		f.RetryKeys = nil
	}
	return err
}

// complete reports whether no database needs a full copy.
func (f *Follower) complete() bool {
	return !slices.ContainsFunc(f.shards, func(s *shard) bool { return s.incomplete() != 0 })
}

// listShards also identifies the source, the first time.
func (f *Follower) listShards(ctx context.Context) (listed []importer.Shard, err error) {
	link := scan.Link{Dial: f.Dial, Patience: f.Patience, Log: f.Log}
	defer link.Close()
	err = link.DoWithRetry(ctx, func(c *importer.Conn) error {
		if f.source == "" {
			info, err := scan.ReadInfo(ctx, c)
			if err != nil {
				return err
			}
			f.source = info[uidField]
		}
		if f.source == "" {
			return ErrNoFeed
		}
		listed, err = importer.PinnedShards(ctx, c, f.Dial)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list the source's shards: %w", err)
	}
	return listed, nil
}

// adoptLayout replaces the shards that have been split by their parts, and keeps the others.
func (f *Follower) adoptLayout(listed []importer.Shard) {
	former := f.shards
	f.shards = nil
	for _, l := range listed {
		i := slices.IndexFunc(former, func(s *shard) bool { return s.slots == l.Slots })
		if i < 0 {
			f.shards = append(f.shards, f.newShard(l))
			continue
		}
		f.shards = append(f.shards, former[i])
		former = slices.Delete(former, i, i+1)
	}
	closeShards(former)
}

func closeShards(shards []*shard) {
	for _, s := range shards {
		s.link.Close()
	}
}

// startShards starts the shards that have no cursor yet.
func (f *Follower) startShards(ctx context.Context, stored []checkpoint) error {
	return inParallel(f.shards, func(_ int, s *shard) error {
		switch {
		case s.cursor != "":
			return nil
		case s.resyncs > 0:
			return s.start(ctx, nil, f.selected)
		}
		return s.start(ctx, positionsOf(stored, s.slots), f.selected)
	})
}

// inParallel calls fn for shardsAtOnce shards at a time, and returns the first error. fn may only change its own shard.
func inParallel(shards []*shard, fn func(i int, s *shard) error) error {
	for first := 0; first < len(shards); first += shardsAtOnce {
		var running sync.WaitGroup
		failures := make([]error, min(shardsAtOnce, len(shards)-first))
		for i := range failures {
			running.Go(func() { failures[i] = fn(first+i, shards[first+i]) })
		}
		running.Wait()
		if err := cmp.Or(failures...); err != nil {
			return err
		}
	}
	return nil
}

// recoverShard handles an error reply from a shard. After a split or a RESYNC, it arranges a new copy of the shard's slots.
func (f *Follower) recoverShard(ctx context.Context, failure *shardError) error {
	failed := failure.shard
	listed, err := f.listShards(ctx)
	if err != nil {
		return err
	}
	f.adoptLayout(listed)
	if i := slices.Index(f.shards, failed); i >= 0 {
		switch {
		case !errors.Is(failure, errResync):
			return failed.awaitLayout(ctx, failure)
		case failed.resyncs == resyncsMax:
			return fmt.Errorf("%w (%w)", ErrResyncs, failure.err)
		}
		f.shards[i] = f.newShard(listed[i])
		f.shards[i].resyncs = failed.resyncs + 1
	}
	f.Log.Warn("some slots of the source are copied again", "slots", failed.slots.String(), "reason", failure.err)
	f.meter.update(func(p *Progress) { p.Resyncs++ })
	return scan.Wait(ctx, time.Duration(failed.resyncs)*resyncBackoff)
}

// layoutWaitsMax is how many times a shard may be unknown to one node while another still lists it.
const layoutWaitsMax = 100

// awaitLayout pauses if the failure may mean that a node hasn't learned of a split yet. Otherwise it returns the failure.
func (s *shard) awaitLayout(ctx context.Context, failure error) error {
	s.layoutWaits++
	if !hasCode(failure, codeUnknownShard) || s.layoutWaits > layoutWaitsMax {
		return failure
	}
	return scan.Wait(ctx, pollEvery)
}
