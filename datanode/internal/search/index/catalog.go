package index

import (
	"fmt"
	"slices"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/document"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/internal/search/vector"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/feature"
)

// The first byte of a stored definition stands for the format of all the index's rows, which includes the analysis of text.
// It is the index's schema.Index.Format, less versionOffset.
const (
	versionOffset = int(feature.Search) - 1
	versionNewest = int(feature.CaseFolding) - versionOffset
)

// Index is a stored definition. It is shared between transactions, and never modified.
type Index struct {
	// ID is never given to another index of the database.
	ID      uint64
	Def     *schema.Index
	Aliases []string

	prefix      []byte
	analyzer    analysis.Analyzer
	filter      *expr.Expr
	storedBytes int // Set by Load.
}

// newIndex checks the parts of a definition that package schema can't.
func newIndex(id uint64, def *schema.Index, aliases []string) (ix *Index, err error) {
	if !analysis.IsLanguage(def.Language) {
		return nil, search.Errorf("Invalid language: Atoll doesn't know '%.100s'", def.Language)
	}
	if option := nonLegacyOption(def); def.Legacy && option != "" {
		return nil, search.NeedsUpgrade(option)
	}
	for _, f := range def.Fields {
		if def.JSON && document.CheckPath(f.Path) != nil {
			return nil, search.Errorf("Invalid JSONPath '%s' in attribute '%s' in index '%s'", f.Path, f.Name, def.Name)
		}
	}
	ix = &Index{ID: id, Def: def, Aliases: aliases, prefix: table.Name(id), analyzer: analysis.New(def)}
	switch {
	case def.Filter == "":
	case def.Legacy:
		ix.filter, err = expr.Parse(def.Filter)
	default:
		ix.filter, err = expr.ParseCondition(def.Filter)
	}
	return ix, err
}

// nonLegacyOption returns an option of the definition that a legacy index can't have, or "".
func nonLegacyOption(def *schema.Index) string {
	switch {
	case !analysis.HasStemmer(def.Language):
		return "LANGUAGE " + def.Language
	case def.Dialect != 0:
		return "DEFAULT_DIALECT"
	case def.NoDefaultLimit:
		return "NO_DEFAULT_LIMIT"
	}
	return ""
}

// Check returns the error with which Create would refuse a definition in any database.
func Check(def *schema.Index) error {
	_, err := newIndex(0, def, nil)
	return err
}

// encode returns the version, the id, the number of aliases, the aliases and the arguments of FT.CREATE.
func (ix *Index) encode() []byte {
	version := byte(ix.Def.Format() - uint64(versionOffset))
	b := appendInt(appendFixed([]byte{version}, ix.ID), len(ix.Aliases))
	for _, s := range slices.Concat(ix.Aliases, ix.Def.Args()) {
		b = appendString(b, s)
	}
	return b
}

// FormatOf returns the cluster's format version that a stored definition needs.
func FormatOf(definition []byte) uint64 {
	if len(definition) == 0 {
		return feature.Search.Format()
	}
	return uint64(int(definition[0]) + versionOffset)
}

func decodeIndex(d decoder) (*Index, error) {
	version := d.int()
	if version < 1 || version > versionNewest {
		return nil, fmt.Errorf("%w: an index has version %d, but this program reads up to version %d", store.ErrFormat, version, versionNewest)
	}
	id := d.fixed()
	var aliases []string
	for range d.int() {
		aliases = append(aliases, string(d.string()))
	}
	var args [][]byte
	for len(d) > 0 {
		args = append(args, d.string())
	}
	def, err := schema.ParseStored(args)
	if err != nil {
		return nil, err
	}
	def.SetFormat(uint64(version + versionOffset))
	return newIndex(id, def, aliases)
}

func (ix *Index) table(rows store.IndexRows, m *search.Meter) table.Table {
	return table.New(rows, m).Sub(ix.prefix...)
}

// sameDefinition relies on FT.ALTER always adding a field. It ignores the aliases.
func (ix *Index) sameDefinition(other *Index) bool {
	return ix.ID == other.ID && len(ix.Def.Fields) == len(other.Def.Fields)
}

// keyType returns the type of the index's documents.
func (ix *Index) keyType() store.Type {
	if ix.Def.JSON {
		return store.TypeJSON
	}
	return store.TypeHash
}

// vectors returns a VECTOR field, and its part of the index's table t.
func (ix *Index) vectors(t table.Table, field int) (vector.Field, table.Table) {
	return ix.vectorField(field), t.Sub(appendField(nil, rowVector, field)...)
}

func (ix *Index) vectorField(field int) vector.Field {
	f := vector.NewField(ix.Def.Fields[field].Vector, ix.ID)
	if ix.Def.Legacy {
		return f.WithCodes()
	}
	return f
}

// catalog is the indexes of a database, from the oldest to the newest.
type catalog []*Index

func catalogOf(rows store.IndexRows) catalog {
	c, _ := rows.Catalog().(catalog)
	return c
}

// Load implements store.Indexer.
func (Indexer) Load(definitions [][]byte) (store.Catalog, error) {
	c := make(catalog, len(definitions))
	for i, value := range definitions {
		var err error
		if c[i], err = decodeIndex(value); err != nil {
			return nil, err
		}
		c[i].storedBytes = len(value)
	}
	return c, nil
}

// Covers implements store.Catalog.
func (c catalog) Covers(key []byte) bool {
	return slices.ContainsFunc(c, func(ix *Index) bool { return ix.Def.Covers(key) })
}

// Prefixes returns the prefixes of all indexes, in a new slice.
func (c catalog) Prefixes() (all []string) {
	for _, ix := range c {
		all = append(all, ix.Def.Prefixes...)
	}
	return all
}

// MemoryBytes estimates the memory of the parsed definitions, for the store's cache.
func (c catalog) MemoryBytes() (total int) {
	const indexBytes, stopWordBytes = 768, 96
	for _, ix := range c {
		def := ix.Def
		total += indexBytes + 2*ix.storedBytes
		total += cap(def.Fields) * int(unsafe.Sizeof(schema.Field{}))
		total += (len(def.Prefixes)+len(ix.Aliases))*stringBytes + len(def.StopWords)*stopWordBytes
		if ix.filter != nil {
			total += ix.filter.Size()
		}
	}
	return total
}
