package functions

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/reference"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
)

// WriteList writes the reply to FUNCTION LIST. Unless pattern is nil, it lists only the libraries whose names match it
// in lower case.
func (s Store) WriteList(out *family.Reply, pattern []byte, withCode bool) {
	list := slices.Collect(s.Index().libraries.values())
	if pattern != nil {
		p := datatype.NewPattern(pattern)
		list = slices.DeleteFunc(list, func(lib *datatype.Library) bool { return !p.Match([]byte(strings.ToLower(lib.Name))) })
	}
	fields := 3
	if withCode {
		fields++
	}
	out.Array(len(list))
	for _, lib := range list {
		if out.Overflowed() {
			return
		}
		out.Map(fields)
		writeLibrary(out, lib)
		if withCode {
			code, _ := s.storedLibraries().Code(lib.Name)
			out.BulkString("library_code")
			out.Bulk(code)
		}
	}
}

// writeLibrary writes the three fields that every entry of FUNCTION LIST has.
func writeLibrary(out *family.Reply, lib *datatype.Library) {
	out.BulkString("library_name")
	out.BulkString(lib.Name)
	out.BulkString("engine")
	out.BulkString("LUA")
	out.BulkString("functions")
	out.Array(len(lib.Functions))
	for _, f := range lib.Functions {
		out.Map(3)
		out.BulkString("name")
		out.BulkString(f.Name)
		out.BulkString("description")
		if f.Described {
			out.BulkString(f.Description)
		} else {
			out.Null()
		}
		out.BulkString("flags")
		reference.WriteSet(out, f.Flags.Names())
	}
}

// ListFunctions implements Kvrocks' FUNCTION LISTFUNC [FUNCNAME prefix].
func (c *Call) ListFunctions() {
	var prefix []byte
	if len(c.Args) == 4 && wire.IsKeyword(c.Args[2], "FUNCNAME") {
		prefix = c.Args[3]
	} else if len(c.Args) != 2 {
		c.Fail(family.ErrSyntax)
		return
	}
	var list []*Function
	for f := range c.Store.Index().functions.values() {
		if len(f.Function) >= len(prefix) && f.Function[:len(prefix)] == string(prefix) {
			list = append(list, f)
		}
	}
	slices.SortFunc(list, func(a, b *Function) int { return strings.Compare(a.Function, b.Function) }) // The index ignores case.
	c.Out.Array(len(list))
	for _, f := range list {
		c.Out.Map(2)
		wire.WriteTextField(c.Out, "function_name", f.Function)
		wire.WriteTextField(c.Out, "from_library", f.library.Name)
	}
}

// ListLibrary implements Kvrocks' FUNCTION LISTLIB name.
func (c *Call) ListLibrary() {
	lib := c.Store.Index().libraries.get(string(c.Args[2]))
	if lib == nil {
		c.Fail(errLibraryUnknown)
		return
	}
	c.Out.Map(3)
	wire.WriteTextField(c.Out, "library_name", lib.Name)
	wire.WriteTextField(c.Out, "engine", "lua")
	c.Out.SimpleString("functions")
	c.Out.Array(len(lib.Functions))
	for _, f := range lib.Functions {
		c.Out.BulkString(f.Name)
	}
}
