package exectest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// OpenCold returns a node whose namespace a has the given number of keys on disk, each in a block of its own.
func OpenCold(t *testing.T, keys int) (*commandtest.Bench, *storetest.SlowDisk) {
	data, disk := storetest.OpenCold(t, func(s *store.Store) {
		b := commandtest.NewOver(t, s)
		session := b.Session(t, commandtest.AWriteSecret)
		for i := range keys {
			b.Pipeline(t, session, []string{"SET", fmt.Sprint("k", i), strings.Repeat("v", 7000)})
		}
	})
	return commandtest.NewOver(t, data), disk
}

// WithRunMemory returns a node on which one batch may use the given number of bytes.
func WithRunMemory(t *testing.T, bytes int) *commandtest.Bench {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.RunsBytes = bytes / 3 * 4
	return commandtest.NewOver(t, storetest.OpenWith(t, o))
}

// RestoreFromB replaces namespace A's data with namespace B's, outside any session, as the restore of a whole namespace does.
func RestoreFromB(t *testing.T, b *commandtest.Bench) {
	data := b.Node.Data
	stage := data.NewRestoreStage(commandtest.AID, 0, 0)
	if _, err := data.EachRow(t.Context(), commandtest.BID, stage.Add); err != nil {
		t.Fatal(err)
	}
	if err := stage.Flush(); err != nil {
		t.Fatal(err)
	}
	defer data.Enter().Leave()
	var tx store.Tx
	data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Write: true, Exclusive: true, Patient: true})
	defer tx.End()
	defer tx.UseStoreListeners()()
	if err := tx.AttachRestoreStage(stage); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(store.Async); err != nil {
		t.Fatal(err)
	}
}

// CopyFromB copies a key from namespace B to namespace A, as the restore of selected keys does.
func CopyFromB(t *testing.T, b *commandtest.Bench, key string) (refused string) {
	var tx store.Tx
	b.Node.Data.Namespace(commandtest.BID).Begin(&tx, store.TxOptions{})
	defer tx.End()
	return job.ErrorText(b.Executor.CopyKeyFromStore(t.Context(), commandtest.AID, datatype.Space{Tx: &tx, DB: tx.DB(0)}, []byte(key)))
}
