package standby

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func at(seconds int64) time.Time { return time.Unix(1_800_000_000+seconds, 0) }

func newTable(self string) *Table {
	t := &Table{Self: self}
	t.SetNodes("history", map[string]string{"a": "", "b": "", "c": ""})
	return t
}

func TestLag(t *testing.T) {
	for name, c := range map[string]struct {
		ack  Ack
		want time.Duration
	}{
		"idle":            {Ack{Heard: at(90), Complete: true, ReachedMS: 1}, 10 * time.Second},
		"catching up":     {Ack{Heard: at(90), ReachedMS: at(30).UnixMilli()}, 70 * time.Second},
		"clock set back":  {Ack{Heard: at(90), ReachedMS: at(500).UnixMilli()}, 10 * time.Second},
		"nothing yet":     {Ack{Heard: at(90)}, 100 * time.Second},
		"full sync":       {Ack{Heard: at(90), Complete: true, Staged: true}, 100 * time.Second},
		"an older stream": {Ack{Heard: at(-5), Complete: true}, 100 * time.Second},
		"another disk":    {Ack{Heard: at(90), Complete: true, Incarnation: "other"}, 100 * time.Second},
	} {
		primary := newTable("a")
		primary.RecordAck(Ack{NodeID: "c", Heard: at(0), Index: 5, Complete: true})
		c.ack.NodeID = "c"
		c.ack.Index = 6
		primary.RecordAck(c.ack)
		replica := newTable("b") // Its clock is an hour ahead.
		replica.Merge(at(3695), primary.Progress(at(95)))
		for _, got := range []Status{primary.Status("c", at(100), 1, time.Second), replica.Status("c", at(3700), 1, time.Second)} {
			if got != (Status{NodeID: "c", Lag: c.want, HasCopy: true}) {
				t.Errorf("%s: got %+v, want a lag of %s", name, got, c.want)
			}
		}
	}
}

func TestNeededAfter(t *testing.T) {
	table := newTable("a")
	for id, index := range map[string]uint64{"a": 5, "b": 10, "c": 20} {
		table.RecordAck(Ack{NodeID: id, Heard: at(0), Index: index, Complete: true})
	}
	for first, want := range map[uint64]uint64{1: 10, 11: 10, 12: 20, 22: math.MaxUint64} {
		if got := table.NeededAfter(first); got != want {
			t.Errorf("a log from %d on is needed after %d, want %d", first, got, want)
		}
		if got := table.Status("b", at(9), first, time.Second); got.LogGone != (first > 11) {
			t.Errorf("with a log from %d on, the status is %+v", first, got)
		}
	}
	table.SetNodes("history", map[string]string{"a": "", "c": "new disk"})
	if got := table.NeededAfter(1); got != math.MaxUint64 {
		t.Errorf("a removed or replaced node retains the log after %d", got)
	}
}

func TestFile(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file := File{FS: vfs.NewMem(), Dir: "/"}
	must(file.Save(&Table{}))
	if _, err := file.FS.Stat(FileName); err == nil {
		t.Error("a group in one region has a file")
	}
	table := newTable("a")
	table.RecordAck(Ack{NodeID: "c", Heard: at(0), Index: 777, Complete: true})
	table.SetMark(Mark{1, 2, 3})
	must(file.Save(table))
	var loaded Table
	must(file.Load(&loaded))
	if loaded.NeededAfter(1) != 777 || loaded.Mark() != table.Mark() || loaded.Status("c", at(60), 1, 0).Lag != time.Minute {
		t.Errorf("loaded %+v", loaded.state)
	}
	content, err := diskfile.Read(file.FS, FileName)
	must(err)
	must(diskfile.Write(file.FS, "/"+FileName, bytes.Replace(content, []byte("777"), []byte("778"), 1)))
	if file.Load(&loaded) == nil {
		t.Error("a damaged file was loaded")
	}
}
