// Package suffrage decides how Raft's votes move to the metadata nodes of one region.
//
// Raft changes one voter at a time, so on the way there can be a configuration in which neither region has a majority. The service stops
// if the link breaks just then. To keep that moment short, the slow step comes first: one node of the region gets a vote and the
// leadership. Then the others get theirs, and the former voters lose theirs.
//
// Only a current node gets a vote, because any other would raise the quorum without answering. Working voters keep their votes unless a
// majority of the region's nodes is current.
package suffrage

import "slices"

// Server is a member of the Raft configuration.
type Server struct {
	ID      string
	Leads   bool
	Votes   bool
	Wanted  bool // It is in the region that should vote.
	Current bool // It is healthy, and has applied the committed log.
}

// Action is a change that the leader makes.
type Action int

// The actions.
const (
	None Action = iota
	AddVoter
	TransferLeadership
	DemoteVoter
)

// Next returns the leader's next action, and the server that it applies to.
func Next(servers []Server) (action Action, id string) {
	first := func(matches func(Server) bool) string {
		i := slices.IndexFunc(servers, matches)
		if i < 0 {
			return ""
		}
		return servers[i].ID
	}
	if first(func(s Server) bool { return s.Leads && s.Wanted }) == "" {
		if !HasCurrentMajority(servers) {
			return None, ""
		}
		if id := first(func(s Server) bool { return s.Wanted && s.Current && s.Votes }); id != "" {
			return TransferLeadership, id
		}
	}
	if id := first(Server.deservesVote); id != "" {
		return AddVoter, id
	}
	// Without a failed voter, the current ones are a larger share.
	if id := first(func(s Server) bool { return s.hasSurplusVote() && !s.Current }); id != "" {
		return DemoteVoter, id
	}
	if id := first(Server.hasSurplusVote); id != "" && HasCurrentMajority(servers) {
		return DemoteVoter, id
	}
	return None, ""
}

func (s Server) deservesVote() bool { return s.Wanted && s.Current && !s.Votes }

func (s Server) hasSurplusVote() bool { return s.Votes && !s.Wanted }

// HasCurrentMajority reports whether most of the wanted servers are current.
func HasCurrentMajority(servers []Server) bool {
	var wanted, current int
	for _, s := range servers {
		if s.Wanted {
			wanted++
		}
		if s.Wanted && s.Current {
			current++
		}
	}
	return current > wanted/2
}

// IsSettled reports whether only wanted servers vote, and all of those that are current.
func IsSettled(servers []Server) bool {
	return !slices.ContainsFunc(servers, func(s Server) bool { return s.deservesVote() || s.hasSurplusVote() })
}
