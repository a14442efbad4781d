package command

import (
	"bytes"
	"errors"

	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/tidwall/redcon"
)

// scriptSources rewrites the calls of scripts in one batch or transaction that a replica forwards. Every node has its own cache of scripts, and a client's
// SCRIPT LOAD and SCRIPT FLUSH change that of the replica. So the replica's cache decides what EVALSHA means, whatever scripts the primary knows.
type scriptSources struct {
	session *Session
	memory  budget.Meter
	// loaded is nil until the transaction has a SCRIPT FLUSH, which the replica executes later. Then it has the scripts that were loaded behind that.
	loaded map[script.SHA]bool
}

// newScriptSources returns an empty scriptSources. Call release once the calls are sent.
func newScriptSources(s *Session) scriptSources {
	f := scriptSources{session: s}
	f.memory.Reset(s.Memory())
	return f
}

func (f *scriptSources) release() { f.memory.Reset(nil) }

// queued is called in order for each command of a transaction, before rewrite.
func (f *scriptSources) queued(cmd *command, args [][]byte) {
	switch cmd.full {
	case "script|load":
		if s, err := f.session.ns.state.scripts.Load(args[2]); err == nil && f.loaded != nil { // its own call reports an error
			f.loaded[s.SHA] = true
		}
	case "script|flush":
		if isFlushMode(args[2:]) {
			f.loaded = make(map[script.SHA]bool)
		}
	}
}

// rewrite returns the call to send. EVALSHA becomes EVAL with the script's text, or else names a script that no node has. The error is the budget's.
func (f *scriptSources) rewrite(cmd *command, args [][]byte) ([][]byte, error) {
	name := "EVAL"
	switch cmd.Name {
	case "evalsha":
	case "evalsha_ro":
		name = "EVAL_RO"
	default:
		return args, nil
	}
	text, ok := f.text(args[1])
	if !ok {
		return append([][]byte{args[0], bytes.Repeat([]byte("0"), 2*len(script.SHA{}))}, args[2:]...), nil
	}
	const copies = 2 // the argument, and the message that is made of it
	if err := f.memory.Grow(copies * len(text)); err != nil {
		return nil, err
	}
	return append([][]byte{[]byte(name), []byte(text)}, args[2:]...), nil
}

// batch rewrites the first of the planned commands, as many as the budget has room for. The error is why the next one is missing.
func (f *scriptSources) batch(plan []planned, cmds []redcon.Command) ([][][]byte, error) {
	calls := make([][][]byte, 0, len(cmds))
	for i := range cmds {
		args, err := f.rewrite(plan[i].cmd, cmds[i].Args)
		if err != nil {
			return calls, err
		}
		calls = append(calls, args)
	}
	return calls, nil
}

// isOverBudget reports whether the memory budget has refused something.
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
