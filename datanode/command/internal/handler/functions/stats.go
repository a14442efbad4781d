package functions

import (
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
)

// WriteStats writes the reply to FUNCTION STATS. name, args and elapsed describe the running function, unless name is empty.
func (x *Index) WriteStats(out *family.Reply, name string, args []string, elapsed time.Duration) {
	out.Map(2)
	out.BulkString("running_script")
	if name != "" {
		out.Map(3)
		wire.WriteTextField(out, "name", name)
		out.BulkString("command")
		wire.WriteStrings(out, args)
		wire.WriteIntField(out, "duration_ms", elapsed.Milliseconds())
	} else {
		out.Null()
	}
	out.BulkString("engines")
	out.Map(1)
	out.BulkString("LUA")
	out.Map(2)
	wire.WriteIntField(out, "libraries_count", int64(x.LibraryCount()))
	wire.WriteIntField(out, "functions_count", int64(x.FunctionCount()))
}
