package cluster

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// namedCases records for each case that RecordCase was given whether a subtest has had that name.
var namedCases = struct {
	sync.Mutex
	found map[string]bool
}{found: map[string]bool{}}

// LongOnlyExcept leaves a case of a table to the long tier, unless its subtest's name ends with one of the names. The names have
// underscores for spaces, as in the output of `go test`. Main fails if one of them matches no subtest.
func LongOnlyExcept(t *testing.T, names ...string) {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	listed := false
	for _, name := range names {
		matches := strings.HasSuffix(t.Name(), "/"+name)
		RecordCase(test+"/"+name, matches)
		listed = listed || matches
	}
	if !listed {
		sizetest.LongOnly(t)
	}
}

// RecordCase makes Main fail unless some call reports the named test as found.
func RecordCase(name string, found bool) {
	namedCases.Lock()
	defer namedCases.Unlock()
	namedCases.found[name] = namedCases.found[name] || found
}

// missingCases returns the names that have matched no subtest.
func missingCases() (names []string) {
	namedCases.Lock()
	defer namedCases.Unlock()
	for name, found := range namedCases.found {
		if !found {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
