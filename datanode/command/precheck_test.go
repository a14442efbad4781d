package command_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/tidwall/redcon"
)

// TestDamageRefusesWrites: a command that reads damaged data fails with DAMAGED. From then on, so do writes and PING. Reads of intact data
// still work.
func TestDamageRefusesWrites(t *testing.T) {
	broken := family.Spec{Name: "broken", Arity: 1, Flags: family.FlagReadOnly, Scope: family.ScopeTenant}
	broken.Run = func(*family.Ctx) { panic(store.Damage{Err: fmt.Errorf("%w: block checksum", store.ErrDamage)}) }
	b := commandtest.NewWith(t, append(slices.Clone(command.All()), broken), command.Limits{})
	s := b.Session(t, commandtest.AWriteSecret)
	const (
		read  = "-DAMAGED the data that the command reads is damaged on this node, nothing was written: see atoll status\r\n"
		write = "-DAMAGED this node has damaged data and refuses writes, nothing was written: see atoll status\r\n"
	)
	for _, step := range []struct {
		args []string
		want string
	}{
		{[]string{"SET", "k", "v"}, "+OK\r\n"},
		{[]string{"PING"}, "+PONG\r\n"},
		{[]string{"BROKEN"}, read},
		{[]string{"SET", "k", "w"}, write},
		{[]string{"FLUSHDB"}, write},
		{[]string{"PING"}, write},
		{[]string{"GET", "k"}, "$1\r\nv\r\n"},
		{[]string{"DBSIZE"}, ":1\r\n"},
	} {
		if got := b.Do(t, s, step.args...); got != step.want {
			t.Errorf("%q answers %q, want %q", step.args, got, step.want)
		}
	}
}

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
