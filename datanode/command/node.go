package command

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// Node is what the executor needs of the data node it runs in.
type Node interface {
	// Acquire returns what this node serves now of the group that a namespace is in, or ErrLoading (wrapped with the
	// reason) before it has a view and data. Namespace 0 is none, and gets the group that this node is in: that is for
	// sessions that have not authenticated yet, and for what concerns the whole node. Every lease is released once.
	Acquire(namespace uint64) (StoreHandle, error)
	// WaitApplied returns when this node shows the effects of the entry of that index. No lease is held.
	WaitApplied(ctx context.Context, index uint64) error
	// Changed returns what is closed when this node has another view. Take it first, then a lease.
	Changed() <-chan struct{}
	// Forward has the group's primary execute calls, in order, for a session of this replica, and
	// calls reply once for each. An error means that the calls without a reply may have been executed,
	// unless it is ErrNotForwarded.
	Forward(ctx context.Context, session ForwardOrigin, calls [][][]byte, reply func(ForwardReply)) error
	// Visit begins a session at the group's primary that belongs to one of this replica's. It asks nobody before the first call.
	Visit(session ForwardOrigin) PrimarySession
	// Namespaces changes the namespaces through the metadata leader, and returns when this node has
	// applied the change, and every live node has or was named as late. After an error the change may
	// have been made, unless it is ErrNotForwarded or ErrRevoked.
	Namespaces(ctx context.Context, call NamespaceCall) (NamespaceResult, error)
	// Publish passes a message on to the other nodes of the group, as well as it can. It keeps nothing of it, and waits
	// for nobody. A lease may be held.
	Publish(m *Message)
	// Acks tells which of the replicas that follow have the entry of an index.
	Acks(index uint64) Acks
	// Settled returns once an entry is as durable as d says. It needs no lease.
	Settled(index uint64, d store.Durability) error
	// Save makes a save of this node's group. It returns once that has begun, or, if wait is set, once it has ended.
	// Errors are ErrSaving, and why nothing is saved. No lease is held.
	Save(ctx context.Context, wait bool) error
	// Switchover has another node of the group lead, and returns once this one knows, or says why nothing has changed. After an error it may
	// have, unless that is ErrNotForwarded. No lease is held.
	HandOver(ctx context.Context, call Switchover) (refused string, err error)
	// Saves tells of the node's saves. It may be called while a lease is held.
	Saves() Saves
	// Facts returns what INFO says about the node. It is called while a lease is held, so it acquires
	// none and enters no store.
	Facts() Facts
}

// StoreHandle is one generation, entered (store.Enter), with a view that is not older than its data. Both stay
// readable until Release, which may wait for nothing: nobody waits while holding one.
type StoreHandle interface {
	View() *tenant.View
	Store() *store.Store
	// Group returns the record in View of the group whose data this is.
	Group() *atollpb.Group
	// Primary reports whether this node is the group's primary in View.
	Primary() bool
	// Newest returns the node's newest view, which may have come after View.
	Newest() *tenant.View
	Release()
}

// ForwardOrigin is what the primary must know of the session that a call comes from.
type ForwardOrigin struct {
	NamespaceID uint64
	TokenID     string // empty for an unauthenticated session of the default namespace
	DB          int
	Proto       int // 2 or 3
	MinRevision uint64
	// Probe asks whether the primary would take a write. Its one call has no words, and nothing is executed.
	Probe bool
	// Client is the rest of the session's state. A replica of an earlier release sends none.
	Client *atollpb.ForwardClient
	// SilenceMax ends a call whose primary has shown no sign of life for so long; 0 is no bound. It is not sent.
	SilenceMax time.Duration
}

// PrimarySession is a replica's session at the primary. It is for one goroutine, but for Unblock.
type PrimarySession interface {
	// Call has the primary execute calls in order, and returns the reply to the last one. An error means that they may have been
	// executed, unless it is ErrNotForwarded, or ErrSessionsUnsupported, with which every primary of its release answers.
	Call(ctx context.Context, calls [][][]byte, o PrimaryCallOptions) (ForwardReply, error)
	// Unblock ends the waiting of the command under way, with CLIENT UNBLOCK's error or as if its time had run out.
	Unblock(withError bool)
	// Close ends the session, and what it watches or waits for.
	Close()
}

// PrimaryCallOptions is what else the primary needs for a call.
type PrimaryCallOptions struct {
	MinRevision uint64
	Waited      time.Duration // that the command has already waited for other clients
	LastWrite   uint64        // the index of the session's last write
	SilenceMax  time.Duration // as in ForwardOrigin
	Client      *atollpb.ForwardClient
}

// ForwardReply is the primary's answer to one forwarded command.
type ForwardReply struct {
	RESP    []byte // in the session's protocol
	Index   uint64 // of the entry that the command was written in; 0 when it wrote nothing
	Epoch   uint64 // of the primary
	Refused string // why nothing was executed; empty when it was
	// Args are what to ask the next primary instead of a refused command that has waited; nil: the same.
	Args [][]byte
	// Outcome is nil if the command was refused, or the primary runs an earlier release.
	Outcome *atollpb.ForwardOutcome
}

// NamespaceOp is a change of the namespaces that RESP's NAMESPACE makes, or a tenant's CONFIG SET.
type NamespaceOp uint8

const (
	// NamespaceAdd creates a namespace with one read-write token.
	NamespaceAdd NamespaceOp = iota + 1
	// NamespaceSet replaces all tokens of a namespace by one.
	NamespaceSet
	// NamespaceDel deletes a namespace with its data.
	NamespaceDel
	// NamespaceNotify sets which events of keys are told in the namespace of ID.
	NamespaceNotify
)

// NamespaceCall is one such change.
type NamespaceCall struct {
	Op        NamespaceOp
	Name      string
	TokenHash []byte // of the new token's secret, by tenant.View.HashSecret
	TokenID   string // that the session has authenticated with, for the audit
	Client    string // network address
	// ID and Events are NamespaceNotify's, which needs no name.
	ID     uint64
	Events keyevent.Classes
}

// NamespaceStatus is what became of a NamespaceCall.
type NamespaceStatus uint8

const (
	// NamespaceOK says that the change was made.
	NamespaceOK NamespaceStatus = iota
	// NamespaceExists refuses a name that is taken.
	NamespaceExists
	// NamespaceTokenExists refuses a secret that is taken.
	NamespaceTokenExists
	// NamespaceNotFound says that no namespace has the name.
	NamespaceNotFound
	// NamespaceForbidden refuses to touch the default namespace.
	NamespaceForbidden
	// NamespaceInvalid refuses a field; the message names it and its bound.
	NamespaceInvalid
)

// NamespaceResult answers a NamespaceCall.
type NamespaceResult struct {
	Status  NamespaceStatus
	Message string
	Lagging []string // registered nodes that had not applied the change in time
}

// Acks is how many replicas have an entry.
type Acks struct {
	Primary     bool // else the rest says nothing
	Written     int
	Synced      int  // fsynced
	LocalSynced bool // on this node
	// Changed is closed when any of it may have changed.
	Changed <-chan struct{}
}

// Saves is what LASTSAVE and INFO say about a node's saves.
type Saves struct {
	Busy   bool
	Began  time.Time     // of the one that is being made
	Last   time.Time     // when the newest one was made; zero: there is none
	Index  uint64        // of the last entry in it
	Failed bool          // the last attempt since the start
	Took   time.Duration // it took; negative: there was none
}

// Switchover is a planned change of the primary.
type Switchover struct {
	To      string        // the id of the node that is to lead; empty: whichever has everything
	Timeout time.Duration // after which it is given up
	Abort   bool          // gives up the one that is under way instead
	TokenID string        // that the session has authenticated with, for the audit
	Client  string        // network address
}

// Position is a place in the group's log.
type Position struct {
	History string
	Epoch   uint64
	Index   uint64
}

// Facts are a node's own, for INFO.
type Facts struct {
	NodeID      string
	Incarnation string
	RESPAddr    string
	ClusterAddr string
	State       string // serving, syncing, read-only ...
	Note        string // why, when there is something to say
	Damaged     bool   // damage was found since the start
	// ViewAge is how long ago the node last heard from the metadata service, or started.
	ViewAge      time.Duration
	Written      Position
	SyncedIndex  uint64
	CommitIndex  uint64
	AppliedIndex uint64
	// SourceUp says on a replica whether its stream from the primary is live.
	SourceUp bool
	// Syncing says whether a full sync is under way.
	Syncing bool
	// LagSeconds is how long ago a replica last heard from its primary.
	LagSeconds int64
	// Followers are the replicas that follow this node.
	Followers []FollowerFacts
	// Roster lists the primary, and then the replicas that are connected to it. On a replica it is the last one that a primary has sent, and empty
	// if that primary runs an earlier release.
	Roster []*atollpb.RosterEntry
}

// FollowerFacts describe one replica that follows this node.
type FollowerFacts struct {
	NodeID       string
	RESPAddr     string
	AppliedIndex uint64
	LagSeconds   int64
	Copying      bool // it has no data yet, and takes a copy of all
}
