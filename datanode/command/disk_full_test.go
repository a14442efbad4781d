package command_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/tidwall/redcon"
)

// TestFullDisk: on a full disk a tenant can still delete data, even next to writes that are refused, and reads still work.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
	o := storetest.Options(t, disk, "data")
	o.ReserveBytes, o.DropFields, o.CountFields = 1<<20, datatype.DropFields, datatype.CountFields
	data := storetest.OpenWith(t, o)
	b := commandtest.NewOver(t, data)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	for _, key := range []string{"a", "b", "c", "d", "e", "f", "g"} {
		exectest.Expect(t, b, s, "SET "+key+" v", "+OK")
	}
	disk.FreeBytes.Store(1 << 19)
	exectest.Eventually(t, "notice of the full disk", data.DiskFull)
	exectest.Expect(t, b, s, "SET a w", "-MISCONF ", "APPEND a w", "-MISCONF ", "GET a", "$1\r\nv", "DEL a", ":1", "UNLINK b", ":1", "EXPIRE c 100", ":1")
	const refused = "-MISCONF the disk is full, writes are refused\r\n"
	pipeline := b.Pipeline(t, s, strings.Fields("SET x v"), strings.Fields("DEL d"), strings.Fields("PING"), strings.Fields("GET e"))
	if want := refused + ":1\r\n+PONG\r\n$1\r\nv\r\n"; pipeline != want {
		t.Errorf("a pipeline: %q, want %q", pipeline, want)
	}
	replies := executeShared(t, b.Executor.NewBatcher(), []*command.Session{s, other}, [][]redcon.Command{pipelineOf("SET x v"), pipelineOf("DEL e")})
	if replies[0] != refused || replies[1] != ":1\r\n" {
		t.Errorf("two connections at once: %q", replies)
	}
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET x v", "+QUEUED", "DEL f", "+QUEUED", "EXEC", "-EXECABORT ", "EXISTS x f", ":1")
	exectest.Expect(t, b, s, "MULTI", "+OK", "DEL f", "+QUEUED", "EXEC", "*1\r\n:1", "FLUSHDB", "+OK", "DBSIZE", ":0")
}
