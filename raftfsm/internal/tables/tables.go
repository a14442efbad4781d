// Package tables is an in-memory database of immutable records with ordered indexes. Each index is a copy-on-write
// B-tree, so a copy of the database takes constant time, and an index takes about 80 bytes for a record.
//
// The names of tables and indexes are constants of the caller. An unknown name or a record of the wrong type panics.
package tables

import (
	"iter"
	"slices"
	"strings"

	"github.com/RaduBerinde/btreemap"
)

// degree is that of the B-trees. A write copies one node of up to twice as many entries on each level.
//
// A node that was split has degree-1 entries, and append doubles its capacity. With this degree, the allocator rounds that up to
// exactly a full node. Most other degrees need a second doubling, which leaves three quarters of a node unused if keys ascend.
const degree = 10

type tree = btreemap.BTreeMap[string, any]

// Index describes one order of a table's records.
type Index struct {
	Name string
	// Keys returns the keys under which the record is listed, if any. A record displaces another that has the same key.
	Keys func(record any) []string
}

// Schema lists the indexes of each table. The first is the primary index, in which each record must have exactly one key.
type Schema map[string][]Index

type table struct {
	indexes []Index
	offset  int // The position of its primary index in DB.trees. The others follow.
}

// DB is one version of the database. A writable DB belongs to one goroutine. A frozen DB is safe for concurrent use.
type DB struct {
	tables map[string]table
	trees  []*tree
	// private says for each tree whether it may be changed in place, because no other DB and no iterator refers to it. It
	// is nil in a frozen DB.
	private []bool
}

// New returns an empty, frozen database.
func New(schema Schema) *DB {
	db := &DB{tables: make(map[string]table, len(schema))}
	for name, indexes := range schema {
		db.tables[name] = table{indexes, len(db.trees)}
		for range indexes {
			db.trees = append(db.trees, btreemap.New[string, any](degree, strings.Compare))
		}
	}
	return db
}

// Fork returns a writable copy of db.
func (db *DB) Fork() *DB {
	clear(db.private)
	return &DB{tables: db.tables, trees: slices.Clone(db.trees), private: make([]bool, len(db.trees))}
}

// Freeze makes db read-only, and returns it.
func (db *DB) Freeze() *DB {
	db.private = nil
	return db
}

func (db *DB) position(table, index string) int {
	t := db.tables[table]
	for i := range t.indexes {
		if t.indexes[i].Name == index {
			return t.offset + i
		}
	}
	panic("table " + table + " has no index " + index)
}

func (db *DB) writableTree(position int) *tree {
	if !db.private[position] {
		shared := *db.trees[position] // Clone writes to its receiver, which other goroutines may be using.
		db.trees[position] = shared.Clone()
		db.private[position] = true
	}
	return db.trees[position]
}

// stableTree returns an index that later writes to db don't change.
func (db *DB) stableTree(table, index string) *tree {
	position := db.position(table, index)
	if db.private != nil {
		db.private[position] = false
	}
	return db.trees[position]
}

// Put adds a record, or replaces the record with the same primary key.
func (db *DB) Put(table string, record any) {
	t := db.tables[table]
	_, old, replaced := db.writableTree(t.offset).ReplaceOrInsert(t.indexes[0].Keys(record)[0], record)
	if replaced {
		db.deleteSecondaryKeys(t, old)
	}
	for i := 1; i < len(t.indexes); i++ {
		for _, key := range t.indexes[i].Keys(record) {
			db.writableTree(t.offset+i).ReplaceOrInsert(key, record)
		}
	}
}

// Delete removes the record that has the same primary key as record, if there is one.
func (db *DB) Delete(table string, record any) {
	t := db.tables[table]
	_, old, found := db.writableTree(t.offset).Delete(t.indexes[0].Keys(record)[0])
	if found {
		db.deleteSecondaryKeys(t, old)
	}
}

func (db *DB) deleteSecondaryKeys(t table, record any) {
	for i := 1; i < len(t.indexes); i++ {
		for _, key := range t.indexes[i].Keys(record) {
			db.writableTree(t.offset + i).Delete(key)
		}
	}
}

// Len returns the number of records in a table.
func (db *DB) Len(table string) int { return db.trees[db.tables[table].offset].Len() }

// Get returns the record under a key, or the zero T.
func Get[T any](db *DB, table, index, key string) T {
	_, value, _ := db.trees[db.position(table, index)].Get(key)
	record, _ := value.(T)
	return record
}

// Last returns the record with the greatest key, or the zero T.
func Last[T any](db *DB, table, index string) T {
	_, value, _ := db.trees[db.position(table, index)].Max()
	record, _ := value.(T)
	return record
}

// WithPrefix iterates in key order over the records whose keys begin with prefix. Like the other iterators, it doesn't
// see writes that are made during the iteration.
func WithPrefix[T any](db *DB, table, index, prefix string) iter.Seq[T] {
	return func(yield func(T) bool) {
		db.stableTree(table, index).AscendFunc(btreemap.GE(prefix), btreemap.Max[string](), func(key string, record any) bool {
			return strings.HasPrefix(key, prefix) && yield(record.(T))
		})
	}
}

// Above iterates in key order over the records whose keys are greater than key.
func Above[T any](db *DB, table, index, key string) iter.Seq[T] {
	return func(yield func(T) bool) {
		db.stableTree(table, index).AscendFunc(btreemap.GT(key), btreemap.Max[string](), func(_ string, record any) bool {
			return yield(record.(T))
		})
	}
}

// Below iterates in descending key order over the records whose keys are less than key.
func Below[T any](db *DB, table, index, key string) iter.Seq[T] {
	return func(yield func(T) bool) {
		db.stableTree(table, index).DescendFunc(btreemap.LT(key), btreemap.Min[string](), func(_ string, record any) bool {
			return yield(record.(T))
		})
	}
}
