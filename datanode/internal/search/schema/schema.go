// Package schema describes a search index: the keys that it covers, and its fields. It reads and writes that description as the
// arguments of FT.CREATE, which are also its stored form.
package schema

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/internal/feature"
)

// The limits of a definition.
const (
	FieldsMax     = 1024
	PrefixesMax   = 1024
	StopWordsMax  = 1024
	DialectMax    = 4
	DimensionsMax = 32768
	NameBytesMax  = 1024      // Of the name of an index, alias or field, and of a path, prefix or stop word.
	BytesMax      = 128 << 10 // Of all arguments together.
)

// Index is the definition of an index. It isn't modified once it is in use.
type Index struct {
	Name     string
	JSON     bool     // The documents are JSON values, not hashes.
	Prefixes []string // At least one. The empty prefix covers all keys.
	Filter   string   // An expression that a document must satisfy, or empty.

	Language      string // In lower case, and never empty.
	LanguageField string // The hash field or JSON path that overrides Language, or empty.
	Score         float64
	ScoreField    string   // The hash field or JSON path that overrides Score, or empty.
	StopWords     []string // Nil for the default list.
	PayloadField  string   // The hash field that queries return only as the payload, or empty.

	SkipInitialScan bool     // Keys that exist already are indexed only when they are next written.
	Hints           []string // Flags that tune Redis' use of memory, such as NOHL. They have no effect.
	IndexAll        bool     // It has no effect.

	// These defaults of queries are Atoll's own options. They keep the meaning of queries that were written for another server.
	Dialect        int  // DEFAULT_DIALECT, or 0 for the tenant's.
	NoDefaultLimit bool // FT.SEARCH without LIMIT returns all matches.

	// Legacy means that the index was created in the cluster's format version 4, and keeps the rules of that version, which
	// docs/reference/search.md lists. It isn't an argument of FT.CREATE.
	Legacy bool
	// LowerCaseOnly means that the index was created before format version 6, so its terms are in lower case instead of folded.
	// It isn't an argument either.
	LowerCaseOnly bool

	Fields []Field // A field's position is its number in the index's rows, so fields are only ever appended.
}

// Type is the type of a field, as FT.CREATE spells it.
type Type string

// The types of fields.
const (
	Text    Type = "TEXT"
	Tag     Type = "TAG"
	Numeric Type = "NUMERIC"
	Geo     Type = "GEO"
	Vector  Type = "VECTOR"
)

// Field is one indexed attribute of the documents.
type Field struct {
	Path string // The hash field, or the JSON path.
	Name string // The name in queries.
	Type Type

	Sortable     bool
	Unnormalized bool // UNF: the value is sorted as it is, not in lower case.
	NoIndex      bool
	IndexMissing bool
	IndexEmpty   bool
	SuffixTrie   bool // It has no effect.

	Weight   float64 // Of a TEXT field.
	NoStem   bool
	Phonetic string // The phonetic matcher, or empty. It has no effect.

	Separator     byte // Of a TAG field. With 0, a value is a single tag.
	CaseSensitive bool

	Vector VectorOptions
}

// VectorOptions are the attributes of a VECTOR field.
type VectorOptions struct {
	Algorithm  Algorithm
	Element    Element
	Dimensions int
	Metric     Metric
	Tuning     Tuning
}

// Tuning has the attributes that tune Redis' vector indexes. They are 0 if the client didn't give them. Only EFRuntime and
// Epsilon have an effect.
type Tuning struct {
	InitialCapacity, BlockSize   int
	M, EFConstruction, EFRuntime int
	Epsilon                      float64
}

// Algorithm is the kind of vector index that the client has asked for.
type Algorithm string

// The algorithms. Atoll builds no graph: a large HNSW field is divided into partitions.
const (
	Flat Algorithm = "FLAT"
	HNSW Algorithm = "HNSW"
)

// Element is the type of a vector's elements.
type Element string

// The types of elements. All are little-endian.
const (
	Float32  Element = "FLOAT32"
	Float64  Element = "FLOAT64"
	Float16  Element = "FLOAT16"
	BFloat16 Element = "BFLOAT16"
	Int8     Element = "INT8"
	Uint8    Element = "UINT8"
)

// Metric is the distance between two vectors.
type Metric string

// The metrics.
const (
	L2           Metric = "L2"     // The squared Euclidean distance.
	InnerProduct Metric = "IP"     // One minus the inner product.
	Cosine       Metric = "COSINE" // One minus the cosine of the angle.
)

// Format returns the cluster's format version whose rules the index follows.
func (x *Index) Format() uint64 {
	switch {
	case x.Legacy:
		return feature.Search.Format()
	case x.LowerCaseOnly:
		return feature.SearchIndexV2.Format()
	}
	return feature.CaseFolding.Format()
}

// SetFormat gives a new definition the rules of a cluster's format version.
func (x *Index) SetFormat(format uint64) {
	x.Legacy = !feature.SearchIndexV2.EnabledAt(format)
	x.LowerCaseOnly = !feature.CaseFolding.EnabledAt(format)
}

// KeyType returns the type of the documents, as FT.CREATE spells it.
func (x *Index) KeyType() string {
	if x.JSON {
		return "JSON"
	}
	return "HASH"
}

// SpecialFields are the hash fields or JSON paths in which a document may have its own language, score and payload. Any may be empty.
type SpecialFields struct{ Language, Score, Payload string }

// Special returns the special fields. For hashes, the defaults are those that Redis' FT.ADD writes.
func (x *Index) Special() SpecialFields {
	if x.JSON || x.Legacy {
		return SpecialFields{x.LanguageField, x.ScoreField, x.PayloadField}
	}
	return SpecialFields{cmp.Or(x.LanguageField, "__language"), cmp.Or(x.ScoreField, "__score"), cmp.Or(x.PayloadField, "__payload")}
}

// FieldNumber returns the position of the field with the given name, or -1.
func (x *Index) FieldNumber(name string) int {
	return slices.IndexFunc(x.Fields, func(f Field) bool { return f.Name == name })
}

// Covers reports whether key has one of the index's prefixes.
func (x *Index) Covers(key []byte) bool {
	for _, p := range x.Prefixes {
		if len(key) >= len(p) && string(key[:len(p)]) == p {
			return true
		}
	}
	return false
}
