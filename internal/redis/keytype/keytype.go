// Package keytype describes the data types that a key can have. Its table has one row for each type, and is read by
// the store, the RDB reader, the import, the export, the admin API and the console. The code that works on a type's
// values is in datanode/datatype, which the control plane can't import, and whose DESIGN.md says how to add a type.
package keytype

import (
	"cmp"
	"iter"
	"slices"

	"github.com/atolldb/atoll/internal/feature"
)

// Type identifies a data type. The numbers are stored on disk, so they must never change, and new types are added at
// the end.
type Type uint8

// The data types.
const (
	None Type = iota
	String
	Hash
	ZSet
	List
	Set
	Stream
	JSON
	Bloom
	TimeSeries
	TDigest
	SortedInt

	End // Not a type: one more than the highest type.
)

var table = [End]Info{
	None:   {Name: "none", Format: 1},
	String: {Name: "string", APIName: "string", Noun: "string", Plural: "strings", Format: 1, Layout: Bytes},
	Hash: {
		Name: "hash", APIName: "hash", Noun: "hash", Plural: "hashes", Format: 1, Layout: TimedMembers,
		Columns: []string{"Field", "Value"}, AddCommand: "HSET",
	},
	ZSet: {
		Name: "zset", APIName: "zset", Noun: "sorted set", Plural: "sorted sets", Format: 1, Layout: ScoredMembers,
		Columns: []string{"Member", "Score"}, AddCommand: "ZADD",
	},
	List: {
		Name: "list", APIName: "list", Noun: "list", Plural: "lists", Format: 1, Layout: Sequence,
		Columns: []string{"Index", "Element"}, AddCommand: "RPUSH",
	},
	Set: {
		Name: "set", APIName: "set", Noun: "set", Plural: "sets", Format: 1, Layout: Members,
		Columns: []string{"Member"}, AddCommand: "SADD",
	},
	Stream: {
		Name: "stream", APIName: "stream", Noun: "stream", Plural: "streams", Format: 1, Layout: Entries,
		Columns: []string{"Entry", "Fields"}, AddCommand: "XADD",
	},
	JSON: {
		Name: "ReJSON-RL", APIName: "json", Noun: "JSON document", Plural: "JSON documents", Format: feature.JSONAndBloom.Format(), Layout: Bytes,
		Module: &Module{Name: "ReJSON", Product: "RedisJSON", Group: "json", EncodingMax: 4},
	},
	Bloom: {
		Name: "MBbloom--", APIName: "bloom", Noun: "Bloom filter", Plural: "Bloom filters", Format: feature.JSONAndBloom.Format(), Layout: HeaderAndBytes,
		Module:  &Module{Name: "bf", Product: "RedisBloom", Group: "bloom", EncodingMax: 4},
		Columns: []string{"Property", "Value"}, AddCommand: "BF.ADD",
	},
	TimeSeries: {
		Name: "TSDB-TYPE", APIName: "timeseries", Noun: "time series", Plural: "time series", Format: feature.TimeSeries.Format(), Layout: Entries,
		Module:  &Module{Name: "timeseries", Product: "RedisTimeSeries", Group: "timeseries", EncodingMax: 9},
		Columns: []string{"Timestamp", "Value"}, AddCommand: "TS.ADD",
	},
	TDigest: {
		Name: "TDIS-TYPE", APIName: "tdigest", Noun: "t-digest", Plural: "t-digests", Format: feature.TimeSeries.Format(), Layout: HeaderAndBytes,
		Module:  &Module{Name: "bf", Product: "RedisBloom", Group: "tdigest"},
		Columns: []string{"Property", "Value"}, AddCommand: "TDIGEST.ADD",
	},
	SortedInt: {
		Name: "sortedint", APIName: "sortedint", Noun: "set of sorted integers", Plural: "sets of sorted integers", Format: feature.TimeSeries.Format(), Layout: Members,
		Module:  &Module{},
		Columns: []string{"Integer"}, AddCommand: "SIADD",
		Verify: [][]string{{"SIRANGEBYVALUE", "-inf", "+inf"}},
	},
}

// Info is a row of the table of types. It must not be modified.
type Info struct {
	Name         string // The reply of TYPE. For a type with a Module, it is also the name in RDB files, of nine letters.
	APIName      string // The name in the admin API and the console.
	Noun, Plural string // The names in messages and reports. A module's Plural also names a JSON field of "atoll export".

	// Format is the lowest format version of the cluster at which every node reads values of the type.
	Format uint64
	Layout Layout
	// Module is nil for the types that Redis has without modules, whose RDB forms package rdb lists.
	Module *Module

	// Columns are the headings under which the console lists a value's items. Without any, a value is shown as text.
	Columns []string
	// AddCommand adds an item. The console offers it on the page of a value that has Columns.
	AddCommand string
	// Verify lists commands, without their first argument, the key, whose replies hold the whole content of a value.
	// The verification of an import compares these replies between the source and Atoll. It is empty for the types
	// that the importer reads with functions of its own, because their replies are too large or differ between servers.
	Verify [][]string
}

// Module describes a type whose values have the RDB form of a Redis module. For a type that no module of Redis has,
// only EncodingMax is set: DUMP uses such a form, and an export has to write the value as another type.
type Module struct {
	Name        string // The module's name in MODULE LIST.
	Product     string // The name by which users know the module.
	Group       string // The group of the type's commands in COMMAND DOCS, which is also their ACL category.
	EncodingMax int    // The newest encoding version of the RDB form that Atoll reads.
}

// Layout says which rows the store has for a value that is too large for its key row. Types can share a layout.
type Layout uint8

// The layouts. store.Row and store.Sub describe their fields and rows.
const (
	Bytes          Layout = iota + 1 // An array of bytes, in pieces.
	HeaderAndBytes                   // Like Bytes, with metadata in the key row.
	Sequence                         // Elements at ascending indexes, with any gaps recorded in the key row.
	Members                          // Members with a value, which may be empty.
	TimedMembers                     // Like Members, with an index of the members' expiry times.
	ScoredMembers                    // Like Members, with an index of the members' scores.
	Entries                          // Ordered rows that can be deleted by range, with metadata in the key row.
)

// Info returns the type's row, or that of None if the type is unknown.
func (t Type) Info() *Info {
	if t >= End {
		t = None
	}
	return &table[t]
}

// Name returns the reply of TYPE for a value of this type, or "none" if the type is unknown.
func (t Type) Name() string { return t.Info().Name }

// MinFormatVersion returns the lowest format version of the cluster at which every node reads values of this type.
func (t Type) MinFormatVersion() uint64 { return t.Info().Format }

// Layout returns the type's layout, or 0 if the type is unknown.
func (t Type) Layout() Layout { return t.Info().Layout }

// IsByteArray reports whether a value of this type is an array of bytes, which is split into pieces when it is large.
func (t Type) IsByteArray() bool {
	l := t.Layout()
	return l == Bytes || l == HeaderAndBytes
}

// All yields every type but None, with its row.
func All() iter.Seq2[Type, *Info] {
	return func(yield func(Type, *Info) bool) {
		for t := None + 1; t < End && yield(t, &table[t]); t++ {
		}
	}
}

// Named returns the type for a reply of TYPE, or None if Atoll doesn't have that type.
func Named(name string) Type {
	for t, info := range All() {
		if info.Name == name {
			return t
		}
	}
	return None
}

// ByAPIName returns the row of the type that the admin API calls name, or that of None.
func ByAPIName(name string) *Info {
	for _, info := range All() {
		if info.APIName == name {
			return info
		}
	}
	return None.Info()
}

// APINames returns the names that the admin API has for the types.
func APINames() (names []string) {
	for _, info := range All() {
		names = append(names, info.APIName)
	}
	return names
}

// Modules returns the Module of each type that a module of Redis has, sorted by Group. Several may have the same Name.
func Modules() (list []*Module) {
	for _, info := range All() {
		if info.Module != nil && info.Module.Name != "" {
			list = append(list, info.Module)
		}
	}
	slices.SortFunc(list, func(a, b *Module) int { return cmp.Compare(a.Group, b.Group) })
	return list
}
