package lag

import (
	"sort"
	"time"
)

// samplesMax bounds a timeline. At 20 samples a second it covers 100 seconds exactly, and older entries approximately.
const samplesMax = 2000

// timeline remembers when a growing log index has reached its values.
type timeline struct{ samples []sample }

type sample struct {
	at    time.Duration
	index uint64
}

func (t *timeline) record(now time.Duration, index uint64) {
	if index <= t.latest().index {
		return
	}
	if len(t.samples) == samplesMax {
		t.samples = t.samples[1:]
	}
	t.samples = append(t.samples, sample{now, index})
}

func (t *timeline) latest() sample {
	if len(t.samples) == 0 {
		return sample{}
	}
	return t.samples[len(t.samples)-1]
}

// aheadFor returns for how long the timeline has been beyond index.
func (t *timeline) aheadFor(now time.Duration, index uint64) time.Duration {
	i := sort.Search(len(t.samples), func(i int) bool { return t.samples[i].index > index })
	if i == len(t.samples) {
		return 0
	}
	return now - t.samples[i].at
}
