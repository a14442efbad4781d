package command

import (
	"bytes"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/internal/reference"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/store"
)

func functionList(c *Ctx) {
	var pattern []byte
	code := false
	for i := 2; i < len(c.Args); i++ {
		switch {
		case !code && is(c.Args[i], "withcode"):
			code = true
		case pattern == nil && is(c.Args[i], "libraryname"):
			if i++; i == len(c.Args) {
				c.Fail(errFunctionList)
				return
			}
			c.Tx.ChargeWorking(6 * len(c.Args[i])) // Two copies are made, and ToLower may turn each invalid byte into three.
			pattern = append([]byte{}, bytes.ToLower(c.Args[i])...)
		default:
			c.Out.Error("ERR Unknown argument " + printable(c.Args[i], 128))
			return
		}
	}
	list := slices.Collect(c.functionsOf(c.Tx).libraries.values())
	if pattern != nil {
		p := datatype.NewPattern(pattern)
		list = slices.DeleteFunc(list, func(lib *datatype.Library) bool { return !p.Match([]byte(strings.ToLower(lib.Name))) })
	}
	c.Out.Array(len(list))
	for _, lib := range list {
		if c.Out.Overflowed() {
			return
		}
		c.listLibrary(lib, code)
	}
}

func (c *Ctx) listLibrary(lib *datatype.Library, withCode bool) {
	out := c.Out
	out.Map(3 + int(bit(withCode)))
	textField(out, "library_name", lib.Name)
	textField(out, "engine", "LUA")
	out.BulkString("functions")
	out.Array(len(lib.Functions))
	for _, f := range lib.Functions {
		out.Map(3)
		textField(out, "name", f.Name)
		out.BulkString("description")
		if f.Described {
			out.BulkString(f.Description)
		} else {
			out.Null()
		}
		out.BulkString("flags")
		reference.WriteSet(out, f.Flags.Names())
	}
	if withCode {
		code, _ := c.librariesOf(c.Tx).Code(lib.Name)
		out.BulkString("library_code")
		out.Bulk(code)
	}
}

// functions returns the namespace's Redis functions. Outside a transaction it must not wait for a script. So it returns
// nil if the functions aren't cached and a script has locked the whole namespace.
func (c *Ctx) functions() *functionSet {
	if c.Tx != nil {
		return c.functionsOf(c.Tx)
	}
	ns := c.Session.namespaceIn(c.handle.Store())
	if set, ok := ns.FunctionIndex().(*functionSet); ok {
		return set
	}
	var tx store.Tx
	if !ns.Begin(&tx, store.TxOptions{}) {
		return nil
	}
	defer tx.End()
	return c.functionsOf(&tx)
}

// functionStats implements FUNCTION STATS. Several functions can run at once, so it reports the one that has run
// longest.
func functionStats(c *Ctx) {
	out, set := c.Out, c.functions()
	if set == nil {
		c.Fail(errBusy)
		return
	}
	var memory budget.Meter
	memory.Reset(c.Session.Memory())
	defer memory.Reset(nil)
	name, args, on, err := c.Session.ns.state.long.longestFunction(c.ex.elapsed(), &memory)
	if err != nil {
		c.Fail(err)
		return
	}
	out.Map(2)
	out.BulkString("running_script")
	if name != "" {
		out.Map(3)
		textField(out, "name", name)
		out.BulkString("command")
		writeStrings(out, args)
		intField(out, "duration_ms", on.Milliseconds())
	} else {
		out.Null()
	}
	out.BulkString("engines")
	out.Map(1)
	out.BulkString("LUA")
	out.Map(2)
	intField(out, "libraries_count", int64(set.libs))
	intField(out, "functions_count", int64(set.count))
}
