package script

import (
	"cmp"
	"crypto/sha1" //nolint:gosec // redis.sha1hex
	"encoding/hex"
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/script/lua"
)

// Version is the Redis version that scripts are told, as text and as the number 0x00MMmmpp.
const (
	Version       = "7.4.1"
	versionNumber = 7<<16 | 4<<8 | 1
)

// The levels of redis.log.
const (
	LogDebug = iota
	LogVerbose
	LogNotice
	LogWarning
)

// registerRedisLibrary makes the table redis, which scripts also find as server.
func (s *state) registerRedisLibrary() error {
	t := s.lua.NewTable(0, 24)
	err := s.lua.Register(t, map[string]lua.Function{
		"call":  func(c *lua.Call) error { return s.redisCall(c, false) },
		"pcall": func(c *lua.Call) error { return s.redisCall(c, true) },
		"error_reply": func(c *lua.Call) error {
			return single(c, func(text string) (string, string) { return "err", withCode(cut(text)) })
		},
		"status_reply":       func(c *lua.Call) error { return single(c, func(text string) (string, string) { return "ok", text }) },
		"sha1hex":            sha1hex,
		"log":                s.redisLog,
		"setresp":            s.setResp,
		"acl_check_cmd":      s.aclCheck,
		"set_repl":           setRepl,
		"replicate_commands": func(c *lua.Call) error { return c.Return(lua.Bool(true)) },
		"breakpoint":         func(c *lua.Call) error { return c.Return(lua.Bool(false)) },
		"debug":              func(c *lua.Call) error { return c.Return() },
	})
	for name, n := range map[string]float64{
		"LOG_DEBUG": LogDebug, "LOG_VERBOSE": LogVerbose, "LOG_NOTICE": LogNotice, "LOG_WARNING": LogWarning,
		"REPL_NONE": 0, "REPL_AOF": 1, "REPL_REPLICA": 2, "REPL_SLAVE": 2, "REPL_ALL": replAll,
		"REDIS_VERSION_NUM": versionNumber,
	} {
		err = errors.Join(err, t.Set(lua.Constant(name), lua.Number(n)))
	}
	return errors.Join(err, t.Set(lua.Constant("REDIS_VERSION"), lua.Constant(Version)),
		s.lua.SetGlobal(lua.Constant("redis"), t.Value()), s.lua.SetGlobal(lua.Constant("server"), t.Value()))
}

// fail raises an error as Redis' own functions do: as a table whose text starts with an error code.
func fail(c *lua.Call, text string) error { return c.Raise(errorTable(c.State, text)) }

// errorTable returns the Lua representation of an error reply.
func errorTable(s *lua.State, text string) lua.Value {
	t := s.NewTable(0, 1)
	_ = t.Set(nameErr, s.String(text)) // If memory is exhausted, the interpreter's next check reports it.
	return t.Value()
}

// withCode gives an error's text a code where it has none.
func withCode(text string) string {
	rest, code := strings.CutPrefix(text, "-")
	if code && strings.Contains(rest, " ") || !code && strings.Contains(text, " ") {
		return rest
	}
	return "ERR " + rest
}

// caught converts an error value to the results of Lua's pcall. As in Redis, an error reply table is reduced to its
// message.
func caught(v lua.Value) []lua.Value {
	if t := v.AsTable(); t != nil {
		reason := t.Get(nameErr)
		if _, ok := lua.ToString(reason); ok {
			return []lua.Value{reason}
		}
		return []lua.Value{v, reason}
	}
	return []lua.Value{v}
}

// single implements redis.error_reply and redis.status_reply, which wrap their only argument in a table.
func single(c *lua.Call, field func(text string) (name, value string)) error {
	text, ok := c.Arg(1).AsString()
	if c.ArgCount() != 1 || !ok {
		return c.Return(errorTable(c.State, "ERR wrong number or type of arguments"))
	}
	if err := c.ChargeAlloc(len(text)); err != nil { // field may copy it
		return err
	}
	name, value := field(text)
	t := c.NewTable(0, 1)
	if err := t.Set(lua.Constant(name), c.String(value)); err != nil {
		return err
	}
	return c.Return(t.Value())
}

func sha1hex(c *lua.Call) error {
	if c.ArgCount() != 1 {
		return fail(c, "ERR wrong number of arguments")
	}
	text, _ := lua.ToString(c.Arg(1))
	sum := sha1.New()       //nolint:gosec // it is what scripts ask for
	var piece [1 << 10]byte // converting the whole text would copy it
	for text != "" {
		n := copy(piece[:], text)
		if err := c.ChargeSteps(n >> 2); err != nil {
			return err
		}
		sum.Write(piece[:n])
		text = text[n:]
	}
	return c.Return(c.String(hex.EncodeToString(sum.Sum(nil))))
}

func (s *state) redisLog(c *lua.Call) error {
	level, ok := c.Arg(1).AsNumber()
	switch {
	case c.ArgCount() < 2:
		return fail(c, "ERR redis.log() requires two arguments or more.")
	case !ok:
		return fail(c, "ERR First argument must be a number (log level).")
	case level < LogDebug || level > LogWarning:
		return fail(c, "ERR Invalid debug level.")
	}
	var words []string
	for i, size := 2, 0; i <= c.ArgCount() && size <= logMax; i++ {
		if text, ok := lua.ToString(c.Arg(i)); ok {
			words = append(words, text[:min(len(text), logMax)])
			size += len(text) + 1
		}
	}
	line := strings.Join(words, " ")
	s.host.Log(int(level), line[:min(len(line), logMax)])
	return c.Return()
}

// logMax is how much of a line of redis.log is kept, in bytes, as in Redis.
const logMax = 1024

func (s *state) setResp(c *lua.Call) error {
	if c.ArgCount() != 1 {
		return fail(c, "ERR redis.setresp() requires one argument.")
	}
	n, _ := lua.ToNumber(c.Arg(1))
	if n != 2 && n != 3 {
		return fail(c, "ERR RESP version must be 2 or 3.")
	}
	s.resp = int(n)
	return c.Return()
}

const replAll = 3

// setRepl validates the argument of redis.set_repl and ignores it. Atoll always replicates all of a script's writes.
func setRepl(c *lua.Call) error {
	if c.ArgCount() != 1 {
		return fail(c, "ERR redis.set_repl() requires two arguments.")
	}
	if n, _ := lua.ToNumber(c.Arg(1)); lua.ToInt(n)&^replAll != 0 {
		return fail(c, "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
	}
	return c.Return()
}

func (s *state) aclCheck(c *lua.Call) error {
	if reason, err := s.readArguments(c); err != nil {
		return err
	} else if reason != "" {
		return fail(c, reason)
	}
	allowed, known := s.host.Allows(s.args)
	s.dropArgs()
	if !known {
		return fail(c, "ERR Invalid command passed to redis.acl_check_cmd()")
	}
	return c.Return(lua.Bool(allowed))
}

// readArguments converts the Lua arguments to a command in s.args, or returns the reason why they are invalid. An error ends the
// script.
func (s *state) readArguments(c *lua.Call) (reason string, err error) {
	if c.ArgCount() == 0 {
		return "ERR Please specify at least one argument for this redis lib call", nil
	}
	size := 0
	for i := 1; i <= c.ArgCount(); i++ {
		v := c.Arg(i)
		if text, ok := v.AsString(); ok {
			size += len(text)
		} else if _, ok := v.AsNumber(); ok {
			size += numberMax
		} else {
			return "ERR Lua redis lib command arguments must be strings or integers", nil
		}
	}
	if err := s.spend(work.Copy(size)); err != nil {
		return "", s.abort(err)
	}
	if err := s.memory.Grow(size); err != nil {
		return "", s.abort(err)
	}
	s.size = size
	for i := 1; i <= c.ArgCount(); i++ {
		if text, ok := c.Arg(i).AsString(); ok {
			s.args = append(s.args, append(s.argumentBuffer(len(text)), text...))
		} else {
			n, _ := c.Arg(i).AsNumber()
			var digits [numberMax]byte
			text := appendNumber(digits[:0], n)
			s.args = append(s.args, append(s.argumentBuffer(len(text)), text...))
		}
	}
	return "", nil
}

// argumentBuffer returns an empty slice with capacity for a command argument of that size.
//
// The memory is never reused, because the transaction may refer to an argument until it commits, after the script has
// ended. The transaction is only charged for the argument's own length. So a long argument gets its own allocation, and
// short ones share small buffers.
func (s *state) argumentBuffer(size int) []byte {
	if size > textBytes/2 {
		return make([]byte, 0, size)
	}
	if s.text == nil || len(s.text) < size { // an empty argument must not be nil
		s.text = make([]byte, textBytes)
	}
	room := s.text[:0:size]
	s.text = s.text[size:]
	return room
}

// textBytes is the size of a buffer for short arguments.
const textBytes = 512

// dropArgs releases the arguments of the last command.
func (s *state) dropArgs() {
	clear(s.args)
	s.memory.Shrink(s.size)
	s.args, s.size = s.args[:0], 0
}

// abort records an external reason to abort the script, and returns a Lua error that pcall can't catch.
func (s *state) abort(reason error) error {
	s.ended = reason
	return &lua.Killed{Reason: reason}
}

// numberMax is more than appendNumber writes, in bytes.
const numberMax = 32

// appendNumber formats a Lua number as a command argument, without losing precision. Integers are written without an
// exponent, which many commands would reject.
func appendNumber(dst []byte, f float64) []byte {
	if math.Abs(f) <= 1<<62 && f == math.Trunc(f) {
		return strconv.AppendInt(dst, int64(f), 10)
	}
	return family.AppendDouble(dst, f)
}

// callSteps is the fixed cost of a command in steps.
const callSteps = 200

// redisCall is redis.call, and redis.pcall, which returns an error reply instead of raising it.
func (s *state) redisCall(c *lua.Call, protected bool) error {
	reason, err := s.readArguments(c)
	if err != nil {
		return err
	}
	if reason == "" {
		defer s.out.Reset(retainedBytes)
		s.out.SetProto(s.resp)
		if c.ResultsIgnored() {
			s.inputs.IgnoreNextReply()
		}
		err := s.host.Call(s.args, s.out)
		size := s.size
		s.dropArgs()
		if err == nil && s.out.Overflowed() {
			err = cmp.Or(s.out.Err(), error(errReplySize))
		}
		if err != nil {
			return s.abort(err)
		}
		reply := s.out.Bytes()
		if err := c.ChargeSteps(callSteps + (size+len(reply))>>4); err != nil {
			return err
		}
		if reply[0] != '-' {
			p := parser{lua: c.State, rest: reply}
			v := p.parseValue()
			if p.err != nil {
				return p.err
			}
			return c.Return(v)
		}
		reason = string(reply[1 : len(reply)-2])
	}
	if protected {
		return c.Return(errorTable(c.State, reason))
	}
	return fail(c, reason)
}
