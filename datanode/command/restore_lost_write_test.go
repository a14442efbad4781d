package command_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The error begins with its cause, and not with the resulting EXECABORT. A restore relies on that to tell limits from other refusals.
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
	refused("TRYAGAIN") // after the hold timeout
	b.Node.Data.NoteDamage(store.Damage{Err: store.ErrDamage})
	refused("DAMAGED")
}
