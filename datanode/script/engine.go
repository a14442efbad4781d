package script

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/attempt"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/script/lua"
	"github.com/atolldb/atoll/internal/base/fairshare"
)

// Host is the server as a script sees it, with the permissions of the script's client.
type Host interface {
	// Call executes a command and leaves its reply in out. An error ends the script: no pcall catches it, and Run returns it.
	Call(args [][]byte, out *family.Reply) error
	// Allows reports whether the client may call a command, and whether the command exists.
	Allows(args [][]byte) (allowed, known bool)
	// Log writes a message of redis.log.
	Log(level int, text string)
	// Goes is called about once a millisecond with the script's running time. An error ends the script, like an error
	// of Call.
	Goes(on time.Duration) error
}

// Execution is one call of a script.
type Execution struct {
	Script     *Script
	Library    *Script // The function's library if Script is a function, or nil.
	Keys, Args [][]byte
	Host       Host
	Out        *family.Reply // gets the reply, unless Run returns an error
	Steps      int           // The step limit, or 0 for none.
	// Code is the compiled code from Cache.Code: that of Library if Library is set, and otherwise that of Script. It
	// may be nil if the script came from Compile.
	Code   *Code
	Memory *budget.Account // The namespace's account. If it is nil, nothing is charged.
	Turns  *Turns          // The namespace's queue for CPU time. If it is nil, a shared queue is used.
	// Work may be nil. If the script uses up this budget, Run returns work.ErrSpent.
	Work *work.Budget
	// Inputs may be nil. math.random then gets a new seed.
	Inputs attempt.ScriptInputs
}

// Engine runs the scripts of a node.
//
// Scripts are untrusted and may never end. So only a script that finishes within its budget of work may run in a batch with
// other clients' commands. Any other runs on its own connection's goroutine. About every 10 µs the interpreter pauses
// to check three things:
//
//   - Time. A script that runs for more than one time slice is "long", and needs a slot for each further
//     slice. There is one slot fewer than processors, so one processor always stays free for other work. The kernel may
//     run two of Go's processors on one CPU, so a long script also yields several times per slice. Namespaces share the
//     slots equally.
//   - Memory. All memory that the server holds for the script is charged to the script's namespace.
//   - The Host, which may want the script to end.
type Engine struct {
	heapMax     int                     // The limit on one script's Lua values, in bytes.
	held        atomic.Int64            // The bytes reserved for the Lua values of all running scripts.
	slots       *fairshare.Pool[*Turns] // For long scripts.
	sharedQueue Turns                   // The queue for executions that don't have one.
	yield       func()
	states      sync.Pool // of *state
	since       time.Time
}

const (
	slice      = time.Millisecond
	yieldEvery = slice / 5
	// pauseInterval is the approximate time between two pauses of the interpreter.
	pauseInterval = 10 * time.Microsecond
)

// NewEngine returns an engine that limits the Lua values of one script to 1 MiB plus a quarter of bytes. Scripts call
// yield to let other goroutines run.
func NewEngine(bytes int, yield func()) *Engine {
	slots := fairshare.NewPool[*Turns](fairshare.ScriptSlices)
	slots.Resize(max(1, runtime.GOMAXPROCS(0)-1))
	return &Engine{heapMax: heapMin + bytes/heapPart, yield: yield, slots: slots, since: time.Now()}
}

// Run executes a script and writes its reply, which may be an error that the script raised. If Run returns an error,
// the script was ended from outside. Nothing is written to Out then, and the caller must discard the script's writes.
func (e *Engine) Run(x *Execution) error {
	code := x.Code
	if code == nil {
		if code = cmp.Or(x.Library, x.Script).code.Load(); code == nil {
			return ErrUnknown
		}
	}
	if err := code.chargeForRun(x.Memory); err != nil {
		return err
	}
	defer code.releaseRunCharge(x.Memory)
	s, err := e.acquireState()
	if err != nil {
		return err
	}
	defer e.release(s)
	err = s.execute(x, code)
	s.reusable = true
	return err
}

func (s *state) execute(x *Execution, code *Code) error {
	s.beginExecution(x)
	if err := s.reserveKeysAndArgv(x); err != nil {
		return err
	}
	if err := errors.Join(s.lua.SetGlobalArray(nameKeys, x.Keys), s.lua.SetGlobalArray(nameArgs, x.Args)); err != nil {
		return s.clientError(err)
	}
	s.limits.Steps = x.Steps
	var results []lua.Value
	var err error
	if x.Library == nil {
		results, err = s.lua.Run(code.proto, s.limits)
	} else {
		results, err = s.callFunction(x, code)
	}
	if s.ended != nil {
		return s.ended
	}
	if err != nil {
		return s.writeUncaughtError(err, x.Script.name(), x.Out)
	}
	result := lua.Nil
	if len(results) > 0 {
		result = results[0]
	}
	return s.writeReply(x.Out, result)
}

var nameKeys, nameArgs = lua.Constant("KEYS"), lua.Constant("ARGV")

// state is a pooled interpreter together with the context of the script that it is running. The functions of the
// "redis" table are bound to it.
type state struct {
	engine *Engine
	lua    *lua.State
	host   Host
	out    *family.Reply // The reply buffer for the commands that the script calls.
	args   [][]byte
	text   []byte // unused rest of the buffer for short args
	size   int    // bytes that are charged for args
	resp   int    // The RESP version that the script has chosen for command replies.
	ended  error  // The reason why the host ended the script.

	memory   budget.Meter // Charged for everything but out, which has its own meter.
	reserved int          // bytes of memory that are for Lua values
	queue    *Turns
	work     *work.Budget
	inputs   attempt.ScriptInputs
	slot     slot

	environments environments
	loading      *loading // Set while a library's top-level code runs.

	began, paused time.Duration // When the script and its current time slice began.
	yielded       time.Duration // When the long script last yielded the processor.
	long          bool          // it has run for more than a slice
	limits        lua.Limits
	reusable      bool // The script ended without a panic, so the state can be reused.
}

// acquireState takes an interpreter from the pool, or creates a new one.
func (e *Engine) acquireState() (*state, error) {
	if s, ok := e.states.Get().(*state); ok {
		return s, nil
	}
	s := &state{engine: e, lua: lua.New(), out: family.NewReply(0)}
	if err := errors.Join(s.lua.OpenLibraries(), s.registerRedisLibrary(), s.openEnvironments()); err != nil {
		return nil, fmt.Errorf("prepare an interpreter: %w", err)
	}
	s.lua.Caught = caught
	s.lua.BeforeClock = s.beforeClock
	s.lua.FinishSetup(nameKeys, nameArgs)
	s.slot.engine = e
	s.limits = lua.Limits{Bytes: e.heapMax, Reserve: s.setReservedBytes, Stack: s.memory.Grow, Pause: s.yieldIfDue}
	return s, s.sealEnvironments()
}

func (s *state) beginExecution(x *Execution) {
	s.switchAccount(x.Memory)
	s.work = x.Work
	s.queue = cmp.Or(x.Turns, &s.engine.sharedQueue)
	s.host, s.resp, s.ended, s.reusable = x.Host, 2, nil, false
	s.began = time.Since(s.engine.since)
	s.paused, s.long = s.began, false
	s.inputs = x.Inputs
	if s.inputs == nil {
		s.inputs = freshInputs{}
	}
	s.lua.Seed(s.inputs.Seed()) // Redis doesn't reset its generator between scripts.
}

// freshInputs are the inputs of a script that is never repeated.
type freshInputs struct{}

func (freshInputs) Seed() int32               { return rand.Int32() }
func (freshInputs) BeforeVolatileRead() error { return nil }
func (freshInputs) IgnoreNextReply()          {}

func (s *state) beforeClock() error {
	if err := s.inputs.BeforeVolatileRead(); err != nil {
		return s.abort(err)
	}
	return nil
}

const retainedBytes = 64 << 10 // The bytes of buffers that a pooled state retains.

// release clears a state and returns it to the pool, from which any namespace may take it.
func (e *Engine) release(s *state) {
	s.slot.release()
	s.switchAccount(nil)
	if !s.reusable {
		return
	}
	s.lua.Globals = s.environments.scripts
	s.lua.Reset()
	s.work = nil
	s.inputs = nil
	s.host, s.ended, s.loading, s.queue = nil, nil, nil, nil
	s.out.Reset(retainedBytes)
	s.size = 0 // its charge is released
	s.dropArgs()
	e.states.Put(s)
}

// spend charges the script's budget of work. Once that is used up, it keeps returning work.ErrSpent.
func (s *state) spend(cost time.Duration) error {
	if !s.work.TrySpend(cost) {
		s.ended = work.ErrSpent
	}
	return s.ended
}

// yieldIfDue is called by the interpreter about every 10 µs.
func (s *state) yieldIfDue() error {
	if s.work.Limited() {
		return s.spend(pauseInterval)
	}
	now := time.Since(s.engine.since)
	if now-s.paused < slice {
		if s.long && now-s.yielded >= yieldEvery {
			s.engine.yield()
			s.yielded = time.Since(s.engine.since)
		}
		return nil
	}
	s.slot.release()
	err := s.host.Goes(now - s.began)
	if err == nil {
		err = s.memory.CheckYield()
	}
	if err == nil && !s.long {
		err = s.setReservedBytes(s.limits.Reserved)
	}
	if err != nil {
		s.ended = err
		return err
	}
	s.engine.yield()
	s.slot.acquire(s.queue)
	s.long, s.paused = true, time.Since(s.engine.since)
	s.yielded = s.paused
	return nil
}

// clientError converts the reason why a script ended to the error for its client.
func (s *state) clientError(err error) error {
	switch {
	case s.ended != nil:
		return s.ended
	case errors.Is(err, lua.ErrMemory):
		return ErrMemory
	}
	return err
}
