// Package library checks and converts function libraries for imports and exports. Kvrocks has its own form of
// redis.register_function.
package library

import (
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/script"
)

// adapter makes redis.register_function take flags as a third argument, as Kvrocks does. It is inserted into a library's
// code, which then loads in Redis and in every version of Atoll. It has no line break, so line numbers stay the same.
//
// It hides the global "redis" behind a local variable. The global is one table while a library loads and another while a
// function runs, so each function first updates the variable.
const adapter = `local function global_redis() return redis end ` +
	`local redis = {log = redis.log, LOG_DEBUG = redis.LOG_DEBUG, LOG_VERBOSE = redis.LOG_VERBOSE, LOG_NOTICE = redis.LOG_NOTICE, LOG_WARNING = redis.LOG_WARNING} ` +
	`local server = redis ` +
	`function redis.register_function(name, callback, flags) global_redis().register_function{function_name = name, flags = flags, ` +
	`callback = function(keys, args) redis = global_redis() server = redis return callback(keys, args) end} end; `

// memoryBytes is the size from which the engine derives the memory limit of a library's top-level code.
const memoryBytes = 256 << 20

// Prepare returns the code to import for a library: the code itself if Atoll loads it, and otherwise its converted form. If
// Atoll loads neither, Prepare returns the code itself with the reason. functions are the names that the library registers.
func Prepare(code string) (prepared string, functions []string, err error) {
	engine := script.NewEngine(memoryBytes, runtime.Gosched)
	load := func(code string) error {
		loaded, err := engine.LoadLibrary([]byte(code), &script.Execution{Host: host{}})
		if err != nil {
			return err
		}
		for _, f := range loaded.Functions {
			functions = append(functions, f.Name)
		}
		return nil
	}
	err = load(code)
	if err == nil || !strings.Contains(err.Error(), "wrong number of arguments to redis.register_function") {
		return code, functions, err
	}
	header, body, _ := strings.Cut(code, "\n")
	converted := header + "\n" + adapter + body
	if err := load(converted); err != nil {
		return code, nil, err
	}
	return converted, functions, nil
}

// Original undoes the conversion of Prepare.
func Original(code string) string {
	header, body, _ := strings.Cut(code, "\n")
	if body, converted := strings.CutPrefix(body, adapter); converted {
		return header + "\n" + body
	}
	return code
}

// renamer puts a prefix before the name of each function that a library registers, in either form of the call. Like adapter, it
// has no line break. Servers allow no metatable while a library loads, so it copies the members of "redis" one by one.
const renamer = `local redis = {log = redis.log, LOG_DEBUG = redis.LOG_DEBUG, LOG_VERBOSE = redis.LOG_VERBOSE, LOG_NOTICE = redis.LOG_NOTICE, ` +
	`LOG_WARNING = redis.LOG_WARNING, REDIS_VERSION = redis.REDIS_VERSION, REDIS_VERSION_NUM = redis.REDIS_VERSION_NUM, ` +
	`register_function = function(first, ...) if ... then return redis.register_function(%[1]q .. first, ...) end ` +
	`first.function_name = %[1]q .. first.function_name return redis.register_function(first) end} `

// Renamed returns a copy of a library that can be loaded beside the library itself, to learn whether a server accepts it. The copy
// has the given name, which also begins the names of its functions. Its functions can't be called. serverAlias says whether the
// server has the global "server" beside "redis", as Valkey does.
func Renamed(code, name string, serverAlias bool) string {
	header, body, _ := strings.Cut(code, "\n")
	words := strings.Fields(header)
	for i, word := range words {
		if strings.HasPrefix(strings.ToLower(word), "name=") {
			words[i] = word[:len("name=")] + name
		}
	}
	prelude := fmt.Sprintf(renamer, name)
	if serverAlias {
		prelude += "local server = redis "
	}
	return strings.Join(words, " ") + "\n" + prelude + "; " + body
}

// host serves a library's top-level code, which can't call commands.
type host struct{ script.Host }

func (host) Log(int, string)          {}
func (host) Goes(time.Duration) error { return nil }
