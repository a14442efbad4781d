package adminapi

import "time"

// Namespace is a tenant.
type Namespace struct {
	ID               uint64            `json:"id" doc:"the namespace's id, which is never reused" example:"42"`
	Name             string            `json:"name" example:"acme"`
	State            string            `json:"state" enum:"active,suspended,in-grace" doc:"suspended: new sessions are refused and existing ones are closed; in-grace: deleted, see deleted-namespaces"`
	Importing        bool              `json:"importing,omitempty" doc:"the namespace is locked by an import, running or not, as last reported by its primary; writes are refused until the import ends. Not set in watch events"`
	Durability       string            `json:"durability" enum:"async,local,replicated,durable" doc:"what happens before a write is acknowledged. async: written to the primary's kernel; local: fsynced on the primary; replicated: written by every in-sync member; durable: fsynced by every in-sync member"`
	Labels           map[string]string `json:"labels,omitempty" example:"{\"env\":\"prod\"}"`
	Limits           map[string]Limit  `json:"limits,omitempty" doc:"limits by name: keys, bytes, connections, commands_per_second, in_bytes_per_second, out_bytes_per_second, value_bytes, execution_ms_per_second; connection and rate limits apply to each node separately" example:"{\"keys\":{\"soft\":800,\"hard\":1000}}"`
	ReadOnly         bool              `json:"read_only,omitempty" doc:"writes are refused"`
	NotifyEvents     string            `json:"notify_events,omitempty" doc:"the classes of keyspace notifications published in the namespace, in the format of Redis' notify-keyspace-events" example:"xE"`
	IgnoreSelect     bool              `json:"ignore_select,omitempty" doc:"SELECT replies OK but has no effect, as in Kvrocks, so clients stay in database 0"`
	Eviction         string            `json:"eviction,omitempty" doc:"which keys are deleted to stay within the hard limits on bytes and keys, as in Redis' maxmemory-policy; absent for noeviction" example:"allkeys-lru"`
	Group            uint32            `json:"group,omitempty" doc:"id of the group that owns the namespace or, with several shards, its slot 0; absent only in replies of releases that have a single group" example:"1"`
	GroupSelector    map[string]string `json:"group_selector,omitempty" doc:"the namespace moves only to groups with all of these labels" example:"{\"disk\":\"nvme\"}"`
	ClusterMode      bool              `json:"cluster_mode,omitempty" doc:"clients see a Redis Cluster, and get MOVED from nodes that don't serve the namespace"`
	BroadcastEvents  bool              `json:"broadcast_events,omitempty" doc:"with shards in cluster mode, every primary sends the keyspace events of all shards, and not only those of its own keys"`
	Reshard          *Reshard          `json:"reshard,omitempty" doc:"the latest request for more shards"`
	Move             *Move             `json:"move,omitempty" doc:"the latest move to another group that was requested"`
	Shards           []Shard           `json:"shards,omitempty" doc:"the shards in the order of their slots; absent if there is only one"`
	CreatedAt        time.Time         `json:"created_at"`
	ModifiedAt       time.Time         `json:"modified_at"`
	ModifiedRevision uint64            `json:"modified_revision" doc:"revision of the last change; enclosed in quotes, it is the ETag"`
	Usage            *NamespaceUsage   `json:"usage,omitempty" doc:"included only when a single namespace is shown or usage is requested; absent until a live node has reported it"`
	// ClientURL is the same for all namespaces. It is here because tenants may read their namespace, but not the cluster.
	ClientURL string `json:"client_url,omitempty" doc:"the address at which Redis clients reach the namespace, as a redis or rediss (TLS) URL; included only when a single namespace is shown or created, and absent if the cluster has no client-url" example:"rediss://atoll.example.com:6379"`
}

// The states of a namespace.
const (
	StateActive    = "active"
	StateSuspended = "suspended"
	StateInGrace   = "in-grace"
	StateDeleted   = "deleted"
)

// NoEviction is the default eviction policy, for which Namespace.Eviction is empty.
const NoEviction = "noeviction"

// StateImporting is a list filter that selects the namespaces into which data is being imported. It never appears in
// Namespace.State: an import only sets Namespace.Importing.
const StateImporting = "importing"

// Limit is a namespace's quota for one resource. A value of 0 means unlimited.
type Limit struct {
	Soft uint64 `json:"soft,omitempty" doc:"an event is recorded when usage exceeds this; it can't be above hard"`
	Hard uint64 `json:"hard,omitempty" doc:"requests that would exceed this are refused, unless an eviction policy makes room"`
}

// SetLimit is a Limit in a request. A JSON null removes the limit.
type SetLimit struct {
	_    struct{} `nullable:"true"`
	Soft uint64   `json:"soft,omitempty" maximum:"9223372036854775807" doc:"the soft limit; 0 means none"`
	Hard uint64   `json:"hard,omitempty" maximum:"9223372036854775807" doc:"the hard limit; 0 means none"`
}

// NamespaceUsage is a namespace's resource usage, as last reported by the live nodes.
type NamespaceUsage struct {
	Keys              *uint64  `json:"keys,omitempty" doc:"number of keys on the primary, summed over the shards; absent unless the primary of each is live"`
	Bytes             *uint64  `json:"bytes,omitempty" doc:"size of the keys and values on the primary, summed over the shards; absent unless the primary of each is live"`
	Connections       uint64   `json:"connections" doc:"number of connections; like the rates, it is summed over all live nodes"`
	CommandsPerSecond uint64   `json:"commands_per_second" doc:"command rate, measured over one second"`
	InBytesPerSecond  uint64   `json:"in_bytes_per_second"`
	OutBytesPerSecond uint64   `json:"out_bytes_per_second"`
	Limited           uint64   `json:"limited" doc:"number of commands that a hard limit has refused or delayed since the nodes started"`
	OverSoft          []string `json:"over_soft,omitempty" doc:"names of the soft limits that some live node reports as exceeded"`

	LimitedAt     *time.Time        `json:"limited_at,omitempty" doc:"when a hard limit last refused or delayed a command; absent if that has not happened"`
	ExhaustedAt   *time.Time        `json:"exhausted_at,omitempty" doc:"like limited_at, but without throttling by the limits on rates and on execution time"`
	PercentOfHard map[string]uint64 `json:"percent_of_hard,omitempty" doc:"percentage of each hard limit in use, rounded down, by name; connections and rates are limited per node, and the busiest node is reported"`

	Load // Over the last 10 seconds or so.
}

// NamespaceList is one page of namespaces in the byte order of their names. Deleted namespaces in their grace period
// are ordered by ID.
type NamespaceList struct {
	Revision   uint64      `json:"revision"`
	Namespaces []Namespace `json:"namespaces"`
	Total      int         `json:"total,omitempty" doc:"number of namespaces in the cluster that are not deleted, regardless of the filters"`
	Next       string      `json:"next,omitempty" doc:"pass this as the after parameter to get the next page; empty on the last page"`
}

// CreateNamespace asks for a new namespace.
type CreateNamespace struct {
	Name       string              `json:"name" doc:"1 to 255 bytes of UTF-8 without spaces, control characters, format characters or '/'; it can't be '*' or 'default', or start with __" example:"acme"`
	Durability string              `json:"durability,omitempty" minLength:"1" doc:"async, local, replicated or durable; the default is the cluster's default_durability" example:"async"`
	Labels     map[string]string   `json:"labels,omitempty" doc:"at most 64 labels; a key has 1 to 63 bytes of letters, digits, '.', '_', '/' and '-', and a value has at most 255 bytes" example:"{\"env\":\"prod\"}"`
	Limits     map[string]SetLimit `json:"limits,omitempty" doc:"limits by name: keys, bytes, connections, commands_per_second, in_bytes_per_second, out_bytes_per_second, value_bytes, execution_ms_per_second" example:"{\"keys\":{\"soft\":800,\"hard\":1000}}"`
	Token      *CreateToken        `json:"token,omitempty" doc:"a first token, created atomically with the namespace"`
	// IgnoreSelect is for applications that rely on SELECT doing nothing, as in Kvrocks.
	IgnoreSelect bool `json:"ignore_select,omitempty" doc:"SELECT replies OK but has no effect, so clients stay in database 0"`
	// Eviction makes the namespace a cache.
	Eviction string `json:"eviction,omitempty" minLength:"1" doc:"noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu, volatile-random or volatile-ttl; the default is noeviction, and any other policy needs a hard limit on bytes or keys" example:"allkeys-lru"`
	// Without Group and GroupSelector, the namespace goes to one of the groups with the most room.
	Group           uint32            `json:"group,omitempty" minimum:"1" maximum:"1000000" doc:"id of the group that is to own the namespace; the default is one of the groups with the most room" example:"1"`
	GroupSelector   map[string]string `json:"group_selector,omitempty" doc:"only a group with all of these labels may own the namespace" example:"{\"disk\":\"nvme\"}"`
	ClusterMode     bool              `json:"cluster_mode,omitempty" doc:"clients see a Redis Cluster, and get MOVED from nodes that don't serve the namespace"`
	BroadcastEvents bool              `json:"broadcast_events,omitempty" doc:"with shards in cluster mode, every primary sends the keyspace events of all shards, and not only those of its own keys"`
	Shards          uint32            `json:"shards,omitempty" minimum:"1" maximum:"256" doc:"number of shards, which are spread over the groups by room unless group is given; the default is 1. With more, most commands need their keys in one hash slot" example:"1"`
}

// CreatedNamespace is the response to CreateNamespace and Undelete.
type CreatedNamespace struct {
	Change
	Namespace Namespace     `json:"namespace"`
	Token     *CreatedToken `json:"token,omitempty"`
}

// UpdateNamespace is a request to change a namespace's settings. Absent fields stay unchanged.
type UpdateNamespace struct {
	Name       string               `json:"name,omitempty" minLength:"1" doc:"a new name; the default namespace can't be renamed" example:"acme-2"`
	Durability string               `json:"durability,omitempty" minLength:"1" doc:"async, local, replicated or durable" example:"local"`
	Labels     map[string]*string   `json:"labels,omitempty" doc:"labels to set; a null value removes the label" example:"{\"env\":\"test\",\"team\":null}"`
	Limits     map[string]*SetLimit `json:"limits,omitempty" doc:"limits to set, each replacing both the soft and the hard value; null removes the limit" example:"{\"keys\":{\"hard\":1000},\"bytes\":null}"`
	Suspended  *bool                `json:"suspended,omitempty" doc:"if true, new sessions are refused and existing ones are closed; in the default namespace, admin sessions are exempt"`
	ReadOnly   *bool                `json:"read_only,omitempty" doc:"writes are refused"`
	// IgnoreSelect takes effect at a client's next SELECT.
	IgnoreSelect *bool `json:"ignore_select,omitempty" doc:"SELECT replies OK but has no effect, so clients stay in database 0"`
	// NotifyEvents is the same setting that a tenant changes with CONFIG SET notify-keyspace-events.
	NotifyEvents *string `json:"notify_events,omitempty" maxLength:"64" doc:"which keyspace notifications to publish in the namespace, using the letters of Redis' notify-keyspace-events; empty means none" example:"Ex"`
	// Eviction takes effect at once: a namespace that is above its limits begins to delete keys.
	Eviction string `json:"eviction,omitempty" minLength:"1" doc:"noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu, volatile-random or volatile-ttl; any policy but noeviction needs a hard limit on bytes or keys" example:"allkeys-lru"`
	// GroupSelector doesn't move the namespace, even if its present group lacks the labels.
	GroupSelector *map[string]string `json:"group_selector,omitempty" doc:"replaces the labels that a group needs for the namespace to move there; an empty object allows all groups" example:"{\"disk\":\"nvme\"}"`
	// ClusterMode is for applications that are configured for Redis Cluster.
	ClusterMode *bool `json:"cluster_mode,omitempty" doc:"clients see a Redis Cluster, and get MOVED from nodes that don't serve the namespace"`
	// BroadcastEvents is for applications that subscribe to keyspace events on only one node.
	BroadcastEvents *bool `json:"broadcast_events,omitempty" doc:"with shards in cluster mode, every primary sends the keyspace events of all shards, and not only those of its own keys"`
}

// UpdatedNamespace is the response to UpdateNamespace.
type UpdatedNamespace struct {
	Change
	Namespace Namespace `json:"namespace"`
}

// DeletedNamespace is a deleted namespace that the cluster still knows. Either it is in its grace period and can be
// undeleted, or some node has yet to erase its data.
type DeletedNamespace struct {
	ID               uint64     `json:"id" example:"42"`
	Name             string     `json:"name" doc:"the former name, which is free for reuse" example:"acme"`
	State            string     `json:"state" enum:"in-grace,deleted"`
	PurgeAt          *time.Time `json:"purge_at,omitempty" doc:"for a namespace in its grace period, when its data will be deleted"`
	DeletedRevision  uint64     `json:"deleted_revision,omitempty" doc:"for a tombstone, the revision of the deletion"`
	WaitingFor       []string   `json:"waiting_for" doc:"for a tombstone, the ids of nodes that have not reported the purge"`
	ModifiedRevision uint64     `json:"modified_revision" doc:"revision of the last change; enclosed in quotes, it is the ETag"`
}

// DeletedNamespaceList is one page of deleted namespaces, ordered by ID.
type DeletedNamespaceList struct {
	Revision   uint64             `json:"revision"`
	Namespaces []DeletedNamespace `json:"namespaces"`
	Next       string             `json:"next,omitempty" doc:"pass this as the after parameter to get the next page; empty on the last page"`
}

// DeletedNamespaceReply is the response to a request that deletes or purges a namespace.
type DeletedNamespaceReply struct {
	Change
	Namespace *DeletedNamespace `json:"namespace,omitempty" doc:"absent if every node has purged the namespace, or it has since been undeleted"`
}

// Undelete is a request to restore a deleted namespace. Its old tokens stay revoked.
type Undelete struct {
	Name  string       `json:"name,omitempty" minLength:"1" doc:"a new name; the default is the former name" example:"acme"`
	Token *CreateToken `json:"token,omitempty" doc:"a first token, created in the same atomic change"`
}
