package command

// sessionKind says on whose behalf a session executes commands.
type sessionKind uint8

const (
	// sessionInternal executes an operator's request, such as undoing a flush (operator_request_session.go).
	sessionInternal sessionKind = iota
	// sessionAPI executes a request of the admin API for a namespace's data (api_session.go).
	sessionAPI
	// sessionClient belongs to a connection. Only this kind and sessionRouted are in a Registry.
	sessionClient
	// sessionForwarded keeps the watched keys or the blocked command of a replica's client (forward_session_primary.go).
	sessionForwarded
	// sessionForwardedWrite executes a single write of a replica's client (forward_writes_primary.go).
	sessionForwardedWrite
	// sessionRouted executes commands on this node's shards for another session (shard_route_target.go).
	sessionRouted
)

// forwarded reports whether the session executes commands for a client of a replica. The replica then applies the rate
// limits, and waits for a new primary or a move.
func (k sessionKind) forwarded() bool { return k == sessionForwarded || k == sessionForwardedWrite }

// mayBlock reports whether a command such as BLPOP may wait for keys. If not, it replies at once, as inside MULTI.
func (s *Session) mayBlock() bool {
	return s.kind == sessionClient || s.kind == sessionForwarded || s.kind == sessionRouted && !s.routeTarget.servesAPI()
}

// countsTowardsUsage reports whether this node counts the session's commands towards the namespace's usage and rates.
func (k sessionKind) countsTowardsUsage() bool { return k == sessionClient || k == sessionAPI }
