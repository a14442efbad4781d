package command

import (
	"bytes"
	"cmp"
	"context"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// errRequestEnded is the reply to a command that was still waiting when its request timed out or was cancelled.
const errRequestEnded = Error("TRYAGAIN the namespace is paused, busy or being moved, nothing was written")

// internalSession is a session without a connection, through which the primary executes an operator's request in a
// namespace. Its commands behave like a client's: limits and durability apply, blocked clients are served, and tracked
// keys are invalidated.
type internalSession struct {
	ex  *Executor
	ctx context.Context
	s   *Session
}

// newInternalSession returns a session with database db selected. The caller must end it with Session.deauthenticate.
func (e *Executor) newInternalSession(ctx context.Context, db int) internalSession {
	i := internalSession{e, ctx, &Session{kind: sessionInternal, Out: family.NewReply(0), DB: db}}
	i.s.Out.SetProto(2)
	return i
}

// internalAttemptsMax limits the attempts at an operator's request.
const internalAttemptsMax = 10

// withInternalSession calls write with an internal session in a database of a shard. It tries again with a new session if
// write asks for that, or has failed because the session was closed. Every new view closes the session, because it has
// no token to renew.
func (e *Executor) withInternalSession(ctx context.Context, shard uint64, db int, write func(*internalSession) (again bool, err error)) error {
	for try := 1; ; try++ {
		i := e.newInternalSession(ctx, db)
		if refused := i.enterShard(placement.ShardID(shard)); refused != "" {
			return &job.Refusal{Reason: refused}
		}
		again, err := write(&i)
		again = again || err != nil && i.s.conn.closing
		i.s.deauthenticate(e.env.Clock()) // This also ends a WATCH.
		if !again || try == internalAttemptsMax {
			return err
		}
	}
}

// enterShard gives the session read and write access to a shard, and pins it there. It returns the reason if that is impossible.
func (i *internalSession) enterShard(id placement.ShardID) (refused string) {
	handle, err := i.ex.node.Acquire(tenantOf(i.ex.view(), uint64(id)))
	if err != nil {
		return ErrorText(err)
	}
	defer handle.Release()
	v := handle.View()
	shard, ns := v.Shard(id)
	switch {
	case !handle.Primary():
		return string(errReadOnly)
	case ns == nil || !ns.Active():
		return "the namespace is deleted"
	case !shard.IsActive():
		return string(errPinnedShard)
	case shard.Owner() != i.ex.groupID():
		return otherGroupError(v, shard, false)
	case i.s.DB < 0 || i.s.DB >= databases:
		return refusedMalformed
	}
	i.ex.applyGrant(i.s, v, tenant.Grant{NamespaceID: ns.ID, Role: atollpb.Role_ROLE_READ_WRITE})
	i.s.place.pinned = id
	return ""
}

// run executes commands and returns their RESP replies, which are valid until the next call.
func (i *internalSession) run(cmds ...[][]byte) []byte {
	list := make([]redcon.Command, len(cmds))
	for n := range cmds {
		list[n].Args = cmds[n]
	}
	i.s.Out.Reset(64 << 10)
	_ = i.ex.Execute(i.ctx, i.s, list, func() error { return nil }) // It only returns the callback's error.
	if i.s.conn.drop {
		return []byte("-" + errRequestEnded)
	}
	return i.s.Out.Bytes()
}

// refusalText returns the text of an error reply.
func refusalText(reply []byte) string {
	return string(bytes.TrimSpace(bytes.TrimPrefix(reply, []byte("-"))))
}

// Unflush restores the data that a FLUSHDB or FLUSHALL has deleted. It returns the reason if that is refused.
func (e *Executor) Unflush(ctx context.Context, namespace, flush uint64) (refused string) {
	return UnflushShard(ctx, e, placement.ShardID(namespace), flush, nil)
}

// UnflushShard is Executor.Unflush for one shard. If the namespace has several, undo identifies the data that is replaced.
func UnflushShard(ctx context.Context, e *Executor, shard placement.ShardID, flush uint64, undo *store.SharedFlush) (refused string) {
	err := e.withInternalSession(ctx, uint64(shard), 0, func(i *internalSession) (again bool, err error) {
		refused, i.s.sharedFlush = "", undo
		if out := i.run(words("UNFLUSH", strconv.AppendUint(nil, flush, 10))); out[0] == '-' {
			refused = refusalText(out)
		}
		return i.s.revoked(), nil // Only then has the command certainly not run.
	})
	return cmp.Or(job.ErrorText(err), refused)
}
