// Package placement decides which group serves a namespace, and how a namespace moves to another group. Its functions
// are pure: they have no clock, network or disk.
//
// Two records take part in each decision. The metadata's atollpb.Placement names the owner and the open move. Each
// group's Copy, which is replicated in the group's own log, says whether the group has all rows, which move brought
// them, and whether they are sealed. Either record may be ahead of the other on any node, so a node serves a namespace
// only if both agree.
package placement

import (
	"errors"

	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// FirstGroup is the ID of the group that every cluster starts with. It owns the default namespace, and every record
// without a group ID refers to it.
const FirstGroup = 1

// Reasons why a group doesn't serve a namespace. In each case the command has had no effect.
var (
	// ErrOtherGroup means that another group owns the namespace.
	ErrOtherGroup = errors.New("the namespace is in another group")
	// ErrInactive means that the shard is not active, so that its slots belong to other shards.
	ErrInactive = errors.New("the shard is not active")
	// ErrSealed means that a move is about to be switched, or to be aborted and have its seal cleared.
	ErrSealed = errors.New("the namespace is being moved to another group")
	// ErrNotArrived means that the group owns the namespace, but this node doesn't have its rows. That is temporary on
	// a replica that lags. On a primary the rows are lost, and an operator has to assign the namespace to a group.
	ErrNotArrived = errors.New("the namespace's data has not arrived on this node")
)

// Owner returns the ID of the group that serves a namespace. p may be nil.
func Owner(p *atollpb.Placement) uint32 { return max(p.GetOwner(), FirstGroup) }

// serves reports whether the record makes a group serve the shard.
func serves(p *atollpb.Placement, group uint32) bool {
	return p.GetState() == Active && Owner(p) == group
}

// Phase is the state of a group's rows of a namespace.
type Phase uint8

// The phases are stored, so their numbers never change.
const (
	Complete Phase = iota // The group has all rows, as of the move Copy.Move.
	Incoming              // The move Copy.Move is still writing the rows.
	Dropped               // The rows have been deleted.
)

// Copy describes one group's rows of a namespace. The zero value stands for a namespace that no move has touched in
// this group.
type Copy struct {
	Phase    Phase
	Move     uint64 // The move that brought the rows here, or 0 if the namespace was created here.
	SealedBy uint64 // The move that has stopped the group from executing commands, or 0.
	// History is the ID of the lineage to which the move IDs belong. After the metadata has been restored from
	// a backup, the namespace's record may be older than the copy.
	History string
	Origin  Origin
}

// Origin says whose keys a copy holds, because metadata that is restored from before a split doesn't know the children.
// It is zero for a shard that no split has made.
type Origin struct {
	Namespace uint64
	Slots     hashslot.Range
}

// IsComplete reports whether the group is known to have all rows. The zero Copy doesn't count, because it also stands
// for a group that has never seen the namespace.
func (c Copy) IsComplete() bool { return c.Phase == Complete && c != Copy{} }

// lastMove returns the last move that wrote or sealed the copy.
func (c Copy) lastMove() uint64 { return max(c.Move, c.SealedBy) }

// CheckWritable returns nil if the group may change the rows without consulting a view, as it does when keys expire.
// Otherwise it returns ErrSealed or ErrNotArrived.
func (c Copy) CheckWritable() error {
	switch {
	case c.SealedBy != 0:
		return ErrSealed
	case c.Phase != Complete:
		return ErrNotArrived
	}
	return nil
}

// Admission is what the view that admitted a command says about the command's namespace.
type Admission struct {
	Group     uint32 // The group of the node that executes the command.
	Revision  uint64
	History   string             // The view's lineage, as LineageID returns it.
	Placement *atollpb.Placement // May be nil.
	Origin    Origin             // Shard.Origin. Only Begin and Adopt need it.
}

// Check returns nil if a node may execute an admitted command on its copy. Otherwise it returns ErrInactive,
// ErrOtherGroup, ErrNotArrived or ErrSealed. The copy must not change until the command has committed.
//
// A seal holds even if the view shows that its move was aborted, until the primary has cleared it in the log. So a
// sealed copy has never been written since its seal, which Newest relies on.
func Check(a Admission, c Copy) error {
	switch {
	case a.Placement.GetState() != Active:
		return ErrInactive
	case Owner(a.Placement) != a.Group:
		return ErrOtherGroup
	case c.Phase != Complete || c.Move != a.Placement.GetPlacedBy():
		return ErrNotArrived
	case c.SealedBy != 0:
		return ErrSealed
	}
	return nil
}
