package command_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A refusal begins with its cause, and not with the EXECABORT that follows from it: a restore tells limits from other refusals by that.
func TestPutBackSaysWhy(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SET", "k", "a value of some length")
	_, dump, _ := strings.Cut(strings.TrimSuffix(b.Do(t, s, "DUMP", "k"), "\r\n"), "\r\n")
	refused := func(want string) {
		t.Helper()
		v := &atollpb.LostValue{NamespaceId: commandtest.AID, Key: []byte("new"), Dump: []byte(dump), Overwrite: true}
		if _, got := b.Executor.PutBack(t.Context(), v, nil); !strings.HasPrefix(got, want) {
			t.Errorf("refused with %q, want %s", got, want)
		}
	}
	bound(t, b, &atollpb.Limits{Keys: hard(1)})
	refused("LIMIT keys")
	bound(t, b, &atollpb.Limits{ValueBytes: hard(10)})
	refused("LIMIT value bytes")
	bound(t, b, &atollpb.Limits{})
	b.Node.Data.Stop(store.Quiesced)
	refused("TRYAGAIN") // once the time for holding it is over
	b.Node.Data.NoteDamage(store.Damage{Err: store.ErrDamage})
	refused("DAMAGED")
}
