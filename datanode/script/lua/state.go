package lua

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
)

// Reasons for which a state ends its script. They arrive in a Killed.
var (
	ErrSteps  = errors.New("script took too many steps")
	ErrMemory = errors.New("script needs too much memory")
)

// Killed is the error of a script that was ended from outside: by a limit or by Stop. No pcall, xpcall or coroutine catches it.
type Killed struct{ Reason error }

func (k *Killed) Error() string { return k.Reason.Error() }
func (k *Killed) Unwrap() error { return k.Reason }

// Limits bound one Run.
type Limits struct {
	Steps int // instructions, and the work of library functions in about the same unit; 0: no bound
	// Bytes is what the living values may take, exceeded by a quarter or 1 MiB at most, and by half more while a table grows; 0: no bound.
	Bytes int
	// More, if not nil, is asked for another bound of Bytes when the living values take so many. What isn't larger ends the script.
	More func(live int) int
	// Reserve, if not nil, is told how many bytes the values may take, garbage included, before they take more than it was told last, or than
	// Reserved at first. It is asked for less after an error, and its second error ends the script, as the reason of a Killed.
	Reserve  func(bytes int) error
	Reserved int
	// Stack, if not nil, is told before a deep recursion makes the goroutine's stack grow by so many bytes. Its error ends the script, as the
	// reason of a Killed.
	Stack func(bytes int) error
	// Pause, if not nil, is called every 10,000 steps or earlier. Its error ends the script, as the reason of a Killed.
	Pause func() error
}

const (
	stepsPerCheck  = 10000      // between two looks at the stop flag
	callsFirst     = 1<<14 - 1  // nested calls of a thread that end in its first overflow, as in C Lua
	callsMax       = 20000 - 1  // and in every later one
	nativeCallsMax = 200        // nested calls through Go: metamethods, pcall, coroutines, syntax levels
	unlimited      = 1 << 62    // steps or bytes
	walkShare      = 4          // a walk of the living values comes after at least 1/walkShare of the cap was allocated
	stackMax       = 256 * 1024 // values of one thread
)

// State is an interpreter's world: its globals, and one script at a time. All methods except Stop belong to one goroutine.
type State struct {
	steps     int // until the next check; below 0 the running function ends soon
	stepsLeft int // of the budget, beyond steps
	stopped   atomic.Pointer[Killed]
	killed    *Killed // what ends this run, once something does

	bytes    int // allocated since the last walk, and what lived then
	bytesMax int // the cap
	walkAt   int // bytes at which the living values are walked
	held     int // bytes of Go's that a function in progress holds: Buffers
	more     func(live int) int
	reserve  func(bytes int) error
	slack    int // the least room for garbage that the next walk reserves
	pause    func() error
	anchors  []Value // see Anchor
	walk     uint32
	walkList []Value

	Globals *Table
	// Caught says what pcall returns behind false for a value that was raised. Without it that is the value.
	Caught func(v Value) []Value

	stringMeta *Table
	strings    *Table // where a sealed state's strings have their methods
	sealed     *seal
	ids        uint32

	program   closure  // that Run runs
	lists     []*Table // that SetList fills
	listsUsed int      // since Reset
	running   *thread
	main      *thread
	natives   int     // nested calls through Go
	calls     []*Call // one for each Go function that runs
	callDepth int
	scratch   []byte // of the Buffer in use
	next      Value  // the function that pairs() returns
	ipairs    Value  // that of ipairs()
	random    random
	json      jsonConfig // of the table cjson

	levels      int // of recursion in Go that are paid for; see Nest
	chargeStack func(bytes int) error
}

// New returns a state whose globals are empty. OpenBase and its siblings fill them.
func New() *State {
	s := &State{stepsLeft: unlimited, bytesMax: unlimited, walkAt: unlimited, strings: &Table{}}
	s.Globals = s.NewTable(0, 0)
	s.main = newThread(s)
	s.running = s.main
	s.random.seed(0)
	return s
}

// Stop has the running script end soon, with a Killed that wraps reason. It may be called from any goroutine. Where no script
// runs, the next one ends at once; Reset forgets it.
func (s *State) Stop(reason error) { s.stopped.Store(&Killed{reason}) }

// Steps charges for work: one step for what takes some nanoseconds. Each function whose time grows with its arguments calls it
// at least once in 10,000 steps, and returns its error.
func (s *State) Steps(n int) error {
	s.steps -= n
	if s.steps < 0 {
		return s.check()
	}
	return nil
}

// check is called when the steps at hand are used up.
func (s *State) check() error {
	if s.killed == nil {
		s.killed = s.stopped.Load()
	}
	if s.killed != nil {
		s.steps = -1
		return s.killed
	}
	if s.stepsLeft+s.steps < 0 {
		return s.kill(ErrSteps)
	}
	if s.pause != nil {
		if err := s.pause(); err != nil {
			return s.kill(err)
		}
	}
	s.stepsLeft += s.steps
	s.steps = min(s.stepsLeft, stepsPerCheck)
	s.stepsLeft -= s.steps
	return nil
}

// kill ends the run: from now on each check fails.
func (s *State) kill(reason error) error {
	if s.killed == nil {
		s.killed = &Killed{reason}
	}
	s.steps = -1
	return s.killed
}

// Alloc counts bytes that are about to be allocated for values. With its error they must not be.
func (s *State) Alloc(n int) error {
	s.bytes += n
	if s.bytes > s.walkAt {
		return s.settle(n)
	}
	return nil
}

// replace is Alloc for bytes that take the place of others. For the moment in which both are there only the new ones count: a table could
// otherwise fill no more than a third of the cap before it must grow.
func (s *State) replace(old, n int) error {
	s.bytes -= old
	s.held -= old
	err := s.Alloc(n)
	s.held += old
	return err
}

// Hold counts bytes of Go's own that a function needs while it runs, such as a result in the making; a negative n gives them
// back. Whatever is held when a script ends is forgotten.
func (s *State) Hold(n int) error {
	s.held += n
	if n <= 0 {
		s.bytes += n
		return nil
	}
	if err := s.Alloc(n); err != nil {
		s.held -= n
		return err
	}
	return nil
}

// Anchor has a value count as living, although no script can reach it yet, until the matching Unanchor. Anchors nest.
func (s *State) Anchor(v Value) { s.anchors = append(s.anchors, v) }

// Unanchor ends the last Anchor.
func (s *State) Unanchor() {
	last := len(s.anchors) - 1
	s.anchors[last] = Nil
	s.anchors = s.anchors[:last]
}

// String returns a string with a copy of text, and counts it. Past the cap it returns the empty string, and the script ends right
// after the running function.
func (s *State) String(text string) Value {
	if len(text) <= 1 {
		return shortText(text)
	}
	if s.Alloc(strHead+len(text)) != nil {
		return shortText("")
	}
	s.steps -= len(text) >> 6
	return copyString(text)
}

// Bytes is String for bytes, which it copies.
func (s *State) Bytes(text []byte) Value { return s.String(viewBytes(text)) }

// NewTable returns a table with room for the keys 1 to array, and for so many others.
func (s *State) NewTable(array, hash int) *Table {
	s.ids++
	t := &Table{state: s, id: s.ids}
	if s.Alloc(tableBytes) == nil && (array > 0 || hash > 0) {
		_ = t.resize(array, hash) // where it has no room for them, neither will Set have
	}
	return t
}

// Function is a function in Go. It reads its arguments from the call, and ends with Return, or with an error.
type Function func(c *Call) error

type function struct {
	name     string
	call     Function
	kept     []Value // that the function holds, so that they are counted
	iterator iterator
	id       uint32
	mark     uint32
}

// iterator marks the functions that a loop does by itself.
type iterator uint8

const (
	notIterator iterator = iota
	iteratorNext
	iteratorIpairs
)

// NewFunction returns a function for Lua to call. The name is for people who debug; what an error says comes from the caller. Values
// that f holds must be named, so that they count as long as the function lives.
func (s *State) NewFunction(name string, f Function, kept ...Value) Value {
	s.ids++
	_ = s.Alloc(functionBytes + valueBytes*len(kept)) // the next check tells
	return (&function{name: name, call: f, kept: kept, id: s.ids}).value()
}

// Register adds functions to a table.
func (s *State) Register(t *Table, functions map[string]Function) error {
	for _, name := range slices.Sorted(maps.Keys(functions)) {
		if err := t.Set(Constant(name), s.NewFunction(name, functions[name])); err != nil {
			return fmt.Errorf("register %s: %w", name, err)
		}
	}
	return nil
}

// Userdata is a value that Lua code can only pass on. Data is for the Go functions that know it.
type Userdata struct {
	Data any
	Name string // for tostring
	meta *Table
	id   uint32
}

// NewUserdata returns a userdata that belongs to no state: cjson.null is one.
func NewUserdata(name string, data any) *Userdata { return &Userdata{Name: name, Data: data} }
