package group

import "slices"

// Position identifies a log entry. History identifies an unbroken line of entries, like a replication id in Redis. Two entries
// with the same history, epoch and index are identical. Entries of different histories are never identical.
type Position struct {
	History string
	Epoch   uint64
	Index   uint64
}

// before reports whether a log that ends at p is less up to date than a log that ends at q. As in Raft, the epoch of
// the last entry is compared first, and then its index.
func (p Position) before(q Position) bool {
	return p.Epoch < q.Epoch || p.Epoch == q.Epoch && p.Index < q.Index
}

// EpochStart is the index of an epoch's first entry in a log.
type EpochStart struct {
	Epoch uint64
	Index uint64
}

// Log summarizes a log: its last index, and where each epoch starts, in ascending order. The oldest epochs may be
// missing.
type Log struct {
	History string
	Epochs  []EpochStart
	Last    uint64 // Index of the last entry.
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

// withEpoch returns the log's epochs followed by a new epoch that starts after the last entry.
func (l Log) withEpoch(epoch uint64) []EpochStart {
	kept := len(l.Epochs)
	for kept > 0 && l.Epochs[kept-1].Index > l.Last {
		kept--
	}
	return append(l.Epochs[:kept:kept], EpochStart{epoch, l.Last + 1})
}

// withEarlierEpochs completes the log of a new primary with the epochs that the record lists before it. A full sync or retention has
// removed them from the log, but restores need them to recognize abandoned entries.
func (r Record) withEarlierEpochs(l Log) Log {
	if l.History != r.History || len(l.Epochs) == 0 {
		return l
	}
	first := l.Epochs[0]
	shared := slices.IndexFunc(r.Epochs, func(s EpochStart) bool { return s.Epoch == first.Epoch && s.Index <= first.Index })
	if shared > 0 {
		l.Epochs = slices.Concat(r.Epochs[:shared+1], l.Epochs[1:])
	}
	return l
}

// Fork returns the last index up to which two logs are identical. known is false if that can't be determined, because
// the histories differ or the logs share no epoch.
//
// Each epoch is written by a single primary, which appends to the log that it already has. So the logs agree on the
// newest epoch that they share, up to the shorter of its two ends, and on everything before it. Comparing only the last
// epoch, as Kafka's protocol first did, fails if one node has entries of an epoch that the other never saw (KIP-279).
func Fork(a, b Log) (last uint64, known bool) {
	if a.History != b.History {
		return 0, false
	}
	i, j := len(a.Epochs)-1, len(b.Epochs)-1
	for i >= 0 && j >= 0 {
		switch {
		case a.Epochs[i].Epoch > b.Epochs[j].Epoch:
			i--
		case a.Epochs[i].Epoch < b.Epochs[j].Epoch:
			j--
		default:
			return min(a.epochLastIndex(i), b.epochLastIndex(j)), true
		}
	}
	return 0, false
}

// epochLastIndex returns the last index of the log's i-th epoch.
func (l Log) epochLastIndex(i int) uint64 {
	if i+1 < len(l.Epochs) {
		return min(l.Last, l.Epochs[i+1].Index-1)
	}
	return l.Last
}
