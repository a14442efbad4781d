package store

import (
	"maps"

	"github.com/atolldb/atoll/datanode/internal/storage/evict"
)

// failedVictims maps the hashes of the keys that an Evictor couldn't delete to the time of their retry, in Unix milliseconds.
type failedVictims map[uint64]int64

// failedVictimsMax bounds failedVictims. A further failure is the result of Evict.
const failedVictimsMax = evictKeysMax / 2

func (f failedVictims) removeDue(now int64) {
	maps.DeleteFunc(f, func(_ uint64, retryMS int64) bool { return retryMS <= now })
}

// partition moves the victims that haven't failed to the front, in their order, and returns that prefix.
func (f failedVictims) partition(victims []evict.Victim) []evict.Victim {
	usable := 0
	for i, v := range victims {
		if _, failed := f[v.Hash]; !failed {
			victims[usable], victims[i] = v, victims[usable]
			usable++
		}
	}
	return victims[:usable]
}

// skipFailedVictim blames an error on the last victim that its transaction has reached, and reports whether Evict can go on without it.
func (e *Evictor) skipFailedVictim(last *evict.Victim, err error) bool {
	n := e.cursor.ns
	n.reportFailure(taskEviction, err)
	if last == nil || len(e.failed) == failedVictimsMax {
		return false
	}
	e.failed[last.Hash] = n.store.opts.Now().Add(sweepRetryDelay).UnixMilli()
	return true
}
