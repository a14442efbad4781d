package command_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
)

// A database is not empty while it has an index, even one without documents.
func TestIndexesFollowTheirDatabase(t *testing.T) {
	for _, docs := range []int{0, 3} {
		for _, flush := range []string{"FLUSHDB", "FLUSHALL"} {
			b, s := withDocIndex(t)
			writeDocs(t, b, s, docs, 2)
			size := bytesOfA(b)
			if expect(t, b, s, flush, "+OK", countAll, noDocIndex); bytesOfA(b) != 0 {
				t.Errorf("%s leaves %d bytes", flush, bytesOfA(b))
			}
			b.Pipeline(t, s, words("MULTI", createDocIndex, flush, "EXEC")...)
			if expect(t, b, s, countAll, noDocIndex, "UNFLUSH", "*4", countAll, totalOf(docs)); bytesOfA(b) != size {
				t.Errorf("UNFLUSH brings back %d of %d bytes", bytesOfA(b), size)
			}
			expect(t, b, s, "SWAPDB 0 1", "+OK", countAll, noDocIndex, "HSET doc:new tags a", ":1", "MOVE doc:new 1", ":1",
				"SELECT 1", "+OK", countAll, totalOf(docs+1))
		}
	}
}

func TestImportAsksBeforeItDeletesAnIndex(t *testing.T) {
	b, s := withDocIndex(t)
	importing(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "-BUSYKEY the namespace has search indexes"},
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "REPLACE", "+OK"})
	expect(t, b, s, countAll, noDocIndex)
}

func TestRestoresReplaceOrUpdateIndexes(t *testing.T) {
	b, s := withDocIndex(t)
	other := b.Session(t, commandtest.BWriteSecret)
	writeDocs(t, b, other, 3, 2)
	if refused := copyFromB(t, b, "doc:1"); refused != "" {
		t.Fatal(refused)
	}
	expect(t, b, s, countAll, totalOf(1))
	restoreFromB(t, b)
	expect(t, b, s, countAll, noDocIndex)
	expect(t, b, other, createDocIndex, "+OK")
	if restoreFromB(t, b); b.Node.Data.Usage(commandtest.AID) != b.Node.Data.Usage(commandtest.BID) {
		t.Errorf("the restore has %+v of %+v", b.Node.Data.Usage(commandtest.AID), b.Node.Data.Usage(commandtest.BID))
	}
	expect(t, b, s, "DEL doc:0", ":1", countAll, totalOf(2))
}

// Index rows are no changed keys, but the checksums of replicas cover them.
func TestIndexRowsInTheLogAndInChecksums(t *testing.T) {
	b := commandtest.New(t)
	s, data := b.Session(t, commandtest.AWriteSecret), b.Node.Data
	rows := func() (n uint64) {
		snapshot, err := data.NewChecksumSnapshot(commandtest.AID, func(uint64) bool { return true })
		if err != nil {
			t.Fatal(err)
		}
		defer snapshot.Close()
		for d := (store.Digest{}); ; {
			if d, err = snapshot.Digest(t.Context(), d.To, 1000, 1<<20); err != nil {
				t.Fatal(err)
			}
			if n += d.Rows; len(d.To) == 0 {
				return n
			}
		}
	}
	writeDocs(t, b, s, 1, 10)
	before := rows()
	log, err := data.Log().NewReader(data.Applied().Index + 1)
	if err != nil {
		t.Fatal(err)
	}
	if expect(t, b, s, createDocIndex, "+OK"); rows() <= before+10 {
		t.Errorf("the checksums cover %d rows with the index, and %d without", rows(), before)
	}
	expect(t, b, s, "HSET doc:new tags a", ":1")
	var changed []string
	for e := new(replog.Entry); e.Index < data.Applied().Index; {
		body, err := log.Next()
		if err := errors.Join(err, e.Decode(body), data.EachChange(e, func(edit store.Edit) bool {
			changed = append(changed, string(edit.Key))
			return true
		})); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(changed, []string{"doc:new"}) {
		t.Errorf("the changed keys are %q", changed)
	}
}
