package searchcmd_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
)

// A database is not empty while it has an index, even one without documents.
func TestIndexesFollowTheirDatabase(t *testing.T) {
	for _, docs := range []int{0, 3} {
		for _, flush := range []string{"FLUSHDB", "FLUSHALL"} {
			b, s := exectest.WithDocIndex(t)
			exectest.WriteDocs(t, b, s, docs, 2)
			size := exectest.BytesOfA(b)
			if exectest.Expect(t, b, s, flush, "+OK", exectest.CountAll, exectest.NoDocIndex); exectest.BytesOfA(b) != 0 {
				t.Errorf("%s leaves %d bytes", flush, exectest.BytesOfA(b))
			}
			b.Pipeline(t, s, exectest.Words("MULTI", exectest.CreateDocIndex, flush, "EXEC")...)
			if exectest.Expect(t, b, s, exectest.CountAll, exectest.NoDocIndex, "UNFLUSH", "*4", exectest.CountAll, exectest.TotalOf(docs)); exectest.BytesOfA(b) != size {
				t.Errorf("UNFLUSH brings back %d of %d bytes", exectest.BytesOfA(b), size)
			}
			exectest.Expect(t, b, s, "SWAPDB 0 1", "+OK", exectest.CountAll, exectest.NoDocIndex, "HSET doc:new tags a", ":1", "MOVE doc:new 1", ":1",
				"SELECT 1", "+OK", exectest.CountAll, exectest.TotalOf(docs+1))
		}
	}
}

func TestImportAsksBeforeItDeletesAnIndex(t *testing.T) {
	b, s := exectest.WithDocIndex(t)
	exectest.ExpectOnNewSession(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "-BUSYKEY the namespace has search indexes"},
		[]string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "REPLACE", "+OK"})
	exectest.Expect(t, b, s, exectest.CountAll, exectest.NoDocIndex)
}

func TestRestoresReplaceOrUpdateIndexes(t *testing.T) {
	b, s := exectest.WithDocIndex(t)
	other := b.Session(t, commandtest.BWriteSecret)
	exectest.WriteDocs(t, b, other, 3, 2)
	if refused := exectest.CopyFromB(t, b, "doc:1"); refused != "" {
		t.Fatal(refused)
	}
	exectest.Expect(t, b, s, exectest.CountAll, exectest.TotalOf(1))
	exectest.RestoreFromB(t, b)
	exectest.Expect(t, b, s, exectest.CountAll, exectest.NoDocIndex)
	exectest.Expect(t, b, other, exectest.CreateDocIndex, "+OK")
	if exectest.RestoreFromB(t, b); b.Node.Data.Usage(commandtest.AID) != b.Node.Data.Usage(commandtest.BID) {
		t.Errorf("the restore has %+v of %+v", b.Node.Data.Usage(commandtest.AID), b.Node.Data.Usage(commandtest.BID))
	}
	exectest.Expect(t, b, s, "DEL doc:0", ":1", exectest.CountAll, exectest.TotalOf(2))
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
	exectest.WriteDocs(t, b, s, 1, 10)
	before := rows()
	log, err := data.Log().NewReader(data.Applied().Index + 1)
	if err != nil {
		t.Fatal(err)
	}
	if exectest.Expect(t, b, s, exectest.CreateDocIndex, "+OK"); rows() <= before+10 {
		t.Errorf("the checksums cover %d rows with the index, and %d without", rows(), before)
	}
	exectest.Expect(t, b, s, "HSET doc:new tags a", ":1")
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
