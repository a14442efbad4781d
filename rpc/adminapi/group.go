package adminapi

import "time"

// Group is a replication group: a primary and its replicas.
type Group struct {
	ID               uint32     `json:"id"`
	Primary          string     `json:"primary" doc:"empty until the first node joins"`
	Replicas         []string   `json:"replicas"`
	InSync           []string   `json:"in_sync" doc:"the members that a replicated or durable write waits for, the primary among them; they alone may lead"`
	Epoch            uint64     `json:"epoch" doc:"the revision that made the primary"`
	HistoryID        string     `json:"history_id"`
	Promotion        *Promotion `json:"promotion,omitempty" doc:"under way"`
	MinInSync        uint32     `json:"min_insync,omitempty" doc:"how many members must have a replicated or durable write: with fewer in sync it is refused with NOREPLICAS; absent where failover is unavailable"`
	Failover         string     `json:"failover" enum:"on,off,waiting,unavailable" doc:"on: another member leads when the primary is gone; off: an operator has it so; waiting: the primary has yet to learn of it; unavailable: some node can't take part yet"`
	FailoverAfterMs  int64      `json:"failover_after_ms,omitempty" doc:"how long a primary may be silent; one whose process is gone is replaced at once"`
	ModifiedRevision uint64     `json:"modified_revision" doc:"in quotes it is the ETag"`
}

// The values of Group.Failover.
const (
	FailoverOn          = "on"
	FailoverOff         = "off"
	FailoverWaiting     = "waiting"
	FailoverUnavailable = "unavailable"
)

// Promotion is a planned change of the primary that is under way.
type Promotion struct {
	Target   string    `json:"target"`
	Revision uint64    `json:"revision"`
	BegunAt  time.Time `json:"begun_at"`
}

// GroupList is one page of the groups by id.
type GroupList struct {
	Revision uint64  `json:"revision"`
	Groups   []Group `json:"groups"`
	Next     string  `json:"next,omitempty" doc:"pass as after to get the next page; empty on the last"`
}

// GroupStatus is a group with the current state of its members, as known to the metadata leader.
type GroupStatus struct {
	Group
	PrimarySince *time.Time     `json:"primary_since,omitempty" doc:"when its epoch began; absent where the audit doesn't reach back so far"`
	WaitsFor     []string       `json:"waits_for,omitempty" doc:"nodes that failover waits for"`
	Stuck        string         `json:"stuck,omitempty" doc:"why the group has no primary that answers, and can't get one by itself"`
	Members      []GroupMember  `json:"members" doc:"by id"`
	LastFailover *GroupFailover `json:"last_failover,omitempty" doc:"the newest change of the primary since the metadata service has its present leader, or the forced promotion that began the epoch"`
}

// GroupMember is a node of a group.
type GroupMember struct {
	ID            string  `json:"id"`
	Role          string  `json:"role" enum:"primary,replica"`
	State         string  `json:"state" enum:"silent,unknown,loading,syncing,serving,read-only"`
	InSync        bool    `json:"in_sync" doc:"it is in the in-sync set; a silent or restarted member can stay there without having the newest writes"`
	Restarted     bool    `json:"restarted,omitempty" doc:"its machine was restarted or it has lost its disk: it may lack writes until the primary has added it again"`
	NeverLeads    bool    `json:"never_leads,omitempty"`
	Draining      bool    `json:"draining,omitempty"`
	BehindEntries *uint64 `json:"behind_entries,omitempty" doc:"of the primary's log that it hasn't written; absent where either is not known, as in the next two"`
	BehindBytes   *uint64 `json:"behind_bytes,omitempty"`
	BehindMs      *int64  `json:"behind_ms,omitempty" doc:"how old the oldest of these entries is"`
	Note          string  `json:"note,omitempty" doc:"what is wrong with it"`
}

// GroupFailover describes a change of a group's primary. The end of each phase is given in milliseconds after
// NoticedAt.
type GroupFailover struct {
	Cause       string    `json:"cause" enum:"gone,silent,restarted,refused,planned,forced"`
	Reason      string    `json:"reason"`
	From        string    `json:"from"`
	To          string    `json:"to,omitempty" doc:"from itself where it goes on in a new epoch; absent until one is chosen"`
	Epoch       uint64    `json:"epoch,omitempty" doc:"absent until it has begun"`
	NoticedAt   time.Time `json:"noticed_at"`
	PromisedMs  float64   `json:"promised_ms,omitempty" doc:"until enough members had promised to follow the former primary no more"`
	ChosenMs    float64   `json:"chosen_ms,omitempty"`
	DecidedMs   float64   `json:"decided_ms,omitempty" doc:"until the metadata service had the change"`
	LostEntries uint64    `json:"lost_entries,omitempty" doc:"that the former primary had reported, and the new one lacks: async or local writes, unless the cause is forced"`
	LostUnknown bool      `json:"lost_unknown,omitempty" doc:"the former primary may have written more than it reported: lost_entries is a lower bound"`
	Failed      string    `json:"failed,omitempty" doc:"why nothing came of it"`
}

// UpdateGroup is a request to change a group's settings. Absent fields stay unchanged.
type UpdateGroup struct {
	MinInSync       uint32 `json:"min_insync,omitempty" minimum:"1" maximum:"9" doc:"at most the number of the group's nodes" example:"2"`
	Failover        *bool  `json:"failover,omitempty" doc:"false: the primary stays until an operator promotes another one, and needs no lease"`
	FailoverAfterMs int64  `json:"failover_after_ms,omitempty" minimum:"1" maximum:"3600000" doc:"at most an hour; it can't become shorter" example:"5000"`
}

// UpdatedGroup answers UpdateGroup.
type UpdatedGroup struct {
	Change
	Group Group `json:"group"`
}

// UpdateNode is a request to change a data node's settings. Absent fields stay unchanged.
type UpdateNode struct {
	NeverLeads *bool `json:"never_leads,omitempty" doc:"true: it becomes the primary only where an operator names it"`
	Draining   *bool `json:"draining,omitempty" doc:"true: it is about to be stopped, so it hands over if it is the primary, and leaves the in-sync set if enough others stay; its next start ends this"`
}

// UpdatedNode answers UpdateNode.
type UpdatedNode struct {
	Change
	HoldsUp uint64 `json:"holds_up,omitempty" doc:"how many namespaces will refuse writes while the drained node is down, since they are replicated or durable, and fewer than min_insync members are in sync without it"`
	Node    Node   `json:"node"`
}

// Promote is a request to make a replica the primary.
type Promote struct {
	Target     string `json:"target,omitempty" minLength:"1" doc:"node id of a replica; absent: the best one" example:"data-2"`
	AcceptLoss bool   `json:"accept_loss,omitempty" doc:"at once, without the primary: what the target has not written is lost"`
	Insist     bool   `json:"insist,omitempty" doc:"with accept_loss: also where a live node or a silent replica has, or may have, more than the target"`
}

// PromoteReply is the response to Promote. A planned promotion has only begun at this point: poll the group until its
// Promotion field is absent.
type PromoteReply struct {
	Change
	LostEntries uint64 `json:"lost_entries,omitempty" doc:"with accept_loss: entries that other nodes have told of, and the target hasn't"`
	LostUnknown bool   `json:"lost_unknown,omitempty" doc:"other nodes may have written more than they reported: lost_entries is a lower bound"`
	Group       Group  `json:"group"`
}
