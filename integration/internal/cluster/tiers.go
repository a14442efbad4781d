package cluster

import (
	"path"
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/sizetest"
)

// LongOnlyExcept leaves a case of a table to the long tier, unless its subtest has one of the names. The names have underscores
// for spaces, as in the output of `go test`.
func LongOnlyExcept(t *testing.T, names ...string) {
	t.Helper()
	if !slices.Contains(names, path.Base(t.Name())) {
		sizetest.LongOnly(t)
	}
}
