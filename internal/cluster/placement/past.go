package placement

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// OwnerAt returns the group that owned a namespace at a time in Unix milliseconds, and the move that had brought the
// namespace there. The time 0 means now. p may be nil.
//
// The list of past owners is bounded, and its times are those of the metadata leader's clock. So the result only says
// where to look: the caller must Check it against that group's Copy of the same time.
func OwnerAt(p *atollpb.Placement, atMs int64) (group uint32, placedBy uint64) {
	for _, past := range p.GetPast() {
		if atMs != 0 && atMs < past.UntilMs {
			return past.Group, past.PlacedBy
		}
	}
	return Owner(p), p.GetPlacedBy()
}

// LostTail reports whether a group's log may lack writes from before a time that a move or split has kept. It also returns the time of that
// switch. Times are in Unix milliseconds. c is the group's copy at that time, and nextEpoch is the epoch with which the log continues.
//
// Only the source's primary fsyncs the seal and the entries before it. So a failover after the switch can lose them in the source, although
// the target has them. The ids of epochs and of attempts are both revisions, and a new epoch aborts an open attempt. A switched attempt has
// therefore sealed the copy before any higher epoch began. If the copy has no seal then, the end of the log is lost.
func LostTail(p *atollpb.Placement, group uint32, c Copy, atMs int64, nextEpoch uint64) (switchedMs int64, lost bool) {
	if c.CheckWritable() != nil {
		return 0, false
	}
	all := owners(p)
	i := slices.IndexFunc(all, func(o *atollpb.PastOwner) bool { return o.Group == group && o.PlacedBy == c.Move })
	if i < 0 || all[i].UntilMs <= atMs {
		return 0, false
	}
	attempt := p.GetRetiredBy()
	if i+1 < len(all) {
		attempt = all[i+1].PlacedBy
	}
	if attempt == p.GetPlacedBy() && p.GetAssignment() != nil { // An assignment copies nothing.
		return 0, false
	}
	return all[i].UntilMs, attempt < nextEpoch
}

// ShardsAt returns the shards that served a namespace at a time in Unix milliseconds, in the order of their slots. The time
// 0 means now. It descends from the first shards, so the result has each slot once, even if the leader's clock has stepped back.
func ShardsAt(n *atollpb.Namespace, atMs int64) (shards []Shard) {
	split := map[ShardID]bool{0: true}
	for _, s := range AllShards(n) { // A parent comes before its children.
		switch state := s.Placement.GetState(); {
		case !split[s.Parent]:
		case state == Retired && (atMs == 0 || s.Placement.RetiredMs <= atMs):
			split[s.ID] = true
		case state == Retired, state == Active:
			shards = append(shards, s)
		}
	}
	slices.SortFunc(shards, func(a, b Shard) int { return cmp.Compare(a.Slots.First, b.Slots.First) })
	return shards
}
