package lua

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
)

// The errors for exceeded limits. They are returned wrapped in a Killed.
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
	Steps int // Limit on instructions, plus library work in comparable units; 0 is unlimited.
	// Bytes limits the memory of live values; 0 is unlimited. A script can exceed it by a quarter or by 1 MiB,
	// whichever is more, and by another half while a table is being resized.
	Bytes int
	// More, if not nil, is called with the size of the live values when they exceed the memory limit, and returns a new
	// limit. If that is still too small, the script is killed.
	More func(live int) int
	// Reserve, if not nil, is called to reserve a new total of bytes before the values, including garbage, outgrow the
	// previous reservation. The initial reservation is Reserved. If Reserve fails, it is called again with a smaller
	// total. A second failure kills the script, with that error as the reason.
	Reserve  func(bytes int) error
	Reserved int
	// Stack, if not nil, is called with the additional bytes before a deep recursion grows the goroutine's stack. An
	// error kills the script, with that error as the reason.
	Stack func(bytes int) error
	// Pause, if not nil, is called every 10,000 steps or earlier. Its error ends the script, as the reason of a Killed.
	Pause func() error
}

const (
	stepsPerCheck  = 10000      // steps between two checks of the stop flag
	callsFirst     = 1<<14 - 1  // call depth at which a thread first overflows, as in C Lua
	callsMax       = 20000 - 1  // call depth of every later overflow
	nativeCallsMax = 200        // nested calls through Go: metamethods, pcall, coroutines, syntax levels
	unlimited      = 1 << 62    // steps or bytes
	walkShare      = 4          // at least 1/walkShare of the memory limit is allocated between heap walks
	stackMax       = 256 * 1024 // values of one thread
)

// State is a Lua interpreter with its own globals. It runs one script at a time. Only Stop may be called concurrently
// with other methods.
type State struct {
	steps     int // until the next check; below 0 the running function ends soon
	stepsLeft int // the remaining step budget, not counting steps
	stopped   atomic.Pointer[Killed]
	killed    *Killed // set once the current run has been killed

	bytes    int // live bytes at the last heap walk, plus bytes allocated since
	bytesMax int // the memory limit
	walkAt   int // the value of bytes that triggers the next heap walk
	held     int // Go memory that running functions hold, such as Buffers; see ChargeTemporary
	more     func(live int) int
	reserve  func(bytes int) error
	slack    int // the least room for garbage that the next walk reserves
	pause    func() error
	anchors  []Value // see PinValue
	walk     uint32
	walkList []Value

	Globals *Table
	// Caught, if not nil, converts a raised value to the values that pcall returns after false. By default pcall
	// returns the raised value itself.
	Caught func(v Value) []Value
	// BeforeClock, if not nil, is called before os.clock reads the clock. os.clock fails with its error.
	BeforeClock func() error

	stringMeta *Table
	strings    *Table // the table of string methods, once the state is sealed
	sealed     *seal
	ids        uint32

	program   closure  // the closure that Run executes
	lists     []*Table // reusable tables for SetGlobalArray
	listsUsed int      // number of lists in use since Reset
	running   *thread
	main      *thread
	natives   int     // nested calls through Go
	calls     []*Call // one for each Go function that runs
	callDepth int
	scratch   []byte // memory for the next Buffer to reuse
	next      Value  // the function that pairs() returns
	ipairs    Value  // the function that ipairs() returns
	random    random
	json      jsonConfig // settings of the global cjson table

	levels      int // levels of Go recursion that are already charged; see EnterRecursion
	chargeStack func(bytes int) error
}

// New returns a state without any globals. OpenLibraries adds the standard ones.
func New() *State {
	s := &State{stepsLeft: unlimited, bytesMax: unlimited, walkAt: unlimited, strings: &Table{}}
	s.Globals = s.NewTable(0, 0)
	s.main = newThread(s)
	s.running = s.main
	s.random.seed(0)
	return s
}

// Stop makes the running script end soon, with a Killed that wraps reason. It may be called from any goroutine. If no
// script is running, the next one ends at once, unless Reset is called first.
func (s *State) Stop(reason error) { s.stopped.Store(&Killed{reason}) }

// ChargeSteps charges n steps, where a step is a few nanoseconds of work. A function whose running time grows with its
// arguments must call ChargeSteps at least once per 10,000 steps, and return its error.
func (s *State) ChargeSteps(n int) error {
	s.steps -= n
	if s.steps < 0 {
		return s.checkLimits()
	}
	return nil
}

// checkLimits is called when s.steps is used up. It checks the stop flag and the step budget, calls Limits.Pause, and refills
// s.steps.
func (s *State) checkLimits() error {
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

// ChargeAlloc charges n bytes that are about to be allocated for values. If it returns an error, the caller must not allocate
// them.
func (s *State) ChargeAlloc(n int) error {
	s.bytes += n
	if s.bytes > s.walkAt {
		return s.recountMemory(n)
	}
	return nil
}

// chargeRealloc is like ChargeAlloc, for n bytes that replace old bytes. Only the new bytes count while both exist; otherwise a
// table could not grow once it filled a third of the memory limit.
func (s *State) chargeRealloc(old, n int) error {
	s.bytes -= old
	s.held -= old
	err := s.ChargeAlloc(n)
	s.held += old
	return err
}

// ChargeTemporary charges n bytes of Go memory that a function needs while it runs, such as a partial result. A negative n
// releases them. Bytes that are still held when a script ends are released automatically.
func (s *State) ChargeTemporary(n int) error {
	s.held += n
	if n <= 0 {
		s.bytes += n
		return nil
	}
	if err := s.ChargeAlloc(n); err != nil {
		s.held -= n
		return err
	}
	return nil
}

// PinValue makes a value count as live until the matching UnpinValue, even though the script can't reach it yet. Anchors
// nest.
func (s *State) PinValue(v Value) { s.anchors = append(s.anchors, v) }

// UnpinValue ends the last PinValue.
func (s *State) UnpinValue() {
	last := len(s.anchors) - 1
	s.anchors[last] = Nil
	s.anchors = s.anchors[:last]
}

// String returns a Lua string with a copy of text, and charges its memory. Beyond the memory limit it returns the empty
// string, and the script is killed as soon as the running function returns.
func (s *State) String(text string) Value {
	if len(text) <= 1 {
		return shortText(text)
	}
	if s.ChargeAlloc(strHead+len(text)) != nil {
		return shortText("")
	}
	s.steps -= len(text) >> 6
	return copyString(text)
}

// StringFromBytes is String for bytes, which it copies.
func (s *State) StringFromBytes(text []byte) Value { return s.String(viewBytes(text)) }

// NewTable returns a table with room for the keys 1 to array, and for hash other keys.
func (s *State) NewTable(array, hash int) *Table {
	s.ids++
	t := &Table{state: s, id: s.ids}
	if s.ChargeAlloc(tableBytes) == nil && (array > 0 || hash > 0) {
		_ = t.resize(array, hash) // If this fails for lack of memory, a later Set fails too.
	}
	return t
}

// Function is a function in Go. It reads its arguments from the call, and ends with Return, or with an error.
type Function func(c *Call) error

type function struct {
	name     string
	call     Function
	refs     []Value // values that call refers to, listed so that heap walks count them
	iterator iterator
	id       uint32
	mark     uint32
}

// iterator marks the iterator functions of pairs and ipairs, which a for loop executes without a call.
type iterator uint8

const (
	notIterator iterator = iota
	iteratorNext
	iteratorIpairs
)

// NewFunction wraps f as a Lua function. The name is only for debugging; error messages take the name from the call
// site. All Lua values that f refers to must be passed as refs, so that their memory counts as long as the function is
// live.
func (s *State) NewFunction(name string, f Function, refs ...Value) Value {
	s.ids++
	_ = s.ChargeAlloc(functionBytes + valueBytes*len(refs)) // The next check reports a failure.
	return (&function{name: name, call: f, refs: refs, id: s.ids}).value()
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

// Userdata is a value that is opaque to Lua code. Only Go functions use its Data.
type Userdata struct {
	Data any
	Name string // for tostring
	meta *Table
	id   uint32
}

// NewUserdata returns a userdata that belongs to no state: cjson.null is one.
func NewUserdata(name string, data any) *Userdata { return &Userdata{Name: name, Data: data} }

const (
	levelBytes      = 512 // Approximate bytes of goroutine stack per level of recursion.
	levelsFree      = 64  // Levels that are not charged.
	levelsPerNative = 4   // A call through Go uses as much stack as this many levels.
)

// EnterRecursion must be called at each level of a Go recursion whose depth the script controls. It charges the growth of the
// goroutine's stack to Limits.Stack. If it returns an error, the recursion must stop.
func (s *State) EnterRecursion(depth int) error {
	if depth <= s.levels {
		return nil
	}
	return s.chargeStackGrowth(depth)
}

// chargeStackGrowth doubles the number of charged levels, just as Go doubles a stack.
func (s *State) chargeStackGrowth(depth int) error {
	levels := max(2*s.levels, depth)
	if s.chargeStack != nil {
		if err := s.chargeStack((levels - s.levels) * levelBytes); err != nil {
			return s.kill(err)
		}
	}
	s.levels = levels
	return nil
}
