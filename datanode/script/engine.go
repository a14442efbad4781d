package script

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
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
}

// Engine runs the scripts of a node.
//
// A script may be anybody's, and may never end. So unless it ends within the few steps that a shared run allows, it runs on the goroutine of its own
// connection. Every script is stopped every some 10 µs to look at three things:
//
//   - Time: one that takes longer than slice is long. Long scripts share places, one fewer than there are processors, and hand theirs on
//     after each slice. So however many of them there are, one processor is for everybody else. The kernel may run two of Go's
//     processors on one of its own, so a long script also lets clients go first several times in a slice.
//   - Memory: a script has memoryFree without asking. Beyond that it takes from what all scripts may have together, and one may take a
//     quarter of it.
//   - Its host, which knows why it should end.
type Engine struct {
	bytes  int           // that all scripts may take beyond memoryFree
	held   atomic.Int64  // of these
	places chan struct{} // of long scripts
	yield  func()
	states sync.Pool // of *state
	since  time.Time
}

const (
	memoryFree = 1 << 20
	memoryPart = 4 // a script may take one of so many parts
	slice      = time.Millisecond
	yieldEvery = slice / 5
)

// ErrMemory is the reply to a script that needs more memory than there is for it.
var ErrMemory = family.Error("ERR the script needs more memory than there is for it: a quarter of client-memory is for all scripts; nothing was written")

// NewEngine returns an engine whose scripts take so many bytes together, about. They call yield, which lets others have the processor.
func NewEngine(bytes int, yield func()) *Engine {
	return &Engine{bytes: bytes, yield: yield, places: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)-1)), since: time.Now()}
}

// Held returns how many bytes the scripts hold that run now, beyond what each may have without asking.
func (e *Engine) Held() int { return int(e.held.Load()) }

// Run executes a script, and writes its reply, which may be an error that it has raised. An error that Run returns has ended the script from
// outside: nothing is written to Out then, and what the script did must not stay.
func (e *Engine) Run(x *Execution) error {
	s, err := e.state()
	if err != nil {
		return err
	}
	defer e.release(s)
	err = s.execute(x)
	s.sound = true
	return err
}

func (s *state) execute(x *Execution) error {
	s.begin(x.Host)
	if err := errors.Join(s.lua.SetList(nameKeys, x.Keys), s.lua.SetList(nameArgs, x.Args)); err != nil {
		return s.ends(err)
	}
	s.limits.Steps = x.Steps
	var results []lua.Value
	var err error
	if x.Library == nil {
		results, err = s.lua.Run(x.Script.proto, s.limits)
	} else {
		results, err = s.callFunction(x)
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
	text   []byte // of args, behind that of earlier ones
	size   int    // bytes of args, about
	resp   int    // the protocol that it wants of commands' replies
	ended  error  // by the host

	textHeld int // bytes of text that are charged to the script

	worlds  worlds
	loading *loading // of a library whose code runs

	began, paused time.Duration // when the script began, and last had its time looked at
	yielded       time.Duration // when the long script last let others have the processor
	long          bool          // it has a place
	allowed       int           // bytes that its values may take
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
	s.limits = lua.Limits{Bytes: memoryFree, More: s.more, Pause: s.pause}
	return s, s.sealWorlds()
}

func (s *state) begin(h Host) {
	s.host, s.resp, s.ended, s.sound = h, 2, nil, false
	s.began = time.Since(s.engine.since)
	s.paused, s.allowed, s.textHeld = s.began, memoryFree, 0
	s.lua.Seed(rand.Int32()) // Redis' generator goes on from script to script
}

const (
	keptReply = 64 << 10 // bytes of a state's buffers that stay with it
)

// release puts a state back for the next script, of whatever namespace: nothing is left of this one's.
func (e *Engine) release(s *state) {
	s.rest()
	e.held.Add(-int64(s.allowed - memoryFree))
	if !s.sound {
		return
	}
	s.lua.Globals = s.worlds.scripts
	s.lua.Reset()
	s.host, s.ended, s.loading = nil, nil, nil
	s.out.Reset(keptReply)
	clear(s.args)
	if s.args = s.args[:0]; cap(s.text) > keptReply {
		s.text = nil
	}
	e.states.Put(s)
}

// more gives a script twice the memory that it has needed so far, while there is some.
func (s *state) more(live int) int {
	e := s.engine
	want := min(max(2*s.allowed, live+live/2), memoryFree+e.bytes/memoryPart)
	if want <= live {
		return s.allowed
	}
	if e.held.Add(int64(want-s.allowed)) > int64(e.bytes) {
		e.held.Add(-int64(want - s.allowed))
		return s.allowed
	}
	s.allowed = want
	return want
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
	s.rest()
	if err := s.host.Goes(now - s.began); err != nil {
		s.ended = err
		return err
	}
	s.engine.yield()
	s.engine.places <- struct{}{}
	s.long, s.paused = true, time.Since(s.engine.since)
	s.yielded = s.paused
	return nil
}

// rest gives the place of a long script to the next one.
func (s *state) rest() {
	if s.long {
		s.long = false
		<-s.engine.places
	}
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
