package script

import (
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/script/lua"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// The table fields that select a RESP type other than an array.
var (
	nameErr      = lua.Constant("err")
	nameOK       = lua.Constant("ok")
	nameDouble   = lua.Constant("double")
	nameMap      = lua.Constant("map")
	nameSet      = lua.Constant("set")
	nameBig      = lua.Constant("big_number")
	nameVerbatim = lua.Constant("verbatim_string")
	nameString   = lua.Constant("string")
	nameFormat   = lua.Constant("format")
)

// parser converts a command's reply to Lua values. The reply comes from this server, so it is complete and well-formed.
type parser struct {
	lua  *lua.State
	rest []byte
	err  error
}

// parseValue consumes the next value of the reply.
func (p *parser) parseValue() lua.Value {
	t, size := respclient.Next(p.rest)
	p.rest = p.rest[size:]
	if t.N < 0 {
		return lua.Bool(false) // the nulls of RESP2
	}
	switch t.Kind {
	case '$':
		return p.lua.StringFromBytes(t.Text)
	case ':':
		n, _ := strconv.ParseInt(string(t.Text), 10, 64)
		return lua.Number(float64(n))
	case '+':
		return p.singleFieldTable(nameOK, p.lua.StringFromBytes(t.Text))
	case '-':
		return p.singleFieldTable(nameErr, p.lua.StringFromBytes(t.Text))
	case '*':
		return p.parseArray(t.N)
	case '%':
		return p.singleFieldTable(nameMap, p.parseMap(t.N/2, true))
	case '~':
		return p.singleFieldTable(nameSet, p.parseMap(t.N, false))
	case '#':
		return lua.Bool(t.Text[0] == 't')
	case ',':
		f, _ := strconv.ParseFloat(string(t.Text), 64)
		return p.singleFieldTable(nameDouble, lua.Number(f))
	case '(':
		return p.singleFieldTable(nameBig, p.lua.StringFromBytes(t.Text))
	case '=':
		v := p.singleFieldTable(nameFormat, p.lua.StringFromBytes(t.Text[:3]))
		p.noteError(v.AsTable().Set(nameString, p.lua.StringFromBytes(t.Text[4:])))
		return p.singleFieldTable(nameVerbatim, v)
	}
	return lua.Nil // the null of RESP3
}

func (p *parser) noteError(err error) {
	if p.err == nil {
		p.err = err
	}
}

// ok reports whether parsing may continue. It checks that the Lua values created so far haven't exhausted the script's
// memory.
func (p *parser) ok() bool {
	p.noteError(p.lua.ChargeSteps(0))
	return p.err == nil
}

func (p *parser) singleFieldTable(name, v lua.Value) lua.Value {
	p.lua.PinValue(v)
	defer p.lua.UnpinValue()
	t := p.lua.NewTable(0, 1)
	p.noteError(t.Set(name, v))
	return t.Value()
}

func (p *parser) parseArray(n int) lua.Value {
	t := p.lua.NewTable(n, 0)
	p.lua.PinValue(t.Value())
	defer p.lua.UnpinValue()
	for i := 1; i <= n && p.ok(); i++ {
		p.noteError(t.SetInt(i, p.parseValue()))
	}
	return t.Value()
}

// parseMap converts a RESP map to a table. If mapped is false it converts a set, whose members become keys with the value
// true.
func (p *parser) parseMap(n int, mapped bool) lua.Value {
	t := p.lua.NewTable(0, n)
	p.lua.PinValue(t.Value())
	defer p.lua.UnpinValue()
	for i := 0; i < n && p.ok(); i++ {
		key, v := p.parseValue(), lua.Bool(true)
		if mapped {
			v = p.parseValue()
		}
		p.noteError(t.Set(key, v))
	}
	return t.Value()
}

// depthMax bounds the nesting of the tables that a script returns.
const depthMax = 4000

// replyMax bounds the number of values in a reply, because a table can refer to the same table many times.
const replyMax = 100_000_000

// valueSteps is the fixed cost of writing a value, in steps.
const valueSteps = 16

var errReplySize = family.Error("ERR the script's reply has more than " + strconv.Itoa(replyMax) + " values, counting those of nested tables; nothing was written")

// writer writes what a script returns.
type writer struct {
	lua     *lua.State
	out     *family.Reply
	resp    int // The RESP version that the script has chosen.
	left    int // The number of values that may still be written.
	charged int // The length of out up to which the script has been charged.
	err     error
}

// writeReply writes the value that the script has returned. After an error the caller has to discard what was written.
func (s *state) writeReply(out *family.Reply, v lua.Value) error {
	w := writer{lua: s.lua, out: out, resp: s.resp, left: replyMax, charged: out.Len()}
	if w.writeValue(v, 1); w.err != nil {
		return s.clientError(w.err)
	}
	return nil
}

// chargeValues charges a table's n values to the script's step limit and to replyMax. A reply can refer to one large table
// many times, so writing it must count as work of the script.
func (w *writer) chargeValues(n int) {
	if w.left -= n; w.left < 0 {
		w.err = errReplySize
	} else {
		w.err = w.lua.ChargeSteps(1 + n>>2)
	}
}

// chargeBytes charges what was written since the last call, because a reply can also refer to one long string many times.
func (w *writer) chargeBytes() {
	written := max(w.out.Len()-w.charged, 0)
	w.charged += written
	w.err = w.lua.ChargeSteps(valueSteps + written>>2)
}

func (w *writer) stopped() bool { return w.err != nil || w.out.Overflowed() }

func (w *writer) writeValue(v lua.Value, depth int) {
	if w.stopped() {
		return
	}
	w.chargeBytes()
	if w.err != nil {
		return
	}
	if depth > depthMax {
		w.out.Error("ERR reached lua stack limit")
		return
	}
	switch v.Kind() {
	case lua.KindString:
		text, _ := v.AsString()
		w.out.BulkString(text)
	case lua.KindNumber:
		f, _ := v.AsNumber()
		w.out.Int(int64(lua.ToInt(f)))
	case lua.KindBoolean:
		switch {
		case w.resp == 3:
			w.out.Bool(v.IsTruthy())
		case v.IsTruthy():
			w.out.Int(1)
		default:
			w.out.Null()
		}
	case lua.KindTable:
		w.writeTable(v.AsTable(), depth)
	default:
		w.out.Null()
	}
}

// writeTable writes a Lua table as a reply. A field such as "err", "ok" or "map" selects the RESP type. Any other table is
// written as an array, up to its first nil.
func (w *writer) writeTable(t *lua.Table, depth int) {
	if w.err = w.lua.EnterRecursion(depth); w.err != nil {
		return
	}
	if text, ok := t.Get(nameErr).AsString(); ok {
		w.out.Error(cut(text))
		return
	}
	if text, ok := t.Get(nameOK).AsString(); ok {
		w.out.SimpleString(cut(text))
		return
	}
	if f, ok := t.Get(nameDouble).AsNumber(); ok {
		w.out.Double(f)
		return
	}
	if m := t.Get(nameMap).AsTable(); m != nil {
		w.writeMap(m, depth, true)
		return
	}
	if m := t.Get(nameSet).AsTable(); m != nil {
		w.writeMap(m, depth, false)
		return
	}
	if digits, ok := t.Get(nameBig).AsString(); ok {
		w.out.BigNumber(lineBreaks.Replace(digits))
		return
	}
	if m := t.Get(nameVerbatim).AsTable(); m != nil {
		text, ok := m.Get(nameString).AsString()
		format, also := m.Get(nameFormat).AsString()
		if ok && also {
			w.out.Verbatim((format + "   ")[:3], text)
			return
		}
	}
	n := 0
	for !t.GetInt(n + 1).IsNil() {
		n++
	}
	w.chargeValues(n)
	w.out.Array(n)
	for i := 1; i <= n && !w.stopped(); i++ {
		w.writeValue(t.GetInt(i), depth+1)
	}
}

// lineBreaks removes the characters that would end a RESP line early.
var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

// cut returns a text up to its first zero byte, which is all that Redis reads of statuses and errors.
func cut(text string) string {
	text, _, _ = strings.Cut(text, "\x00")
	return text
}

// writeMap writes a table as a RESP map. If mapped is false, it writes only the keys, as a set.
func (w *writer) writeMap(t *lua.Table, depth int, mapped bool) {
	n := 0
	for range all(t) {
		n++
	}
	w.chargeValues(n)
	if mapped {
		w.out.Map(n)
	} else {
		w.out.Set(n)
	}
	for key, v := range all(t) {
		if w.stopped() {
			return
		}
		w.writeValue(key, depth+1)
		if mapped {
			w.writeValue(v, depth+1)
		}
	}
}

// all yields the pairs of a table.
func all(t *lua.Table) iter.Seq2[lua.Value, lua.Value] {
	return func(yield func(key, v lua.Value) bool) {
		for key, v, err := t.Next(lua.Nil); err == nil && !key.IsNil(); key, v, err = t.Next(key) {
			if !yield(key, v) {
				return
			}
		}
	}
}

// writeUncaughtError writes the reply for an error that the script didn't catch. name is the script's SHA or function name.
func (s *state) writeUncaughtError(err error, name string, out *family.Reply) error {
	raised, ok := errors.AsType[*lua.Error](err)
	if !ok {
		return s.clientError(err)
	}
	text, err := s.errorText(raised)
	if err != nil {
		return err
	}
	if raised.Source != "" {
		text = fmt.Sprintf("%s script: %s, on %s:%d.", text, name, raised.Source, raised.Line)
	}
	out.Error(text)
	return nil
}

// errorText returns the text of an error that a script has raised. It charges the memory for the copies of the text that
// building the reply takes.
func (s *state) errorText(raised *lua.Error) (string, error) {
	const copies = 3
	code, text := "ERR ", "unknown error"
	if t := raised.Value.AsTable(); t == nil {
		text = plainToString(raised.Value)
	} else if reason, ok := lua.ToString(t.Get(nameErr)); ok {
		code, text = "", reason
	}
	text = cut(text)
	if err := s.memory.Grow(copies * len(text)); err != nil {
		return "", err
	}
	return code + text, nil
}

// plainToString converts a value as tostring does, ignoring metatables.
func plainToString(v lua.Value) string {
	if text, ok := lua.ToString(v); ok {
		return text
	}
	if v.Kind() == lua.KindBoolean {
		return strconv.FormatBool(v.IsTruthy())
	}
	return v.Kind().String()
}
