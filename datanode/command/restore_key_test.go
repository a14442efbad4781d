package command_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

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
