package adminapi

import "time"

// Namespace is a tenant.
type Namespace struct {
	ID               uint64            `json:"id" doc:"never reused" example:"42"`
	Name             string            `json:"name" example:"acme"`
	State            string            `json:"state" enum:"active,suspended,in-grace" doc:"suspended: no session gets in, and none stays; in-grace: deleted, see deleted-namespaces"`
	Importing        bool              `json:"importing,omitempty" doc:"an import holds it, running or not, as its primary last reported: writes are refused until that ends. Not set in the events of a watch"`
	Durability       string            `json:"durability" enum:"async,local,replicated,durable" doc:"before a write is answered, async: it is in the primary's kernel; local: fsynced there; replicated: written by every in-sync member; durable: fsynced by them"`
	Labels           map[string]string `json:"labels,omitempty" example:"{\"env\":\"prod\"}"`
	Limits           map[string]Limit  `json:"limits,omitempty" doc:"by name: keys, bytes, connections, commands_per_second, in_bytes_per_second, out_bytes_per_second, value_bytes; those of connections and rates hold on each node by itself" example:"{\"keys\":{\"soft\":800,\"hard\":1000}}"`
	ReadOnly         bool              `json:"read_only,omitempty" doc:"writes are refused"`
	NotifyEvents     string            `json:"notify_events,omitempty" doc:"the classes of events of keys that are published in its channels, as Redis' notify-keyspace-events has them" example:"xE"`
	IgnoreSelect     bool              `json:"ignore_select,omitempty" doc:"SELECT answers OK and changes nothing, as in Kvrocks: clients stay in database 0"`
	CreatedAt        time.Time         `json:"created_at"`
	ModifiedAt       time.Time         `json:"modified_at"`
	ModifiedRevision uint64            `json:"modified_revision" doc:"in quotes it is the ETag"`
	Usage            *NamespaceUsage   `json:"usage,omitempty" doc:"only when one namespace is shown, or usage is asked for; absent until a live node has told of it"`
}

// The states of a namespace.
const (
	StateActive    = "active"
	StateSuspended = "suspended"
	StateInGrace   = "in-grace"
	StateDeleted   = "deleted"
)

// StateImporting is a list filter that selects the namespaces whose Importing field is set. It never appears in
// Namespace.State, because an import doesn't change the state.
const StateImporting = "importing"

// Limit is a namespace's quota for one resource. A value of 0 means unlimited.
type Limit struct {
	Soft uint64 `json:"soft,omitempty" doc:"beyond it an event is noted; not above hard"`
	Hard uint64 `json:"hard,omitempty" doc:"beyond it what would use more is refused"`
}

// SetLimit is a Limit in a request. A JSON null removes the limit.
type SetLimit struct {
	_    struct{} `nullable:"true"`
	Soft uint64   `json:"soft,omitempty" maximum:"9223372036854775807" doc:"0: none"`
	Hard uint64   `json:"hard,omitempty" maximum:"9223372036854775807" doc:"0: none"`
}

// NamespaceUsage is a namespace's resource usage, as last reported by the live nodes.
type NamespaceUsage struct {
	Keys              *uint64  `json:"keys,omitempty" doc:"on the primary; absent while it is not live"`
	Bytes             *uint64  `json:"bytes,omitempty" doc:"of keys and values on the primary; absent while it is not live"`
	Connections       uint64   `json:"connections" doc:"of all live nodes, as the rates"`
	CommandsPerSecond uint64   `json:"commands_per_second" doc:"over a second"`
	InBytesPerSecond  uint64   `json:"in_bytes_per_second"`
	OutBytesPerSecond uint64   `json:"out_bytes_per_second"`
	Limited           uint64   `json:"limited" doc:"commands that a hard limit refused or delayed since the nodes' start"`
	OverSoft          []string `json:"over_soft,omitempty" doc:"limits whose soft bound some live node says it is beyond"`

	PercentOfHard map[string]uint64 `json:"percent_of_hard,omitempty" doc:"by limit, how much of its hard bound is used, rounded down; connections and rates are limited on each node, and the busiest one counts"`
}

// NamespaceList is one page of namespaces in the byte order of their names. Deleted namespaces in their grace period
// are ordered by ID.
type NamespaceList struct {
	Revision   uint64      `json:"revision"`
	Namespaces []Namespace `json:"namespaces"`
	Next       string      `json:"next,omitempty" doc:"pass as after to get the next page; empty on the last"`
}

// CreateNamespace asks for a new namespace.
type CreateNamespace struct {
	Name       string              `json:"name" doc:"1 to 255 bytes of UTF-8 without spaces, control and format characters and '/', not '*' or 'default', not starting with __" example:"acme"`
	Durability string              `json:"durability,omitempty" minLength:"1" doc:"async, local, replicated or durable; absent: the cluster's default_durability" example:"async"`
	Labels     map[string]string   `json:"labels,omitempty" doc:"at most 64; a key has 1 to 63 bytes of letters, digits, '.', '_', '/' and '-', a value at most 255 bytes" example:"{\"env\":\"prod\"}"`
	Limits     map[string]SetLimit `json:"limits,omitempty" doc:"by name: keys, bytes, connections, commands_per_second, in_bytes_per_second, out_bytes_per_second, value_bytes" example:"{\"keys\":{\"soft\":800,\"hard\":1000}}"`
	Token      *CreateToken        `json:"token,omitempty" doc:"a first token, made with the namespace in one step"`
	// IgnoreSelect is for applications that rely on SELECT doing nothing, as in Kvrocks.
	IgnoreSelect bool `json:"ignore_select,omitempty" doc:"SELECT answers OK and changes nothing: clients stay in database 0"`
}

// CreatedNamespace answers CreateNamespace and Undelete.
type CreatedNamespace struct {
	Change
	Namespace Namespace     `json:"namespace"`
	Token     *CreatedToken `json:"token,omitempty"`
}

// UpdateNamespace is a request to change a namespace's settings. Absent fields stay unchanged.
type UpdateNamespace struct {
	Name       string               `json:"name,omitempty" minLength:"1" doc:"a new name; not of the default namespace" example:"acme-2"`
	Durability string               `json:"durability,omitempty" minLength:"1" doc:"async, local, replicated or durable" example:"local"`
	Labels     map[string]*string   `json:"labels,omitempty" doc:"sets each; null removes it" example:"{\"env\":\"test\",\"team\":null}"`
	Limits     map[string]*SetLimit `json:"limits,omitempty" doc:"sets each, both bounds; null removes it" example:"{\"keys\":{\"hard\":1000},\"bytes\":null}"`
	Suspended  *bool                `json:"suspended,omitempty" doc:"true: no session gets in, and none stays; in the default namespace all but those of admins"`
	ReadOnly   *bool                `json:"read_only,omitempty" doc:"writes are refused"`
	// IgnoreSelect takes effect at a client's next SELECT.
	IgnoreSelect *bool `json:"ignore_select,omitempty" doc:"SELECT answers OK and changes nothing: clients stay in database 0"`
	// NotifyEvents is the same setting that a tenant changes with CONFIG SET notify-keyspace-events.
	NotifyEvents *string `json:"notify_events,omitempty" maxLength:"64" doc:"which events of keys are published in its channels, by the letters of Redis' notify-keyspace-events; empty: none" example:"Ex"`
}

// UpdatedNamespace answers UpdateNamespace.
type UpdatedNamespace struct {
	Change
	Namespace Namespace `json:"namespace"`
}

// DeletedNamespace is either a namespace in its grace period, which can be undeleted, or a tombstone, whose data some
// node has yet to purge.
type DeletedNamespace struct {
	ID               uint64     `json:"id" example:"42"`
	Name             string     `json:"name" doc:"free to be used again" example:"acme"`
	State            string     `json:"state" enum:"in-grace,deleted"`
	PurgeAt          *time.Time `json:"purge_at,omitempty" doc:"of one in grace: when its data is deleted"`
	DeletedRevision  uint64     `json:"deleted_revision,omitempty" doc:"of a tombstone"`
	WaitingFor       []string   `json:"waiting_for" doc:"of a tombstone: ids of nodes that have not reported the purge"`
	ModifiedRevision uint64     `json:"modified_revision" doc:"in quotes it is the ETag"`
}

// DeletedNamespaceList is one page of deleted namespaces, ordered by ID.
type DeletedNamespaceList struct {
	Revision   uint64             `json:"revision"`
	Namespaces []DeletedNamespace `json:"namespaces"`
	Next       string             `json:"next,omitempty" doc:"pass as after to get the next page; empty on the last"`
}

// DeletedNamespaceReply answers a deletion and a purge.
type DeletedNamespaceReply struct {
	Change
	Namespace *DeletedNamespace `json:"namespace,omitempty" doc:"absent when every node has purged it, or it was undeleted since"`
}

// Undelete is a request to restore a deleted namespace. Its old tokens stay revoked.
type Undelete struct {
	Name  string       `json:"name,omitempty" minLength:"1" doc:"a new name; absent: the one that it had" example:"acme"`
	Token *CreateToken `json:"token,omitempty" doc:"a first token, made in the same step"`
}
