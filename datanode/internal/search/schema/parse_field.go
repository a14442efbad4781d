package schema

import (
	"math"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search"
)

func (x *Index) parseFields(a *search.Args) {
	if !a.More() {
		abortf("Fields arguments are missing")
	}
	names := make(map[string]bool)
	for i := range x.Fields {
		names[x.Fields[i].Name] = true
	}
	for a.More() {
		if len(x.Fields) == FieldsMax {
			abortf("Schema is limited to %d fields", FieldsMax)
		}
		f := Field{Path: boundedName("field path", a.Bytes("SCHEMA"))}
		if f.Name = f.Path; a.Accept("AS") {
			f.Name = boundedName("field name", optionValue(a, "AS"))
		}
		if names[f.Name] {
			abortf("Duplicate field in schema - %s", f.Name)
		}
		names[f.Name] = true
		f.parseType(a, x.JSON)
		f.parseTypeOptions(a)
		if f.Type != Vector {
			f.parseSortOptions(a, x.JSON)
		}
		x.Fields = append(x.Fields, f)
	}
}

func (f *Field) parseType(a *search.Args, json bool) {
	if !a.More() {
		abortf("Field `%s` does not have a type", f.Name)
	}
	switch f.Type = Type(strings.ToUpper(a.Text("SCHEMA"))); f.Type {
	case Text:
		f.Weight = 1
	case Tag:
		if !json {
			f.Separator = ','
		}
	case Numeric, Geo:
	case Vector:
		f.Vector = parseVector(a)
	case "GEOSHAPE":
		abortf("GEOSHAPE fields are not supported")
	default:
		abortf("Invalid field type for field `%s`", f.Name)
	}
}

func (f *Field) parseTypeOptions(a *search.Args) {
	text, tag := f.Type == Text, f.Type == Tag
	for !atNamedField(a) {
		switch {
		case text && a.Accept("NOSTEM"):
			f.NoStem = true
		case text && a.Accept("WEIGHT"):
			if f.Weight = a.Float("weight"); f.Weight < 0 || f.Weight > math.MaxFloat32 {
				abortf("Bad arguments for weight: Value is outside acceptable bounds: it must be from 0 to %.2g", math.MaxFloat32)
			}
		case text && a.Accept("PHONETIC"):
			f.Phonetic = string(optionValue(a, "PHONETIC"))
			if !slices.Contains([]string{"dm:en", "dm:fr", "dm:pt", "dm:es"}, f.Phonetic) {
				abortf("Matcher Format: it must be dm:en, dm:fr, dm:pt or dm:es")
			}
		case tag && a.Accept("SEPARATOR"):
			separator := optionValue(a, "SEPARATOR")
			if len(separator) != 1 || separator[0] == 0 {
				abortf("Tag separator must be a single character. Got `%.100s`", separator)
			}
			f.Separator = separator[0]
		case tag && a.Accept("CASESENSITIVE"):
			f.CaseSensitive = true
		case (text || tag) && a.Accept("WITHSUFFIXTRIE"):
			f.SuffixTrie = true
		case (text || tag) && a.Accept("INDEXEMPTY"):
			f.IndexEmpty = true
		case a.Accept("INDEXMISSING"):
			f.IndexMissing = true
		default:
			return
		}
	}
}

// parseSortOptions reads the options that come last. As in Redis, a word such as WEIGHT after them begins the next field.
func (f *Field) parseSortOptions(a *search.Args, json bool) {
	for !atNamedField(a) {
		switch {
		case a.Accept("SORTABLE"):
			f.Sortable = true
			f.Unnormalized = !atNamedField(a) && a.Accept("UNF") || json || f.Type == Numeric || f.CaseSensitive
		case a.Accept("NOINDEX"):
			if f.NoIndex = true; f.IndexMissing {
				abortf("Field `%s` cannot be defined with both `NOINDEX` and `INDEXMISSING`", f.Name)
			}
		default:
			return
		}
	}
}

// atNamedField reports whether the next arguments are "path AS name type". Then the path isn't an option, even if it is "weight".
func atNamedField(a *search.Args) bool {
	return len(a.Rest) > 3 && strings.EqualFold(string(a.Rest[1]), "AS") &&
		slices.Contains([]Type{Text, Tag, Numeric, Geo, Vector}, Type(strings.ToUpper(string(a.Rest[3]))))
}

// isFieldOption reports whether word could be taken for an option of a field.
func isFieldOption(word string) bool {
	switch strings.ToUpper(word) {
	case "NOSTEM", "WEIGHT", "PHONETIC", "SEPARATOR", "CASESENSITIVE", "WITHSUFFIXTRIE", "INDEXEMPTY", "INDEXMISSING", "SORTABLE", "UNF", "NOINDEX":
		return true
	}
	return false
}

func optionValue(a *search.Args, option string) []byte {
	if !a.More() {
		abortf("%s requires an argument", option)
	}
	return a.Bytes(option)
}

func parseVector(a *search.Args) VectorOptions {
	if a.Accept("SVS-VAMANA") {
		abortf("The vector algorithm SVS-VAMANA is not supported: use HNSW or FLAT")
	}
	v := VectorOptions{Algorithm: oneOf(a, "vector similarity algorithm", Flat, HNSW)}
	attributes := search.Args{Rest: a.List("vector similarity number of parameters", BytesMax)}
	if len(attributes.Rest)%2 != 0 {
		abortf("Bad number of arguments for vector similarity index: got %d but expected even number", len(attributes.Rest))
	}
	for attributes.More() {
		v.parseAttribute(&attributes)
	}
	const missing = "Missing mandatory parameter: cannot create %s index without specifying %s argument"
	switch {
	case v.Element == "":
		abortf(missing, v.Algorithm, "TYPE")
	case v.Dimensions == 0:
		abortf(missing, v.Algorithm, "DIM")
	case v.Metric == "":
		abortf(missing, v.Algorithm, "DISTANCE_METRIC")
	}
	return v
}

func (v *VectorOptions) parseAttribute(a *search.Args) {
	label := "vector similarity " + string(v.Algorithm) + " index `" + strings.ToUpper(string(a.Rest[0])) + "`"
	switch graph := v.Algorithm == HNSW; {
	case a.Accept("TYPE"):
		v.Element = oneOf(a, label, Float32, Float64, Float16, BFloat16, Int8, Uint8)
	case a.Accept("DIM"):
		v.Dimensions = a.Int(label, 1, DimensionsMax)
	case a.Accept("DISTANCE_METRIC"):
		v.Metric = oneOf(a, label, L2, InnerProduct, Cosine)
	case a.Accept("INITIAL_CAP"):
		v.Tuning.InitialCapacity = a.Int(label, 0, math.MaxInt)
	case !graph && a.Accept("BLOCK_SIZE"):
		v.Tuning.BlockSize = a.Int(label, 1, math.MaxInt)
	case graph && a.Accept("M"):
		v.Tuning.M = a.Int(label, 1, math.MaxInt)
	case graph && a.Accept("EF_CONSTRUCTION"):
		v.Tuning.EFConstruction = a.Int(label, 1, math.MaxInt)
	case graph && a.Accept("EF_RUNTIME"):
		v.Tuning.EFRuntime = a.Int(label, 1, math.MaxInt)
	case graph && a.Accept("EPSILON"):
		if v.Tuning.Epsilon = a.Float(label); v.Tuning.Epsilon < 0 {
			abortf("Bad arguments for %s: Value is outside acceptable bounds: it must not be negative", label)
		}
	default:
		abortf("Bad arguments for algorithm %s: %.100s", v.Algorithm, a.Rest[0])
	}
}

func oneOf[T ~string](a *search.Args, option string, choices ...T) T {
	choice := T(strings.ToUpper(a.Text(option)))
	if !slices.Contains(choices, choice) {
		abortf("Bad arguments for %s: Unknown argument", option)
	}
	return choice
}
