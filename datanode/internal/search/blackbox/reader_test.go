package blackbox

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/searchtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestCachedListsMatchScan has enough documents, and few enough writes between its queries, that these patch the cached lists and
// read the cached records.
func TestCachedListsMatchScan(t *testing.T) {
	t.Parallel()
	n := newNode(t, 700)
	n.CreateIndexes()
	for range 2 * n.Keys {
		n.Do(n.NewDocument()...)
	}
	n.paused.Store(true)
	for range sizetest.Pick(t, 6, 200) {
		n.CheckTransaction([][]string{n.NewDocument(), n.Write(), n.Write()})
		n.Do(n.ExpiringWrite()...)
		n.nowMS.Add(searchtest.ShortTTL)
		n.Check(30)
	}
}

// TestRangeAmongFewDocuments checks the cases in which a document's record doesn't tell whether it is in a wide range.
func TestRangeAmongFewDocuments(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE hashes SCHEMA n NUMERIC", "OK")
	n.expect("FT.CREATE documents ON JSON SCHEMA $ AS n NUMERIC", "OK")
	for i := range 50 {
		n.Must("HSET", fmt.Sprint("h", i), "n", "5", "other", "x")
		n.Must("JSON.SET", fmt.Sprint("j", i), "$", fmt.Sprintf("[0,%d]", i))
	}
	n.paused.Store(true)
	n.expect("HPEXPIRE h0 1 FIELDS 1 n", "1")
	n.nowMS.Add(2)
	n.expect("FT.SEARCH hashes @n>0 INKEYS 2 h0 h1 NOCONTENT DIALECT 2", "1 h1")
	n.expect("FT.SEARCH documents @n>0 INKEYS 2 j0 j1 NOCONTENT DIALECT 2", "1 j1")
}
