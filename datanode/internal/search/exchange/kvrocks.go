package exchange

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// AdaptFromKvrocks gives an index the defaults that queries have in Kvrocks, and lists in x.Differences what it can't keep.
func (x *Index) AdaptFromKvrocks() {
	x.Dialect = 2
	x.NoDefaultLimit = true
	x.Differences = []string{
		"an index that FLUSHDB and FLUSHALL drop",
		"an index whose replies count all matches despite LIMIT, and have whole documents without RETURN",
	}
	if x.hasMetric(schema.L2) {
		x.Differences = append(x.Differences, "an index with squared L2 distances: square the radius of VECTOR_RANGE")
	}
	if x.hasMetric(schema.InnerProduct) {
		x.Differences = append(x.Differences, "an index whose IP distance is 1 minus the product: choose the radius of VECTOR_RANGE again")
	}
}

// AdaptToKvrocks undoes AdaptFromKvrocks, removes the options that Kvrocks has no need for, and returns how the index behaves
// differently there.
func (x *Index) AdaptToKvrocks() (differences []string) {
	x.StopWords = nil // Kvrocks has no text fields.
	splits := false
	for i := range x.Fields {
		f := &x.Fields[i]
		f.Sortable = false // It sorts by any field.
		if f.Type == schema.Tag && f.Separator == 0 {
			f.Separator = ','
			splits = true
		}
	}
	if splits {
		differences = append(differences, "an index that splits tags at commas")
	}
	if x.hasMetric(schema.L2) || x.hasMetric(schema.InnerProduct) {
		differences = append(differences, "an index with Kvrocks' L2 and IP distances: choose the radius of VECTOR_RANGE again")
	}
	return differences
}

// KvrocksArgs returns the arguments of FT.CREATE for Kvrocks, which has no AS, and takes a field's name for its JSON path.
func (x *Index) KvrocksArgs() []string {
	plain := *x.Index
	plain.Fields = slices.Clone(x.Fields)
	for i, f := range plain.Fields {
		if x.JSON && f.Path == "$."+f.Name {
			plain.Fields[i].Path = f.Name
		}
	}
	args := plain.Args()
	if !slices.Equal(x.Prefixes, []string{""}) {
		return args
	}
	return slices.Insert(args, 3, "PREFIX", "1", "") // After the name and ON.
}

func (x *Index) hasMetric(metric schema.Metric) bool {
	return slices.ContainsFunc(x.Fields, func(f schema.Field) bool { return f.Vector.Metric == metric })
}

// KvrocksProbes returns a command for each field of an index of Kvrocks. Its reply is a plan with a "full-scan" if the field has
// NOINDEX, which FT.INFO doesn't show.
func KvrocksProbes(x *Index) (commands [][]string) {
	for _, f := range x.Fields {
		query := []string{"@" + f.Name + ":[1 2]"}
		switch f.Type {
		case schema.Tag:
			query = []string{"@" + f.Name + ":{x}"}
		case schema.Vector:
			const element = "AAAAAAAA" // Any FLOAT64, the only type that Kvrocks has.
			query = []string{"@" + f.Name + ":[VECTOR_RANGE 1 $v]", "PARAMS", "2", "v", strings.Repeat(element, f.Vector.Dimensions)}
		}
		commands = append(commands, append([]string{"FT.EXPLAIN", x.Name}, query...))
	}
	return commands
}
