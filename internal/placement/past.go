package placement

import "github.com/atolldb/atoll/rpc/atollpb"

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
