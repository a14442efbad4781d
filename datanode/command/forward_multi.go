package command

import (
	"math"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// runsOnPrimary reports whether the primary executes this command when a replica forwards a transaction. The primary
// executes the commands that use the store or may block. both is true if the replica executes the command as well. That
// applies to SELECT, which must also change the client's own connection, and to PUBLISH, whose reply counts the
// subscribers on the client's node.
func (c *command) runsOnPrimary() (yes, both bool) {
	both = c.Kind == family.KindSelect || c.Flags&publishes == publishes
	return both || c.usesStore() || c.Flags&family.FlagBlocking != 0, both
}

// queuedForPrimary returns MULTI followed by the queued commands that the primary executes. It returns
// ErrSessionsUnsupported if the transaction contains HELLO or AUTH, which would change the meaning of the commands
// after them. Any other error comes from the memory budget.
func (e *Executor) queuedForPrimary(s *Session, sources *scriptSources) (calls [][][]byte, err error) {
	calls = append(calls, [][]byte{[]byte("MULTI")})
	for i := range s.multi.cmds {
		args := s.multi.cmds[i].Args
		cmd := e.table.resolve(args)
		switch {
		case cmd == nil:
			continue
		case cmd.logsIn():
			return nil, ErrSessionsUnsupported
		}
		sources.trackScriptLoadOrFlush(cmd, args)
		if yes, _ := cmd.runsOnPrimary(); yes {
			args, err = sources.rewriteEvalSHA(cmd, args)
			if err != nil {
				return nil, err
			}
			calls = append(calls, args)
		}
	}
	return calls, nil
}

// finishForwardedExec completes a forwarded EXEC, whose reply from the primary is resp. It executes the transaction's
// local commands, and merges their replies with the primary's.
func (e *Executor) finishForwardedExec(s *Session, exec *planned, resp []byte) {
	defer s.discardMulti()
	t := &s.multi
	replies, ok := arrayElements(resp)
	if !ok { // The reply is an error, or null because a watched key has changed.
		s.Out.RawReply(resp)
		return
	}
	answers, k := make([][]byte, len(t.cmds)), 0
	for i := range t.cmds {
		cmd := e.table.resolve(t.cmds[i].Args)
		if cmd == nil {
			continue
		}
		yes, both := cmd.runsOnPrimary()
		if !yes {
			continue
		}
		if k < len(replies) && !both {
			answers[i] = replies[k]
		}
		k++
	}
	handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
	if err != nil || k != len(replies) {
		if err == nil {
			handle.Release()
		}
		if e.transactionMayWrite(s, exec) {
			s.Out.Error(string(errMaybe))
		} else {
			s.Out.Error(string(errReadBroke))
		}
		return
	}
	defer handle.Release()
	t.primaryReplies = answers
	t.running = true
	t.before = s.settings()
	e.executeMulti(s, handle)
	s.tracking.InvalidateAfterLateSwitch(t.before.tracking)
}

// arrayElements splits a RESP array into its encoded elements. ok is false for any other reply, including the null array.
func arrayElements(resp []byte) (list [][]byte, ok bool) {
	array, size := respclient.Next(resp)
	if size <= 0 || array.Kind != '*' || array.N < 0 {
		return nil, false
	}
	rest := resp[size:]
	for range array.N {
		size = respclient.Length(rest, math.MaxInt)
		if size <= 0 {
			return nil, false
		}
		list = append(list, rest[:size])
		rest = rest[size:]
	}
	return list, len(rest) == 0
}
