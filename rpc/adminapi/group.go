package adminapi

import "time"

// Group is a replication group: a primary and its replicas.
type Group struct {
	ID               uint32            `json:"id"`
	Primary          string            `json:"primary" doc:"id of the primary; empty until the first node joins"`
	Replicas         []string          `json:"replicas"`
	Standbys         []string          `json:"standbys,omitempty" doc:"those of the replicas that are in standby regions"`
	InSync           []string          `json:"in_sync" doc:"the members that a replicated or durable write waits for, including the primary; only they may become the primary"`
	Epoch            uint64            `json:"epoch" doc:"the revision at which the current primary was appointed"`
	HistoryID        string            `json:"history_id"`
	Promotion        *Promotion        `json:"promotion,omitempty" doc:"the switchover in progress, if any"`
	MinInSync        uint32            `json:"min_insync,omitempty" doc:"number of members that must have a replicated or durable write; with fewer in sync, the write is refused with NOREPLICAS; absent if failover is unavailable"`
	Failover         string            `json:"failover" enum:"on,off,waiting,unavailable" doc:"on: another member takes over if the primary fails; off: an operator has disabled failover; waiting: the primary has not yet learned that failover is on; unavailable: some node can't take part yet"`
	FailoverAfterMs  int64             `json:"failover_after_ms,omitempty" doc:"how long a primary may be unresponsive before it is replaced, in milliseconds"`
	Labels           map[string]string `json:"labels,omitempty" example:"{\"disk\":\"nvme\"}"`
	Draining         bool              `json:"draining,omitempty" doc:"the group is being evacuated, or is evacuated: no namespace is placed in it or moved to it"`
	ModifiedRevision uint64            `json:"modified_revision" doc:"revision of the last change; enclosed in quotes, it is the ETag"`

	PendingFailoverAfterMs int64 `json:"pending_failover_after_ms,omitempty" doc:"the lower value that failover_after_ms takes once the longer leases have ended"`
}

// ActiveReplicaCount returns the number of replicas that may join the in-sync set, which excludes the standbys.
func (g Group) ActiveReplicaCount() int { return len(g.Replicas) - len(g.Standbys) }

// The values of Group.Failover.
const (
	FailoverOn          = "on"
	FailoverOff         = "off"
	FailoverWaiting     = "waiting"
	FailoverUnavailable = "unavailable"
)

// Promotion is a switchover that is under way.
type Promotion struct {
	Target   string    `json:"target"`
	Revision uint64    `json:"revision"`
	BegunAt  time.Time `json:"begun_at"`
}

// GroupList is one page of the groups by id.
type GroupList struct {
	Revision uint64  `json:"revision"`
	Groups   []Group `json:"groups"`
	Next     string  `json:"next,omitempty" doc:"pass this as the after parameter to get the next page; empty on the last page"`
}

// GroupStatus is a group with the current state of its members, as known to the metadata leader.
type GroupStatus struct {
	Group
	PrimarySince *time.Time     `json:"primary_since,omitempty" doc:"when the primary's epoch began; absent if the audit log doesn't go back that far"`
	WaitsFor     []string       `json:"waits_for,omitempty" doc:"nodes that must be ready before failover is available"`
	Stuck        string         `json:"stuck,omitempty" doc:"why the group has no responding primary and can't get one automatically"`
	Members      []GroupMember  `json:"members" doc:"the members, sorted by id"`
	LastFailover *GroupFailover `json:"last_failover,omitempty" doc:"the latest primary change under the current metadata leader, or the forced failover that began the epoch"`
}

// GroupMember is a node of a group.
type GroupMember struct {
	ID            string  `json:"id"`
	Role          string  `json:"role" enum:"primary,replica"`
	State         string  `json:"state" enum:"silent,unknown,loading,syncing,serving,read-only"`
	InSync        bool    `json:"in_sync" doc:"the member is in the in-sync set; an unresponsive or restarted member can remain in the set without having the newest writes"`
	Restarted     bool    `json:"restarted,omitempty" doc:"the member's machine was restarted or it lost its disk, so it may be missing writes until the primary adds it again"`
	NeverLeads    bool    `json:"never_leads,omitempty"`
	Draining      bool    `json:"draining,omitempty"`
	Region        string  `json:"region,omitempty" doc:"the node's region; absent if that is default"`
	Standby       bool    `json:"standby,omitempty" doc:"the member is in a standby region, and stays outside the in-sync set"`
	BehindEntries *uint64 `json:"behind_entries,omitempty" doc:"number of entries in the primary's log that the member hasn't written; absent if either log position is unknown, as are the next two fields"`
	BehindBytes   *uint64 `json:"behind_bytes,omitempty"`
	BehindMs      *int64  `json:"behind_ms,omitempty" doc:"age of the oldest entry that the member hasn't written, in milliseconds; for a standby it is the lag, which is also known while the node is silent"`
	Note          string  `json:"note,omitempty" doc:"what is wrong with the member"`
}

// GroupFailover describes a change of a group's primary. The end of each phase is given in milliseconds after
// NoticedAt.
type GroupFailover struct {
	Cause       string    `json:"cause" enum:"gone,silent,restarted,refused,stalled,isolated,planned,forced"`
	Reason      string    `json:"reason"`
	From        string    `json:"from"`
	To          string    `json:"to,omitempty" doc:"the new primary, which equals from if the same node continues in a new epoch; absent until one is chosen"`
	Epoch       uint64    `json:"epoch,omitempty" doc:"the new epoch; absent until it has begun"`
	NoticedAt   time.Time `json:"noticed_at"`
	PromisedMs  float64   `json:"promised_ms,omitempty" doc:"milliseconds from noticed_at until enough members had fenced off the former primary"`
	ChosenMs    float64   `json:"chosen_ms,omitempty"`
	DecidedMs   float64   `json:"decided_ms,omitempty" doc:"milliseconds from noticed_at until the metadata service had committed the change"`
	LostEntries uint64    `json:"lost_entries,omitempty" doc:"number of log entries that the former primary reported and the new one lacks; these are async or local writes, unless the cause is forced"`
	LostUnknown bool      `json:"lost_unknown,omitempty" doc:"the former primary may have written more than it reported, so lost_entries is a lower bound"`
	Failed      string    `json:"failed,omitempty" doc:"why the failover failed"`
}

// CreateGroup is a request to add a group without nodes.
type CreateGroup struct {
	ID     uint32            `json:"id,omitempty" minimum:"1" maximum:"1000000" doc:"must be above the id of every group that the cluster has ever had; the default is the next such id" example:"2"`
	Labels map[string]string `json:"labels,omitempty" doc:"at most 64 labels, with the same bounds as those of a namespace" example:"{\"disk\":\"nvme\"}"`
}

// UpdateGroup is a request to change a group's settings. Absent fields stay unchanged.
type UpdateGroup struct {
	MinInSync       uint32 `json:"min_insync,omitempty" minimum:"1" maximum:"9" doc:"number of members that must have a replicated or durable write; at most the number of nodes in the group" example:"2"`
	Failover        *bool  `json:"failover,omitempty" doc:"if false, the primary needs no lease and stays until an operator makes another node the primary"`
	FailoverAfterMs int64  `json:"failover_after_ms,omitempty" minimum:"1" maximum:"3600000" doc:"how long a primary may be unresponsive before it is replaced, in milliseconds; from a second to an hour; a lower value is pending for about as long as the old value" example:"5000"`
	// Labels is a pointer so that the struct stays comparable, as it was released.
	Labels   *map[string]*string `json:"labels,omitempty" doc:"labels to set; a null value removes the label" example:"{\"disk\":\"nvme\",\"zone\":null}"`
	Draining *bool               `json:"draining,omitempty" doc:"if true, no namespace is placed in the group or moved to it; unlike an evacuation, this moves nothing"`
}

// UpdatedGroup is the response to CreateGroup and UpdateGroup.
type UpdatedGroup struct {
	Change
	Group Group `json:"group"`
}

// UpdateNode is a request to change a data node's settings. Absent fields stay unchanged.
type UpdateNode struct {
	NeverLeads *bool `json:"never_leads,omitempty" doc:"if true, the node becomes the primary only if an operator names it"`
	Draining   *bool `json:"draining,omitempty" doc:"if true, the node is about to be stopped: it switches over if it is the primary, and leaves the in-sync set if enough members remain; its next start clears this"`
}

// UpdatedNode is the response to UpdateNode.
type UpdatedNode struct {
	Change
	HoldsUp uint64 `json:"holds_up,omitempty" doc:"number of replicated or durable namespaces that will refuse writes while the drained node is down, because fewer than min_insync members are in sync without it"`
	Node    Node   `json:"node"`
}

// Promote is a request for a switchover or a forced failover to a replica.
type Promote struct {
	Target     string `json:"target,omitempty" minLength:"1" doc:"node id of the replica that is to become the primary; if absent, the best candidate" example:"data-2"`
	AcceptLoss bool   `json:"accept_loss,omitempty" doc:"force a failover at once, without the current primary; entries that the target has not written are lost"`
	Insist     bool   `json:"insist,omitempty" doc:"with accept_loss, go ahead even if a live node or an unresponsive replica has, or may have, more entries than the target"`
}

// PromoteReply is the response to Promote. A switchover has only begun at this point: poll the group until its
// Promotion field is absent.
type PromoteReply struct {
	Change
	Target      string `json:"target,omitempty" doc:"in a dry run, the node that would become the primary; group is then unchanged"`
	LostEntries uint64 `json:"lost_entries,omitempty" doc:"with accept_loss, the number of entries that other nodes reported and the target lacks"`
	LostUnknown bool   `json:"lost_unknown,omitempty" doc:"other nodes may have written more than they reported, so lost_entries is a lower bound"`
	Group       Group  `json:"group"`
}
