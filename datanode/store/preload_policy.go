package store

import "sync/atomic"

// preloadWaste scores how much of a namespace's recent preloading was unnecessary. Preloading costs a pipeline of cached
// rows up to a third of its rate, so it stops when the score reaches wasteMax, and resumes with the next wait for the disk.
type preloadWaste struct{ score atomic.Int64 }

// One wait for the disk offsets 128 lookups that Pebble answers from its caches, or 4,096 checks of rows in memory.
const (
	wastePerCheck  = 1     // A Preload has checked whether a row is in memory.
	wastePerLookup = 32    // Pebble has answered without the disk.
	wastePerWait   = -4096 // Pebble has waited for the disk.
	wasteMax       = -32 * wastePerWait
)

// add changes the score within its bounds. Concurrent updates may be lost.
func (w *preloadWaste) add(n int64) {
	old := w.score.Load()
	if score := min(max(old+n, 0), wasteMax); score != old {
		w.score.Store(score)
	}
}

// addLookup records a lookup of one row in Pebble.
func (w *preloadWaste) addLookup(waited bool) {
	if waited {
		w.add(wastePerWait)
	} else {
		w.add(wastePerLookup)
	}
}

// WantsPreload reports whether a Preload is worth its cost, because the namespace's reads often wait for the disk.
func (n *Namespace) WantsPreload() bool {
	return n.preloadWaste.score.Load() < wasteMax && n.store.reads.files.RecentlyWaitedForDisk()
}
