package script

import (
	"bytes"
	"errors"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script/lua"
)

// In Redis a library's code runs once, when it is loaded, and its functions live on in the only interpreter. In Atoll
// many interpreters run functions concurrently, on every node, and serve other tenants in between. So each call first
// runs the library's code, which recreates the functions, and then runs the called function. Code that only registers
// functions, which is nearly all that Redis allows there, takes a few microseconds. Changes to a library's local
// variables are lost after the call. If they were kept in one of many interpreters, a later call would see them only by
// chance.

var (
	errMetadata    = family.Error("ERR Invalid library metadata")
	errLibraryName = family.Error("ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long")
	errNoFunctions = family.Error("ERR No functions registered")
	errLoadTime    = family.Error("ERR FUNCTION LOAD timeout")
)

// LibraryName reads the first line of a library, such as "#!lua name=mylib".
func LibraryName(source []byte) (name string, err error) {
	if !bytes.HasPrefix(source, []byte("#!")) {
		return "", family.Error("ERR Missing library metadata")
	}
	end := bytes.IndexAny(source, "\n\x00")
	if end < 0 || source[end] == 0 {
		return "", errMetadata
	}
	if end > headerMax {
		return "", errHeaderLong
	}
	words, err := SplitWords(string(source[:end]))
	if err != nil || len(words) == 0 {
		return "", errMetadata
	}
	named := false
	for _, word := range words[1:] {
		if len(word) < len("name=") || !strings.EqualFold(word[:len("name=")], "name=") {
			return "", family.Error("ERR Invalid metadata value given: " + word)
		}
		if named {
			return "", family.Error("ERR Invalid metadata value, name argument was given multiple times")
		}
		name, named = word[len("name="):], true
	}
	switch engine := words[0][len("#!"):]; {
	case !named:
		return "", family.Error("ERR Library name was not given")
	case !isName(name):
		return "", errLibraryName
	case !strings.EqualFold(engine, "lua"):
		return "", family.Error("ERR Engine '" + engine + "' not found")
	}
	return name, nil
}

// isName reports whether a library or a function may have that name.
func isName(name string) bool {
	return name != "" && strings.IndexFunc(name, func(r rune) bool {
		return r != '_' && (r < '0' || r > '9') && (r < 'A' || r > 'Z') && (r < 'a' || r > 'z')
	}) < 0
}

// LoadTime is how long the code of a library may run when it is loaded, as in Redis.
const LoadTime = 500 * time.Millisecond

// loadHost ends a library's code that runs for too long.
type loadHost struct{ Host }

func (h loadHost) Goes(on time.Duration) error {
	if on > LoadTime {
		return errLoadTime
	}
	return h.Host.Goes(on)
}

// Load is LoadLibrary without a namespace.
//
// Deprecated: use LoadLibrary.
func (e *Engine) Load(source []byte, h Host) (*datatype.Library, error) {
	return e.LoadLibrary(source, &Execution{Host: h})
}

// LoadLibrary compiles a library and runs its top-level code, which registers its functions. It only uses the fields
// Host, Memory and Turns of x. The error can be sent to the client as it is.
func (e *Engine) LoadLibrary(source []byte, x *Execution) (*datatype.Library, error) {
	name, err := LibraryName(source)
	if err != nil {
		return nil, err
	}
	_, code, err := compileLibrary(source, x.Memory)
	if err != nil {
		return nil, err
	}
	if err := code.chargeForRun(x.Memory); err != nil {
		return nil, err
	}
	defer code.releaseRunCharge(x.Memory)
	s, err := e.acquireState()
	if err != nil {
		return nil, err
	}
	defer e.release(s)
	s.beginExecution(x)
	s.host, s.limits.Steps, s.loading = loadHost{x.Host}, 0, &loading{}
	err = s.loadLibrary(code)
	s.reusable = true
	if err != nil {
		return nil, s.loadError(err)
	}
	if len(s.loading.functions) == 0 {
		return nil, errNoFunctions
	}
	return &datatype.Library{Name: name, Functions: s.loading.functions}, nil
}

// loadError converts the reason why a library's code failed to the error for its client.
func (s *state) loadError(err error) error {
	if errors.Is(s.ended, errLoadTime) {
		return registering(string(errLoadTime))
	}
	raised, ok := errors.AsType[*lua.Error](err)
	if !ok {
		return s.clientError(err)
	}
	text, err := s.errorText(raised)
	if err != nil {
		return err
	}
	return registering(text)
}

func registering(reason string) error {
	return family.Error("ERR Error registering functions: " + reason)
}

// loadLibrary runs a library's top-level code with the few globals that it may use.
func (s *state) loadLibrary(code *Code) error {
	s.lua.Globals = s.environments.loading
	_, err := s.lua.Run(code.proto, s.limits)
	return err
}

// callFunction runs a library's code, and then the function that was called.
func (s *state) callFunction(x *Execution, library *Code) ([]lua.Value, error) {
	keys, args := s.lua.Globals.Get(nameKeys), s.lua.Globals.Get(nameArgs)
	s.lua.PinValue(keys) // Keep both tables counted as live memory while the library's code runs.
	defer s.lua.UnpinValue()
	s.lua.PinValue(args)
	defer s.lua.UnpinValue()
	s.loading = &loading{only: x.Script.Function}
	if err := s.loadLibrary(library); err != nil {
		return nil, err
	}
	s.lua.Globals = s.environments.functions
	found := s.loading.found
	s.loading = nil
	return s.lua.RunFunction(found, s.limits, keys, args)
}
