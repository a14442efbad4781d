// Package feature has the table of everything that waits for a format version of the cluster.
//
// During an upgrade, nodes of two releases run side by side. Whatever the earlier one can't read must not be proposed, logged,
// stored or sent until the cluster's format version is raised (see rpc.FormatNewest). Code asks for its feature by name:
//
//	if feature.Zones.EnabledAt(view.FormatVersion()) {
//
// A feature never changes its version, because the state machine must apply old logs with the same outcome. The encodings of Raft
// commands have versions of their own, which the table of commands in raftfsm maps to format versions.
package feature

// Feature is a behavior that needs a format version. Its value is that version, so several features have the same value.
type Feature uint64

// EnabledAt reports whether a cluster with the given format version has the feature. The version 0 stands for 1.
func (f Feature) EnabledAt(format uint64) bool { return format >= uint64(f) }

// Format returns the first format version that has the feature.
func (f Feature) Format() uint64 { return uint64(f) }

// Format version 2.
const (
	Failover                Feature = 2 // Groups have a GroupRecord, the state of automatic failover, nodes register with a boot id, and writes can wait for replicas.
	Functions               Feature = 2 // Nodes run Redis functions.
	Imports                 Feature = 2 // Nodes read the rows that record imports.
	NamespaceRestore        Feature = 2 // Nodes can replace a namespace's data atomically.
	FlushUndo               Feature = 2 // A flush retains its data for a while, instead of deleting it at once.
	FlushAudit              Feature = 2 // The audit log records flushes.
	IgnoreSelect            Feature = 2 // A namespace may ignore SELECT.
	SuspendDefaultNamespace Feature = 2 // The default namespace can be suspended.
	RevokedTokens           Feature = 2 // The metadata stores the hashes of removed tokens, and a namespace can't take the secret of another's expired token.
)

// Format version 3.
const (
	Groups               Feature = 3 // A cluster may have more than one group. Earlier releases ignore a namespace's owner.
	Handoff              Feature = 3 // A node passes a client's session to the group that owns its namespace.
	Eviction             Feature = 3 // A namespace may be a cache.
	ClusterMode          Feature = 3 // A namespace may appear as a Redis Cluster.
	JSONAndBloom         Feature = 3 // Nodes read JSON documents and Bloom filters.
	FlushesByTime        Feature = 3 // The id of a flush is based on the time, rather than on a counter.
	TenantDataAccess     Feature = 3 // The admin API shows keys, runs commands, and records these accesses in the audit log.
	LostValues           Feature = 3 // The values of lost writes can be shown and copied.
	BackupProbe          Feature = 3 // A backup destination is probed and marked when it is set, rather than by the first backup.
	ArchivedViews        Feature = 3 // Backups include the changes of a data node's view.
	RestoredPrimaryCheck Feature = 3 // The primary of a restored cluster must register with the restored disk.
	ClusterSecret        Feature = 3 // The cluster secret admits nodes.
)

// Format version 4.
const (
	Shards              Feature = 4 // A namespace may be split.
	ClusterPubSub       Feature = 4 // Data nodes relay the messages of a namespace in cluster mode to other groups.
	MoveResume          Feature = 4 // The source of a move continues its copy on a new stream.
	Search              Feature = 4 // Search indexes may be created.
	TimeSeries          Feature = 4 // Nodes read time series, t-digests and sets of sorted integers.
	ListGaps            Feature = 4 // A list may have gaps between its elements.
	BloomReservation    Feature = 4 // A Bloom filter may count pieces that aren't stored.
	ExecutionLimit      Feature = 4 // A namespace's execution time can be limited.
	NamespaceOrders     Feature = 4 // Every metadata leader either knows an order of the list of namespaces, or says that it doesn't.
	TenantDataOptions   Feature = 4 // Keys can be selected by pattern or type, and listed as folders. Earlier data nodes ignore these options.
	TLSAddress          Feature = 4 // A data node may register a second address, for clients with TLS.
	RemovalRecord       Feature = 4 // A data node's identity may record its removal.
	SignIn              Feature = 4 // People may sign in and create tokens. Only from PersonRecords on are those tokens recorded as theirs.
	OwnerRole           Feature = 4 // A token may have the role owner.
	ProposalTokenCheck  Feature = 4 // A log entry carries Proposal.TokenID. Before, only the proposer checks the token, against its own state.
	RequestAudit        Feature = 4 // The audit log records requests that change no metadata, and the source of a restore.
	RestoredGroups      Feature = 4 // A cluster that was restored from backups chooses the groups of its data nodes, and the owners of moved namespaces.
	RestoreAcrossGroups Feature = 4 // A primary can restore a namespace from another group's past.
	LostPlacedBy        Feature = 4 // A list of lost writes may have Summary.PlacedBy.
	LostUnacknowledged  Feature = 4 // A list of lost writes may have the state Unacknowledged.
	LostCursor          Feature = 4 // A cursor into lost writes carries the ids of its namespaces.
)

// Format version 5.
const (
	Regions             Feature = 5 // A cluster may have several regions.
	Zones               Feature = 5 // Data nodes and metadata nodes register their zones.
	Lineage             Feature = 5 // The metadata lists its segments.
	OlderDisks          Feature = 5 // A group records elections among restarted members, and stops when one of them has lost committed entries.
	RetentionClock      Feature = 5 // A node stores the clock by which it discards retained data.
	RemovedKeys         Feature = 5 // The metadata retains the newest keys of removed nodes, whatever the clock shows.
	PersonRecords       Feature = 5 // The metadata records sessions, the origins of tokens, and how sign-in rules check addresses.
	AbsentCommandRules  Feature = 5 // A token's rules may name commands that Atoll lacks. Earlier nodes can't parse them, and would deny the token everything.
	PastNames           Feature = 5 // The metadata stores the past names of namespaces, and a restore reads its source by id.
	PastUsage           Feature = 5 // Metadata nodes store and exchange past usage.
	OrderByBytes        Feature = 5 // The list of namespaces can be ordered by size.
	HotKeys             Feature = 5 // Data nodes find hot keys.
	MetadataKey         Feature = 5 // A backup schedule may have a recipient, for whom it encrypts the metadata.
	MovePlannedAt       Feature = 5 // A request for moves names the revision at which they were planned.
	ShardCheck          Feature = 5 // Data nodes report the requests that shards would refuse.
	LocalEvents         Feature = 5 // The keyspace events of a sharded namespace in cluster mode stay in the group of their key, unless it has broadcast-events.
	SubscriberQuery     Feature = 5 // Data nodes answer a SubscriberQuery.
	PendingIndexUpdates Feature = 5 // A write may leave the update of a search index to the background job.
	SearchSettings      Feature = 5 // A tenant may change the settings of search.
	SearchIndexV2       Feature = 5 // New indexes aren't schema.Index.Legacy.
	SeriesRuleSummary   Feature = 5 // A time series' compaction rule stores a summary.
)

// Format version 6. It is not released yet, so new features go here.
const (
	DirectLog          Feature = 6 // A replica receives the log on a connection of its own.
	WriteStreams       Feature = 6 // Primaries accept write streams.
	ScriptCopies       Feature = 6 // Data nodes copy cached scripts to each other.
	CaseFolding        Feature = 6 // New search indexes aren't schema.Index.LowerCaseOnly.
	RestoreFromReplica Feature = 6 // Replicas answer ReadPast.
	FindLost           Feature = 6 // Data nodes answer FindLost.
	ForkRecord         Feature = 6 // A data node stores the file fork.json.
	UncommittedSync    Feature = 6 // A replica stores the end of an uncommitted full sync. Before, a restart forgets it.
	PersonFingerprint  Feature = 6 // Sessions and temporary tokens record Person.Fingerprint.
	PromotionMarks     Feature = 6 // Past usage marks the promotions of regions.
)
