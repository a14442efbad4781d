package schema

import (
	"slices"
	"strconv"
)

// Args returns the arguments of the FT.CREATE that creates x, beginning with its name. It is the inverse of Parse. It leaves out
// default values, which are therefore part of the stored format.
func (x *Index) Args() []string {
	args := argList{x.Name, "ON", x.KeyType()}
	if !slices.Equal(x.Prefixes, []string{""}) {
		args.addList("PREFIX", x.Prefixes)
	}
	args.addText("FILTER", x.Filter)
	args.addIf(x.Language != DefaultLanguage, "LANGUAGE", x.Language)
	args.addText("LANGUAGE_FIELD", x.LanguageField)
	args.addIf(x.Score != 1, "SCORE", formatFloat(x.Score))
	args.addText("SCORE_FIELD", x.ScoreField)
	args.addText("PAYLOAD_FIELD", x.PayloadField)
	args = append(args, x.Hints...)
	if x.StopWords != nil {
		args.addList("STOPWORDS", x.StopWords)
	}
	args.addIf(x.SkipInitialScan, "SKIPINITIALSCAN")
	args.addIf(x.IndexAll, "INDEXALL", "ENABLE")
	args.addInt("DEFAULT_DIALECT", x.Dialect)
	args.addIf(x.NoDefaultLimit, "NO_DEFAULT_LIMIT")
	return x.appendFields(append(args, "SCHEMA"))
}

func (x *Index) appendFields(args argList) argList {
	for i := range x.Fields {
		f := &x.Fields[i]
		args = append(args, f.Path)
		args.addIf(f.Name != f.Path || isFieldOption(f.Path), "AS", f.Name)
		args = append(args, string(f.Type))
		switch f.Type {
		case Text:
			args.addIf(f.Weight != 1, "WEIGHT", formatFloat(f.Weight))
			args.addIf(f.NoStem, "NOSTEM")
			args.addText("PHONETIC", f.Phonetic)
		case Tag:
			args.addIf(f.Separator != 0 && (x.JSON || f.Separator != ','), "SEPARATOR", string([]byte{f.Separator}))
			args.addIf(f.CaseSensitive, "CASESENSITIVE")
		case Vector:
			args.addList(string(f.Vector.Algorithm), f.Vector.attributes())
		}
		args.addIf(f.SuffixTrie, "WITHSUFFIXTRIE")
		args.addIf(f.IndexEmpty, "INDEXEMPTY")
		args.addIf(f.IndexMissing, "INDEXMISSING")
		args.addIf(f.Sortable, "SORTABLE")
		args.addIf(f.Sortable && f.Unnormalized, "UNF")
		args.addIf(f.NoIndex, "NOINDEX")
	}
	return args
}

func (v *VectorOptions) attributes() []string {
	args := argList{"TYPE", string(v.Element), "DIM", strconv.Itoa(v.Dimensions), "DISTANCE_METRIC", string(v.Metric)}
	args.addInt("INITIAL_CAP", v.Tuning.InitialCapacity)
	args.addInt("BLOCK_SIZE", v.Tuning.BlockSize)
	args.addInt("M", v.Tuning.M)
	args.addInt("EF_CONSTRUCTION", v.Tuning.EFConstruction)
	args.addInt("EF_RUNTIME", v.Tuning.EFRuntime)
	args.addIf(v.Tuning.Epsilon != 0, "EPSILON", formatFloat(v.Tuning.Epsilon))
	return args
}

// argList builds a command's arguments. addText and addInt leave out an option that has its type's zero value.
type argList []string

func (l *argList) addIf(condition bool, args ...string) {
	if condition {
		*l = append(*l, args...)
	}
}

func (l *argList) addText(option, value string) { l.addIf(value != "", option, value) }

func (l *argList) addInt(option string, value int) { l.addIf(value != 0, option, strconv.Itoa(value)) }

func (l *argList) addList(option string, values []string) {
	*l = append(append(*l, option, strconv.Itoa(len(values))), values...)
}

func formatFloat(f float64) string { return strconv.FormatFloat(f, 'g', -1, 64) }
