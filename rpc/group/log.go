package group

// Position names an entry. Entries of two histories are never the same; within one history two entries with the same epoch and index are.
type Position struct {
	History string
	Epoch   uint64
	Index   uint64
}

// before reports whether a log that ends at p has less than one that ends at q: the last entry's epoch counts first. It is not the epoch that
// a member has promised, which says nothing of what is in its log.
func (p Position) before(q Position) bool {
	return p.Epoch < q.Epoch || p.Epoch == q.Epoch && p.Index < q.Index
}

// EpochStart says which index the first entry of an epoch has in a log.
type EpochStart struct {
	Epoch uint64
	Index uint64
}

// Log says where a log ends and which epochs its entries are of, ascending. Old epochs may be missing at the beginning.
type Log struct {
	History string
	Epochs  []EpochStart
	Last    uint64 // index of the last entry
}

// End returns the position of the log's last entry.
func (l Log) End() Position {
	for i := len(l.Epochs) - 1; i >= 0; i-- {
		if l.Epochs[i].Index <= l.Last {
			return Position{l.History, l.Epochs[i].Epoch, l.Last}
		}
	}
	return Position{History: l.History, Index: l.Last}
}

// withEpoch returns the epochs of a log to which the first entry of a new epoch comes next.
func (l Log) withEpoch(epoch uint64) []EpochStart {
	kept := len(l.Epochs)
	for kept > 0 && l.Epochs[kept-1].Index > l.Last {
		kept--
	}
	return append(l.Epochs[:kept:kept], EpochStart{epoch, l.Last + 1})
}

// Fork returns the last index up to which two logs have the same entries. If known is false, the epochs don't tell: the histories differ, or no epoch is in both.
//
// One primary writes an epoch, and it begins with the log that it has. So what two logs have of the newest epoch that both know is the same as far as
// both go, and everything before it too. To compare the last epoch alone, as a first version of Kafka's protocol did, fails where one node has
// entries of an epoch that the other never heard of (KIP-279).
func Fork(a, b Log) (last uint64, known bool) {
	if a.History != b.History {
		return 0, false
	}
	i, j := len(a.Epochs)-1, len(b.Epochs)-1
	for i >= 0 && j >= 0 {
		switch ea, eb := a.Epochs[i].Epoch, b.Epochs[j].Epoch; {
		case ea > eb:
			i--
		case ea < eb:
			j--
		default:
			return min(a.end(i), b.end(j)), true
		}
	}
	return 0, false
}

// end returns the last index of the log's i-th epoch.
func (l Log) end(i int) uint64 {
	if i+1 < len(l.Epochs) {
		return min(l.Last, l.Epochs[i+1].Index-1)
	}
	return l.Last
}
