package schema

import (
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search"
)

// DefaultLanguage is the language of an index that names none.
const DefaultLanguage = "english"

// Parse reads the arguments of FT.CREATE, beginning with the index's name. Its errors are of type search.Error. It doesn't check
// the language, the filter or JSON paths, because the packages that understand them depend on this one.
func Parse(args [][]byte) (*Index, error) {
	x, err := ParseStored(args)
	if err == nil {
		err = search.Catch(x.checkStoredForm)
	}
	if err != nil {
		return nil, err
	}
	return x, nil
}

// ParseStored is a faster Parse for the result of Args. It doesn't check again that the definition can be stored.
func ParseStored(args [][]byte) (*Index, error) {
	x := &Index{Language: DefaultLanguage, Score: 1}
	err := search.Catch(func() error {
		a := newArgs(args)
		x.Name = boundedName("index name", a.Bytes("index name"))
		for !a.Accept("SCHEMA") {
			if !a.More() {
				return search.Error("No schema found")
			}
			x.parseOption(a)
		}
		if len(x.Prefixes) == 0 {
			x.Prefixes = []string{""}
		}
		x.parseFields(a)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return x, nil
}

// WithFields returns a copy of x that also has the fields in args, which are the arguments after SCHEMA ADD in FT.ALTER.
func (x *Index) WithFields(args [][]byte) (*Index, error) {
	altered := *x
	altered.Fields = slices.Clone(x.Fields)
	err := search.Catch(func() error {
		altered.parseFields(newArgs(args))
		return altered.checkStoredForm()
	})
	if err != nil {
		return nil, err
	}
	return &altered, nil
}

func (x *Index) parseOption(a *search.Args) {
	word := a.Text("SCHEMA")
	switch option := strings.ToUpper(word); option {
	case "ON":
		if x.JSON = a.Accept("JSON"); !x.JSON && !a.Accept("HASH") {
			abortf("Invalid rule type: %.100s", a.Bytes(option))
		}
	case "PREFIX":
		x.Prefixes = boundedNames("prefix", a.List(option, PrefixesMax))
	case "FILTER":
		x.Filter = a.Text(option)
	case "LANGUAGE":
		if x.Language = strings.ToLower(a.Text(option)); x.Language == "" {
			abortf("Invalid language")
		}
	case "LANGUAGE_FIELD":
		x.LanguageField = boundedName("field path", a.Bytes(option))
	case "SCORE":
		score, err := strconv.ParseFloat(a.Text(option), 64)
		if err != nil || !(score >= 0 && score <= 1) {
			abortf("Invalid score")
		}
		x.Score = score
	case "SCORE_FIELD":
		x.ScoreField = boundedName("field path", a.Bytes(option))
	case "PAYLOAD_FIELD":
		x.PayloadField = boundedName("field path", a.Bytes(option))
	case "STOPWORDS":
		x.StopWords = boundedNames("stop word", a.List(option, StopWordsMax))
	case "SKIPINITIALSCAN":
		x.SkipInitialScan = true
	case "DEFAULT_DIALECT":
		x.Dialect = a.Int(option, 1, DialectMax)
	case "NO_DEFAULT_LIMIT":
		x.NoDefaultLimit = true
	case "INDEXALL":
		if x.IndexAll = a.Accept("ENABLE"); !x.IndexAll && !a.Accept("DISABLE") {
			abortf("Invalid argument for `INDEXALL`, use ENABLE/DISABLE")
		}
	case "MAXTEXTFIELDS", "NOOFFSETS", "NOHL", "NOFIELDS", "NOFREQS", "NOSCOREIDX", "ASYNC":
		if !slices.Contains(x.Hints, option) {
			x.Hints = append(x.Hints, option)
		}
	case "TEMPORARY":
		abortf("TEMPORARY indexes are not supported: let the keys expire, and drop the index with FT.DROPINDEX")
	default:
		abortf("Unknown argument `%.100s`", word)
	}
}

// checkStoredForm makes sure that Parse will read x.Args() back. They may be longer than what the client sent, and FT.ALTER can
// append a field whose path reads like an option of the field before it.
func (x *Index) checkStoredForm() error {
	checkSize(x.Args())
	var a search.Args
	for _, arg := range x.appendFields(nil) {
		a.Rest = append(a.Rest, []byte(arg))
	}
	stored := Index{JSON: x.JSON}
	err := search.Catch(func() error {
		stored.parseFields(&a)
		return nil
	})
	if err != nil || !slices.Equal(stored.Fields, x.Fields) {
		return search.Error("The schema is ambiguous, because a field is named like a keyword: give it another name with AS")
	}
	return nil
}

func newArgs(args [][]byte) *search.Args {
	checkSize(args)
	return &search.Args{Rest: args}
}

func checkSize[T string | []byte](args []T) {
	size := len(args)
	for _, arg := range args {
		size += len(arg)
	}
	if size > BytesMax {
		abortf("The index definition is limited to %d bytes", BytesMax)
	}
}

func boundedName(kind string, name []byte) string {
	if len(name) > NameBytesMax {
		abortf("The %s is limited to %d bytes", kind, NameBytesMax)
	}
	return string(name)
}

// boundedNames never returns nil.
func boundedNames(kind string, list [][]byte) []string {
	names := make([]string, len(list))
	for i, name := range list {
		names[i] = boundedName(kind, name)
	}
	return names
}

func abortf(format string, args ...any) { search.Abort(search.Errorf(format, args...)) }
