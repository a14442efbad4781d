package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// Salvage returns the snapshot with all later log entries applied, or fails.
func TestSalvage(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir, logs := usedDirectory(t)
		last := uint64(0)
		for index := range logs {
			last = max(last, index)
		}
		state, err := Salvage(dir)
		if err != nil {
			t.Fatal(err)
		}
		if state.AppliedIndex() != last {
			t.Errorf("it is at %d, the log at %d", state.AppliedIndex(), last)
		}
		for i := range 40 {
			if state.NamespaceByName(fmt.Sprintf("ns%d", i)) == nil {
				t.Errorf("it lacks ns%d", i)
			}
		}

		if err := os.RemoveAll(filepath.Join(dir, snapshotsDir)); err != nil {
			t.Fatal(err)
		}
		if _, err := Salvage(dir); !errors.Is(err, ErrDamage) {
			t.Errorf("without what the log follows on: %v", err)
		}
		if _, err := Salvage(t.TempDir()); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("of nothing: %v", err)
		}
	})
}
