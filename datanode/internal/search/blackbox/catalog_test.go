package blackbox

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"weak"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store"
)

// loadCounter counts how often definitions are parsed.
type loadCounter struct {
	index.Indexer
	loads atomic.Int64
}

func (x *loadCounter) Load(definitions [][]byte) (store.Catalog, error) {
	x.loads.Add(1)
	return x.Indexer.Load(definitions)
}

// Each database gets more than 400 KB of parsed definitions, and the cache holds 1.6 MiB.
func TestParsedDefinitionsAreBounded(t *testing.T) {
	words := func(format string) string { return strings.ReplaceAll(terms(format, 1000), ",", " ") }
	for name, definition := range map[string]string{
		"fields":     "PREFIX 1 doc SCHEMA f TAG " + words("f%d TEXT"),
		"stop words": "PREFIX 1 doc STOPWORDS 1000 " + words("%0100d") + " SCHEMA f TAG",
		"prefixes":   "PREFIX 1001 doc " + words("%0120d") + " SCHEMA f TAG",
		"filter":     "PREFIX 1 doc FILTER " + strings.Repeat("1+", 2000) + "1 SCHEMA f TAG",
	} {
		t.Run(name, func(t *testing.T) {
			n, x := newNode(t, 0), new(loadCounter)
			n.paused.Store(true)
			n.restartWith(func(o *store.Options) { o.Indexer = x })
			var parsed []weak.Pointer[index.Index]
			for db := 1; db < store.Databases; db++ {
				n.expect("FT.CREATE a "+definition, "OK")
				n.expect("FT.CREATE b "+definition, "OK")
				n.must(n.withKey("k", func(tx *store.Tx) {
					parsed = append(parsed, weak.Make(index.Open(tx, tx.DB(0), new(search.Meter)).Find("a")))
				}))
				n.Must("SWAPDB", "0", fmt.Sprint(db))
			}
			runtime.GC()
			retained := 0
			for _, p := range parsed {
				if p.Value() != nil {
					retained++
				}
			}
			if retained > 4 {
				t.Errorf("the definitions of %d databases are in memory", retained)
			}

			n.Must("SWAPDB", "0", "1")
			before := x.loads.Load()
			n.expect("HSET other f a", "1")
			if x.loads.Load() != before {
				t.Error("a key outside the indexes has loaded their definitions")
			}
			n.expect("HSET doc f a", "1")
			n.expect("FT.SEARCH b @f:{a} NOCONTENT", "1 doc")
			if loads := x.loads.Load() - before; loads != 1 {
				t.Errorf("the definitions were loaded %d times", loads)
			}
		})
	}
}
