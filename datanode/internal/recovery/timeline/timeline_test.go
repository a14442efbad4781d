package timeline

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/rpc/group"
)

// timelineOf takes the metadata's state in the notation of lineagetest, and pairs of an epoch and its first index.
func timelineOf(state string, starts ...uint64) Timeline {
	t := Timeline{claim: lineagetest.Claim(state)}
	for pair := range slices.Chunk(starts, 2) {
		t.epochs = append(t.epochs, group.EpochStart{Epoch: pair[0], Index: pair[1]})
	}
	return t
}

func TestStatus(t *testing.T) {
	archived := timelineOf("a1-20", 5, 100, 9, 200)
	current := archived
	current.current = true
	restored := timelineOf("a1-10 R50-60", 5, 100)
	restored.current = true
	extended := archived
	extended.Extend(timelineOf("a1-8", 3, 1, 5, 50, 7, 150))
	notExtended := archived
	notExtended.Extend(timelineOf("a1-4 b5-8", 3, 1, 5, 50))

	for _, c := range []struct {
		name         string
		timeline     Timeline
		epoch, index uint64
		want         Status
	}{
		{"nothing is known", Timeline{}, 5, 1, Unknown},
		{"the last entry before a fork", archived, 5, 199, Kept},
		{"the first entry after a fork", archived, 5, 200, Abandoned},
		{"an entry that the primary had trimmed", archived, 5, 60, Kept},
		{"an epoch that was lost as a whole", archived, 7, 150, Abandoned},
		{"the last epoch", archived, 9, 1000, Kept},
		{"a reused epoch that began earlier", archived, 9, 199, Abandoned},
		{"a forgotten epoch", archived, 3, 99, Unknown},
		{"a forgotten epoch that is too long", archived, 3, 100, Abandoned},
		{"before a forced failover", timelineOf("a1-20", 9, 1), 5, 100, Unknown},
		{"later than an archived view", archived, 30, 300, Unknown},
		{"a standby that was promoted in isolation", current, 30, 300, Abandoned},
		{"an epoch that restored metadata lacks", restored, 30, 300, Unknown},
		{"kept according to an earlier view", extended, 3, 49, Kept},
		{"abandoned according to an earlier view", extended, 3, 50, Abandoned},
		{"the earlier view's own last epoch", extended, 7, 150, Abandoned},
		{"an earlier view of another branch", notExtended, 3, 49, Unknown},
	} {
		if got := c.timeline.Status(c.epoch, c.index); got != c.want {
			t.Errorf("%s: the entry is %s, want %s", c.name, got, c.want)
		}
	}
}

func TestPromotedAfter(t *testing.T) {
	const promotedMS = 'M'
	timeline := timelineOf("a1-10 M50-60", 3, 1, 5, 100, 50, 200, 55, 300)
	for _, index := range []uint64{1, 100, 199, 200, 201, 300} {
		for _, ms := range []int64{promotedMS - 1, promotedMS} {
			if got := timeline.PromotedAfterWithin(index, index+50, ms); got != (index >= 150 && index <= 200 && ms < promotedMS) {
				t.Errorf("PromotedAfterWithin(%d, %d, %d) = %t", index, index+50, ms, got)
			}
			if got := timeline.PromotedAfter(index, ms); got != (index == 200 && ms < promotedMS) {
				t.Errorf("entry %d at the time %d: %t", index, ms, got)
			}
		}
	}
}
