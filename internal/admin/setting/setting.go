// Package setting has the table of a namespace's settings. The command line, the console, the admin API and the Helm
// chart's schema read it, so a new switch needs no code in them.
//
// To add a switch, which is a setting that is either on or off:
//
//  1. Add a field to the message Namespace in rpc/proto, and run go generate ./rpc.
//  2. In raftfsm/cmd_namespace.go, add it to new versions of CreateNamespace and UpdateNamespace, and to copySettings.
//  3. Add it to Namespace, CreateNamespace and UpdateNamespace in rpc/adminapi.
//  4. Add a row to the table. Its Field is the name of the Go field in all of these structs.
//  5. Run go test ./internal/admin/setting ./metadata/admin -run 'TestChartSchema|TestOpenAPIFile' -update.
//
// A data node reads the value from tenant.Namespace.OtherSettings. A setting of the kind Word or Text takes the same
// steps, and metadata/admin must also convert it to and from its stored form.
package setting

import (
	"cmp"
	"iter"
	"slices"
	"strings"
)

// Kind is the type of a setting's value.
type Kind int

// The kinds. Switch, Word and Text are the scalar kinds, whose values this package handles as strings. Each of the other
// kinds has one row, and its own syntax in flags, files and forms.
const (
	Switch   Kind = iota + 1 // "true" or "false"
	Word                     // One of the row's Choices. In a request, an empty string means that it is not given.
	Text                     // Any string, including the empty one.
	Labels                   // Keys and values, which an update sets or removes one by one.
	Limits                   // Soft and hard bounds by the names in LimitNames, which an update sets or removes one by one.
	Group                    // The id of the owning group. After the creation, only a move changes it.
	Selector                 // Keys and values, which an update replaces as a whole.
	Shards                   // The number of shards. After the creation, only a reshard changes it.
)

// Listing says when "atoll ns show" lists a scalar setting.
type Listing int

// The values of a Listing.
const (
	ListUnlessDefault Listing = iota
	ListAlways
	ListNever
)

// Choice is a possible value of a setting, with its label in the console's menus. A label may have an explanation after a
// colon, which only the menus show.
type Choice struct{ Value, Label string }

// Setting is one row of the table.
type Setting struct {
	Name  string // The key in the files of "atoll ns apply". The API's JSON field has underscores in place of hyphens.
	Field string // The name of the Go field in the API's records and, for a switch, in the Raft commands and the stored record.
	Kind  Kind

	Choices []Choice // The values of a word. For a switch they replace the labels "Off" and "On".
	Example string   // For a word or a text, a valid value other than the default.
	Format  uint64   // The cluster's format version that a value other than the default needs; 0 means any.
	Tenant  bool     // The namespace's own tokens may see the setting.

	Flag       string // The flag's name, if it differs from Name.
	CreateHelp string // The help of the flag of "atoll ns create". If it is empty, the command has no such flag.
	UpdateHelp string // Likewise for "atoll ns update".
	Sample     string // What follows the key in the sample file in the help of "atoll ns apply". If it is empty, the key is left out.
	Listing    Listing

	Title    string // The label in the console.
	FormHelp string // The explanation below the console's form field.

	absent string                 // The value for which the API's record has an empty string.
	state  string                 // For a switch without a field in the API's record, the state that means "true".
	same   func(a, b string) bool // Compares two values, if a value has several spellings.
}

// All returns the settings in the order of the table.
func All() iter.Seq[Setting] { return slices.Values(table) }

// Others stands for all settings that a call of InOrder doesn't name.
const Others = "*"

// InOrder returns the named settings, for output whose order differs from the table's. It panics for an unknown name.
func InOrder(names ...string) iter.Seq[Setting] {
	return func(yield func(Setting) bool) {
		for _, name := range names {
			if name != Others {
				if !yield(Named(name)) {
					return
				}
				continue
			}
			for _, s := range table {
				if !slices.Contains(names, s.Name) && !yield(s) {
					return
				}
			}
		}
	}
}

// Named returns the setting with this name. It panics if there is none.
func Named(name string) Setting {
	for i := range table {
		if table[i].Name == name {
			return table[i]
		}
	}
	panic("there is no namespace setting " + name)
}

// IsScalar reports whether the setting is a switch, a word or a text.
func (s Setting) IsScalar() bool { return s.Kind == Switch || s.Kind == Word || s.Kind == Text }

// FlagName returns the name of the setting's flag, without the leading hyphens.
func (s Setting) FlagName() string { return cmp.Or(s.Flag, s.Name) }

// JSONName returns the name of the setting's field in the admin API.
func (s Setting) JSONName() string { return strings.ReplaceAll(s.Name, "-", "_") }

// ChoiceValues returns the values of the setting's Choices.
func (s Setting) ChoiceValues() []string {
	var words []string
	for _, c := range s.Choices {
		words = append(words, c.Value)
	}
	return words
}

// LimitNames returns the names of the limits, as the admin API spells them.
func LimitNames() []string {
	return []string{"keys", "bytes", "connections", "commands_per_second", "in_bytes_per_second", "out_bytes_per_second", "value_bytes", "execution_ms_per_second"}
}

// IsSizeLimit reports whether the named limit is in bytes. The others are counts.
func IsSizeLimit(name string) bool { return strings.Contains(name, "bytes") }
