// Package settings has the settings of search, which FT.CONFIG reads and changes. In Redis they belong to the server, and here to
// a namespace. They are stored beside its functions, so they are replicated, moved and backed up, and outlast FLUSHALL.
package settings

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/store"
)

// The bounds of the settings.
const (
	ResultsMax    = 1_000_000
	ExpansionsMax = 1_000_000
	TimeoutMax    = time.Minute
)

// unlimited is how Redis writes the absence of a limit on results.
const unlimited = -1

// Settings are the settings of one namespace.
type Settings struct {
	Dialect          int
	searchResults    int // It may be unlimited, like aggregateResults.
	aggregateResults int
	Expansions       int // The terms that a pattern may match.
	timeoutMS        int
}

func defaults() Settings {
	return Settings{Dialect: 1, searchResults: ResultsMax, aggregateResults: unlimited, Expansions: ExpansionsMax, timeoutMS: 10_000}
}

// SearchResults returns the bound for each number of FT.SEARCH's LIMIT.
func (s *Settings) SearchResults() int {
	if s.searchResults == unlimited {
		return ResultsMax
	}
	return s.searchResults
}

// AggregateResults returns the bound for the count of an aggregation's LIMIT or MAX, or 0 if there is none.
func (s *Settings) AggregateResults() int { return max(s.aggregateResults, 0) }

// Timeout returns the time limit of a query without TIMEOUT. Zero stands for TimeoutMax.
func (s *Settings) Timeout() time.Duration { return time.Duration(s.timeoutMS) * time.Millisecond }

// stored returns the fields in the order of their stored form, which is a sequence of varints.
func (s *Settings) stored() [5]*int {
	return [...]*int{&s.Dialect, &s.searchResults, &s.aggregateResults, &s.Expansions, &s.timeoutMS}
}

// Load returns the settings of a transaction's namespace.
func Load(tx *store.Tx) Settings {
	s := defaults()
	row, ok := tx.Get(tx.FunctionsDB(), []byte(datatype.SearchSettingsKey))
	if !ok {
		return s
	}
	for _, field := range s.stored() {
		n, width := binary.Varint(row.Data)
		if width <= 0 {
			table.Damaged("a setting")
		}
		*field = int(n)
		row.Data = row.Data[width:]
	}
	return s
}

// Save stores the settings. The transaction must be exclusive.
func (s *Settings) Save(tx *store.Tx) {
	key := []byte(datatype.SearchSettingsKey)
	if *s == defaults() {
		tx.Delete(tx.FunctionsDB(), key)
		return
	}
	var data []byte
	for _, field := range s.stored() {
		data = binary.AppendVarint(data, int64(*field))
	}
	tx.Put(tx.FunctionsDB(), key, store.Row{Type: store.TypeString, Data: data})
}

// option is a name of FT.CONFIG. It has either a fixed value, or a field and its bounds.
type option struct {
	name           string
	fixed          string
	field          *int
	low, high      int
	mayBeUnlimited bool
}

func (s *Settings) options() []option {
	return []option{
		{name: "DEFAULT_DIALECT", field: &s.Dialect, low: 1, high: schema.DialectMax},
		{name: "DEFAULT_SCORER", fixed: "BM25STD"},
		{name: "MAXAGGREGATERESULTS", field: &s.aggregateResults, low: 1, high: math.MaxInt32, mayBeUnlimited: true},
		{name: "MAXEXPANSIONS", field: &s.Expansions, low: 1, high: ExpansionsMax},
		{name: "MAXPREFIXEXPANSIONS", field: &s.Expansions, low: 1, high: ExpansionsMax},
		{name: "MAXSEARCHRESULTS", field: &s.searchResults, low: 0, high: ResultsMax, mayBeUnlimited: true},
		{name: "MINPREFIX", fixed: "2"},
		{name: "ON_TIMEOUT", fixed: "fail"},
		{name: "TIMEOUT", field: &s.timeoutMS, low: 0, high: int(TimeoutMax.Milliseconds())},
	}
}

func (o option) value() string {
	switch {
	case o.field == nil:
		return o.fixed
	case *o.field == unlimited:
		return "unlimited"
	}
	return strconv.Itoa(*o.field)
}

// Named yields the name and the value of one setting, or for "*" those of all.
func (s *Settings) Named(name string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for _, o := range s.options() {
			wanted := name == "*" || strings.EqualFold(name, o.name)
			if wanted && !yield(o.name, o.value()) {
				return
			}
		}
	}
}

// Set changes a setting. Its error is a search.Error.
func (s *Settings) Set(name, value string) error {
	options := s.options()
	i := slices.IndexFunc(options, func(o option) bool { return strings.EqualFold(name, o.name) })
	if i < 0 {
		return search.Errorf("Changing %.100s is not supported: FT.CONFIG GET * lists the settings", name)
	}
	o := options[i]
	n, err := strconv.Atoi(value)
	switch {
	case strings.EqualFold(value, o.value()):
	case o.field == nil:
		return search.Errorf("Changing %s is not supported: it is always %s", o.name, o.fixed)
	case o.mayBeUnlimited && (n == unlimited || strings.EqualFold(value, "unlimited")):
		*o.field = unlimited
	case err != nil || n < o.low || n > o.high:
		return search.Errorf("Value is outside acceptable bounds: %s must be an integer from %d to %d", o.name, o.low, o.high)
	default:
		*o.field = n
	}
	return nil
}
