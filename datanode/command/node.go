package command

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/handler/namespacecmd"
	"github.com/atolldb/atoll/datanode/command/internal/observe/info"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Node is the executor's interface to the data node that it runs in.
type Node interface {
	// Acquire returns a handle on the current store and view of this node, whichever group owns the namespace. The
	// caller must release the handle exactly once. Until the node has a view and data, Acquire returns ErrLoading,
	// wrapped with the reason. The namespace is 0 for unauthenticated sessions and node-wide operations.
	Acquire(namespace uint64) (StoreHandle, error)
	// WaitApplied waits until this node has applied the log entry at index. The caller must hold no StoreHandle.
	WaitApplied(ctx context.Context, index uint64) error
	// Changed returns a channel that is closed when the node gets a new view. Call it before Acquire, so that no change
	// is missed.
	Changed() <-chan struct{}
	// Forward sends calls from a session of this replica to the group's primary, which executes them in order. It calls
	// reply once for each. After an error other than ErrNotForwarded, the calls without a reply may have been executed.
	Forward(ctx context.Context, session ForwardOrigin, calls [][][]byte, reply func(ForwardReply)) error
	// Visit returns a session on the group's primary for a client of this replica. Nothing is sent before the session's
	// first call.
	Visit(session ForwardOrigin) PrimarySession
	// Namespaces changes a namespace through the metadata leader. It returns when this node has applied the change, and
	// every other live node has either applied it or is listed as lagging. After an error other than ErrNotForwarded or
	// ErrRevoked, the change may have been made.
	Namespaces(ctx context.Context, call NamespaceCall) (NamespaceResult, error)
	// Publish sends a message to the other nodes of the group, on a best-effort basis. It doesn't block or retain m, so
	// the caller may hold a StoreHandle.
	Publish(m *Message)
	// Acks returns how many of the connected replicas have the log entry at index.
	Acks(index uint64) Acks
	// Settled waits until the log entry at index has reached durability level d. The caller needs no StoreHandle.
	Settled(index uint64, d store.Durability) error
	// Save saves the data of this node's group. It returns when the save has begun or, if wait is set, when it has
	// ended. It returns ErrSaving if a save is already in progress. The caller must hold no StoreHandle.
	Save(ctx context.Context, wait bool) error
	// HandOver performs a switchover, which makes another node of the group the primary. It returns when this node
	// knows of the new primary, or with the reason why the switchover was refused. After an error other than
	// ErrNotForwarded, the primary may have changed. The caller must hold no StoreHandle.
	HandOver(ctx context.Context, call Switchover) (refused string, err error)
	// Saves returns the status of the node's saves. The caller may hold a StoreHandle.
	Saves() Saves
	// Facts returns the node's status for INFO. Callers hold a StoreHandle, so Facts must not acquire a second handle
	// or call store.Enter, which could deadlock.
	Facts() Facts
}

// StoreHandle keeps one store open, together with a view of the metadata that is at least as new as the store's data.
// Both stay readable until Release, which must not block. A change of the node's role waits for all handles. So
// a caller must release its handle before it waits for a client or a new primary.
type StoreHandle interface {
	View() *tenant.View
	Store() *store.Store
	// Group returns the view's record of the group that the store belongs to.
	Group() *atollpb.Group
	// Primary reports whether this node is the group's primary in View.
	Primary() bool
	// Newest returns the node's latest view, which may be newer than View.
	Newest() *tenant.View
	Release()
}

// ForwardOrigin describes to the primary the session that a forwarded call comes from.
type ForwardOrigin struct {
	NamespaceID uint64
	TokenID     string // Empty for an unauthenticated session of the default namespace.
	DB          int
	Proto       int // The RESP version, 2 or 3.
	MinRevision uint64
	// Probe asks whether the primary would accept a write. The request has a single empty call, and nothing is
	// executed.
	Probe bool
	// Client is the rest of the session's state. A replica of an earlier release sends none.
	Client *atollpb.ForwardClient
	// SilenceMax fails the call if the primary is silent for this long; 0 means no limit. It is not sent to the
	// primary.
	SilenceMax time.Duration
}

// PrimarySession is a session that a replica opens on the primary for one client. Only Unblock may be called
// concurrently with other methods.
type PrimarySession interface {
	// Call executes calls on the primary in order, and returns the reply to the last call. After an error the calls may
	// have been executed, unless the error is ErrNotForwarded or ErrSessionsUnsupported. A primary of an older release
	// always causes ErrSessionsUnsupported.
	Call(ctx context.Context, calls [][][]byte, o PrimaryCallOptions) (ForwardReply, error)
	// Unblock ends the current blocking command, either with CLIENT UNBLOCK's error or as if it had timed out.
	Unblock(withError bool)
	// Close ends the session, including its watches and any blocked command.
	Close()
}

// PrimaryCallOptions are the parameters of PrimarySession.Call.
type PrimaryCallOptions struct {
	MinRevision uint64
	Waited      time.Duration // How long the command has already been blocked in earlier attempts.
	LastWrite   uint64        // The log index of the session's last write.
	SilenceMax  time.Duration // The call fails if the primary is silent for this long; 0 means no limit.
	Client      *atollpb.ForwardClient
}

// ForwardReply is the primary's answer to one forwarded command.
type ForwardReply struct {
	RESP    []byte // The reply, encoded in the session's RESP version.
	Index   uint64 // The log entry that the command wrote or that its reply depends on; 0 for none.
	Epoch   uint64 // The primary's epoch.
	Refused string // Why the command was not executed; empty if it was.
	// Args, if not nil, replace the arguments of a refused blocking command when it is retried on the next primary.
	Args [][]byte
	// Outcome is nil if the command was refused, or the primary runs an earlier release.
	Outcome *atollpb.ForwardOutcome
}

// The request and the result of Node.Namespaces.
type (
	NamespaceOp     = namespacecmd.Op
	NamespaceCall   = namespacecmd.Call
	NamespaceStatus = namespacecmd.Status
	NamespaceResult = namespacecmd.Result
)

// The values of NamespaceOp and NamespaceStatus.
const (
	NamespaceAdd         = namespacecmd.Add
	NamespaceSet         = namespacecmd.Set
	NamespaceDel         = namespacecmd.Del
	NamespaceNotify      = namespacecmd.Notify
	NamespaceOK          = namespacecmd.OK
	NamespaceExists      = namespacecmd.Exists
	NamespaceTokenExists = namespacecmd.TokenExists
	NamespaceNotFound    = namespacecmd.NotFound
	NamespaceForbidden   = namespacecmd.Forbidden
	NamespaceInvalid     = namespacecmd.Invalid
)

// Acks counts the replicas that have acknowledged a log entry.
type Acks struct {
	Primary     bool // This node is the primary. If false, the other fields are meaningless.
	Written     int
	Synced      int  // The number of replicas that have fsynced the entry.
	LocalSynced bool // This node has fsynced the entry.
	// Changed is closed when any of the other fields may have changed.
	Changed <-chan struct{}
}

// Saves is the status of a node's saves, for LASTSAVE and INFO.
type Saves = info.Saves

// Switchover is a planned change of the primary.
type Switchover struct {
	To      string        // The ID of the new primary. If empty, any up-to-date replica is chosen.
	Timeout time.Duration // How long to try before giving up.
	Abort   bool          // Cancel the switchover in progress instead of starting one.
	TokenID string        // The caller's token, for the audit log.
	Client  string        // The caller's network address.
}

// The result of Node.Facts, and its parts.
type (
	Facts         = topology.Facts
	FollowerFacts = topology.FollowerFacts
	Position      = topology.Position
)
