package family_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestJSONIsDurable(t *testing.T) {
	sizetest.MediumOrLong(t)
	text := `"` + strings.Repeat("0123456789", 150) + `"`
	m := checkDurable(t, [][]string{
		{"JSON.SET", "inline", "$", `{"n":1}`},
		{"JSON.NUMINCRBY", "inline", "$.n", "1"},
		{"JSON.SET", "spread", "$", `{"n":1,"text":` + text + `,"list":[]}`},
		{"JSON.NUMINCRBY", "spread", "$.n", "1"},             // Changes one piece.
		{"JSON.ARRAPPEND", "spread", "$.list", text, "true"}, // Adds pieces.
		{"JSON.ARRPOP", "spread", "$.list"},
		{"JSON.STRAPPEND", "spread", "$.list[0]", `"` + strings.Repeat("x", 100) + `"`},
		{"JSON.SET", "spread", "$.list[0]", text},                       // Removes pieces.
		{"JSON.MSET", "spread", "$.n", "1000", "inline", "$.new", text}, // Rewrites all pieces, and spreads a document.
		{"JSON.DEL", "inline", "$.new"},
	})
	exectest.Expect(t, m.Bench, m.Session, "JSON.GET inline", bulkReply(`{"n":2}`), "JSON.GET spread", bulkReply(`{"n":1000,"text":`+text+`,"list":[`+text+`]}`))
}

func TestBloomIsDurable(t *testing.T) {
	sizetest.MediumOrLong(t)
	items := numberedItems(120)
	m := checkDurable(t, [][]string{
		{"BF.RESERVE", "inline", "0.01", "2"},
		{"BF.ADD", "inline", "a"},
		{"BF.MADD", "inline", "b", "c", "d"}, // Scales within the key row.
		{"BF.LOADCHUNK", "inline", "2", "\xff"},
		append(strings.Fields("BF.INSERT spread ERROR 1e-9 CAPACITY 10 EXPANSION 10 ITEMS"), items[:10]...),
		{"BF.ADD", "spread", "a"}, // Scales, which spreads the filter.
		{"BF.ADD", "spread", "b"},
		append([]string{"BF.MADD", "spread"}, items[10:]...), // Scales a spread filter.
		{"BF.LOADCHUNK", "loaded", "1", string(craftedBloom(2, 1024, 3))},
		{"BF.LOADCHUNK", "loaded", "1025", strings.Repeat("x", 1024)},
		{"BF.LOADCHUNK", "loaded", "1200", strings.Repeat("y", 100)},
	})
	if found := bloomCount(t, m, "BF.MEXISTS", "spread", 0, len(items)); found != len(items) {
		t.Errorf("%d of %d items are found", found, len(items))
	}
}

// checkDurable executes writes with the durability local. After each write, a replica must equal the primary. After each
// power cut, the data must be that of the last acknowledged write or of the write in flight. The writes must leave the
// key "inline" in one row, and the key "spread" in several. The result is the primary.
func checkDurable(t *testing.T, writes [][]string) *exectest.MemoryServer {
	disk := &cutDisk{MemFS: vfs.NewCrashableMem(), rng: rand.New(rand.NewPCG(seedtest.Seed(t), 0))}
	o := storetest.Options(t, errorfs.Wrap(disk.MemFS, errorfs.InjectorFunc(disk.before)), "data")
	o.WriteBufferBytes, o.SegmentBytes = 64<<10, 32<<10 // With this buffer, a new spread value takes several log entries.
	b, replica := commandtest.NewOver(t, storetest.OpenWith(t, o)), commandtest.New(t)
	b.Env.Data.Limits = datatype.LimitsOf(128, 256)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_LOCAL })
	replica.Node.Data.StopWrites(store.Replica)
	s := b.Session(t, commandtest.AWriteSecret)

	states := []string{checkedContents(t, b)} // states[i] is the data after i writes.
	disk.acknowledge(0)
	for i, words := range writes {
		reply := b.Do(t, s, words...)
		disk.acknowledge(i + 1)
		states = append(states, checkedContents(t, b))
		if reply[0] == '-' || states[i+1] == states[i] {
			t.Fatalf("%.40q failed or changed nothing: %q", words, reply)
		}
		exectest.ShipLog(t, b.Node.Data, replica.Node.Data)
		if got := checkedContents(t, replica); got != states[i+1] {
			t.Fatalf("after %.40q the replica has %.300q, and the primary %.300q", words, got, states[i+1])
		}
	}
	if _, err := b.Node.Data.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	var tx store.Tx
	b.Node.Data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{})
	for key, want := range map[string]bool{"inline": false, "spread": true} {
		if row, ok := tx.Get(tx.DB(0), []byte(key)); !ok || row.Spread != want {
			t.Errorf("the key %s is missing or has the other layout", key)
		}
	}
	tx.End()

	cuts := disk.stop()
	if len(cuts) <= 2*len(writes) {
		t.Errorf("only %d power cuts, but each write needs an fsync", len(cuts))
	}
	for i, cut := range cuts {
		t.Run(fmt.Sprintf("cut %d after %d writes", i, cut.acknowledged), func(t *testing.T) {
			o.FS = cut.image
			checkRecovery(t, o, states[cut.acknowledged:min(cut.acknowledged+2, len(states))])
		})
	}
	return &exectest.MemoryServer{TB: t, Bench: b, Session: s}
}

// checkRecovery runs the offline check on a disk, and requires that its store opens with one of the allowed contents.
func checkRecovery(t *testing.T, o store.Options, allowed []string) {
	check := store.Check{Namespaces: []uint64{commandtest.AID}, Row: datatype.CheckRow, Say: func(f replog.Finding) { t.Error(f.What) }}
	if _, err := store.Verify(t.Context(), o, check); err != nil {
		t.Fatal(err)
	}
	data, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := data.Close(); err != nil {
			t.Error(err)
		}
	})
	if got := checkedContents(t, commandtest.NewOver(t, data)); !slices.Contains(allowed, got) {
		t.Errorf("the store has %.300q, want one of %.300q", got, allowed)
	}
}

// checkedContents returns each key of namespace A with its DUMP. It also compares the counters with the rows.
func checkedContents(t *testing.T, b *commandtest.Bench) string {
	t.Helper()
	if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
		t.Fatal(err)
	}
	s := b.Session(t, commandtest.AWriteSecret)
	var out strings.Builder
	for _, key := range exectest.Bulks(b.Do(t, s, "KEYS", "*")) {
		value := b.Do(t, s, "DUMP", key)
		if value[0] != '$' {
			t.Fatalf("DUMP %s answered %q", key, value)
		}
		out.WriteString(key + value)
	}
	return out.String()
}

// cutDisk collects the images that power cuts would leave of a disk, from the first call of acknowledge until stop.
type cutDisk struct {
	*vfs.MemFS

	mu           sync.Mutex // Guards the fields below, which the store's goroutines use too.
	rng          *rand.Rand
	armed        bool
	acknowledged int
	cuts         []powerCut
}

// powerCut is a disk after a power cut, and the number of writes that had been acknowledged.
type powerCut struct {
	image        *vfs.MemFS
	acknowledged int
}

// before cuts the power ahead of every fsync, and of some file writes, which may fall between the log entries of one value.
func (d *cutDisk) before(op errorfs.Op) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	syncs := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
	writes := op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileWriteAt
	if d.armed && (syncs || writes && d.rng.IntN(8) == 0) {
		d.cut(50 * d.rng.IntN(3))
	}
	return nil
}

// acknowledge records that n writes have been answered, and cuts the power with the loss of all unsynced data.
func (d *cutDisk) acknowledge(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.armed, d.acknowledged = true, n
	d.cut(0)
}

func (d *cutDisk) cut(unsyncedPercent int) {
	d.cuts = append(d.cuts, powerCut{d.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: unsyncedPercent, RNG: d.rng}), d.acknowledged})
}

func (d *cutDisk) stop() []powerCut {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.armed = false
	return d.cuts
}
