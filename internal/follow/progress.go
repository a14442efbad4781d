package follow

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/importer/scan"
)

// Phase is what a Follower is doing.
type Phase string

// The phases. A Follower returns to Copying whenever a database or a shard needs a full copy.
const (
	Copying   Phase = "copying"
	Following Phase = "following"
	Finishing Phase = "finishing" // Follower.Freeze has been called.
)

const largeKeysShown = 5

// Progress is the state of a Follower.
type Progress struct {
	Phase   Phase
	Resumed bool // The target had a usable checkpoint.
	// Values, Deletions and Bytes count this run's writes.
	Values, Deletions, Bytes int64
	// Scanned counts the keys of the current full copy, and Total estimates their number.
	Scanned, Total int64
	// Lag is the age of the oldest change that the target may lack, apart from full copies and postponed keys. Until a run has
	// first reached the end of the feed, it counts from the start of that run.
	Lag time.Duration
	// Resyncs counts how often a shard had to be copied again.
	Resyncs int
	// Postponed is the number of large keys whose changes wait to be copied, and LargeKeys names the first few.
	Postponed int
	LargeKeys []string
	// ExpectedPause estimates how long it takes to copy the postponed keys.
	ExpectedPause time.Duration
}

func (p Progress) String() string {
	text := fmt.Sprintf("%s: %d values written", p.Phase, p.Values)
	if p.Phase != Copying {
		text += fmt.Sprintf(", %s behind", p.Lag.Round(time.Millisecond))
	}
	if p.Postponed > 0 {
		text += fmt.Sprintf("; %d large keys %.60q are copied up to a minute late, and add about %s to the final pause",
			p.Postponed, p.LargeKeys, p.ExpectedPause.Round(time.Millisecond))
	}
	return text
}

// meter holds a Follower's progress.
type meter struct {
	// Only Run uses these totals of the batches with large values.
	largeBytes int64
	largeTime  time.Duration

	mu          sync.Mutex
	progress    Progress
	currentUpTo time.Time
}

func (m *meter) update(change func(*Progress)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.progress)
}

// Progress may be called from any goroutine, also after Run.
func (f *Follower) Progress() Progress {
	f.meter.mu.Lock()
	defer f.meter.mu.Unlock()
	p := f.meter.progress
	p.Phase = cmp.Or(p.Phase, Copying)
	if !f.meter.currentUpTo.IsZero() {
		p.Lag = f.Now().Sub(f.meter.currentUpTo)
	}
	return p
}

func (f *Follower) phase() Phase {
	switch {
	case f.ending.frozen:
		return Finishing
	case f.complete() && !slices.ContainsFunc(f.shards, func(s *shard) bool { return s.readUpTo.IsZero() }):
		return Following
	}
	return Copying
}

func (f *Follower) publishProgress() {
	var names []string
	bytes := 0.0
	oldest := f.Now()
	for _, s := range f.shards {
		if s.readUpTo.Before(oldest) {
			oldest = s.readUpTo
		}
		for k, p := range s.postponed {
			names = append(names, k.key)
			bytes += float64(p.bytes)
		}
	}
	slices.Sort(names)
	f.meter.update(func(p *Progress) {
		f.meter.currentUpTo = cmp.Or(oldest, f.meter.currentUpTo, f.Now())
		p.Phase = f.phase()
		p.Postponed = len(names)
		p.LargeKeys = names[:min(len(names), largeKeysShown)]
		p.ExpectedPause = time.Duration(bytes * float64(f.meter.largeTime) / float64(max(f.meter.largeBytes, 1)))
	})
}

// timeLargeValues measures how long a batch takes from its read to its commit, if it mostly consists of large values.
func (f *Follower) timeLargeValues(ctx context.Context, b batch, began time.Time) error {
	bytes := 0
	for _, v := range b.values {
		if len(v.Body) >= scan.LargeBytes {
			bytes += len(v.Body)
		}
	}
	if bytes <= b.bytes/2 {
		return nil
	}
	err := f.settle(ctx)
	f.meter.largeBytes += int64(b.bytes)
	f.meter.largeTime += f.Now().Sub(began)
	return err
}
