package cli

import (
	"encoding/json"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// printJSON writes a value as the API's JSON.
func (p *Program) printJSON(v any) error {
	e := json.NewEncoder(EscapeWriter{p.Stdout})
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// Print writes v if the output format is JSON or YAML, and the table t otherwise.
func (p *Program) Print(c *config.Config, v any, t *Table) error {
	switch c.Text("output") {
	case "json":
		return p.printJSON(v)
	case "yaml":
		return p.printYAML(v)
	}
	return t.write(p.Stdout, IsTerminal(p.Stdout))
}
