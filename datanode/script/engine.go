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
	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/script/lua"
)

// Host is what a script reaches of its server, with its client's rights.
type Host interface {
	// Call executes a command and leaves its reply in out. An error ends the script: no pcall catches it, and Run returns it.
	Call(args [][]byte, out *family.Reply) error
	// Allows reports whether the client may call a command, and whether there is such a one.
	Allows(args [][]byte) (allowed, known bool)
	// Log takes a line of redis.log.
	Log(level int, text string)
	// Goes is asked each millisecond or so, with how long the script has run. An error ends the script, as one of Call does.
	Goes(on time.Duration) error
}

// Execution is one call of a script.
type Execution struct {
	Script     *Script
	Library    *Script // that has the function which Script is; else nil
	Keys, Args [][]byte
	Host       Host
	Out        *family.Reply // gets the reply, unless Run returns an error
	Steps      int           // that it may take; 0: as many as it likes
	// Code is what Cache.Code has returned for Library, or else for Script. It may be nil for a script of Compile.
	Code   *Code
	Memory *budget.Account // of the namespace; nil: nothing is charged
	Turns  *Turns          // of the namespace; nil: one that all such executions share
}

// Engine runs the scripts of a node.
//
// A script may be anybody's, and may never end. So unless it ends within the few steps that a shared run allows, it runs on the goroutine of its own
// connection. Every script is stopped every some 10 µs to look at three things:
//
//   - Time: one that takes longer than slice is long. Long scripts share places, one fewer than there are processors, and hand theirs on
//     after each slice. So however many of them there are, one processor is for everybody else. The kernel may run two of Go's
//     processors on one of its own, so a long script also lets clients go first several times in a slice. Places are shared by namespace (Turns).
//   - Memory: all that it makes the server hold is charged to its namespace (memory.go).
//   - Its host, which knows why it should end.
type Engine struct {
	heapMax int           // bytes that the Lua values of one script may take
	held    atomic.Int64  // bytes that all running scripts have reserved for theirs
	slots   chan struct{} // of long scripts
	turns   Turns         // of executions that name none
	yield   func()
	states  sync.Pool // of *state
	since   time.Time
}

const (
	slice      = time.Millisecond
	yieldEvery = slice / 5
)

// NewEngine returns an engine in which the Lua values of one script may take a quarter of so many bytes, and 1 MiB. Scripts call yield, which lets others have the processor.
func NewEngine(bytes int, yield func()) *Engine {
	return &Engine{heapMax: heapMin + bytes/heapPart, yield: yield, slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)-1)), since: time.Now()}
}

// Run executes a script, and writes its reply, which may be an error that it has raised. An error that Run returns has ended the script from
// outside: nothing is written to Out then, and what the script did must not stay.
func (e *Engine) Run(x *Execution) error {
	code := x.Code
	if code == nil {
		if code = cmp.Or(x.Library, x.Script).code.Load(); code == nil {
			return ErrUnknown
		}
	}
	if err := code.use(x.Memory); err != nil {
		return err
	}
	defer code.done(x.Memory)
	s, err := e.state()
	if err != nil {
		return err
	}
	defer e.release(s)
	err = s.execute(x, code)
	s.sound = true
	return err
}

func (s *state) execute(x *Execution, code *Code) error {
	s.begin(x)
	if err := s.reserveLists(x); err != nil {
		return err
	}
	if err := errors.Join(s.lua.SetList(nameKeys, x.Keys), s.lua.SetList(nameArgs, x.Args)); err != nil {
		return s.ends(err)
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
		return s.raised(err, x.Script.name(), x.Out)
	}
	result := lua.Nil
	if len(results) > 0 {
		result = results[0]
	}
	return s.reply(x.Out, result)
}

var nameKeys, nameArgs = lua.Constant("KEYS"), lua.Constant("ARGV")

// state is an interpreter, and what one script has to work with. The functions of the table redis belong to it.
type state struct {
	engine *Engine
	lua    *lua.State
	host   Host
	out    *family.Reply // of the commands that it calls
	args   [][]byte
	text   []byte // unused rest of the buffer for short args
	size   int    // bytes that are charged for args
	resp   int    // the protocol that it wants of commands' replies
	ended  error  // by the host

	memory   budget.Meter // of all but out, which has its own
	reserved int          // bytes of memory that are for Lua values
	turns    *Turns
	turn     slot

	worlds  worlds
	loading *loading // of a library whose code runs

	began, paused time.Duration // when the script began, and last had its time looked at
	yielded       time.Duration // when the long script last let others have the processor
	long          bool          // it has run for more than a slice
	limits        lua.Limits
	sound         bool // it has come to an end: after a panic nobody uses it again
}

// state returns one from the pool.
func (e *Engine) state() (*state, error) {
	if s, ok := e.states.Get().(*state); ok {
		return s, nil
	}
	s := &state{engine: e, lua: lua.New(), out: family.NewReply(0)}
	if err := errors.Join(s.lua.OpenLibraries(), s.openRedis(), s.openWorlds()); err != nil {
		return nil, fmt.Errorf("prepare an interpreter: %w", err)
	}
	s.lua.Caught = caught
	s.lua.Seal(nameKeys, nameArgs)
	s.turn.engine = e
	s.limits = lua.Limits{Bytes: e.heapMax, Reserve: s.reserve, Stack: s.memory.Grow, Pause: s.pause}
	return s, s.sealWorlds()
}

func (s *state) begin(x *Execution) {
	s.chargeTo(x.Memory)
	s.turns = cmp.Or(x.Turns, &s.engine.turns)
	s.host, s.resp, s.ended, s.sound = x.Host, 2, nil, false
	s.began = time.Since(s.engine.since)
	s.paused, s.long = s.began, false
	s.lua.Seed(rand.Int32()) // Redis' generator goes on from script to script
}

const (
	keptReply = 64 << 10 // bytes of a state's buffers that stay with it
)

// release puts a state back for the next script, of whatever namespace: nothing is left of this one's.
func (e *Engine) release(s *state) {
	s.turn.end()
	s.chargeTo(nil)
	if !s.sound {
		return
	}
	s.lua.Globals = s.worlds.scripts
	s.lua.Reset()
	s.host, s.ended, s.loading, s.turns = nil, nil, nil, nil
	s.out.Reset(keptReply)
	s.size = 0 // its charge is released
	s.dropArgs()
	e.states.Put(s)
}

// pause is called every some 10 µs.
func (s *state) pause() error {
	now := time.Since(s.engine.since)
	if now-s.paused < slice {
		if s.long && now-s.yielded >= yieldEvery {
			s.engine.yield()
			s.yielded = time.Since(s.engine.since)
		}
		return nil
	}
	s.turn.end()
	err := s.host.Goes(now - s.began)
	if err == nil && !s.long {
		err = s.reserve(s.limits.Reserved)
	}
	if err != nil {
		s.ended = err
		return err
	}
	s.engine.yield()
	s.turn.take(s.turns)
	s.long, s.paused = true, time.Since(s.engine.since)
	s.yielded = s.paused
	return nil
}

// ends turns what has ended a script into the error for its client.
func (s *state) ends(err error) error {
	switch {
	case s.ended != nil:
		return s.ended
	case errors.Is(err, lua.ErrMemory):
		return ErrMemory
	}
	return err
}
