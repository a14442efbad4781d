// Package adminapi defines the admin HTTP API under /v1: the JSON requests and responses of the metadata service, its
// error responses (problems), and a small client.
//
// Times are RFC 3339 in UTC. Revisions and indexes are numbers below 2^63. The API's OpenAPI description is generated
// from the struct tags (doc, enum and others).
package adminapi

import (
	"slices"
	"time"
)

// BodyBytesMax bounds a request's body.
const BodyBytesMax = 64 << 10

// IdempotencyKey is the header that makes a retried request take effect only once. The limits on its length are in
// bytes.
//
// A retry with the same key and the same token returns a generated secret again. So keep the key as secret as the token
// until the request has been answered.
const (
	IdempotencyKey         = "Idempotency-Key"
	IdempotencyKeyBytesMin = 16
	IdempotencyKeyBytesMax = 128
)

// IfMatch is the header that makes a change conditional on the record being unchanged since the caller read it. Its
// value is the ETag of an earlier response, which is modified_revision in quotes.
const IfMatch = "If-Match"

// The length limits of a token secret that the caller chooses, in bytes. The minimum is the default of the server
// setting secret-bytes-min.
const (
	SecretBytesMin = 16
	SecretBytesMax = 512
)

// Change holds the response fields that are common to all requests that modify the metadata.
type Change struct {
	Revision         uint64   `json:"revision" doc:"revision of the metadata state that contains the change"`
	Repeated         bool     `json:"repeated,omitempty" doc:"the change was already made by an earlier request with the same Idempotency-Key, or by an attempt that the service itself retried after a change of its leader"`
	DryRun           bool     `json:"dry_run,omitempty" doc:"the request was a dry run, so nothing was changed"`
	LaggingNodes     []string `json:"lagging_nodes,omitempty" doc:"with wait=applied, the registered nodes that did not apply the revision in time"`
	UnreachableNodes []string `json:"unreachable_nodes,omitempty" doc:"the nodes in lagging_nodes that have not reported recently; the request did not wait for them"`
	NarrowsAccess    bool     `json:"narrows_access,omitempty" doc:"the change ends or narrows access, so it is complete only if wait=applied gives no lagging_nodes; a retry with the same Idempotency-Key waits again"`
}

// Position is a place in a group's log.
type Position struct {
	HistoryID string `json:"history_id"`
	Epoch     uint64 `json:"epoch"`
	Index     uint64 `json:"index"`
}

// Node is one data node: its registration, and what it last reported to the leader.
type Node struct {
	ID           string      `json:"id"`
	Incarnation  string      `json:"incarnation" doc:"identifies the node's data directory; a new or wiped directory gets a new incarnation"`
	RESPAddr     string      `json:"resp_addr"`
	RESPTLSAddr  string      `json:"resp_tls_addr,omitempty" doc:"the address that clients with TLS are told, if that isn't resp_addr"`
	Zone         string      `json:"zone,omitempty" doc:"the availability zone that the node is configured with"`
	Region       string      `json:"region,omitempty" doc:"the node's region; absent if that is default"`
	Standby      bool        `json:"standby,omitempty" doc:"the node is a replica in a standby region: no write waits for it, and no failover chooses it"`
	ClusterAddr  string      `json:"cluster_addr"`
	Version      string      `json:"version"`
	RegisteredAt time.Time   `json:"registered_at"`
	Group        uint32      `json:"group,omitempty"`
	Role         string      `json:"role,omitempty" doc:"primary or replica"`
	NeverLeads   bool        `json:"never_leads,omitempty" doc:"the node becomes the primary only if an operator names it"`
	Draining     bool        `json:"draining,omitempty" doc:"the node is about to be stopped, and doesn't join the in-sync set until its next start"`
	Live         bool        `json:"live" doc:"the node has reported recently"`
	Report       *NodeReport `json:"report,omitempty" doc:"the node's latest report; absent until the current metadata leader has heard from the node"`
}

// NodeReport is the status that a data node last reported about itself.
type NodeReport struct {
	AgeMs        int64    `json:"age_ms" doc:"milliseconds since the metadata leader received the report"`
	State        string   `json:"state" enum:"unknown,loading,syncing,serving,read-only"`
	Note         string   `json:"note,omitempty"`
	ViewRevision uint64   `json:"view_revision"`
	Written      Position `json:"written" doc:"position of the end of the node's log"`
	SyncedIndex  uint64   `json:"synced_index"`
	CommitIndex  uint64   `json:"commit_index"`
	AppliedIndex uint64   `json:"applied_index"`
	Keys         uint64   `json:"keys"`
	Bytes        uint64   `json:"bytes"`
	LostKeys     uint64   `json:"lost_keys,omitempty" doc:"number of keys whose writes were lost in a failover and are preserved on the node"`

	RestoreWindowStart  *time.Time `json:"restore_window_start,omitempty" doc:"the earliest point in time that the node's scheduled saves can restore; absent if there is none"`
	LastBackupAt        *time.Time `json:"last_backup_at,omitempty" doc:"when the group's newest backup that this node knows of was made; absent if it knows of none"`
	ImportingNamespaces int        `json:"importing_namespaces,omitempty" doc:"number of namespaces locked by an import"`
	Disk                *DiskUse   `json:"disk,omitempty" doc:"disk usage; absent if it has not been measured yet, or the node runs an earlier release"`
	Load                *NodeLoad  `json:"load,omitempty" doc:"use of processors and memory; absent if it has not been measured yet, or the node runs an earlier release"`
}

// DiskUse breaks down the disk space of a data node's directory. A file that belongs to several fields is counted only
// in the first of them.
type DiskUse struct {
	DataBytes       uint64 `json:"data_bytes" doc:"size of the storage engine's files"`
	LogBytes        uint64 `json:"log_bytes" doc:"size of the replication log"`
	LostWritesBytes uint64 `json:"lost_writes_bytes" doc:"size of the data preserved when the primary's data replaced the node's"`
	SavesBytes      uint64 `json:"saves_bytes" doc:"size of manual and scheduled saves, including the older log entries that only they need"`
	OtherBytes      uint64 `json:"other_bytes" doc:"size of the node's view of the metadata, and of temporary files of full syncs and restores"`
	FreeBytes       uint64 `json:"free_bytes" doc:"free space on the filesystem"`
	CapacityBytes   uint64 `json:"capacity_bytes" doc:"size of the filesystem"`

	FullInMs         int64  `json:"full_in_ms,omitempty" doc:"milliseconds until the first writes are refused, at the current rate; absent if the data doesn't grow"`
	GrowingNamespace string `json:"growing_namespace,omitempty" doc:"the namespace that has grown most lately; absent if none has grown much"`
}

// NodeList is one page of the registered data nodes by id.
type NodeList struct {
	Revision uint64 `json:"revision"`
	Nodes    []Node `json:"nodes"`
	Next     string `json:"next,omitempty" doc:"pass this as the after parameter to get the next page; empty on the last page"`
}

// Cluster is the state of the metadata service, as seen by the node that answers the request.
type Cluster struct {
	ClusterID          string           `json:"cluster_id"`
	DefaultNamespaceID uint64           `json:"default_namespace_id"`
	Revision           uint64           `json:"revision"`
	NodeID             string           `json:"node_id" doc:"id of the metadata node that responded"`
	Role               string           `json:"role" doc:"role of the metadata node that responded"`
	Term               uint64           `json:"term"`
	LeaderID           string           `json:"leader_id"`
	LeaderAddr         string           `json:"leader_addr"`
	CommitIndex        uint64           `json:"commit_index"`
	Voters             []Voter          `json:"voters"`
	NonVoters          []Voter          `json:"non_voters,omitempty" doc:"the metadata nodes of standby regions, which don't count towards a majority"`
	ActiveRegion       string           `json:"active_region,omitempty" doc:"the region that takes writes; absent in a cluster that uses no regions"`
	FormatVersion      uint64           `json:"format_version" doc:"version of the data formats that the nodes may exchange; it increases once all nodes run a release that supports a newer one"`
	DefaultDurability  string           `json:"default_durability" enum:"async,local,replicated,durable" doc:"durability of namespaces that are created without one"`
	DefaultLimits      map[string]Limit `json:"default_limits,omitempty" doc:"limits that a new namespace gets unless it sets them itself" example:"{\"bytes\":{\"hard\":1073741824}}"`
	RequireToken       bool             `json:"require_token" doc:"if true, every client needs a token for the default namespace; otherwise clients on a node's own machine don't"`
	TokenKey           string           `json:"token_key" doc:"identifies the key used to hash tokens; a cluster restored from this cluster's metadata has the same key"`
	BackupsScheduled   *bool            `json:"backups_scheduled,omitempty" doc:"whether a backup schedule exists; absent if the metadata node runs an earlier release"`
	// WaitsFor lists the nodes that prevent raising the cluster's format version. It is absent if there are none, or if
	// the leader can't be reached.
	WaitsFor []BehindNode `json:"waits_for,omitempty" doc:"nodes that block an increase of the format version; requests that need a newer version are refused with upgrade_pending until these nodes are upgraded, started or removed"`
}

// MetadataNodes returns the voters, and then the non-voters.
func (c Cluster) MetadataNodes() []Voter { return slices.Concat(c.Voters, c.NonVoters) }

// BehindNode is a node that prevents the cluster from upgrading its format version.
type BehindNode struct {
	ID            string `json:"id"`
	Role          string `json:"role" enum:"metadata,data"`
	FormatVersion uint64 `json:"format_version,omitempty" doc:"the newest format version that the node supports; absent if it has not reported one to the leader recently, because it is down or is a metadata node of an earlier release"`
}

// Voter is one voting metadata node.
type Voter struct {
	ID          string `json:"id"`
	ClusterAddr string `json:"cluster_addr"`
	HTTPAddr    string `json:"http_addr,omitempty"`
	Zone        string `json:"zone,omitempty" doc:"the availability zone that the node is configured with"`
	Region      string `json:"region,omitempty" doc:"the node's region; absent if that is default"`
	NonVoter    bool   `json:"non_voter,omitempty" doc:"the node doesn't count towards a majority"`
	Live        *bool  `json:"live,omitempty" doc:"whether the node responds to the leader; absent if the leader doesn't report this"`
	SilentMs    int64  `json:"silent_ms,omitempty" doc:"milliseconds since the leader last heard from the node, if the node is not live"`
}

// UpdateCluster is a request to change the cluster's settings. Absent fields stay unchanged.
type UpdateCluster struct {
	DefaultDurability string `json:"default_durability,omitempty" minLength:"1" doc:"durability of namespaces that are created without one: async, local, replicated or durable" example:"local"`
	RequireToken      *bool  `json:"require_token,omitempty" doc:"if true, every client needs a token for the default namespace, and clients connected without one are disconnected"`
	// DefaultLimits is a pointer so that UpdateCluster stays comparable.
	DefaultLimits *map[string]*SetLimit `json:"default_limits,omitempty" doc:"limits of new namespaces to set; null removes one; existing namespaces keep theirs" example:"{\"bytes\":{\"hard\":1073741824}}"`
}

// UpdatedCluster is the response to UpdateCluster.
type UpdatedCluster struct {
	Change
	Cluster Cluster `json:"cluster"`
}

// Health is the response of /healthz and /readyz on success (status 200). On failure they return a Problem.
type Health struct {
	Status string `json:"status" doc:"always ok"`
}

// Transfer is a request to transfer the Raft leadership of the metadata service.
type Transfer struct {
	Target string `json:"target,omitempty" doc:"id of the metadata node that should become the leader; if absent, any other node" example:"meta-2"`
}
