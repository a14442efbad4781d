package adminapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// The states of a move.
const (
	MoveQueued    = "queued"
	MoveRunning   = "running"
	MoveDone      = "done"
	MoveFailed    = "failed"
	MoveCancelled = "cancelled"
)

// Move is the latest request to move a namespace, or one of its shards, to another group.
type Move struct {
	Namespace      string        `json:"namespace" example:"acme"`
	NamespaceID    uint64        `json:"namespace_id"`
	Shard          uint64        `json:"shard,omitempty" doc:"id of the shard that moves; absent if the namespace has only one"`
	Revision       uint64        `json:"revision" doc:"revision of the request, which identifies it"`
	From           uint32        `json:"from" doc:"the source group"`
	To             uint32        `json:"to" doc:"the target group; 0 for a split"`
	Split          *Split        `json:"split,omitempty" doc:"set if this is a split, which is a part of a reshard"`
	State          string        `json:"state" enum:"queued,running,done,failed,cancelled" doc:"queued: waiting for its first or next attempt; in every state but done, the source still owns the namespace"`
	Attempts       uint32        `json:"attempts" doc:"number of attempts that have begun"`
	Error          string        `json:"error,omitempty" doc:"why the last attempt was aborted, or why the move has ended"`
	Delay          string        `json:"delay,omitempty" doc:"why the move stays queued, or doesn't advance; set only when moves are listed or shown"`
	Reason         string        `json:"reason,omitempty" doc:"why the move was planned"`
	BytesPerSecond uint64        `json:"bytes_per_second,omitempty" doc:"the bound on the copy's rate; absent for the source node's default"`
	Force          bool          `json:"force,omitempty"`
	PauseMs        int64         `json:"pause_ms,omitempty" doc:"if done, the time from the seal until the target asked for the switch"`
	RequestedAt    time.Time     `json:"requested_at"`
	ChangedAt      time.Time     `json:"changed_at" doc:"time of the last change of state"`
	Progress       *MoveProgress `json:"progress,omitempty" doc:"of a running move, once a primary has reported it; not set within a namespace"`
}

// ShardID returns the id of the shard that moves. A namespace's only shard has the namespace's id.
func (m Move) ShardID() uint64 { return cmp.Or(m.Shard, m.NamespaceID) }

// Ended reports whether the move is neither queued nor running.
func (m Move) Ended() bool { return m.State != MoveQueued && m.State != MoveRunning }

// Targets returns the target group of a move, or the groups of a split's children, separated by commas.
func (m Move) Targets() string {
	if m.Split == nil {
		return fmt.Sprint(m.To)
	}
	var groups []string
	for _, c := range m.Split.Children {
		groups = append(groups, fmt.Sprint(c.Group))
	}
	return strings.Join(slices.Compact(groups), ",")
}

// MoveProgress is the progress of a move's present attempt.
type MoveProgress struct {
	Phase         string `json:"phase" enum:"copying,catching-up,sealed,arrived" doc:"from sealed on, the namespace's commands wait"`
	BytesCopied   uint64 `json:"bytes_copied"`
	BytesExpected uint64 `json:"bytes_expected" doc:"an estimate; 0 if unknown"`
	LagBytes      uint64 `json:"lag_bytes" doc:"size of the source's log that the target doesn't have yet"`
}

// MoveNamespace asks for a move.
type MoveNamespace struct {
	To             uint32 `json:"to" minimum:"1" maximum:"2147483647" doc:"the target group" example:"2"`
	BytesPerSecond uint64 `json:"bytes_per_second,omitempty" maximum:"9223372036854775807" doc:"the bound on the copy's rate, at least 65536; the default is the source node's"`
	Force          bool   `json:"force,omitempty" doc:"accept a target with fewer in-sync members than the source's min_insync"`
}

// UpdateMove changes a queued or running move.
type UpdateMove struct {
	BytesPerSecond uint64 `json:"bytes_per_second" maximum:"9223372036854775807" doc:"the bound on the copy's rate, at least 65536, or 0 for the source node's default" example:"52428800"`
}

// MoveReply is the response to MoveNamespace, to UpdateMove and to a cancellation.
type MoveReply struct {
	Change
	Move  Move   `json:"move"`
	Bytes uint64 `json:"bytes,omitempty" doc:"size of the namespace's keys and values when the move was requested"`
}

// MoveList is one page of moves, ordered by the id of the shard, or else of the namespace.
type MoveList struct {
	Revision uint64 `json:"revision"`
	Moves    []Move `json:"moves"`
	Next     string `json:"next,omitempty" doc:"pass this as the after parameter to get the next page; empty on the last page"`
}

// AssignNamespace names the group whose copy of a namespace counts.
type AssignNamespace struct {
	To         uint32 `json:"to,omitempty" minimum:"1" maximum:"2147483647" doc:"the group that is to own the namespace; required unless children is set" example:"1"`
	Children   bool   `json:"children,omitempty" doc:"replace the shard with its children, if it was split after the restored metadata was saved"`
	BeginEmpty bool   `json:"begin_empty,omitempty" doc:"if the group has no complete copy, start the namespace without keys"`
	Force      bool   `json:"force,omitempty" doc:"go ahead although another group has, or may have, a newer copy"`
}

// AssignedNamespace is the response to AssignNamespace.
type AssignedNamespace struct {
	Change
	Group     uint32       `json:"group" doc:"the namespace's owner"`
	Empty     bool         `json:"empty,omitempty" doc:"the group is not known to have a complete copy"`
	Children  []ChildShard `json:"children,omitempty" doc:"the shards that have replaced it"`
	Discarded []uint32     `json:"discarded,omitempty" doc:"the groups whose copies will be dropped"`
	DropAt    *time.Time   `json:"drop_at,omitempty" doc:"when those are dropped, unless a disk needs the room earlier"`
}

// MoveNamespace queues a move, which then runs in the background.
func (c *Client) MoveNamespace(ctx context.Context, name string, in MoveNamespace, opts ...Option) (MoveReply, error) {
	return call[MoveReply](ctx, c, http.MethodPost, namespace(name).withSuffix("/move"), in, opts...)
}

// UpdateMove changes the rate of a namespace's queued or running move, which keeps what it has copied.
func (c *Client) UpdateMove(ctx context.Context, name string, in UpdateMove, opts ...Option) (MoveReply, error) {
	return call[MoveReply](ctx, c, http.MethodPatch, namespace(name).withSuffix("/move"), in, opts...)
}

// CancelMove withdraws a namespace's queued, running or failed move. It fails if the move is done.
func (c *Client) CancelMove(ctx context.Context, name string, opts ...Option) (MoveReply, error) {
	return call[MoveReply](ctx, c, http.MethodDelete, namespace(name).withSuffix("/move"), nil, opts...)
}

// MoveStatus returns a namespace's latest move.
func (c *Client) MoveStatus(ctx context.Context, name string) (Move, error) {
	return c.ShardMoveStatus(ctx, name, 0)
}

// ShardMoveStatus returns a shard's latest move. See WithShard.
func (c *Client) ShardMoveStatus(ctx context.Context, name string, shard uint64) (Move, error) {
	return call[Move](ctx, c, http.MethodGet, namespace(name).withSuffix("/move"), nil, WithShard(shard))
}

// RefreshMove returns the latest move of the shard that m belongs to, even if its namespace has been renamed since. ok is
// false if the namespace has been deleted, or the shard has been split.
func (c *Client) RefreshMove(ctx context.Context, m Move) (latest Move, ok bool, err error) {
	latest, err = c.ShardMoveStatus(ctx, m.Namespace, m.Shard)
	if p, refused := errors.AsType[*Problem](err); err == nil && latest.ShardID() != m.ShardID() || refused && p.Code() == CodeNotFound {
		var page MoveList
		page, err = call[MoveList](ctx, c, http.MethodGet, at(fmt.Sprintf("/v1/moves?all=true&limit=1&after=%d", m.ShardID()-1)), nil)
		if latest = (Move{}); len(page.Moves) > 0 {
			latest = page.Moves[0]
		}
	}
	return latest, err == nil && latest.ShardID() == m.ShardID(), err
}

// AllMoves includes the moves that are done or cancelled in a list.
func AllMoves() Option { return withQuery("all", "true") }

// Moves returns the moves that are queued, running or have failed.
func (c *Client) Moves(ctx context.Context, opts ...Option) ([]Move, error) {
	return pages(at("/v1/moves"), func(to target) ([]Move, string, error) {
		page, err := call[MoveList](ctx, c, http.MethodGet, to, nil, opts...)
		return page.Moves, page.Next, err
	})
}

// MovePage is like Moves, but returns only the first page, of at most limit moves.
func (c *Client) MovePage(ctx context.Context, limit int) (MoveList, error) {
	return call[MoveList](ctx, c, http.MethodGet, at("/v1/moves?limit="+numeral(uint64(limit))), nil)
}

// AssignNamespace makes a group the owner of a namespace that no group serves, and discards the other groups' copies.
func (c *Client) AssignNamespace(ctx context.Context, name string, in AssignNamespace, opts ...Option) (AssignedNamespace, error) {
	return call[AssignedNamespace](ctx, c, http.MethodPost, namespace(name).withSuffix("/assign"), in, opts...)
}
