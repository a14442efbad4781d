package diskuse

import (
	"cmp"
	"slices"
)

// HolderKind is a reason why disk space can't be freed. The values are sent to the metadata service.
type HolderKind string

// The kinds of holders. The first three belong to a tenant.
const (
	HolderKeys     HolderKind = "keys"
	HolderUndoData HolderKind = "undo_data"
	HolderSnapshot HolderKind = "snapshot"
	HolderSaves    HolderKind = "saves"
	HolderLog      HolderKind = "log"
	HolderGarbage  HolderKind = "garbage" // Deleted or overwritten rows that no compaction has dropped yet.
)

// Holder is something that keeps disk space from being freed. Keys and undo data count before compression. A file that a save
// shares with the store counts for both.
type Holder struct {
	Kind   HolderKind
	Tenant uint64 // 0 for what belongs to the node.
	Bytes  uint64
}

// A holder is worth naming if it has at least 1/namedShare of the largest one's size.
const (
	namedMax   = 3
	namedShare = 16
)

// garbageFactor is how much larger than the tenants' data the store must be for the difference to be garbage, and not overhead.
const garbageFactor = 2

// LargestHolders returns the few holders that are worth naming, the largest first. It adds the node's files to the holders that
// the store has listed, and reorders that list.
func LargestHolders(inStore []Holder, files Bytes) []Holder {
	saves := Holder{Kind: HolderSaves, Bytes: files[Saves] + files[LostWrites]}
	holders := inStore[:0]
	var tenantBytes uint64
	for _, h := range inStore {
		if h.Kind == HolderSaves {
			saves.Bytes += h.Bytes
		} else {
			holders = append(holders, h)
			tenantBytes += h.Bytes
		}
	}
	if files[Data] > garbageFactor*tenantBytes {
		holders = append(holders, Holder{Kind: HolderGarbage, Bytes: files[Data] - tenantBytes})
	}
	holders = append(holders, saves, Holder{Kind: HolderLog, Bytes: files[Log]})
	slices.SortFunc(holders, func(a, b Holder) int { return cmp.Compare(b.Bytes, a.Bytes) })
	least := max(holders[0].Bytes/namedShare, 1)
	return slices.DeleteFunc(holders[:min(len(holders), namedMax)], func(h Holder) bool { return h.Bytes < least })
}
