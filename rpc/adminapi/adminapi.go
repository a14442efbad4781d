// Package adminapi defines the admin HTTP API under /v1: the JSON requests and responses of the metadata service, its
// error responses (problems), and a small client.
//
// Times are RFC 3339 in UTC. Revisions and indexes are numbers below 2^63. The API's OpenAPI description is generated
// from the struct tags (doc, enum and others).
package adminapi

import "time"

// BodyBytesMax bounds a request's body.
const BodyBytesMax = 64 << 10

// IdempotencyKey is the header that makes a retried request take effect only once. The bounds of its value are in
// bytes. The key, together with the caller's token, retrieves a generated secret again, so keep the key as secret as
// the token until the request has been answered.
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
	Revision         uint64   `json:"revision" doc:"of the metadata state that contains the effect"`
	Repeated         bool     `json:"repeated,omitempty" doc:"an earlier request with the same Idempotency-Key had the effect"`
	DryRun           bool     `json:"dry_run,omitempty" doc:"nothing was changed: it was only asked what would be"`
	LaggingNodes     []string `json:"lagging_nodes,omitempty" doc:"with wait=applied: every registered node that has not applied the revision in time"`
	UnreachableNodes []string `json:"unreachable_nodes,omitempty" doc:"those of lagging_nodes that have not reported recently: nothing waited for them"`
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
	Incarnation  string      `json:"incarnation" doc:"new for each wiped or first-started disk"`
	RESPAddr     string      `json:"resp_addr"`
	ClusterAddr  string      `json:"cluster_addr"`
	Version      string      `json:"version"`
	RegisteredAt time.Time   `json:"registered_at"`
	Group        uint32      `json:"group,omitempty"`
	Role         string      `json:"role,omitempty" doc:"primary or replica"`
	NeverLeads   bool        `json:"never_leads,omitempty" doc:"it becomes the primary only where an operator names it"`
	Draining     bool        `json:"draining,omitempty" doc:"it is about to be stopped, and doesn't come into the in-sync set before its next start"`
	Live         bool        `json:"live" doc:"it has reported recently"`
	Report       *NodeReport `json:"report,omitempty" doc:"absent until the present leader has heard of the node"`
}

// NodeReport is the status that a data node last reported about itself.
type NodeReport struct {
	AgeMs        int64    `json:"age_ms" doc:"since the leader received it"`
	State        string   `json:"state" enum:"unknown,loading,syncing,serving,read-only"`
	Note         string   `json:"note,omitempty"`
	ViewRevision uint64   `json:"view_revision"`
	Written      Position `json:"written" doc:"end of its log"`
	SyncedIndex  uint64   `json:"synced_index"`
	CommitIndex  uint64   `json:"commit_index"`
	AppliedIndex uint64   `json:"applied_index"`
	Keys         uint64   `json:"keys"`
	Bytes        uint64   `json:"bytes"`
	LostKeys     uint64   `json:"lost_keys,omitempty" doc:"keys of writes that a failover has lost, which the node keeps"`

	RestoreWindowStart  *time.Time `json:"restore_window_start,omitempty" doc:"the earliest moment that its automatic saves can restore; absent: there is none"`
	ImportingNamespaces int        `json:"importing_namespaces,omitempty" doc:"how many namespaces an import holds"`
	Disk                *DiskUse   `json:"disk,omitempty" doc:"absent: not measured yet, or the node runs an earlier release"`
}

// DiskUse is the disk space that a data node's directory takes, by part. A file that several parts share counts once, in the first of them.
type DiskUse struct {
	DataBytes       uint64 `json:"data_bytes" doc:"the storage engine's files"`
	LogBytes        uint64 `json:"log_bytes" doc:"the replication log"`
	LostWritesBytes uint64 `json:"lost_writes_bytes" doc:"what was set aside when the primary's data replaced the node's"`
	SavesBytes      uint64 `json:"saves_bytes" doc:"manual and automatic saves, with the older log that only they need"`
	OtherBytes      uint64 `json:"other_bytes" doc:"the view, and temporary files of full syncs and restores"`
	FreeBytes       uint64 `json:"free_bytes" doc:"of the filesystem"`
	CapacityBytes   uint64 `json:"capacity_bytes" doc:"of the filesystem"`
}

// NodeList is one page of the registered data nodes by id.
type NodeList struct {
	Revision uint64 `json:"revision"`
	Nodes    []Node `json:"nodes"`
	Next     string `json:"next,omitempty" doc:"pass as after to get the next page; empty on the last"`
}

// Cluster is the state of the metadata service, as seen by the node that answers the request.
type Cluster struct {
	ClusterID          string  `json:"cluster_id"`
	DefaultNamespaceID uint64  `json:"default_namespace_id"`
	Revision           uint64  `json:"revision"`
	NodeID             string  `json:"node_id" doc:"of the metadata node that answers"`
	Role               string  `json:"role" doc:"of the metadata node that answers"`
	Term               uint64  `json:"term"`
	LeaderID           string  `json:"leader_id"`
	LeaderAddr         string  `json:"leader_addr"`
	CommitIndex        uint64  `json:"commit_index"`
	Voters             []Voter `json:"voters"`
	FormatVersion      uint64  `json:"format_version" doc:"what the cluster's nodes may write for each other; it grows once all of them run a program that reads more"`
	DefaultDurability  string  `json:"default_durability" enum:"async,local,replicated,durable" doc:"of namespaces that are made without one"`
	RequireToken       bool    `json:"require_token" doc:"no client gets into the default namespace without a token; else those on a node's own machine do"`
	TokenKey           string  `json:"token_key" doc:"names the key of tokens' hashes: a cluster that was restored from this one's metadata has the same"`
	BackupsScheduled   *bool   `json:"backups_scheduled,omitempty" doc:"there is a backup schedule; absent: the metadata node is of an earlier release"`
	// WaitsFor is absent if no node is behind, or if the leader can't be reached.
	WaitsFor []BehindNode `json:"waits_for,omitempty" doc:"nodes without which the format version can't grow: what needs a later one is refused with upgrade_pending until they are upgraded, started or removed"`
}

// BehindNode is a node that prevents the cluster from upgrading its format version.
type BehindNode struct {
	ID            string `json:"id"`
	Role          string `json:"role" enum:"metadata,data"`
	FormatVersion uint64 `json:"format_version,omitempty" doc:"the latest that its program reads; absent: it has not told the leader lately, since it is down or a metadata node with an earlier program"`
}

// Voter is one voting metadata node.
type Voter struct {
	ID          string `json:"id"`
	ClusterAddr string `json:"cluster_addr"`
	HTTPAddr    string `json:"http_addr,omitempty"`
	Live        *bool  `json:"live,omitempty" doc:"it answers the leader; absent where the leader doesn't say"`
	SilentMs    int64  `json:"silent_ms,omitempty" doc:"since the leader last heard of it, if it is not live"`
}

// UpdateCluster is a request to change the cluster's settings. Absent fields stay unchanged.
type UpdateCluster struct {
	DefaultDurability string `json:"default_durability,omitempty" minLength:"1" doc:"of namespaces that are made without one: async, local, replicated or durable" example:"local"`
	RequireToken      *bool  `json:"require_token,omitempty" doc:"true: no client gets into the default namespace without a token, and those who are in are cut"`
}

// UpdatedCluster answers UpdateCluster.
type UpdatedCluster struct {
	Change
	Cluster Cluster `json:"cluster"`
}

// Health is the response of /healthz and /readyz on success (status 200). On failure they return a Problem.
type Health struct {
	Status string `json:"status" doc:"ok"`
}

// Transfer is a request to transfer the Raft leadership of the metadata service.
type Transfer struct {
	Target string `json:"target,omitempty" doc:"id of the metadata node that is to lead; absent: any other" example:"meta-2"`
}
