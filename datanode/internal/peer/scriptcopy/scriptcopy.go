// Package scriptcopy has the form in which the contents of a script cache are copied to another node (package scriptsync).
//
// Caches are merged, and the later of a script's load and a flush wins. Each cache takes its timestamps from a hybrid logical clock: Unix
// nanoseconds, but later than every timestamp that the cache has seen. So a flush covers all scripts that its node has had, whatever
// the nodes' clocks show. The clocks only order events in caches that haven't been merged in between.
package scriptcopy

// Version names the contents of one node's cache. It is zero until the cache first changes.
type Version struct {
	Created int64 // The timestamp of the first change. It tells the cache from the one that the node had before a restart.
	Changed int64 // The timestamp of the last load or flush.
}

// Includes reports whether v is other, or a later version of the same cache.
func (v Version) Includes(other Version) bool {
	return v.Created == other.Created && v.Changed >= other.Changed
}

// State describes a cache.
type State struct {
	Version
	Flushed   int64 // The timestamp of the last known flush on any node, or 0.
	UsedBySHA bool  // Clients have used SCRIPT LOAD or EVALSHA since the cache was last emptied.
}

// Script is a cached script.
type Script struct {
	Source []byte
	Loaded int64 // The timestamp at which a client last sent the source.
	Pinned bool  // The script is from SCRIPT LOAD.
}
