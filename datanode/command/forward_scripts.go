package command

import (
	"bytes"
	"errors"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/tidwall/redcon"
)

// scriptSources rewrites the EVALSHA calls in a batch or transaction that a replica forwards. Every node has its own
// script cache, and a client's SCRIPT LOAD and SCRIPT FLUSH change only the replica's. So the replica's cache must
// decide what EVALSHA means, whatever scripts the primary has.
type scriptSources struct {
	session *Session
	memory  budget.Meter
	// loaded is nil until the transaction contains a SCRIPT FLUSH. After that it lists the scripts that the transaction
	// has loaded since the flush. The cache itself can't tell, because the replica flushes it only after the primary
	// has replied.
	loaded map[script.SHA]bool
}

// newScriptSources returns an empty scriptSources. Call release once the calls are sent.
func newScriptSources(s *Session) scriptSources {
	f := scriptSources{session: s}
	f.memory.Reset(s.MemoryAccount())
	return f
}

func (f *scriptSources) release() { f.memory.Reset(nil) }

// trackScriptLoadOrFlush records the effect of SCRIPT LOAD and SCRIPT FLUSH. Call it for each command of a transaction in order, before
// rewrite.
func (f *scriptSources) trackScriptLoadOrFlush(cmd *command, args [][]byte) {
	switch cmd.Kind {
	case family.KindScriptLoad:
		// An error is ignored here. The client gets it when SCRIPT LOAD is executed.
		if s, err := f.session.ns.state.scripts.Load(args[2]); err == nil && f.loaded != nil {
			f.loaded[s.SHA] = true
		}
	case family.KindScriptFlush:
		if wire.IsFlushMode(args[2:]) {
			f.loaded = make(map[script.SHA]bool)
		}
	}
}

// rewriteEvalSHA returns the arguments to send to the primary. EVALSHA becomes EVAL with the script's source. If the replica
// doesn't have the script, the SHA is replaced by zeros, so that the primary replies with NOSCRIPT. An error comes from
// the memory budget.
func (f *scriptSources) rewriteEvalSHA(cmd *command, args [][]byte) ([][]byte, error) {
	if !cmd.isEvalSHA() {
		return args, nil
	}
	name := "EVAL"
	if cmd.Flags&family.FlagReadOnly != 0 {
		name = "EVAL_RO"
	}
	text, ok := f.text(args[1])
	if !ok {
		return append([][]byte{args[0], bytes.Repeat([]byte("0"), 2*len(script.SHA{}))}, args[2:]...), nil
	}
	const copies = 2 // One copy in the argument, and one in the encoded request.
	if err := f.memory.Grow(copies * len(text)); err != nil {
		return nil, err
	}
	return append([][]byte{[]byte(name), []byte(text)}, args[2:]...), nil
}

// rewriteAllEvalSHA replaces each EVALSHA in cmds with an EVAL. If the memory budget is exhausted, it returns the commands
// rewritten so far and the budget's error.
func (f *scriptSources) rewriteAllEvalSHA(plan []planned, cmds []redcon.Command) ([][][]byte, error) {
	calls := make([][][]byte, 0, len(cmds))
	for i := range cmds {
		args, err := f.rewriteEvalSHA(plan[i].cmd, cmds[i].Args)
		if err != nil {
			return calls, err
		}
		calls = append(calls, args)
	}
	return calls, nil
}

// isOverBudget reports whether err is a refusal by the memory budget.
func isOverBudget(err error) bool {
	_, refused := errors.AsType[*budget.Error](err)
	return refused
}

func (f *scriptSources) text(name []byte) (text string, ok bool) {
	sha, ok := script.ParseSHA(name)
	if !ok || f.loaded != nil && !f.loaded[sha] {
		return "", false
	}
	s := f.session.ns.state.scripts.Find(sha)
	if s == nil {
		return "", false
	}
	return s.Text()
}
