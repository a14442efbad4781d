package group

import "math"

// Process is what a member's process has learned since its start. It must never be stored.
//
// A disk can be rolled back in place while its node is down, and nothing on it shows that. So a new process doesn't trust its log,
// its vote or its copy of the record. Its log is verified once it has caught up with a current primary, or has been chosen as the
// primary's.
type Process struct {
	Joined bool // The metadata service has answered this process.
	// JoinEpoch is the group's epoch in the first answer. Earlier processes of this node have taken part in no later
	// epoch, so an older disk can't lack anything that the node has written or acknowledged in one. It is valid only if
	// Joined is set.
	JoinEpoch uint64
	// CaughtUp is the latest epoch in which this process has seen its log reach the end of the primary's log, or 0.
	// From then on the log has whatever earlier processes acknowledged up to that epoch, even if the disk was rolled
	// back.
	CaughtUp uint64
}

// IsVerified reports whether the log has every entry that the member has acknowledged, up to the given epoch.
func (p Process) IsVerified(epoch uint64) bool {
	if p.Joined {
		epoch = min(epoch, p.JoinEpoch)
	}
	return p.CaughtUp >= epoch
}

// MayTakeEpoch reports whether the process may act as the primary that r names. Otherwise it must end the epoch, so that other members
// vouch for its log. If it continued with an older log, it would use indexes twice. begun says whether an earlier process may
// have begun the epoch.
func (p Process) MayTakeEpoch(r Record, begun bool) bool {
	switch {
	case len(r.Nodes) == 1: // No other node could vouch.
		return true
	case r.PrimaryIsAlone() && !begun: // A new group, or a forced failover.
		return true
	}
	return p.Joined && r.Epoch > p.JoinEpoch
}

// ResumeUnconfirmed records that p continues its epoch only because a stored record lists no other node. note is its stored state.
func (p Primary) ResumeUnconfirmed(own Log, note Note) Primary {
	p.ResumedAt = own.End()
	if note.WroteSinceResume(own) {
		p.ResumedAt = note.ResumedAt
	}
	return p
}

// WroteSinceResume reports whether the log ends with entries that were written after ResumeUnconfirmed.
func (n Note) WroteSinceResume(own Log) bool {
	end := own.End()
	return n.ResumedAt.Epoch != 0 && end.Epoch == n.ResumedAt.Epoch && end.Index > n.ResumedAt.Index
}

// BeginsAfter reports whether the record's epoch begins at the end of a log. Otherwise the log has changed since it was chosen.
func (r Record) BeginsAfter(own Log) bool {
	if len(r.Epochs) == 0 || r.Epochs[len(r.Epochs)-1].Index != own.Last+1 {
		return false
	}
	chosen := Log{Epochs: r.Epochs, Last: own.Last}.End()
	return chosen.Epoch == 0 || chosen.Epoch == own.End().Epoch
}

// DroppedAfter returns the last index that a member's log shares with the group's. ok is true if the member has later entries, and
// the group may lack them because its primary was chosen among older disks.
func (r Record) DroppedAfter(own Log) (shared uint64, ok bool) {
	end := own.End()
	if own.History != r.History || end.Epoch == 0 || r.UnverifiedEpoch <= end.Epoch {
		return 0, false
	}
	shared, known := Fork(own, Log{History: r.History, Epochs: r.Epochs, Last: math.MaxUint64})
	if known {
		return shared, shared < own.Last
	}
	// The logs share no epoch. Either the record has forgotten the member's epochs, or the primary's disk is older than all of them.
	return own.Epochs[0].Index - 1, len(r.Epochs) > 0 && r.Epochs[0].Epoch < end.Epoch
}
