package follow

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
)

const (
	// idleTime is how long a writable source must have had no writes to count as stopped, if there is no Follower.Freeze.
	idleTime = time.Second
	// deferralsMax is how often the freeze waits for another full copy. An application may flush a database all the time.
	deferralsMax = 3
)

var errWritable = errors.New("the namespace was made read-only, but accepts writes: repeat the command")

// ending is the state of Follower.Finish.
type ending struct {
	deferrals     int
	frozen        bool
	writableSince time.Time // When the source was first seen writable after the freeze.
	last          sourceState
	lastSince     time.Time
}

// sourceState summarizes the last replies of all shards.
type sourceState struct {
	epochs   string
	versions string // Unlike the feed, these ignore the expiry of keys.
	readOnly bool
}

func (f *Follower) sourceState() sourceState {
	state := sourceState{readOnly: true}
	for _, s := range f.shards {
		state.epochs += s.epoch + " "
		state.versions += s.info["namespace_data_version"] + " "
		state.readOnly = state.readOnly && s.info["namespace_read_only"] == "1"
	}
	return state
}

// tryFinish is called whenever the feed has been read to its end.
func (f *Follower) tryFinish(ctx context.Context) (done bool, err error) {
	if f.Freeze != nil && !f.ending.frozen {
		if !f.complete() && f.ending.deferrals < deferralsMax {
			f.ending.deferrals++
			return false, nil
		}
		if f.Ready != nil {
			if ready, err := f.Ready(ctx); !ready || err != nil {
				return false, err
			}
		}
		if err := f.Freeze(ctx); err != nil {
			return false, err
		}
		f.ending.frozen = true
		f.publishProgress()
		if err := f.refreshShards(ctx); err != nil {
			return false, err
		}
	}
	before := f.sourceState()
	if stopped, err := f.writesStopped(before); !stopped {
		return false, err
	}
	if err := f.drain(ctx); err != nil {
		return false, err
	}
	after := f.sourceState()
	if before.readOnly { // Hash fields go on expiring, as they do in the target.
		after.versions = before.versions
	}
	if after != before || !f.complete() {
		return false, nil
	}
	return true, f.commit(ctx)
}

func (f *Follower) writesStopped(state sourceState) (bool, error) {
	now := f.Now()
	switch {
	case state.readOnly:
		f.ending.writableSince = time.Time{}
		return true, nil
	case f.ending.frozen:
		f.ending.writableSince = cmp.Or(f.ending.writableSince, now)
		if now.Sub(f.ending.writableSince) > cmp.Or(f.Patience, importer.Patience) {
			return false, errWritable
		}
		return false, nil
	case state != f.ending.last:
		f.ending.last, f.ending.lastSince = state, now
	}
	return now.Sub(f.ending.lastSince) >= idleTime, nil
}

// drain takes a new head of every shard, and copies all keys that have changed before it.
func (f *Follower) drain(ctx context.Context) error {
	if err := f.refreshShards(ctx); err != nil {
		return err
	}
	for {
		atEnd, err := f.copyChanges(ctx, copyLarge)
		if err != nil {
			return err
		}
		if atEnd {
			return f.refreshShards(ctx)
		}
	}
}

func (f *Follower) refreshShards(ctx context.Context) error {
	return inParallel(f.shards, func(_ int, s *shard) error { return s.refresh(ctx) })
}
