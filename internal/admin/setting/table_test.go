package setting

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// Each field of the API's records either has a row, or is listed here as something other than a setting. The tests named
// TestEverySetting in the command line, the admin API and the console then take every row through those.
func TestEveryFieldHasARow(t *testing.T) {
	for record, notSettings := range map[reflect.Type][]string{
		reflect.TypeFor[adminapi.Namespace]():       {"ID", "Name", "State", "Importing", "Move", "Reshard", "CreatedAt", "ModifiedAt", "ModifiedRevision", "Usage", "ClientURL"},
		reflect.TypeFor[adminapi.CreateNamespace](): {"Name", "Token"},
		reflect.TypeFor[adminapi.UpdateNamespace](): {"Name"},
	} {
		for field := range record.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			hasRow := slices.ContainsFunc(table, func(s Setting) bool { return s.Field == field.Name && s.JSONName() == name })
			if !hasRow && !slices.Contains(notSettings, field.Name) {
				t.Errorf("%v.%s (%s) has no row in the table of settings", record, field.Name, name)
			}
		}
	}
}

func TestRowsAreComplete(t *testing.T) {
	for s := range All() {
		for problem, found := range map[string]bool{
			"no field in adminapi.Namespace":       s.state == "" && !FieldIn(s, &adminapi.Namespace{}).IsValid(),
			"no field in adminapi.UpdateNamespace": s.Kind != Group && s.Kind != Shards && !FieldIn(s, &adminapi.UpdateNamespace{}).IsValid(),
			"no flag for ns update":                s.Kind != Group && s.Kind != Shards && s.state == "" && s.UpdateHelp == "",
			"either a flag for ns create or a field in adminapi.CreateNamespace, but not both": s.SettableAtCreation() != (s.CreateHelp != ""),

			"no sample for ns apply":          s.Kind != Selector && s.Sample == "",
			"no title":                        s.Title == "",
			"no example besides its default":  s.IsScalar() && (s.NonDefaultValue() == "" || s.Equal(s.NonDefaultValue(), s.Default())),
			"an example that is not a choice": s.Kind == Word && !slices.Contains(s.ChoiceValues(), s.Example),
		} {
			if found {
				t.Errorf("%s has %s", s.Name, problem)
			}
		}
	}
}

func TestInOrder(t *testing.T) {
	var names []string
	for s := range InOrder("group", Others, "durability") {
		names = append(names, s.Name)
	}
	if len(names) != len(table) || names[0] != "group" || names[1] != "labels" || names[len(names)-1] != "durability" {
		t.Errorf("the order is %v", names)
	}
}
