package command

// sessionKind says on whose behalf a session executes commands.
type sessionKind uint8

const (
	// sessionInternal executes an operator's request, such as undoing a flush (operator_session.go).
	sessionInternal sessionKind = iota
	// sessionAPI executes a request of the admin API for a namespace's data (api_session.go).
	sessionAPI
	// sessionClient belongs to a connection. Only this kind and sessionRouted are in a Registry.
	sessionClient
	// sessionForwarded keeps the watched keys or the blocked command of a replica's client (forward_session_primary.go).
	sessionForwarded
	// sessionForwardedWrite executes a single write of a replica's client (forward_writes_primary.go).
	sessionForwardedWrite
	// sessionWriteStream executes the writes of a replica's client, and is served like a connection (forward_stream_primary.go).
	sessionWriteStream
	// sessionRouted executes commands on this node's shards for another session (shard_route_target.go).
	sessionRouted
)

// sessionProperties are the ways in which the kinds of session differ. Other files ask for a property, and never for a kind.
type sessionProperties uint16

const (
	// servesClient: the session counts as a connection of its namespace, and its client can be redirected or disconnected.
	servesClient sessionProperties = 1 << iota
	// servesReplica: the session runs only on the primary. The client's replica waits for a new primary or a move.
	servesReplica
	// servesRouter: the session takes a Router's settings, replies in a form that it can merge, and refuses other groups' keys.
	servesRouter
	// servesAdminAPI: the grant comes with the request, and tenants must not see the caller's address.
	servesAdminAPI
	// servesOperator: the commands are Atoll's own, and not a tenant's.
	servesOperator
	// secondSession: the client's own session has checked the commands, and sends them again if this node can't execute them.
	secondSession
	// resumesElsewhere: a blocked command continues on the next primary, however this node is configured.
	resumesElsewhere
	// waitsForKeys: a command such as BLPOP may block.
	waitsForKeys
	// usesRouter: requests for other groups' shards, or for several shards, are routed instead of refused.
	usesRouter
	// countsTowardsUsage: this node counts the commands towards the namespace's usage and rates.
	countsTowardsUsage
	// ignoresExecutionLimit: the limit on execution time neither delays the commands nor charges for them.
	ignoresExecutionLimit
	// onlyWrites: any other command is refused.
	onlyWrites
)

// sessionKinds has the properties of each kind.
var sessionKinds = [...]sessionProperties{
	sessionInternal:       servesOperator | ignoresExecutionLimit,
	sessionAPI:            servesAdminAPI | usesRouter | countsTowardsUsage,
	sessionClient:         servesClient | usesRouter | countsTowardsUsage | waitsForKeys,
	sessionForwarded:      servesReplica | secondSession | resumesElsewhere | waitsForKeys,
	sessionForwardedWrite: servesReplica | secondSession | onlyWrites,
	sessionWriteStream:    servesReplica | secondSession | onlyWrites,
	sessionRouted:         servesRouter | secondSession | resumesElsewhere | waitsForKeys,
}

func (k sessionKind) has(property sessionProperties) bool { return sessionKinds[k]&property != 0 }

// mayBlock reports whether a command such as BLPOP may wait for keys. If not, it replies at once, as inside MULTI.
func (s *Session) mayBlock() bool { return s.kind.has(waitsForKeys) && !s.routeTarget.servesAPI() }
