package index

import (
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/store"
)

// The limits on the definitions of a database, which are loaded into memory together.
const (
	IndexesMax      = 1024
	AliasesMax      = 64 // Of one index.
	CatalogBytesMax = 1 << 20
)

// ErrExists means that the database has an index or an alias of that name.
const ErrExists = search.Error("Index already exists")

// Database is the indexes of one database, in one command. The methods that change them need an exclusive transaction, and change
// nothing if they return an error.
type Database struct {
	rows  store.IndexRows
	meter *search.Meter
}

// Open returns the indexes of a database. m limits the work of its Readers.
func Open(tx *store.Tx, db store.DB, m *search.Meter) *Database {
	return &Database{store.Indexes(tx, db), m}
}

// Indexes returns all indexes, from the oldest to the newest. It also works in a snapshot transaction.
func (d *Database) Indexes() []*Index { return catalogOf(d.rows) }

// Find returns the index with the given name or alias, or nil.
func (d *Database) Find(name string) *Index {
	for _, ix := range d.Indexes() {
		if ix.Def.Name == name || slices.Contains(ix.Aliases, name) {
			return ix
		}
	}
	return nil
}

// Create adds an index. It indexes the existing keys at once if they are few, and otherwise leaves them to the background job.
func (d *Database) Create(def *schema.Index) error {
	if d.Find(def.Name) != nil {
		return ErrExists
	}
	if len(d.Indexes()) >= IndexesMax {
		return search.Errorf("Maximum number of indexes (%d) reached", IndexesMax)
	}
	ix, err := d.save(d.rows.NewNumber(), def, nil)
	if err == nil && !def.SkipInitialScan {
		ix.beginBackfill(d.rows, 0)
	}
	return err
}

// Alter replaces the definition of an index by def, which must only have further fields. If scan is set, it indexes the existing
// keys again. Meanwhile, queries can use the former fields.
func (d *Database) Alter(ix *Index, def *schema.Index, scan bool) error {
	altered, err := d.save(ix.ID, def, ix.Aliases)
	if err == nil && scan {
		altered.beginBackfill(d.rows, len(ix.Def.Fields))
	}
	return err
}

// SetAliases replaces the aliases of an index. The caller checks that no other index has them.
func (d *Database) SetAliases(ix *Index, aliases []string) error {
	if len(aliases) > AliasesMax {
		return search.Errorf("An index may have at most %d aliases", AliasesMax)
	}
	_, err := d.save(ix.ID, ix.Def, aliases)
	return err
}

func (d *Database) save(id uint64, def *schema.Index, aliases []string) (*Index, error) {
	ix, err := newIndex(id, def, aliases)
	if err != nil {
		return nil, err
	}
	value := ix.encode()
	size := len(value)
	for _, other := range d.Indexes() {
		if other.ID != id {
			size += other.storedBytes
		}
	}
	if size > CatalogBytesMax {
		return nil, search.Errorf("The definitions of a database's indexes may take at most %d bytes", CatalogBytesMax)
	}
	d.rows.SetDefinition(table.Name(id), value)
	return ix, nil
}

// Drop removes an index, but not its documents. The background job deletes its rows.
func (d *Database) Drop(ix *Index) {
	d.rows.SetDefinition(table.Name(ix.ID), nil)
	droppedIndexes(d.rows).Insert(table.Name(ix.ID), nil)
}

func droppedIndexes(rows store.IndexRows) table.Table {
	return table.New(rows, new(search.Meter)).Sub(table.Name(droppedID)...)
}
