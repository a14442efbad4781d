package family

// Kind names the part that a command plays in a protocol which the executor takes part in, such as a transaction. Variants of a
// command share a kind. Most commands have KindOrdinary.
type Kind uint8

// The kinds of commands.
const (
	KindOrdinary Kind = iota

	KindMulti
	KindExec
	KindDiscard

	KindAuth
	KindHello
	KindSelect
	KindQuit
	KindTracking // CLIENT TRACKING.

	KindPing
	KindWritable
	KindInfo
	KindMemoryStats
	KindWait
	KindWaitAOF

	KindSubscribe
	KindPatternSubscribe
	KindUnsubscribe // From channels or patterns.
	KindShardUnsubscribe
	KindPublish
	KindMultiPublish
	KindShardPublish

	KindEval    // The call contains its script.
	KindEvalSHA // The call names a cached script.
	KindFcall   // The call names a function.
	KindScriptLoad
	KindScriptFlush

	KindFlush // FLUSHDB and FLUSHALL.
	KindUnflush
	KindSwapDB
	KindMove
	KindSort // The call's patterns name further keys.
	KindImportEnd
	KindChanges // CHANGES HEAD and CHANGES READ.

	KindListChannels
	KindListShardChannels
)

// Traits are a command's exceptions from the executor's general rules. Unlike Flags, they never depend on the arguments, and
// subcommands inherit them.
type Traits uint32

const (
	// TraitAddressesNode marks a command without keys for which a cluster client chooses the nodes on purpose. As in Redis Cluster, a
	// replica doesn't redirect it. Clients send the other commands without keys, such as FT.SEARCH, to any node.
	TraitAddressesNode Traits = 1 << iota
	// TraitAnyGroup marks a command that, in cluster mode, a group without shards answers too. Clients send such commands to a seed
	// node, to all nodes that they know, or to end a connection's state.
	TraitAnyGroup
	// TraitNoPin marks a command that a client can't use after NAMESPACE PIN, although its flags would allow that.
	TraitNoPin
	// TraitSentinelPort marks a command that exists on the Sentinel port.
	TraitSentinelPort
	// TraitSentinelQuery marks a command that needs no token on the Sentinel port, unless sentinel-token is on. There it is
	// also exempt from a token's rules.
	TraitSentinelQuery
	// TraitSentinelHandshake is like TraitSentinelQuery, but the command needs no token on the other ports either, because Sentinel
	// clients send it before their first query.
	TraitSentinelHandshake
	// TraitAPI marks a command that the admin API allows although it doesn't use the store.
	TraitAPI
	// TraitNoAPI marks a command that the admin API denies. It overrides TraitAPI.
	TraitNoAPI
	// TraitUnpausable marks a command that CLIENT PAUSE doesn't delay, because a client needs it to log in and end the pause.
	TraitUnpausable
	// TraitUrgent marks a command with which a tenant that has passed its limit on execution time finds or closes the cause.
	TraitUrgent
	// TraitNoRateLimit marks a command that the rate limits never refuse.
	TraitNoRateLimit
	// TraitImport marks the commands of an importer, which may write while an import keeps the namespace read-only.
	TraitImport
	// TraitItemErrors marks a write whose reply may have an error for each of its items.
	TraitItemErrors
	// TraitInspects marks a command whose use of a key doesn't count as an access for eviction.
	TraitInspects
	// TraitTouches marks a command that counts as an access even after CLIENT NO-TOUCH.
	TraitTouches
	// TraitKeepsCaching marks a command that doesn't use up a preceding CLIENT CACHING.
	TraitKeepsCaching
	// TraitSwitchesTracking marks a command that changes which of the following reads are tracked for client-side caching.
	TraitSwitchesTracking
	// TraitRelativeStart marks a blocking read whose arguments $ and + stand for the end of a value at the time of the first attempt.
	TraitRelativeStart
	// TraitSetsExpiry marks a command that Redis flags as adding data, but that leads to less data. A full disk admits it.
	TraitSetsExpiry
	// TraitVolatile marks a command whose reply shows the clock in less than seconds, or a random pick. A second attempt may get
	// another reply: even the same random numbers pick other elements once another client has changed the collection.
	TraitVolatile
	// TraitScriptCache marks a command that must wait for cached scripts that are on their way from another node.
	TraitScriptCache
	// TraitReplyMode marks CLIENT REPLY.
	TraitReplyMode
)
