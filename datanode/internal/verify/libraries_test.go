package verify_test

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/verify"
)

func TestDiffLibrariesChecksEveryShard(t *testing.T) {
	want := map[string]string{"changed": "1", "equal": "1", "missing": "1"}
	got := verify.DiffLibraries(want, []map[string]string{
		{"changed": "2", "equal": "1", "missing": "1"},
		{"equal": "1", "extra": "1"},
	})
	if !slices.Equal(got, []verify.LibraryDifference{
		{Name: "changed", Kind: verify.ValuesDiffer}, {Name: "extra", Kind: verify.KeyExtra}, {Name: "missing", Kind: verify.KeyMissing},
	}) {
		t.Errorf("the differences are %q", got)
	}
}
