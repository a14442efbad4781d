package command

import (
	"bytes"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
)

// lookupCommand returns the command that the words name, nil if there is none.
func (e *Executor) lookupCommand(s *Session, args [][]byte) *command {
	c := candidate{ex: e, session: s, args: args}
	checkKnown(&c)
	return c.cmd
}

// needsPrimary reports whether a command of the session's transaction does, or what it watches.
func (c *candidate) needsPrimary() bool {
	s := c.session
	if s.primary.watches > 0 {
		return true
	}
	for i := range s.multi.cmds {
		q := candidate{ex: c.ex, session: s, args: s.multi.cmds[i].Args, store: c.store}
		if q.cmd = c.ex.lookupCommand(s, q.args); q.cmd == nil {
			continue
		}
		if q.cmd.Flags&family.FlagWrite != 0 || q.cmd.Flags&family.FlagScript != 0 && q.scriptWrites() || q.cmd.Blocks(q.args) {
			return true
		}
	}
	return false
}

// runsOnPrimary reports whether the primary executes a command of a visit's transaction: what works on rows, or waits for nodes. SELECT and what is
// published are for both: the one is to hold for the connection as well, and the other is counted where its client is.
func (c *command) runsOnPrimary() (yes, both bool) {
	both = c.Name == "select" || c.Flags&publishes == publishes
	return both || c.usesStore() || c.Flags&family.FlagBlocking != 0, both
}

// queuedForPrimary returns the calls of the session's transaction that the primary executes, behind MULTI. The error is ErrSessionsUnsupported where one of the
// others changes what these mean, or the memory budget's.
func (e *Executor) queuedForPrimary(s *Session, sources *scriptSources) (calls [][][]byte, err error) {
	calls = append(calls, [][]byte{[]byte("MULTI")})
	for i := range s.multi.cmds {
		args := s.multi.cmds[i].Args
		cmd := e.lookupCommand(s, args)
		switch {
		case cmd == nil:
			continue
		case cmd.Name == "hello" || cmd.Name == "auth":
			return nil, ErrSessionsUnsupported
		}
		sources.queued(cmd, args)
		if yes, _ := cmd.runsOnPrimary(); yes {
			if args, err = sources.rewrite(cmd, args); err != nil {
				return nil, err
			}
			calls = append(calls, args)
		}
	}
	return calls, nil
}

// finishForwardedExec answers EXEC with what the primary has, and what this node executes of the transaction.
func (e *Executor) finishForwardedExec(s *Session, exec *planned, resp []byte) {
	defer s.discardMulti()
	t := &s.multi
	replies, ok := elements(resp)
	if !ok { // an error, or nothing, since a key has changed
		s.Out.RawReply(resp)
		return
	}
	answers, k := make([][]byte, len(t.cmds)), 0
	for i := range t.cmds {
		cmd := e.lookupCommand(s, t.cmds[i].Args)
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
		if e.mayHaveWritten(s, exec) {
			s.Out.Error(string(errMaybe))
		} else {
			s.Out.Error(string(errReadBroke))
		}
		return
	}
	defer handle.Release()
	t.primaryReplies, t.running, t.before = answers, true, s.settings()
	e.executeMulti(s, handle)
}

// elements returns the elements of an array as RESP. ok is false for anything else, also for the null array.
func elements(resp []byte) (list [][]byte, ok bool) {
	if len(resp) == 0 || resp[0] != '*' {
		return nil, false
	}
	n, rest, ok := header(resp)
	if !ok || n < 0 {
		return nil, false
	}
	for range n {
		end := valueEnd(rest)
		if end < 0 {
			return nil, false
		}
		list, rest = append(list, rest[:end]), rest[end:]
	}
	return list, len(rest) == 0
}

// header reads the number of a value's first line, and returns what is behind it.
func header(resp []byte) (n int, rest []byte, ok bool) {
	end := bytes.IndexByte(resp, '\n')
	if end < 2 {
		return 0, nil, false
	}
	n, err := strconv.Atoi(string(resp[1 : end-1]))
	return n, resp[end+1:], err == nil
}

// valueEnd returns where the first value of resp ends, -1 if it doesn't.
func valueEnd(resp []byte) int {
	at := 0
	for open := 1; open > 0; open-- {
		line := bytes.IndexByte(resp[at:], '\n')
		if line < 2 {
			return -1
		}
		kind, here := resp[at], resp[at:]
		at += line + 1
		switch kind {
		case '$', '=', '!', '*', '~', '>', '%', '|':
		default:
			continue
		}
		n, _, ok := header(here)
		switch {
		case !ok:
			return -1
		case n < 0:
		case kind == '$' || kind == '=' || kind == '!':
			at += n + 2
		case kind == '%':
			open += 2 * n
		case kind == '|':
			open += 2*n + 1 // and the value that the attributes are of
		default:
			open += n
		}
		if at > len(resp) {
			return -1
		}
	}
	return at
}
