package functions

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/reference"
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
