// Package exchange converts index definitions to and from the formats of imports and exports: RediSearch's record in an RDB file,
// Atoll's own AUX field there, and the replies to FT.INFO. An index's content is never transferred, because every server builds it
// from the keys.
package exchange

import (
	"errors"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/rdb"
)

var errMalformed = errors.New("the definition is malformed")

// Index is the definition of an index, with its database and aliases, and the parts that can't be imported.
type Index struct {
	*schema.Index
	DB          int
	Aliases     []string
	Err         error    // Why the index can't be imported. If it is set, only the name and the database are valid.
	Lost        []string // The parts of the index that Atoll doesn't have, such as LostSynonyms.
	Differences []string // How the imported index behaves differently, although nothing is lost.
}

// The values of Index.Lost, as an import's report names them.
const (
	LostSynonyms  = "synonyms of a search index"
	LostPhonetics = "phonetic matching of a search index"
)

// fail records the first reason why the index can't be imported.
func (x *Index) fail(err error) {
	if x.Err == nil {
		x.Err = err
	}
}

// validate replaces the definition by parsing args as the arguments of FT.CREATE, or sets Err.
func (x *Index) validate(args []string) {
	words := make([][]byte, len(args))
	for i, arg := range args {
		words[i] = []byte(arg)
	}
	if parsed, err := schema.Parse(words); err != nil {
		x.fail(err)
	} else {
		x.Index = parsed
	}
}

// Equivalent reports whether two definitions are valid, and differ at most in their aliases, their tuning and the defaults of queries.
func (x *Index) Equivalent(y *Index) bool {
	return x.Err == nil && y.Err == nil && slices.Equal(untunedArgs(*x.Index), untunedArgs(*y.Index))
}

// Satisfies reports whether x is equivalent to want, and has the defaults of queries that want names.
func (x *Index) Satisfies(want *Index) bool {
	if want.Dialect != 0 && want.Dialect != x.Dialect {
		return false
	}
	return x.NoDefaultLimit == want.NoDefaultLimit && x.Equivalent(want)
}

// InheritDialect gives an index the default dialect of its server, so that its queries keep their meaning on another.
func (x *Index) InheritDialect(dialect int) {
	if x.Dialect == 0 && dialect > 1 {
		x.Dialect = dialect
	}
}

func untunedArgs(x schema.Index) []string {
	x.Hints, x.IndexAll, x.Fields = nil, false, slices.Clone(x.Fields)
	x.Dialect = 0
	x.NoDefaultLimit = false
	x.StopWords = slices.Clone(x.StopWords)
	slices.Sort(x.StopWords)
	for i := range x.Fields {
		x.Fields[i].Vector.Tuning = schema.Tuning{}
	}
	return x.Args()
}

// EncodeAux returns the value of an rdb.AuxIndex field: the database, the arguments of FT.CREATE, and the aliases. Unlike
// RediSearch's record, it can hold every definition exactly.
func EncodeAux(x *Index) []byte {
	var e encoder
	e.numbers(uint64(x.DB))
	e.texts(x.Args())
	e.texts(x.Aliases)
	return e.b
}

// DecodeAux is the inverse of EncodeAux.
func DecodeAux(value []byte) *Index {
	d := decoder{Decoder: rdb.NewDecoder(value, errMalformed)}
	x := &Index{Index: new(schema.Index), DB: d.integer()}
	args := d.texts()
	if len(args) > 0 {
		x.Name = args[0]
	}
	if x.Aliases = d.texts(); len(d.Rest) > 0 {
		d.Fail()
	}
	x.fail(d.Err)
	x.validate(args)
	return x
}
