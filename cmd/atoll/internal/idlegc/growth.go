package idlegc

import (
	"slices"
	"time"
)

const (
	// settleChecks is the number of checks after which a size of the live heap is no longer new.
	settleChecks = int(time.Minute / checkEvery)
	// rememberedChecks is the number of checks for which a size is remembered.
	rememberedChecks = int(time.Hour / checkEvery)
	// A growing heap has room for garbage of at least garbageBytesMin, and at least percentMin of the live heap.
	garbageBytesMin = 192 << 20
	percentMin      = 25
)

// growth follows the size of the live heap, to find how much of it is new.
type growth struct {
	live [rememberedChecks]uint64 // At each of the last checks, oldest first.
}

func (g *growth) record(live uint64) {
	copy(g.live[:], g.live[1:])
	g.live[len(g.live)-1] = live
}

// percent returns the value of GOGC that lets the heap reach twice the settled size. That is the largest live heap of the last hour
// without the last minute, so a periodic burst has settled too. The result is at most defaultPercent.
func (g *growth) percent(live uint64) int {
	settled := slices.Max(g.live[:rememberedChecks-settleChecks])
	if live <= settled {
		return defaultPercent
	}
	goal := max(2*settled, live+garbageBytesMin)
	return min(max(int(100*(goal-live)/live), percentMin), defaultPercent)
}
