package command_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// However a namespace's data is replaced, its blocked clients are served in order, watching transactions abort, and tracking clients get
// invalidations.
func TestSwappedDataIsNoticed(t *testing.T) {
	fill := []string{"RPUSH jobs one two", "XADD events 1-1 f v", "SET k v"}
	for name, swap := range map[string]func(*testing.T, *commandtest.Bench){
		"restore": exectest.RestoreFromB,
		"restore of keys": func(t *testing.T, b *commandtest.Bench) {
			for _, key := range []string{"jobs", "events", "k"} {
				if refused := exectest.CopyFromB(t, b, key); refused != "" {
					t.Fatal(refused)
				}
			}
		},
		"unflush": func(t *testing.T, b *commandtest.Bench) {
			if refused := b.Executor.Unflush(t.Context(), commandtest.AID, b.Node.Data.Namespace(commandtest.AID).UndoableFlushDBs()[0].Flush); refused != "" {
				t.Fatal(refused)
			}
		},
		"import of two shards": func(t *testing.T, b *commandtest.Bench) {
			exectest.ExpectOnNewSession(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "+OK"}, []string{"IMPORT", "BEGIN", "j", "", "0", "BESIDE", "+OK"})
			for _, l := range fill {
				exectest.ExpectOnNewSession(t, b, exectest.Line(fmt.Sprint("IMPORT APPLY i 0 0 STRICT 0 ", len(strings.Fields(l)), " ", l), ":1"))
			}
			exectest.ExpectOnNewSession(t, b, exectest.Line("IMPORT END none", "-IMPORTPOS"), exectest.Line("IMPORT END i", "+OK"), exectest.Line("LLEN jobs", ":2"), exectest.Line("IMPORT END j", "+OK"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.New(t)
			watcher, tracker, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.BWriteSecret)
			for _, l := range fill {
				b.Do(t, watcher, strings.Fields(l)...)
				b.Do(t, other, strings.Fields(l)...)
			}
			exectest.Expect(t, b, watcher, "FLUSHALL", "+OK", "WATCH k", "+OK")
			exectest.Expect(t, b, tracker, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK", "GET k", "_")
			w := &exectest.Waiters{T: t, Bench: b}
			for _, l := range []string{"BZPOPMIN jobs 0", "BLPOP jobs 0", "BLPOP jobs 0", "BLPOP jobs 0", "XREAD BLOCK 0 STREAMS events 5-0", "XREAD BLOCK 0 STREAMS events 0"} {
				w.Wait(commandtest.AWriteSecret, l)
			}
			swap(t, b)
			w.Blocked(3)
			for i, want := range map[int]string{1: "one", 2: "two", 5: "1-1"} {
				if got := <-w.Replies[i]; !strings.Contains(got, want) {
					t.Errorf("waiter %d got %q, want %s", i, got, want)
				}
			}
			exectest.Expect(t, b, watcher, "MULTI", "+OK", "EXEC", "*-1")
			if got := exectest.Pushed(tracker); !strings.Contains(got, "invalidate") {
				t.Errorf("the tracking client was sent %q", got)
			}
		})
	}
}

// A key that is copied in needn't fit into a batch's memory, and it counts against the namespace's limits.
func TestCopyKey(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := exectest.WithRunMemory(t, 12<<20)
	a, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	for i := range 16 {
		b.Do(t, other, "RPUSH", "list", strings.Repeat(fmt.Sprint(i%10), 1<<20))
	}
	for i := range 200 {
		b.Do(t, other, "ZADD", "zset", fmt.Sprint(i%7), fmt.Sprint(i))
		b.Do(t, other, "HSETEX", "hash", "EXAT", fmt.Sprint(33177117420+i), "FIELDS", "1", fmt.Sprint(i), "v")
		b.Do(t, other, "XADD", "stream", "*", "f", "v")
	}
	exectest.Expect(t, b, other, "XGROUP CREATE stream g 0", "+OK", "XREADGROUP GROUP g c COUNT 5 STREAMS stream >", "*1", "SETBIT bits 20000000 1", ":0", "EXPIREAT list 33177117420", ":1")
	exectest.Expect(t, b, a, "SET list old", "+OK")

	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1 << 20), ValueBytes: exectest.HardLimit(1 << 20)})
	for key, want := range map[string]string{"list": "LIMIT bytes", "bits": "LIMIT value bytes"} {
		if refused := exectest.CopyFromB(t, b, key); !strings.HasPrefix(refused, want) {
			t.Errorf("%s is refused with %q, want %s", key, refused, want)
		}
	}
	exectest.Expect(t, b, a, "GET list", "$3\r\nold")

	exectest.SetLimits(t, b, nil)
	for _, key := range []string{"list", "zset", "hash", "stream", "bits"} {
		if refused := exectest.CopyFromB(t, b, key); refused != "" {
			t.Errorf("%s: %s", key, refused)
		}
		for _, read := range []string{"DUMP", "PEXPIRETIME"} {
			if got, want := b.Do(t, a, read, key), b.Do(t, other, read, key); got != want || got[0] == '-' {
				t.Errorf("%s %s answers %.100q, want %.100q", read, key, got, want)
			}
		}
	}
	exectest.Expect(t, b, a, "HLEN hash", ":200", "HEXPIRETIME hash FIELDS 1 199", "*1\r\n:33177117619")
	if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}

// If the source store fails in the middle of a value, the key stays as it was, none of the copied rows remain, and the target store still
// accepts writes.
func TestCopyKeyFromUnreadableStore(t *testing.T) {
	var readsLeft atomic.Int64
	readsLeft.Store(math.MaxInt64)
	o := storetest.Options(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") && readsLeft.Add(-1) < 0 {
			return errorfs.ErrInjected
		}
		return nil
	})), "data")
	o.BlockCache = pebble.NewCache(0)
	defer o.BlockCache.Unref()
	target := storetest.Options(t, vfs.NewMem(), "data")
	target.WriteBufferBytes = 32 << 20 // so that the first rows aren't spilled, which would leave them to the sweeper
	source, b := commandtest.NewOver(t, storetest.OpenWith(t, o)), commandtest.NewOver(t, storetest.OpenWith(t, target))
	writer := source.Session(t, commandtest.AWriteSecret)
	source.Do(t, writer, append([]string{"RPUSH", "list"}, slices.Repeat([]string{strings.Repeat("x", 1<<10)}, 1000)...)...)
	if _, err := source.Node.Data.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET list old", "+OK")
	var tx store.Tx
	source.Node.Data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{})
	defer tx.End()
	from := datatype.Space{Tx: &tx, DB: tx.DB(0)}
	from.Row([]byte("list")) // the key row is read before the disk fails
	defer readsLeft.Store(math.MaxInt64)
	for reads := int64(0); ; reads = 2*reads + 1 {
		readsLeft.Store(reads)
		refused := job.ErrorText(b.Executor.CopyKeyFromStore(t.Context(), commandtest.AID, from, []byte("list")))
		if refused == "" && reads > 0 {
			break
		}
		if !strings.HasPrefix(refused, "ERR the saved copy of the key is unreadable") {
			t.Fatalf("after %d reads it is refused with %q", reads, refused)
		}
		rows := 0
		if _, err := b.Node.Data.EachRow(t.Context(), commandtest.AID, func(int, []byte, []byte) error { rows++; return nil }); err != nil || rows != 1 {
			t.Fatalf("after %d reads the namespace has %d rows, want 1: %v", reads, rows, err)
		}
		exectest.Expect(t, b, s, "GET list", "$3\r\nold")
	}
	exectest.Expect(t, b, s, "LLEN list", ":1000")
}

func TestInfoShowsImport(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for _, step := range []struct {
		words       []string
		info, write string
	}{
		{[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD"}, "namespace_importing:1\r\n", "atoll ns end-import NAME"},
		{[]string{"IMPORT", "END", "i"}, "namespace_importing:0\r\n", "+OK"},
	} {
		b.Do(t, s, step.words...)
		if info, write := b.Do(t, s, "INFO", "namespace"), b.Do(t, s, "SET", "k", "v"); !strings.Contains(info, step.info) || !strings.Contains(write, step.write) {
			t.Errorf("after %q INFO answers %q, and SET %q", step.words, info, write)
		}
	}
}

// The error begins with its cause, and not with the resulting EXECABORT. It tells a restore whether other keys may still succeed.
func TestRestoreLostWriteSaysWhy(t *testing.T) {
	const memory = 12 << 20
	b := exectest.WithRunMemory(t, memory)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SET", "k", "a value of some length")
	_, dump, _ := strings.Cut(strings.TrimSuffix(b.Do(t, s, "DUMP", "k"), "\r\n"), "\r\n")
	refused := func(want string, keyOnly bool) {
		t.Helper()
		v := &atollpb.LostValue{NamespaceId: commandtest.AID, Key: []byte("new"), Dump: []byte(dump), Overwrite: true}
		_, err := b.Executor.RestoreLostWrite(t.Context(), v, nil)
		if got, ok := errors.AsType[*job.Refusal](err); !ok || !strings.HasPrefix(got.Reason, want) || got.KeyOnly != keyOnly {
			t.Errorf("refused with %#v, want %s and KeyOnly %v", err, want, keyOnly)
		}
	}
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(1)})
	refused("LIMIT keys", true)
	exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: exectest.HardLimit(10)})
	refused("LIMIT value bytes", true)
	exectest.SetLimits(t, b, &atollpb.Limits{})
	small := dump
	dump = exectest.Sealed(10, "\x00", exectest.CompressedZeros(memory+1))
	refused("the write is too large", true)
	dump = small
	b.Node.Data.StopWrites(store.Quiesced)
	refused("TRYAGAIN", false) // after the hold timeout
	b.Node.Data.SetReadOnlyIfCorrupt(store.Damage{Err: store.ErrDamage})
	refused("DAMAGED", false)
}

// A new view closes the session that writes a key back. Whichever of its commands that interrupts, the key must not be
// reported as changed. The view is installed at the n-th reading of the clock, for each n that the write reaches.
func TestRestoreLostWriteAcrossANewView(t *testing.T) {
	var b *commandtest.Bench
	var readings atomic.Int64
	b = commandtest.NewClocked(t, func() time.Time {
		if readings.Add(-1) == 0 {
			exectest.SetLimits(t, b, &atollpb.Limits{})
		}
		return time.Now()
	})
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SET", "k", "v")
	_, dump, _ := strings.Cut(strings.TrimSuffix(b.Do(t, s, "DUMP", "k"), "\r\n"), "\r\n")
	for n := int64(1); readings.Swap(n) <= 0; n++ {
		v := &atollpb.LostValue{NamespaceId: commandtest.AID, Key: fmt.Append(nil, "new", n), Dump: []byte(dump), IfAbsent: true}
		if got, refused := b.Executor.RestoreLostWrite(t.Context(), v, nil); got != atollpb.PutBackResult_PUT_BACK_RESULT_DONE {
			t.Errorf("with a view at reading %d: %v %v", n, got, refused)
		}
	}
	readings.Store(0)
}
