package lua

import (
	"math/bits"
	"slices"
)

// Run calls a compiled function within limits, and returns its results, which are valid until the state is used again. An error is
// an *Error that the script raised, or a *Killed.
func (s *State) Run(p *Proto, limits Limits, args ...Value) ([]Value, error) {
	s.ids++
	s.program = closure{proto: p, id: s.ids} // Scripts can't get a reference to this closure, so it can be reused.
	return s.RunFunction(s.program.value(), limits, args...)
}

// NewClosure returns a compiled function as a value of this state.
func (s *State) NewClosure(p *Proto) Value {
	s.ids++
	return (&closure{proto: p, id: s.ids}).value()
}

// RunFunction is like Run, for a function value from an earlier run, such as a callback that a script passed to a Go
// function.
func (s *State) RunFunction(f Value, limits Limits, args ...Value) ([]Value, error) {
	s.beginRun(limits)
	level := s.saveCallStack()
	results, err := s.call(f, args, -1)
	if err == nil && s.killed != nil { // the last allocation was refused, and no check came after it
		err = s.killed
	}
	if err != nil {
		err = s.finalError(err)
		s.unwind(level)
		return nil, err
	}
	return results, nil
}

// beginRun sets the counters for a run.
func (s *State) beginRun(limits Limits) {
	s.killed = nil
	s.stepsLeft = unlimited
	if limits.Steps > 0 {
		s.stepsLeft = limits.Steps
	}
	s.steps = 0 // If the stop flag is already set, this makes the first instruction notice it.
	if s.stopped.Load() == nil {
		s.steps = min(s.stepsLeft, stepsPerCheck)
		s.stepsLeft -= s.steps
	}
	s.bytesMax = unlimited
	if limits.Bytes > 0 {
		s.bytesMax = limits.Bytes
	}
	s.walkAt = s.bytesMax
	if limits.Reserve != nil {
		s.walkAt = min(s.walkAt, limits.Reserved)
	}
	s.more, s.reserve, s.slack, s.pause = limits.More, limits.Reserve, slackFirst, limits.Pause
	s.levels, s.chargeStack = levelsFree, limits.Stack
}

// finalError converts an uncaught error to the error that Run returns, and adds the position at which it was raised.
func (s *State) finalError(err error) error {
	v, ok := s.catchableValue(err)
	if !ok {
		if s.killed != nil {
			return s.killed
		}
		return err
	}
	raised := &Error{Value: v}
	f := s.running.frame
	if f.closure == nil && f.prev != nil {
		f = f.prev // Use the caller of error() or of another Go function.
	}
	if f.closure != nil {
		raised.Source, raised.Line = f.closure.proto.source, f.line()
	}
	return raised
}

// level is the state of the call stack at a protected call, which is restored when an error is caught.
type level struct {
	thread    *thread
	frame     *frame
	depth     int
	natives   int
	callDepth int
	held      int
}

func (s *State) saveCallStack() level {
	t := s.running
	return level{t, t.frame, t.depth, s.natives, s.callDepth, s.held}
}

// unwind restores the call stack to a saved level.
func (s *State) unwind(l level) {
	t := l.thread
	if t.full && l.depth < callsMax {
		t.full, t.limit = false, callsMax
	}
	t.closeUpvalues(l.frame.base)
	t.frame, t.depth = l.frame, l.depth
	s.running = t
	s.natives, s.callDepth = l.natives, l.callDepth
	_ = s.ChargeTemporary(l.held - s.held) // Releasing memory never fails.
}

// seal is the snapshot that FinishSetup takes and Reset restores.
type seal struct {
	globals    Table
	stringMeta *Table
	ids        uint32
	bytes      int
	changes    []change // globals changed since FinishSetup
	added      bool     // globals were also added since FinishSetup
}

// change is a global that has another value than when the state was sealed.
type change struct {
	global *node
	sealed Value
}

// FinishSetup ends the setup of a state. All tables reachable from the globals become read-only for scripts, reading an
// undefined global becomes an error, and Reset returns to this point. Afterwards only SetGlobal can change globals.
// given names the globals that are set for every script, which makes setting them cheap.
func (s *State) FinishSetup(given ...Value) {
	for _, name := range given {
		_ = s.Globals.Set(name, Nil) // If memory is short, SetGlobal reports the error later.
	}
	strict := s.NewTable(0, 1)
	_ = strict.Set(eventNames[eventIndex], s.NewFunction("missing global", func(c *Call) error {
		name := c.StringArg(2)
		return c.Errorf("Script attempted to access nonexistent global variable '%s'", name)
	}))
	s.Globals.meta = strict
	protect(s.Globals, map[*Table]bool{})
	if s.stringMeta != nil {
		protect(s.stringMeta, map[*Table]bool{})
		if t := s.stringMeta.metamethod(eventIndex).AsTable(); t != nil {
			s.strings = t
		}
	}
	s.sealed = &seal{globals: *s.Globals, stringMeta: s.stringMeta, ids: s.ids, bytes: s.RecountLiveBytes()}
	s.sealed.globals.array = append([]Value(nil), s.Globals.array...)
	s.sealed.globals.nodes = append([]node(nil), s.Globals.nodes...)
}

// SetGlobal sets a global such as KEYS or ARGV, even if the globals are read-only for scripts.
func (s *State) SetGlobal(name, value Value) error {
	g := s.Globals
	if s.sealed != nil {
		if n := g.find(name); n != nil {
			s.sealed.changes = append(s.sealed.changes, change{n, n.value})
			n.value, g.absent = value, 0
			return nil
		}
		s.sealed.added = true
	}
	readonly := g.readonly
	g.readonly = false
	err := g.Set(name, value)
	g.readonly = readonly
	return err
}

// SetGlobalArray sets a global, such as KEYS or ARGV, to an array of strings. It is cheaper than a new table, because the
// table is reused after Reset, which invalidates all of a script's values. A run's limits don't apply before it starts,
// so the caller must limit the size of texts.
func (s *State) SetGlobalArray(name Value, texts [][]byte) error {
	size := 0 // the size of C Lua's array part after this many insertions
	if len(texts) > 0 {
		size = 1 << bits.Len(uint(len(texts)-1))
	}
	if s.listsUsed == len(s.lists) {
		s.lists = append(s.lists, &Table{})
	}
	t := s.lists[s.listsUsed]
	s.listsUsed++
	if err := s.ChargeAlloc(tableBytes + size*valueBytes); err != nil {
		return err
	}
	s.ids++
	array := t.array
	if cap(array) < size {
		array = make([]Value, size)
	}
	*t = Table{state: s, id: s.ids, array: array[:size]}
	for i, text := range texts {
		t.array[i] = s.StringFromBytes(text)
	}
	return s.SetGlobal(name, t.Value())
}

func protect(t *Table, seen map[*Table]bool) {
	if seen[t] {
		return
	}
	seen[t] = true
	t.readonly = true
	if t.meta != nil {
		protect(t.meta, seen)
	}
	for i := range t.nodes {
		if child := t.nodes[i].value.AsTable(); child != nil {
			protect(child, seen)
		}
	}
}

// Reset returns a sealed state to its condition at FinishSetup: the globals, the random number generator, the counters, and
// the object IDs, which determine the order of table keys in pairs(). Nothing that earlier scripts created remains, so
// the state can serve another tenant.
func (s *State) Reset() {
	s.sealed.restore(s.Globals)
	s.stringMeta, s.ids, s.bytes, s.held = s.sealed.stringMeta, s.sealed.ids, s.sealed.bytes, 0
	s.killed, s.more, s.reserve, s.chargeStack, s.pause = nil, nil, nil, nil, nil
	s.bytesMax, s.walkAt = unlimited, unlimited
	if s.stopped.Load() != nil {
		s.stopped.Store(nil)
	}
	s.random.seed(0)
	s.json = jsonDefaults
	s.main.reset()
	s.running = s.main
	s.natives, s.callDepth = 0, 0
	for _, c := range s.calls {
		c.thread, c.err = nil, nil
	}
	for _, t := range s.lists[:s.listsUsed] {
		if len(t.array) > reusedListMax {
			t.array = nil
		}
		clear(t.array)
		t.nodes, t.meta = nil, nil
	}
	s.listsUsed = 0
}

// restore undoes what SetGlobal did.
func (s *seal) restore(g *Table) {
	for _, c := range slices.Backward(s.changes) {
		c.global.value = c.sealed
	}
	clear(s.changes)
	s.changes = s.changes[:0]
	if s.added { // New keys may have moved other keys, which would change the order of pairs().
		s.added = false
		mark := g.mark
		*g = s.globals
		g.mark = mark
		g.array, g.nodes = slices.Clone(s.globals.array), slices.Clone(s.globals.nodes)
	}
}

const (
	reusedStackMax = 1024 // Largest stack, in values, that Reset keeps for reuse.
	reusedListMax  = 64
)

// reset empties a thread, and frees a stack or frame list that has grown unusually large.
func (t *thread) reset() {
	t.closeUpvalues(0)
	t.frame, t.depth, t.top = &t.root, 0, 0
	t.full, t.limit = false, callsFirst
	if len(t.stack) > reusedStackMax {
		t.stack = make([]Value, firstStack+window)
	} else {
		clear(t.stack[:t.used])
	}
	t.used = 0
	n := 0
	for f := t.root.next; f != nil && f.base > 0; f = f.next { // Frames with base 0 haven't been used.
		f.closure, f.base = nil, 0
		if n++; n == 64 {
			f.next = nil
		}
	}
}
