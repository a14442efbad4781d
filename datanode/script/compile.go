package script

import (
	"bytes"
	"errors"
	"sync"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/script/lua"
)

// SourceMax is the longest text that is compiled, in bytes.
const SourceMax = 4 << 20

var (
	errSourceLong  = family.Error("ERR Error compiling script (new function): a script may be at most 4194304 bytes long")
	errLibraryLong = family.Error("ERR Error compiling function: a library may be at most 4194304 bytes long")
)

// Code is the large part of a Script: its source and its compiled form. Any number of interpreters can run it
// concurrently.
//
// When a cache evicts a Script, it clears the Script's pointer to its Code. A queued command can refer to the Script
// indefinitely, and would otherwise keep the Code in memory without being charged for it.
type Code struct {
	source string
	proto  *lua.Proto
	bytes  int // The size of the source, the compiled form and the cache entry.

	mu   sync.Mutex
	runs int // The number of running calls. It is only counted for large code.
}

// entryBytes is what a cached script takes beside its text and its compiled form.
const entryBytes = 512

// Compile compiles a script without caching it or charging a memory budget. Its error can be sent to the client as it
// is.
func Compile(source []byte) (*Script, error) {
	s, code, err := compileScript(source, nil)
	if err != nil {
		return nil, err
	}
	s.Source = code.source
	s.code.Store(code)
	return s, nil
}

// compileScript returns a script and the code that belongs to it. The account is charged only while the compiler runs.
func compileScript(source []byte, a *budget.Account) (*Script, *Code, error) {
	if len(source) > SourceMax {
		return nil, nil, errSourceLong
	}
	s := &Script{SHA: Sum(source)}
	body, err := s.parseShebang(source)
	if err != nil {
		return nil, nil, err
	}
	code, err := compileText(source, body, "@user_script", "ERR Error compiling script (new function): ", a)
	return s, code, err
}

// compileLibrary is compileScript for a library whose first line has been validated.
func compileLibrary(source []byte, a *budget.Account) (*Script, *Code, error) {
	if len(source) > SourceMax {
		return nil, nil, errLibraryLong
	}
	code, err := compileText(source, bytes.IndexByte(source, '\n'), "@user_function", "ERR Error compiling function: ", a)
	return &Script{SHA: Sum(source), library: true}, code, err
}

// compileText compiles source[body:]. prefix is prepended to the message of a syntax error.
func compileText(source []byte, body int, name, prefix string, a *budget.Account) (*Code, error) {
	var memory budget.Meter
	memory.Reset(a)
	defer memory.Reset(nil)
	if err := memory.Grow(len(source)); err != nil {
		return nil, err
	}
	text := string(source)
	proto, err := lua.CompileCharged(text[body:], name, memory.Grow)
	if _, refused := errors.AsType[*budget.Error](err); refused {
		return nil, err
	} else if err != nil {
		return nil, family.Error(prefix + err.Error())
	}
	return &Code{source: text, proto: proto, bytes: entryBytes + len(text) + proto.Size()}, nil
}

// chargeForRun charges large code to the account a while any call is running the code, because the cache may evict it and drop
// its own charge meanwhile. Concurrent calls share one charge. Call done with the same account afterwards.
func (c *Code) chargeForRun(a *budget.Account) error {
	if c.bytes <= budget.Free {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs == 0 {
		if err := a.Charge(c.bytes); err != nil {
			return err
		}
	}
	c.runs++
	return nil
}

func (c *Code) releaseRunCharge(a *budget.Account) {
	if c.bytes <= budget.Free {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs--; c.runs == 0 {
		a.Release(c.bytes)
	}
}
