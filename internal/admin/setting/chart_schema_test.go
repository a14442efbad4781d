package setting

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/goldentest"
)

// The chart's schema of a tenant must have the table's settings between the properties "name" and "tokens".
func TestChartSchema(t *testing.T) {
	const file = "../../../deploy/helm/values.schema.json"
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(`(?s)\n    "tenant": \{.*?\n        "name": [^\n]*\n(.*?)        "tokens": `).FindSubmatchIndex(data)
	if match == nil {
		t.Fatalf("%s has no definition of a tenant with a name and tokens", file)
	}
	var properties strings.Builder
	for s := range All() {
		fmt.Fprintf(&properties, "        %q: %s,\n", s.Name, schemaOf(t, s))
	}
	want := string(data[:match[2]]) + properties.String() + string(data[match[3]:])
	goldentest.Check(t, file, want)
}

// schemaOf returns the JSON schema of a setting's value.
func schemaOf(t *testing.T, s Setting) string {
	switch s.Kind {
	case Switch:
		return `{"type": "boolean"}`
	case Word:
		return `{"enum": ["` + strings.Join(s.ChoiceValues(), `", "`) + `"]}`
	case Text:
		return `{"type": "string"}`
	case Labels, Selector:
		return `{"$ref": "#/definitions/strings"}`
	case Shards:
		return `{"type": "integer", "minimum": 1, "maximum": 256}`
	case Group:
		return `{"type": "integer", "minimum": 1, "maximum": 999999}`
	case Limits:
		var limits []string
		for _, name := range LimitNames() {
			limits = append(limits, fmt.Sprintf(`            %q: {"$ref": "#/definitions/limit"}`, name))
		}
		return `{
          "type": "object",
          "additionalProperties": false,
          "properties": {
` + strings.Join(limits, ",\n") + `
          }
        }`
	}
	t.Fatalf("%s is of a kind without a schema", s.Name)
	return ""
}
