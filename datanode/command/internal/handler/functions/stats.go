package functions

import (
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire/aggregate"
)

// WriteStats writes the reply to FUNCTION STATS. name, args and elapsed describe the running function, unless name is empty.
func (x *Index) WriteStats(out *family.Reply, name string, args []string, elapsed time.Duration) {
	out.Map(2)
	out.BulkString("running_script")
	if name != "" {
		out.Map(3)
		aggregate.TextField(out, "name", name)
		out.BulkString("command")
		aggregate.Strings(out, args)
		aggregate.IntField(out, "duration_ms", elapsed.Milliseconds())
	} else {
		out.Null()
	}
	out.BulkString("engines")
	out.Map(1)
	out.BulkString("LUA")
	out.Map(2)
	aggregate.IntField(out, "libraries_count", int64(x.LibraryCount()))
	aggregate.IntField(out, "functions_count", int64(x.FunctionCount()))
}
