package exchange

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/rdb"
)

// RediSearch's limits, which it doesn't check when it loads a file.
const (
	textFieldsMax       = 128
	narrowTextFieldsMax = 32 // Without indexWide.
	graphDegreeMin      = 2
	graphDegreeMax      = 4096
)

// FitsModule reports whether RediSearch can have the index.
func (x *Index) FitsModule() bool {
	return x.DB == 0 && countTextFields(x.Fields) <= textFieldsMax && slices.Contains(languages, x.Language) &&
		!slices.ContainsFunc(slices.Concat(x.Args(), x.Aliases), func(s string) bool { return strings.Contains(s, "\x00") })
}

func countTextFields(fields []schema.Field) (n uint64) {
	for i := range fields {
		n += flagIf(fields[i].Type == schema.Text && !fields[i].NoIndex, 1)
	}
	return n
}

// EncodeModule returns the items of RediSearch's record for indexes that fit it. The version is that of RediSearch 2.6, unless an
// index needs a later release. An earlier release then refuses the file instead of misreading it.
func EncodeModule(indexes []*Index) (version int, items []byte) {
	e := encoder{version: versionMulti}
	for _, x := range indexes {
		for _, f := range x.Fields {
			switch element := f.Vector.Element; {
			case element == schema.Int8, element == schema.Uint8:
				e.version = versionIndexAll
			case element == schema.Float16, element == schema.BFloat16, f.IndexEmpty, f.IndexMissing:
				e.version = max(e.version, versionShapes)
			}
		}
	}
	e.numbers(uint64(len(indexes)))
	for _, x := range indexes {
		e.index(x)
	}
	return e.version, rdb.AppendModuleEnd(e.b)
}

type encoder struct {
	b       []byte
	version int
}

func (e *encoder) index(x *Index) {
	e.text(x.Name)
	e.numbers(flagsOf(x), uint64(len(x.Fields)))
	e.fields(x)
	e.text(x.KeyType())
	e.texts(x.Prefixes)
	for _, s := range []string{x.Filter, x.LanguageField, x.ScoreField, x.PayloadField} {
		e.optionalText(s, "")
	}
	e.b = rdb.AppendModuleDouble(e.b, x.Score)
	if e.numbers(position(languages, x.Language)); e.version >= versionIndexAll {
		e.numbers(flagIf(x.IndexAll, 1))
	}
	if x.StopWords != nil {
		e.numbers(uint64(len(x.StopWords)))
		for _, word := range x.StopWords {
			e.rawText(strings.ToLower(word))
		}
	}
	e.numbers(0) // The lifetime of a temporary index.
	e.texts(x.Aliases)
}

func flagsOf(x *Index) uint64 {
	flags := indexDefaults | flagIf(x.StopWords != nil, indexStopWords)
	for _, h := range hintFlags {
		flags ^= flagIf(slices.Contains(x.Hints, h.hint), h.flag)
	}
	for _, f := range x.Fields {
		flags |= flagIf(f.Phonetic != "", indexPhonetic) | flagIf(f.Name != f.Path, indexFieldNames) | flagIf(f.Type == schema.Vector, indexVectors)
	}
	flags |= flagIf(countTextFields(x.Fields) > narrowTextFieldsMax, indexWide)
	return flags &^ flagIf(flags&indexOffsets == 0, indexHighlights) &^ flagIf(flags&indexFieldMasks == 0, indexWide)
}

func (e *encoder) fields(x *Index) {
	var sortable, texts uint64
	for _, f := range x.Fields {
		e.text(f.Name)
		e.optionalText(f.Path, f.Name)
		flags := flagIf(f.Phonetic != "", fieldPhonetic)
		for _, o := range optionsOf(&f) {
			flags |= flagIf(*o.value, o.flag)
		}
		e.numbers(1<<position(fieldTypes, f.Type), flags, nextIf(f.Sortable, &sortable))
		switch f.Type {
		case schema.Text:
			e.numbers(nextIf(!f.NoIndex, &texts))
			e.b = rdb.AppendModuleDouble(e.b, f.Weight)
		case schema.Tag:
			e.numbers(tagDefaults | flagIf(f.CaseSensitive, tagCaseSensitive))
			e.rawText(string([]byte{f.Separator}))
		case schema.Vector:
			e.vector(f.Vector, x.JSON && selectsSeveral(f.Path))
		}
	}
}

// selectsSeveral reports whether a JSON path may select several values. A mistaken true, for a quoted name with one of these
// characters, only makes RediSearch use its more general kind of vector index.
func selectsSeveral(path string) bool {
	return strings.ContainsAny(path, "*?,:") || strings.Contains(path, "..")
}

func (e *encoder) vector(v schema.VectorOptions, several bool) {
	const defaultCapacity, defaultBlockSize = math.MaxUint64, 0
	elementBytes := map[schema.Element]int{schema.Float64: 8, schema.Float32: 4, schema.Float16: 2, schema.BFloat16: 2, schema.Int8: 1, schema.Uint8: 1}
	e.numbers(uint64(v.Dimensions * elementBytes[v.Element]))
	switch {
	case v.Algorithm == schema.Flat:
		e.numbers(algorithmFlat)
	case e.version == versionMulti:
		e.numbers(algorithmHNSW)
	default:
		e.numbers(algorithmTiered, algorithmHNSW, 0)
	}
	e.numbers(position(elements, v.Element), uint64(v.Dimensions), position(metrics, v.Metric), flagIf(several, 1), defaultCapacity)
	if v.Algorithm == schema.Flat {
		e.numbers(defaultBlockSize)
		return
	}
	degree := min(max(cmp.Or(v.Tuning.M, defaultM), graphDegreeMin), graphDegreeMax)
	e.numbers(uint64(degree), uint64(cmp.Or(v.Tuning.EFConstruction, defaultEFConstruction)), uint64(cmp.Or(v.Tuning.EFRuntime, defaultEFRuntime)))
}

func position[T ~string](names []T, name T) uint64 { return uint64(slices.Index(names, name)) }

func flagIf(set bool, flag uint64) uint64 {
	if set {
		return flag
	}
	return 0
}

// nextIf returns the counter and increments it, or returns -1 for a field that is not counted.
func nextIf(counted bool, counter *uint64) uint64 {
	if !counted {
		return math.MaxUint64
	}
	*counter++
	return *counter - 1
}

func (e *encoder) numbers(list ...uint64) {
	for _, n := range list {
		e.b = rdb.AppendModuleUint(e.b, n)
	}
}

func (e *encoder) rawText(s string) {
	e.b = append(rdb.AppendLength(rdb.AppendModuleStringMark(e.b), uint64(len(s))), s...)
}

func (e *encoder) text(s string) { e.rawText(s + "\x00") }

func (e *encoder) optionalText(s, absent string) {
	if e.numbers(flagIf(s != absent, 1)); s != absent {
		e.text(s)
	}
}

func (e *encoder) texts(list []string) {
	e.numbers(uint64(len(list)))
	for _, s := range list {
		e.text(s)
	}
}
