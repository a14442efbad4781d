// Package fairshare has the rule for a full pool that tenants share: the largest holder yields.
//
// Refusing whoever asks next would let the first tenants keep a pool for as long as they like. Fixed shares would leave most of
// it unused. With this rule a tenant may use what nobody else needs, and always gets back an equal share.
//
// Work that holds one of a bounded number of slots takes it from a Pool, and kinds.go has the table of all of them. Memory, caches
// and connections have their own accounting, and nothing waits for them. They use Largest to choose the holder that yields, and
// decide what yielding means, such as closing a connection or evicting a cache entry.
package fairshare

import "iter"

// Largest returns the holder with the greatest size. ok is false if none holds anything.
func Largest[H any](holders iter.Seq[H], size func(H) int) (largest H, ok bool) {
	return LargestAbove(0, holders, size)
}

// LargestAbove returns the holder that must yield to a tenant which would hold wanted after its request. ok is false if none holds
// more than that. The request must then be refused, or two tenants would take the same room from each other in turn.
func LargestAbove[H any](wanted int, holders iter.Seq[H], size func(H) int) (largest H, ok bool) {
	most := wanted
	for holder := range holders {
		if held := size(holder); held > most {
			largest = holder
			most = held
		}
	}
	return largest, most > wanted
}
