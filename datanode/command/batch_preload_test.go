package command_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// An overwrite reads its key once, although both the preload and the transaction need it, and the counters stay exact.
func TestOverwriteReadsOnce(t *testing.T) {
	const keys = 50
	b, disk := exectest.OpenCold(t, keys+1)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, fmt.Sprint("STRLEN k", keys), ":7000") // This opens the sstable.
	before := disk.Reads.Load()
	for i := range keys {
		exectest.Expect(t, b, s, fmt.Sprint("SET k", i, " new"), "+OK")
	}
	if reads := disk.Reads.Load() - before; reads > keys {
		t.Errorf("%d disk reads for %d overwrites", reads, keys)
	}
	if total := b.Node.Data.TotalCounters(); total.Keys != keys+1 || total.Bytes > 7000+100*keys {
		t.Errorf("the counters are %+v", total)
	}
}

// Commands that a rate limit refuses must not keep the disk busy.
func TestRefusedCommandsAreNotPreloaded(t *testing.T) {
	const keys, limit = 200, 10
	b, disk := exectest.OpenCold(t, keys)
	now, view := time.Now(), commandtest.FullView(101)
	b.Env.Clock = func() time.Time { return now }
	view.Namespaces[1].Limits = &atollpb.Limits{CommandsPerSecond: &atollpb.Limit{Hard: limit}}
	b.InstallView(t, view)
	s, before, refused := b.Session(t, commandtest.AWriteSecret), disk.Reads.Load(), 0
	for i := range keys {
		if strings.HasPrefix(b.Pipeline(t, s, []string{"STRLEN", fmt.Sprint("k", i)}), "-") {
			refused++
		}
	}
	if reads := disk.Reads.Load() - before; reads > 3*limit || refused < keys-2*limit {
		t.Errorf("%d disk reads, and %d of %d commands were refused", reads, refused, keys)
	}
}

// A command that needs only a row's metadata reads nothing if the row cache has that.
func TestMetadataSavesThePreload(t *testing.T) {
	b, _ := exectest.OpenCold(t, 2)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "STRLEN k1", ":7000")
	b.Pipeline(t, s, []string{"SET", "k0", strings.Repeat("v", 200_000)}) // The row cache doesn't hold a value of this size.
	if _, err := b.Node.Data.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	j := b.Executor.NewBatcher()
	for line, want := range map[string]command.Verdict{
		"EXISTS k0": command.Added, "DEL k0": command.Added, "SET k0 v": command.Added, "SET k0 v NX": command.Added,
		"SET k0 v GET": command.OnDisk, "STRLEN k0": command.OnDisk, "SET k0 v IFEQ w": command.OnDisk, "DELEX k0 IFEQ w": command.OnDisk,
	} {
		if !j.Begin() {
			t.Fatal("the node doesn't serve")
		}
		if got := j.Offer(b.Session(t, commandtest.AWriteSecret), pipelineOf(line)); got != want {
			t.Errorf("%s: verdict %d, want %d", line, got, want)
		}
		j.End()
	}
}
