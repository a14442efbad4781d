package exchange

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/rdb"
)

// DecodeModule reads the items of RediSearch's record in an RDB file. After an error, none of the definitions can be trusted.
func DecodeModule(version int, items []byte) ([]*Index, error) {
	if version < versionOldest || version > versionNewest {
		return nil, fmt.Errorf("the encoding %d is unknown", version)
	}
	d := decoder{rdb.NewDecoder(items, errMalformed), version}
	var all []*Index
	d.list(func() { all = append(all, d.index()) })
	if d.ModuleEnd(); d.Err != nil {
		return nil, d.Err
	}
	return all, nil
}

type decoder struct {
	rdb.Decoder
	version int
}

func (d *decoder) index() *Index {
	x := &Index{Index: &schema.Index{Name: d.text()}}
	flags := d.ModuleUint()
	d.list(func() { x.Fields = append(x.Fields, d.field(x)) })
	x.JSON, x.Prefixes = strings.EqualFold(d.text(), "JSON"), d.texts()
	x.Filter, x.LanguageField, x.ScoreField, x.PayloadField = d.optionalText(""), d.optionalText(""), d.optionalText(""), d.optionalText("")
	x.Score, x.Language = d.ModuleDouble(), lookUp(x, "language", languages, d.integer())
	x.IndexAll = d.version >= versionIndexAll && d.integer() != 0
	if flags&indexStopWords != 0 {
		x.StopWords = append([]string{}, d.texts()...)
	}
	if flags&indexSynonyms != 0 {
		d.list(func() { _, _ = d.text(), d.texts() }) // A term, and its groups.
		x.Lost = append(x.Lost, LostSynonyms)
	}
	d.skip(1) // The lifetime of a temporary index.
	x.Aliases = d.texts()

	for _, h := range hintFlags {
		if (flags^indexDefaults)&h.flag != 0 {
			x.Hints = append(x.Hints, h.hint)
		}
	}
	if flags&indexPhonetic != 0 {
		x.Lost = append(x.Lost, LostPhonetics)
	}
	if flags&indexTemporary != 0 {
		x.fail(errors.New("TEMPORARY indexes are not supported"))
	}
	x.validate(x.Args())
	return x
}

func (d *decoder) field(x *Index) schema.Field {
	f := schema.Field{Name: d.text()}
	if f.Path = f.Name; d.version >= versionPaths {
		f.Path = d.optionalText(f.Name)
	}
	f.Type = lookUp(x, "field type", fieldTypes, bits.TrailingZeros64(d.ModuleUint()))
	flags := d.ModuleUint()
	for _, o := range optionsOf(&f) {
		*o.value = flags&o.flag != 0
		flags &^= o.flag
	}
	if unknown := flags &^ (fieldPhonetic | fieldUnordered); unknown != 0 {
		x.fail(fmt.Errorf("the field option %#x is unknown", unknown))
	}
	d.skip(1) // The position among the sortable fields.
	switch {
	case f.Type == schema.Text:
		d.skip(1) // The position among the TEXT fields.
		if f.Weight = d.ModuleDouble(); flags&fieldPhonetic != 0 {
			f.Phonetic = "dm:en" // The record doesn't name the matcher.
		}
	case f.Type == schema.Tag:
		f.CaseSensitive = d.ModuleUint()&tagCaseSensitive != 0
		if separator := d.text(); separator != "" {
			f.Separator = separator[0]
		}
	case f.Type == schema.Vector:
		f.Vector = d.vector(x)
	case f.Type == geoShape && d.version >= versionShapes:
		d.skip(1) // The coordinate system.
	}
	return f
}

func (d *decoder) vector(x *Index) (v schema.VectorOptions) {
	d.skipIf(d.version >= versionBlobSize)
	algorithm := d.integer()
	if algorithm == algorithmTiered {
		algorithm = d.integer()
		d.skip(1) // The threshold of a background job.
	}
	v.Element, v.Dimensions, v.Metric = lookUp(x, "vector type", elements, d.integer()), d.integer(), lookUp(x, "metric", metrics, d.integer())
	d.skipIf(d.version >= versionMulti)
	d.skipIf(d.version < versionEpsilon) // INITIAL_CAP
	switch algorithm {
	case algorithmFlat:
		v.Algorithm = schema.Flat
		d.skipIf(d.version < versionEpsilon) // BLOCK_SIZE
	case algorithmHNSW:
		v.Algorithm, v.Tuning = schema.HNSW, schema.Tuning{M: d.integer(), EFConstruction: d.integer(), EFRuntime: d.integer()}
		if d.version >= versionEpsilon {
			v.Tuning.Epsilon = d.ModuleDouble()
		}
		d.skipIf(d.version >= versionRerank)
	case algorithmVamana:
		v.Algorithm = "SVS-VAMANA"
		d.skip(5)
		d.ModuleDouble()
	default:
		d.Fail()
	}
	return v
}

// lookUp returns names[i]. If there is no such name, the index fails.
func lookUp[T ~string](x *Index, what string, names []T, i int) T {
	if i >= len(names) {
		x.fail(fmt.Errorf("the %s with the number %d is unknown", what, i))
		return ""
	}
	return names[i]
}

// list reads a count, and calls item that many times or until the input fails.
func (d *decoder) list(item func()) {
	for n := d.ModuleUint(); n > 0 && d.Err == nil; n-- {
		item()
	}
}

func (d *decoder) integer() int { return int(min(d.ModuleUint(), math.MaxInt32)) }

func (d *decoder) skip(numbers int) {
	for range numbers {
		d.ModuleUint()
	}
}

func (d *decoder) skipIf(present bool) {
	if present {
		d.skip(1)
	}
}

// text reads a string, and removes the NUL that ends most of them.
func (d *decoder) text() string {
	if s := d.ModuleString(); s.HasPlausibleSize(math.MaxInt32) {
		if b, ok := s.AppendTo(nil); ok {
			return strings.TrimSuffix(string(b), "\x00")
		}
	}
	d.Fail()
	return ""
}

func (d *decoder) optionalText(absent string) string {
	if d.integer() == 0 {
		return absent
	}
	return d.text()
}

func (d *decoder) texts() (all []string) {
	d.list(func() { all = append(all, d.text()) })
	return all
}
