// Package query parses the query language of FT.SEARCH and FT.AGGREGATE into a tree, in which fields, parameters, stop words and
// stems are resolved. Package match evaluates the tree.
package query

import (
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// The bounds of a query.
const (
	BytesMax     = 1 << 20 // Its length, including each use of a parameter that isn't a vector.
	DepthMax     = 256     // The nesting of its parentheses and operators.
	NodesMax     = 32768   // The number of its terms and operators.
	DistancesMax = 256     // The number of distances that it yields.
)

// Query is a parsed query.
type Query struct {
	Root      *Node
	Distances []string // The names under which its vector clauses yield their distances.

	def   *schema.Index
	meter *search.Meter
}

// Kind says what a node matches.
type Kind uint8

// The kinds of nodes. Those from Term to Fuzzy match tags if their parent is Tags, and otherwise words.
const (
	Nothing  Kind = iota
	All           // *
	And           // a b
	Phrase        // "a b"
	Or            // a|b
	Not           // -a
	Optional      // ~a matches every document, and raises the score of those that match a.
	Term          // abc
	Prefix        // ab*
	Suffix        // *bc
	Infix         // *bc*
	Wildcard      // w'a?c*'
	Fuzzy         // %abc%
	Tags          // @field:{a|b}
	Range         // @field:[1 2]
	Near          // @field:[13.4 52.5 10 km]
	Missing       // ismissing(@field)
	Keys          // The option INKEYS.
	Within        // @field:[VECTOR_RANGE 0.2 $vector]
	Nearest       // filter=>[KNN 10 @field $vector] is always the root, and the filter is its child.
)

// AnySlop is the Slop of a node whose words may be at any distance.
const AnySlop = -1

// Node is an operator or a condition.
type Node struct {
	Kind     Kind
	Children []*Node
	Weight   float64 // The factor of its score.

	Field int   // The number of the field that a condition names.
	Scope []int // The TEXT fields in which words are searched, in ascending order. Nil means all, and an empty list none.

	Text        string // A term or pattern, normalised like the indexed ones.
	Stem        string // The stem of a Term, or empty if only the term itself matches.
	IsCharacter bool   // The Prefix stands for one Chinese character, which begins many pairs.
	Edits       int    // The greatest Levenshtein distance of Fuzzy.

	Slop    int // The number of other words that may stand between those of And or Phrase.
	InOrder bool

	Interval *Interval // Of Range.
	Circle   *Circle   // Of Near.
	Vector   *Vector   // Of Within and Nearest.
	Keys     [][]byte

	closed bool // It has a scope or attributes of its own, so a parent of the same kind can't adopt its children.
}

// Interval is a range of numbers.
type Interval struct{ Min, Max Bound }

// Bound is one end of an Interval. Its value may be infinite.
type Bound struct {
	Value     float64
	Exclusive bool
}

// Circle is an area on the earth.
type Circle struct {
	Longitude, Latitude float64
	Radius              float64
	Unit                string
}

var unitMeters = map[string]float64{"m": 1, "km": 1000, "mi": 1609.34, "ft": 0.3048}

// Meters returns the radius in meters.
func (c *Circle) Meters() float64 { return c.Radius * unitMeters[c.Unit] }

// Vector has the arguments of a vector clause.
type Vector struct {
	Blob   []byte
	K      int
	Radius float64
	Yield  string // One of Query.Distances, or empty.

	// These raise the effort of the search. They are 0 if the query has none.
	EFRuntime int
	Epsilon   float64

	param string
	hints []hint
}
