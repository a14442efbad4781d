package admin

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestRefusedHotKeysAreNotSent(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorldOf(t, feature.HotKeys.Format()-1)
		w.lost.access = func(r *atollpb.AccessRequest) (bool, error) {
			t.Errorf("sent %v", r)
			return true, nil
		}
		for duration, want := range map[time.Duration]string{
			adminapi.HotKeysDurationMin - time.Millisecond: adminapi.CodeInvalid,
			adminapi.HotKeysDurationMin:                    adminapi.CodeUpgradePending,
			adminapi.HotKeysDurationMax:                    adminapi.CodeUpgradePending,
			adminapi.HotKeysDurationMax + time.Millisecond: adminapi.CodeInvalid,
		} {
			if _, err := w.client.HotKeys(t.Context(), "default", duration); codeOf(err) != want {
				t.Errorf("%v: %v", duration, err)
			}
		}
	})
}

func TestMergeHotKeys(t *testing.T) {
	got, p := mergeHotKeys([]nodeHotKeys{
		{counts: adminapi.HotKeys{UndercountMax: 1, Keys: []adminapi.HotKey{{Checksum: 1, Reads: 5}, {Checksum: 2, Writes: 4}}}},
		{counts: adminapi.HotKeys{UndercountMax: 2, Keys: []adminapi.HotKey{{Checksum: 2, Reads: 3}}}},
		{node: "old", problem: newProblem(adminapi.CodeUpgradePending, "upgrade it first")},
	})
	if p != nil || len(got.Keys) != 2 || got.Keys[0] != (adminapi.HotKey{Checksum: 2, Reads: 3, Writes: 4}) {
		t.Errorf("%+v: %v", got, p)
	}
	if got.UndercountMax != 3 || got.Warning() != "node old runs an earlier release" {
		t.Errorf("%+v", got)
	}
}
