package exchange

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

var errHidden = errors.New("the source's FT.INFO doesn't show the whole definition")

// ParseInfo rebuilds a definition from the RESP2 reply to FT.INFO of Redis, Atoll or Kvrocks. The reply consists of []any, []byte,
// string and int64. An unknown attribute of a field makes the index fail, because it may change the results of queries.
func ParseInfo(name string, reply any) *Index {
	info := pairs(reply)
	rule := pairs(info["index_definition"])
	x := &Index{Index: &schema.Index{
		Name: name, JSON: strings.Contains(text(rule["key_type"]), "JSON"), Prefixes: texts(rule["prefixes"]), Filter: text(rule["filter"]),
		Language: cmp.Or(text(rule["default_language"]), schema.DefaultLanguage), LanguageField: text(rule["language_field"]),
		ScoreField: text(rule["score_field"]), PayloadField: text(rule["payload_field"]),
		Hints: texts(info["index_options"]), IndexAll: text(rule["indexes_all"]) == "true",
	}}
	x.Score = x.number(cmp.Or(text(rule["default_score"]), "0")) // Redis omits a score of 0.
	x.Dialect = int(x.number(cmp.Or(text(rule["default_dialect"]), "0")))
	x.NoDefaultLimit = text(rule["no_default_limit"]) == "true"
	if words, custom := info["stopwords_list"]; custom {
		x.StopWords = append([]string{}, slices.Sorted(slices.Values(texts(words)))...)
	}
	for _, field := range list(info["attributes"]) {
		x.addField(texts(field))
	}
	for _, field := range list(info["fields"]) {
		x.addKvrocksField(pairs(field))
	}
	if len(rule) == 0 || len(x.Fields) == 0 {
		x.fail(errHidden)
	}
	x.validate(x.Args())
	return x
}

func (x *Index) addKvrocksField(field map[string]any) {
	if _, shown := field["properties"]; !shown {
		x.fail(errHidden)
	}
	name := text(field["identifier"])
	path := name
	if x.JSON && !strings.HasPrefix(name, "$") {
		path = "$." + name
	}
	x.Score = 1 // Kvrocks has no scores.
	x.addField(append([]string{"identifier", path, "attribute", name, "type", text(field["type"])}, texts(field["properties"])...))
}

// addField adds the field that a list of flags and of pairs of names and values describes.
func (x *Index) addField(words []string) {
	var f schema.Field
	options := append(optionsOf(&f), fieldOption{name: "CASESENSITIVE", value: &f.CaseSensitive})
	for len(words) > 0 {
		if i := slices.IndexFunc(options, func(o fieldOption) bool { return o.name == words[0] }); i >= 0 {
			*options[i].value, words = true, words[1:]
		} else if len(words) > 1 && x.setAttribute(&f, words[0], words[1]) {
			words = words[2:]
		} else {
			x.fail(fmt.Errorf("the attribute %.30q of a %.30s field is not supported", words[0], f.Type))
			break
		}
	}
	if f.Type == schema.Vector && f.Vector.Dimensions == 0 {
		x.fail(errors.New("the source's FT.INFO doesn't show the attributes of vectors"))
	}
	x.Fields = append(x.Fields, f)
}

// setAttribute reports whether the attribute is known.
func (x *Index) setAttribute(f *schema.Field, name, value string) bool {
	switch v := &f.Vector; strings.ToLower(name) {
	case "identifier":
		f.Path = value
	case "attribute":
		f.Name = value
	case "type":
		f.Type = schema.Type(strings.ToUpper(value))
	case "weight":
		f.Weight = x.number(value)
	case "phonetic":
		f.Phonetic = value
	case "separator":
		if value != "" {
			f.Separator = value[0]
		}
		return len(value) <= 1
	case "case_sensitive":
		f.CaseSensitive = value == "1"
	case "algorithm":
		v.Algorithm = schema.Algorithm(value)
	case "data_type", "vector_type":
		v.Element = schema.Element(value)
	case "dim":
		v.Dimensions = int(x.number(value))
	case "distance_metric":
		v.Metric = schema.Metric(value)
	case "initial_cap":
		v.Tuning.InitialCapacity = int(x.number(value))
	case "block_size":
		v.Tuning.BlockSize = int(x.number(value))
	case "m":
		v.Tuning.M = int(x.number(value))
	case "ef_construction":
		v.Tuning.EFConstruction = int(x.number(value))
	case "ef_runtime":
		v.Tuning.EFRuntime = int(x.number(value))
	case "epsilon":
		v.Tuning.Epsilon = x.number(value)
	default:
		return false
	}
	return true
}

func (x *Index) number(s string) float64 {
	n, err := strconv.ParseFloat(s, 64)
	if err != nil {
		x.fail(errMalformed)
	}
	return n
}

func list(reply any) []any {
	items, _ := reply.([]any)
	return items
}

func pairs(reply any) map[string]any {
	all := map[string]any{}
	for items := list(reply); len(items) > 1; items = items[2:] {
		all[text(items[0])] = items[1]
	}
	return all
}

func text(reply any) string {
	switch v := reply.(type) {
	case nil:
		return ""
	case []byte:
		return string(v)
	}
	return fmt.Sprint(reply)
}

func texts(reply any) (all []string) {
	for _, item := range list(reply) {
		all = append(all, text(item))
	}
	return all
}
