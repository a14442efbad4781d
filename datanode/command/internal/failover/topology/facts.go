package topology

import (
	"time"

	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Position identifies an entry in the group's log.
type Position struct {
	History string
	Epoch   uint64
	Index   uint64
}

// Facts are a node's status, for INFO.
type Facts struct {
	NodeID      string
	Incarnation string
	RESPAddr    string
	ClusterAddr string
	State       string // For example serving, syncing or read-only.
	Note        string // An optional explanation of State.
	Damaged     bool   // Damaged data was found since the node started.
	// ViewAge is how long ago the node last heard from the metadata service, or started.
	ViewAge      time.Duration
	Written      Position
	SyncedIndex  uint64
	CommitIndex  uint64
	AppliedIndex uint64
	// SourceUp reports whether a replica's log stream from the primary is connected.
	SourceUp bool
	// Syncing reports whether a full sync is in progress.
	Syncing bool
	// LagSeconds is how long ago a replica last heard from its primary.
	LagSeconds int64
	// Followers are the replicas that follow this node, except for standbys.
	Followers []FollowerFacts
	// Standbys has all standbys of the group on its primary, and only the node itself on a standby.
	Standbys []standby.Status
	// Roster lists the primary, followed by the replicas that are connected to it. A replica returns the last list that
	// it received from a primary, which is empty if that primary runs an earlier release.
	Roster []*atollpb.RosterEntry
	// Liveness lists the nodes of all groups that the metadata leader considers down. It is nil if the leader hasn't said
	// so lately.
	Liveness *atollpb.Liveness
	// Disk is the last measurement of the node's directory, or nil.
	Disk *atollpb.DiskUse
	// These count how this node has answered the replicas that connected since its start. A denied partial sync is also a full sync.
	FullSyncs, PartialSyncs, PartialSyncsDenied uint64
}

// FollowerFacts describe one replica that follows this node.
type FollowerFacts struct {
	NodeID       string
	RESPAddr     string
	AppliedIndex uint64
	LagSeconds   int64
	Copying      bool // The replica has no data yet, and is receiving a full copy.
}
