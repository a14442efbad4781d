package exchange

import "github.com/atolldb/atoll/datanode/internal/search/schema"

// RediSearch stores all definitions in one record before the keys. It is a sequence of numbers and strings without names or
// lengths, whose layout depends on the encoding version. So nothing after an unknown part can be read.

// The encoding versions, by what they have added.
const (
	versionOldest   = 17 // RediSearch 2.0
	versionPaths    = 18 // 2.2
	versionBlobSize = 20 // 2.4
	versionMulti    = 21 // 2.6
	versionShapes   = 23 // 2.8 and 2.10
	versionIndexAll = 24 // Redis 8.0
	versionEpsilon  = 25 // Redis 8.2. It has also removed the capacities of vector fields.
	versionRerank   = 27
	versionNewest   = versionRerank
)

// The flags of an index.
const (
	indexOffsets     = 1 << 0
	indexFieldMasks  = 1 << 1
	indexStopWords   = 1 << 3
	indexFrequencies = 1 << 4
	indexHighlights  = 1 << 6
	indexWide        = 1 << 7
	indexSynonyms    = 1 << 8
	indexTemporary   = 1 << 9
	indexPhonetic    = 1 << 10
	indexFieldNames  = 1 << 14
	indexVectors     = 1 << 15

	indexDefaults = indexOffsets | indexFieldMasks | indexFrequencies | indexHighlights
)

// hintFlags has the options of FT.CREATE that each invert a bit of indexDefaults.
var hintFlags = []struct {
	hint string
	flag uint64
}{{"NOFREQS", indexFrequencies}, {"NOFIELDS", indexFieldMasks}, {"NOOFFSETS", indexOffsets}, {"NOHL", indexHighlights}, {"MAXTEXTFIELDS", indexWide}}

// fieldOption is a flag of a field, with its name in FT.INFO and its bit in the record.
type fieldOption struct {
	name  string
	flag  uint64
	value *bool
}

func optionsOf(f *schema.Field) []fieldOption {
	return []fieldOption{
		{"SORTABLE", 1 << 0, &f.Sortable}, {"NOSTEM", 1 << 1, &f.NoStem}, {"NOINDEX", 1 << 2, &f.NoIndex}, {"UNF", 1 << 5, &f.Unnormalized},
		{"WITHSUFFIXTRIE", 1 << 6, &f.SuffixTrie}, {"INDEXEMPTY", 1 << 8, &f.IndexEmpty}, {"INDEXMISSING", 1 << 9, &f.IndexMissing},
	}
}

// The other flags of a field, and the separate flags of a TAG field.
const (
	fieldPhonetic  = 1 << 3
	fieldUnordered = 1 << 7 // Follows from the JSON path.

	tagCaseSensitive = 1 << 0
	tagDefaults      = 1<<1 | 1<<2
)

// The algorithms of a vector field.
const (
	algorithmFlat = iota
	algorithmHNSW
	algorithmTiered // Wraps a graph since RediSearch 2.8.
	algorithmVamana
)

// The defaults of an HNSW field.
const (
	defaultM              = 16
	defaultEFConstruction = 200
	defaultEFRuntime      = 10
)

const geoShape schema.Type = "GEOSHAPE"

// The record has a position in one of these lists in place of a name. For a field's type, it has the bit at that position.
var (
	fieldTypes = []schema.Type{schema.Text, schema.Numeric, schema.Geo, schema.Tag, schema.Vector, geoShape}
	elements   = []schema.Element{schema.Float32, schema.Float64, schema.BFloat16, schema.Float16, schema.Int8, schema.Uint8}
	metrics    = []schema.Metric{schema.L2, schema.InnerProduct, schema.Cosine}
	languages  = []string{
		"english", "arabic", "basque", "catalan", "chinese", "danish", "dutch", "finnish", "french", "german", "greek", "hindi", "hungarian", "italian",
		"indonesian", "irish", "lithuanian", "nepali", "norwegian", "portuguese", "romanian", "russian", "spanish", "swedish", "tamil", "turkish",
		"armenian", "serbian", "yiddish",
	}
)
