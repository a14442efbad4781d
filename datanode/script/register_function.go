package script

import (
	"errors"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script/lua"
)

// environments are a state's tables of globals: for scripts, for functions, and for loading a library.
type environments struct {
	scripts *lua.Table
	// functions has the globals of scripts, except for KEYS and ARGV, which a function gets as arguments, and for parts
	// of the "redis" table.
	functions *lua.Table
	// loading is for a library's top-level code, which can only register functions, log, and read the version.
	loading *lua.Table
}

// scriptsOnly lists the members of the "redis" table that EVAL scripts can use, but FCALL functions can't.
var scriptsOnly = []string{"replicate_commands", "breakpoint", "debug"}

// openEnvironments creates the global tables for calling functions and for loading libraries. It must be called before
// lua.State.FinishSetup makes the interpreter's tables read-only.
func (s *state) openEnvironments() error {
	w := &s.environments
	w.scripts = s.lua.Globals
	w.functions, w.loading = s.lua.NewTable(0, 64), s.lua.NewTable(0, 4)
	redis, register := s.lua.NewTable(0, 32), s.lua.NewTable(0, 16)
	all := w.scripts.GetField("redis").AsTable()
	err := errors.Join(copyTable(redis, all), copyTable(w.functions, w.scripts), s.lua.Register(register, map[string]lua.Function{"register_function": s.registerFunction}))
	for _, name := range scriptsOnly {
		err = errors.Join(err, redis.SetField(name, lua.Nil))
	}
	for _, name := range []string{"log", "LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING", "REDIS_VERSION", "REDIS_VERSION_NUM"} {
		err = errors.Join(err, register.SetField(name, all.GetField(name)))
	}
	for _, name := range []string{"redis", "server"} {
		err = errors.Join(err, w.functions.SetField(name, redis.Value()), w.loading.SetField(name, register.Value()))
	}
	return errors.Join(err, w.functions.SetField("_G", w.functions.Value()))
}

func copyTable(to, from *lua.Table) error {
	for key, v := range all(from) {
		if err := to.Set(key, v); err != nil {
			return err
		}
	}
	return nil
}

// sealEnvironments makes the global tables for functions and for loading read-only, and makes reading an undefined
// global an error, as it is for scripts. It must be called after lua.State.FinishSetup.
func (s *state) sealEnvironments() error {
	strict := s.environments.scripts.Metatable()
	register := s.environments.loading.GetField("redis").AsTable()
	err := errors.Join(s.environments.functions.SetMetatable(strict), s.environments.loading.SetMetatable(strict), register.SetMetatable(strict))
	for _, t := range []*lua.Table{s.environments.functions, s.environments.loading, register, s.environments.functions.GetField("redis").AsTable()} {
		t.SetReadonly(true)
	}
	return err
}

// loading is what a library's code has registered so far.
type loading struct {
	only      string // The function to call. It is empty during FUNCTION LOAD, which records all functions.
	found     lua.Value
	functions []datatype.Function
	names     map[string]bool
	bytes     int
}

const (
	// FunctionsMax is the maximum number of functions in a namespace, and FunctionNamesMax the maximum total size of
	// their names and descriptions in bytes. Every node that runs the namespace's functions keeps this list in memory.
	FunctionsMax     = 10_000
	FunctionNamesMax = 1 << 20
)

// ErrFunctions is the reply when a namespace would exceed FunctionsMax or FunctionNamesMax.
var ErrFunctions = family.Error("ERR a namespace may have at most 10000 functions, whose names and descriptions may total at most 1 MiB")

// registerFunction is redis.register_function.
func (s *state) registerFunction(c *lua.Call) error {
	if s.loading == nil { // A function has kept the table "redis" of its library's top-level code.
		return fail(c, "ERR redis.register_function can only be called on FUNCTION LOAD command")
	}
	var f datatype.Function
	var callback lua.Value
	var wrong string
	switch c.ArgCount() {
	case 1:
		if c.Arg(1).Kind() != lua.KindTable {
			return fail(c, "ERR calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).")
		}
		callback, wrong = namedArguments(&f, c.Arg(1).AsTable())
	case 2:
		name, ok := lua.ToString(c.Arg(1))
		if f.Name, callback = name, c.Arg(2); !ok {
			wrong = "first argument to redis.register_function must be a string"
		} else if callback.Kind() != lua.KindFunction {
			wrong = "second argument to redis.register_function must be a function"
		}
	default:
		wrong = "wrong number of arguments to redis.register_function"
	}
	if wrong != "" {
		return fail(c, "ERR "+wrong)
	}
	l := s.loading
	if l.only != "" { // The checks below have passed when the library was loaded.
		if f.Name == l.only {
			l.found = callback
		}
		return c.Return()
	}
	l.bytes += len(f.Name) + len(f.Description)
	switch {
	case !isName(f.Name):
		return fail(c, string(errLibraryName)) // Redis also says "Library names" for a function name.
	case l.names[f.Name]:
		return fail(c, "ERR Function already exists in the library")
	case len(l.functions) == FunctionsMax || l.bytes > FunctionNamesMax:
		return fail(c, string(ErrFunctions))
	}
	if l.names == nil {
		l.names = map[string]bool{}
	}
	l.names[f.Name] = true
	l.functions = append(l.functions, f)
	return c.Return()
}

// namedArguments reads the table form of redis.register_function's arguments, or returns what is wrong with it.
func namedArguments(f *datatype.Function, t *lua.Table) (callback lua.Value, wrong string) {
	hasName := false
	for key, v := range all(t) {
		name, ok := lua.ToString(key)
		if !ok {
			return callback, "named argument key given to redis.register_function is not a string"
		}
		text, isText := lua.ToString(v)
		switch name {
		case "function_name":
			if f.Name, hasName = text, true; !isText {
				return callback, "function_name argument given to redis.register_function must be a string"
			}
		case "description":
			if f.Description, f.Described = text, true; !isText {
				return callback, "description argument given to redis.register_function must be a string"
			}
		case "callback":
			if callback = v; v.Kind() != lua.KindFunction {
				return callback, "callback argument given to redis.register_function must be a function"
			}
		case "flags":
			if v.Kind() != lua.KindTable {
				return callback, "flags argument to redis.register_function must be a table representing function flags"
			}
			for i := 1; !v.AsTable().GetInt(i).IsNil(); i++ {
				word, _ := lua.ToString(v.AsTable().GetInt(i))
				flag, known := datatype.FunctionFlag(word)
				if !known {
					return callback, "unknown flag given"
				}
				f.Flags |= flag
			}
		default:
			return callback, "unknown argument given to redis.register_function"
		}
	}
	switch {
	case !hasName:
		return callback, "redis.register_function must get a function name argument"
	case callback.IsNil():
		return callback, "redis.register_function must get a callback argument"
	}
	return callback, ""
}
