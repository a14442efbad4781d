package move

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	"github.com/cockroachdb/pebble/v2/vfs"
)

var randomSplits = flag.Int("splits", 0, "rounds of TestSplitUnderRandomCommands, if more than the tier's")

// A shard is split while random commands and the sweeper run between any two batches. Every second child stays in the
// parent's store. Each child must end with exactly the parent's rows of its slots. A power cut during the copy, or after
// it, must leave stores that pass the offline check, which recounts the rows.
func TestSplitUnderRandomCommands(t *testing.T) {
	sizetest.MediumOrLong(t)
	seed := seedtest.Seed(t)
	for round := range max(*randomSplits, sizetest.Pick(t, 3, 15)) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			s := newStoreSplit(t, rand.New(rand.NewPCG(seed, uint64(round))), 2+round*7%(placement.ChildrenMax-1))
			s.runCommands(300)
			s.copyUnderCommands()
			s.verifyAfterPowerCut()
			s.finish()
			s.compareRows()
			s.verifyAfterPowerCut()
		})
	}
}

const (
	parentID = commandtest.AID
	splitID  = 1
	// The ids up to this one take one byte in a row's key, and the next ones take two.
	lastShortID = 240
)

// storeSplit takes the steps of a split between two stores, without workers. The parent is in the first store.
type storeSplit struct {
	t        *testing.T
	rng      *rand.Rand
	nowMS    atomic.Int64
	disks    [2]*vfs.MemFS
	stores   [2]*store.Store
	children []placement.Shard
	export   *store.Export
	bench    *commandtest.Bench
	session  *command.Session
}

func newStoreSplit(t *testing.T, rng *rand.Rand, children int) *storeSplit {
	s := &storeSplit{t: t, rng: rng}
	s.nowMS.Store(1_000_000)
	for i := range s.stores {
		s.disks[i] = vfs.NewCrashableMem()
		o := storetest.Options(t, s.disks[i], "data")
		o.Now, o.FlushGrace = func() time.Time { return time.UnixMilli(s.nowMS.Load()) }, func() time.Duration { return time.Second }
		o.DropFields, o.CountFields, o.RetainBytes = datatype.DropFields, datatype.CountFields, 1<<30
		s.stores[i] = storetest.OpenWith(t, o)
	}
	for i, slots := range hashslot.All().Divide(children) {
		s.children = append(s.children, placement.Shard{ID: placement.ShardID(lastShortID + i), Namespace: parentID, Parent: parentID, Slots: slots})
	}
	s.bench = commandtest.NewOver(t, s.stores[0])
	s.session = s.bench.Session(t, commandtest.AWriteSecret)
	return s
}

// splitCommands has the commands for each type. K stands for a key, N for a number, and V for a value. What follows a |
// is repeated, at times so often that the value is spread and spilled.
var splitCommands = [][]string{
	{"SET K V", "SET K V PX N", "SETRANGE K 100000 V", "MSET | K V"},
	{"HSET K | N V", "HDEL K | N", "HPEXPIRE K N FIELDS 3 N N N", "HSETEX K PX N FIELDS 1 N V"},
	{"RPUSH K | V", "LPOP K 20", "LTRIM K 5 N"},
	{"SADD K | N", "SREM K | N", "SUNIONSTORE K K K"},
	{"ZADD K | N V", "ZPOPMIN K 20"},
	{"XADD K * | N V", "XTRIM K MAXLEN 1", "XGROUP CREATE K g 0 MKSTREAM", "XREADGROUP GROUP g c STREAMS K >", "XGROUP DESTROY K g"},
	{"JSON.SET K $ [1,2]", "JSON.ARRAPPEND K $ | N"},
	{"BF.MADD K | N", "BF.RESERVE K 0.001 100000"},
}

// expectedError matches the errors of commands that don't fit the present data.
var expectedError = regexp.MustCompile(`no such key|GROUP|exist|no flush to undo|not found|not empty|are the same`)

func (s *storeSplit) pick(list ...string) string { return list[s.rng.IntN(len(list))] }

func (s *storeSplit) randomCommand() []string {
	kind := s.rng.IntN(len(splitCommands))
	line := s.pick(splitCommands[kind]...)
	switch n := s.rng.IntN(100); {
	case n < 2:
		line = s.pick("FLUSHDB", "FLUSHDB", "UNFLUSH", "SWAPDB 0 1", "FUNCTION DELETE lib")
	case n < 4:
		return []string{"FUNCTION", "LOAD", "REPLACE", fmt.Sprintf("#!lua name=lib\nredis.register_function('f', function() return %d end)", s.rng.Int32())}
	case n < 25:
		line = s.pick("DEL K", "PEXPIRE K N", "RENAME K K", "COPY K K DB 2 REPLACE", "SELECT 0", "SELECT 1", "SELECT 2")
	}
	head, tail, _ := strings.Cut(line, "|")
	words := strings.Fields(head + strings.Repeat(tail, []int{1, 10, 300, 1200}[s.rng.IntN(4)]))
	for i, word := range words {
		switch word {
		case "K":
			words[i] = fmt.Sprintf("{tag%d}", s.rng.IntN(6)*len(splitCommands)+kind)
		case "N":
			words[i] = fmt.Sprint(1 + s.rng.IntN(2000))
		case "V":
			words[i] = fmt.Sprint(s.rng.Uint32(), strings.Repeat("v", s.rng.IntN(70)))
		}
	}
	return words
}

func (s *storeSplit) runCommands(count int) {
	for range count {
		words := s.randomCommand()
		if reply := s.bench.Do(s.t, s.session, words...); reply[0] == '-' && !expectedError.MatchString(reply) {
			s.t.Fatalf("%s: %s", words[0], reply)
		}
		if s.nowMS.Add(10); s.rng.IntN(20) == 0 {
			s.stores[0].Sweep(s.t.Context(), new(store.Tx))
		}
	}
}

// flushShared empties a database as part of a flush of several shards.
func (s *storeSplit) flushShared() {
	var tx store.Tx
	parent := s.stores[0].Shard(parentID)
	parent.Begin(&tx, store.TxOptions{Exclusive: true, Flush: parent.NewSharedFlush(1, hashslot.Count)})
	defer tx.End()
	tx.FlushDB(tx.DB(s.rng.IntN(4)))
	must(s.t, tx.Commit(store.Async))
}

// sweepLargeDatabase has the sweeper delete a database in several ranges. Each begins at one child's key, and covers those of others.
func (s *storeSplit) sweepLargeDatabase() {
	mset := []string{"MSET"}
	for i := range 3000 {
		mset = append(mset, fmt.Sprintf("{tag%d}", 1000+i), "v")
	}
	for _, words := range [][]string{{"SELECT", "4"}, mset, {"FLUSHDB"}, {"SELECT", "0"}} {
		if reply := s.bench.Do(s.t, s.session, words...); reply[0] != '+' {
			s.t.Fatalf("%s: %s", words[0], reply)
		}
	}
	s.nowMS.Add(2000)
	s.stores[0].Sweep(s.t.Context(), new(store.Tx))
}

// write writes a batch to the children, and reports whether there was one.
func (s *storeSplit) write(batch []byte, err error) bool {
	if must(s.t, err); batch != nil {
		must(s.t, s.export.Divide(batch, func(i int, part []byte) error {
			return s.stores[i%2].WriteMoveBatch(uint64(s.children[i].ID), splitID, part)
		}))
	}
	return batch != nil
}

func (s *storeSplit) setChildren(phase placement.Phase) {
	for i, child := range s.children {
		to, id, next := s.stores[i%2], uint64(child.ID), placement.Copy{Phase: phase, Move: splitID, History: "h", Origin: child.Origin()}
		if must(s.t, to.SetCopyState(id, 0, to.CopyState(id), next)); to.CopyState(id) != next {
			s.t.Fatalf("the copy is %+v, want %+v", to.CopyState(id), next)
		}
	}
}

func (s *storeSplit) copyUnderCommands() {
	s.setChildren(placement.Incoming)
	export, first, err := store.NewExport(s.stores[0].Shard(parentID), s.children)
	s.export = export
	s.write(first, err)
	s.t.Cleanup(export.Close)
	for step := 0; s.write(export.NextRowBatch()) || step < 20; step++ {
		if step < 40 {
			s.runCommands(20)
		}
		for range s.rng.IntN(3) {
			s.write(export.NextLogBatch())
		}
	}
}

func (s *storeSplit) finish() {
	s.sweepLargeDatabase()
	s.flushShared()
	s.runCommands(50)
	must(s.t, s.stores[0].SetCopyState(parentID, 0, placement.Copy{}, placement.Copy{SealedBy: splitID}))
	for last := s.stores[0].Applied().Index; !s.export.Reached(last); {
		s.write(s.export.NextLogBatch())
	}
}

// rowsOf returns a shard's rows and system rows, by their keys without the shard's id.
func rowsOf(t *testing.T, s *store.Store, id placement.ShardID) map[string]string {
	rows := make(map[string]string)
	export, batch, err := store.NewExport(s.Shard(id), nil)
	must(t, err)
	defer export.Close()
	for ; batch != nil; batch, err = export.NextRowBatch() {
		var e replog.Entry
		must(t, e.Decode(batch))
		for r := batchrepr.Read(e.Payload); len(r) > 0; {
			_, key, value, _, err := r.Next()
			must(t, err)
			at, width := 0, 1
			if key[0] == 0 {
				at = 2
			}
			if id > lastShortID {
				width = 2
			}
			rows[string(key[:at])+"/"+string(key[at+width:])] = string(value)
		}
	}
	must(t, err)
	return rows
}

// compareRows finds a row's key by its text, so that it doesn't share a mistake with the export's parser. Then it completes
// the children, which lets the sweeper change them.
func (s *storeSplit) compareRows() {
	parent, slots, tag := rowsOf(s.t, s.stores[0], parentID), make(map[string]int), regexp.MustCompile(`\{tag\d+\}`)
	for key, value := range parent {
		if name := tag.FindString(key + value); name != "" {
			slots[key] = hashslot.Of([]byte(name))
		}
	}
	for i, child := range s.children {
		want := maps.Clone(parent)
		for key, slot := range slots {
			if !child.Slots.Contains(slot) {
				delete(want, key)
			}
		}
		if got := rowsOf(s.t, s.stores[i%2], child.ID); !maps.Equal(got, want) {
			s.t.Errorf("the %d rows of child %d differ from the parent's %d", len(got), i, len(want))
		}
	}
	s.setChildren(placement.Complete)
}

func (s *storeSplit) verifyAfterPowerCut() {
	for _, disk := range s.disks {
		_, err := store.Verify(s.t.Context(), storetest.Options(s.t, disk.CrashClone(vfs.CrashCloneCfg{}), "data"), store.Check{
			Row: datatype.CheckRow, Say: func(f replog.Finding) { s.t.Errorf("shard %v: %s", f.Namespaces, f.What) },
		})
		must(s.t, err)
	}
}
