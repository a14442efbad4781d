package group

// Vote is a member's persistent state about epochs, comparable to Raft's current term. It must be fsynced before the
// member acts on it.
type Vote struct {
	// Promised is the lowest epoch that the member still accepts. A promise to end epoch E sets it to E+1, whereas
	// Promise.Epoch is E itself. Following the primary of epoch E sets it to E. It never falls.
	Promised uint64
	// Followed and Source are the epoch and the primary that the member last followed. The member's log was a prefix of
	// that primary's log.
	Followed uint64
	Source   Member
}

// Promise is a member's reply to the metadata leader during a failover: the member accepts no more entries of the
// epoch. The end of its log must be read after the promise is made. Until then the log can grow, and the old primary
// may acknowledge new entries because this member has them.
type Promise struct {
	Member Member
	Epoch  uint64 // The member rejects this epoch and all earlier ones.
	Log    Log
	Opened bool // The member was the primary of that epoch, and had started serving.

	// Restarted means that the member's log is not verified, so it may lack entries that the member has acknowledged. See Process.
	Restarted bool
}

// Fence returns a vote that rejects the given epoch and all earlier ones. A primary that ends its own epoch stops serving
// and acknowledging, but still sends its existing log to the replicas.
func (v Vote) Fence(epoch uint64) Vote {
	v.Promised = max(v.Promised, epoch+1)
	return v
}

// AcceptsEpoch reports whether the member accepts entries and lease requests from the primary of an epoch. On a primary, it
// reports whether the node may still lead that epoch.
func (v Vote) AcceptsEpoch(epoch uint64) bool { return epoch >= v.Promised }

// WithFollowedSource returns the vote of a member that follows source in an epoch. The caller must have checked AcceptsEpoch.
func (v Vote) WithFollowedSource(epoch uint64, source Member) Vote {
	return Vote{Promised: epoch, Followed: epoch, Source: source}
}

// Join is what a replica must do with its log before it can follow a primary.
type Join uint8

// The ways in which a replica can join.
const (
	Continue Join = iota // The replica's log is a prefix of the primary's log.
	Cut                  // Truncate the log after the point of divergence, and then continue.
	Sync                 // Take a full sync, and serve the old data until it is complete.
)

// Joins compares a replica's log with the primary's, and returns how to join and after which index to continue. applied
// is the last entry that the replica has applied. Applied entries can't be undone, so a divergence below that entry needs a
// full sync.
func Joins(own, primary Log, applied uint64) (how Join, after uint64) {
	fork, known := Fork(own, primary)
	switch {
	case !known || applied > fork:
		return Sync, 0
	case fork < own.Last:
		return Cut, fork
	}
	return Continue, own.Last
}
