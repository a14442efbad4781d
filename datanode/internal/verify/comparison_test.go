package verify

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

// mapDatabase is a Database of two maps. The value 0 stands for a key that doesn't exist.
type mapDatabase struct {
	source, copy map[string]uint64
	calls        int
	// before runs at the start of each method, and its error is the method's.
	before func() error
}

func (m *mapDatabase) begin() error {
	m.calls++
	if m.before == nil {
		return nil
	}
	return m.before()
}

func (m *mapDatabase) scan(side map[string]uint64, visit func([]string) error) error {
	if err := m.begin(); err != nil {
		return err
	}
	for page := range slices.Chunk(slices.Sorted(maps.Keys(side)), PageKeys) {
		if err := visit(page); err != nil {
			return err
		}
	}
	return nil
}

func (m *mapDatabase) ScanSource(_ context.Context, visit func([]string) error) error {
	return m.scan(m.source, visit)
}

func (m *mapDatabase) ScanCopy(_ context.Context, visit func([]string) error) error {
	return m.scan(m.copy, visit)
}

func (m *mapDatabase) AbsentFromSource(_ context.Context, keys []string) ([]string, error) {
	err := m.begin()
	return slices.DeleteFunc(keys, func(key string) bool { return m.source[key] != 0 }), err
}

func (m *mapDatabase) CompareKeys(_ context.Context, keys []string) (Findings, error) {
	err := m.begin()
	fingerprintOf := func(value uint64) Fingerprint {
		if value == 0 {
			return Fingerprint{}
		}
		return Fingerprint{Type: "string", Value: value}
	}
	found := Findings{Differences: map[string]Difference{}}
	for _, key := range keys {
		if d, differs := Diff(fingerprintOf(m.source[key]), fingerprintOf(m.copy[key]), Tolerance{}); differs {
			found.Differences[key] = d
		}
	}
	return found, err
}

func (m *mapDatabase) compare(ctx context.Context, atRest bool) (map[string]Kind, error) {
	found := map[string]Kind{}
	c := Comparison{Database: m, AtRest: atRest, Count: func(int64) {}, Report: func(key string, d Difference) { found[key] = d.Kind }}
	return found, c.Run(ctx)
}

// A key is reported only if it differs until the last recheck, and then as that recheck has found it.
func TestRechecks(t *testing.T) {
	for atRest, want := range map[bool]map[string]Kind{
		false: {"never": KeyMissing, "recreated": ValuesDiffer},
		true:  {"never": KeyMissing, "recreated": ValuesDiffer, "late": KeyMissing},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			began := time.Now()
			m := &mapDatabase{source: map[string]uint64{"soon": 1, "late": 1, "never": 1}, copy: map[string]uint64{"deleted": 1, "recreated": 1}}
			m.before = func() error {
				switch time.Since(began) {
				case recheckPause:
					m.copy["soon"] = 1
					delete(m.copy, "deleted")
					m.source["recreated"] = 2
				case rechecks * recheckPause:
					m.copy["late"] = 1
				}
				return nil
			}
			if got, err := m.compare(t.Context(), atRest); err != nil || !maps.Equal(got, want) {
				t.Errorf("at rest %v: the differences are %q (%v)", atRest, got, err)
			}
		})
	}
}

func TestMoreDifferencesThanSuspects(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		m := &mapDatabase{source: map[string]uint64{}}
		for i := range suspectsMax + 1 {
			m.source[fmt.Sprint(i)] = 1
		}
		began := time.Now()
		got, err := m.compare(t.Context(), true)
		if waited := time.Since(began); err != nil || len(got) != len(m.source) || waited != 2*recheckPause {
			t.Errorf("%d keys differ after %s (%v)", len(got), waited, err)
		}
	})
}

// Whichever read fails, the comparison fails. So does an interrupt before a recheck.
func TestFailureIsNoSuccess(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		m := &mapDatabase{source: map[string]uint64{"missing": 1}, copy: map[string]uint64{"extra": 1}}
		if _, err := m.compare(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		failure := errors.New("the read fails")
		for failing := range m.calls {
			m.calls = 0
			m.before = func() error {
				if m.calls == failing+1 {
					return failure
				}
				return nil
			}
			if _, err := m.compare(t.Context(), false); !errors.Is(err, failure) {
				t.Errorf("after a failure of call %d, the comparison ends with %v", failing, err)
			}
		}
		m.before = nil
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := m.compare(ctx, false); !errors.Is(err, context.Canceled) {
			t.Errorf("after an interrupt, the comparison ends with %v", err)
		}
	})
}
