package store

import (
	"iter"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

// Parsed definitions take many times their stored size, and any tenant can define indexes. So the catalogs of all databases share
// a cache of fixed size. A keyspace always retains its coverage, so that writes to other keys don't load the catalog again.

// describedCatalog is an optional extension of Catalog. Without it, a catalog counts as small and may cover all keys.
type describedCatalog interface {
	// MemoryBytes estimates the memory that the catalog holds.
	MemoryBytes() int
	// Prefixes returns strings such that each covered key begins with one of them.
	Prefixes() []string
}

// coverage is a summary of bounded size of the keys that a database's indexes may contain.
type coverage struct{ prefixes []string }

const (
	coveragePrefixesMax    = 16
	coveragePrefixBytesMax = 32
)

// newCoverage shortens the prefixes until few distinct ones are left. It changes the slice.
func newCoverage(prefixes []string) *coverage {
	slices.Sort(prefixes)
	for length := coveragePrefixBytesMax; ; length /= 2 {
		for i, p := range prefixes {
			prefixes[i] = p[:min(len(p), length)]
		}
		prefixes = slices.Compact(prefixes)
		if len(prefixes) <= coveragePrefixesMax {
			break
		}
	}
	c := new(coverage)
	for _, p := range prefixes {
		c.prefixes = append(c.prefixes, strings.Clone(p))
	}
	return c
}

func (c *coverage) includes(key []byte) bool {
	for _, p := range c.prefixes {
		if len(key) >= len(p) && string(key[:len(p)]) == p {
			return true
		}
	}
	return false
}

// Catalog returns the database's indexes, or nil if it has none.
func (r IndexRows) Catalog() Catalog {
	tx, x := r.tx, &r.tx.indexes
	switch {
	case tx.purged:
		return nil
	case x.catalogOf == r.db.ks:
	case x.schemaChanged || tx.snapshot != nil:
		x.catalog = r.loadCatalog(r.scan(kindSchema, nil, nil))
	default:
		x.catalog = r.cachedCatalog()
	}
	x.catalogOf = r.db.ks
	return x.catalog
}

func (r IndexRows) cachedCatalog() Catalog {
	s, state := r.tx.store, &r.db.ks.indexes
	c, cached := state.catalog.Get()
	if cached || state.coverage.Load() == &s.indexing.none {
		return c
	}
	if r.db.ks.bytes.Load() > 0 {
		c = r.loadCatalog(s.scanRows(r.bounds(kindSchema, nil, nil)))
	}
	if c == nil {
		state.coverage.Store(&s.indexing.none)
		return nil
	}
	bytes := 0
	if described, ok := c.(describedCatalog); ok {
		bytes = described.MemoryBytes()
		state.coverage.Store(newCoverage(described.Prefixes()))
	}
	s.indexing.catalogs.Put(&state.catalog, c, bytes)
	return c
}

func (r IndexRows) loadCatalog(rows iter.Seq2[[]byte, []byte]) Catalog {
	indexer := r.tx.store.opts.Indexer
	if indexer == nil {
		return nil
	}
	var definitions [][]byte
	for _, value := range rows {
		r.tx.opts.Work.Spend(work.Compute(parseCost * len(value)))
		definitions = append(definitions, slices.Clone(value))
	}
	if len(definitions) == 0 {
		return nil
	}
	c, err := indexer.Load(definitions)
	if err != nil {
		panicOnReadError("load index definitions", err)
	}
	return c
}

// parseCost is how many passes over a definition take about as long as parsing it.
const parseCost = 64

// forgetCatalog makes the next transaction load the keyspace's definitions.
func (x *indexing) forgetCatalog(ks *keyspace) {
	ks.indexes.coverage.Store(nil)
	x.catalogs.Remove(&ks.indexes.catalog)
}

// forgetCatalog makes the transaction load its definitions again.
func (x *txIndexes) forgetCatalog() {
	x.catalog = nil
	x.catalogOf = nil
}
