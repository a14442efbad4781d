package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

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

// printYAML writes v as a YAML document with the same fields, in the same order, as its JSON encoding. Each document
// begins with "---", so several can follow each other.
func (p *Program) printYAML(v any) error {
	var data bytes.Buffer
	e := json.NewEncoder(&data)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return err
	}
	d := json.NewDecoder(&data)
	d.UseNumber()
	node, err := yamlOf(d)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(p.Stdout, "---"); err != nil {
		return err
	}
	return WriteYAML(p.Stdout, node)
}

// yamlOf converts the decoder's next JSON value to a YAML node.
func yamlOf(d *json.Decoder) (*yaml.Node, error) {
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	switch t := token.(type) {
	case json.Delim:
		n := &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"}
		if t == '{' {
			n = &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"}
		}
		for d.More() { // The keys of an object are decoded as values too.
			value, err := yamlOf(d)
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, value)
		}
		_, err = d.Token()
		return n, err
	case string:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: t}, nil
	case json.Number:
		tag := "!!int"
		if strings.ContainsAny(t.String(), ".eE") {
			tag = "!!float"
		}
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: tag, Value: t.String()}, nil
	case bool:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: fmt.Sprint(t)}, nil
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Value: "null"}, nil
}

// WriteYAML writes a YAML document. Unprintable characters are escaped as in tables, in a way that a YAML parser
// reverses.
func WriteYAML(w io.Writer, n *yaml.Node) error {
	quoteUnprintable(n)
	var text bytes.Buffer
	e := yaml.NewEncoder(&text)
	e.SetIndent(2)
	e.CompactSeqIndent()
	if err := e.Encode(n); err != nil {
		return err
	}
	if err := e.Close(); err != nil {
		return err
	}
	var b strings.Builder
	for _, r := range text.String() {
		switch {
		case r == '\n' || !needsEscape(r):
			b.WriteRune(r)
		case r > 0xffff:
			fmt.Fprintf(&b, `\U%08x`, r)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// quoteUnprintable double-quotes the strings with unprintable characters, since only that style allows escapes.
func quoteUnprintable(n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && strings.ContainsFunc(n.Value, needsEscape) {
		n.Style = yaml.DoubleQuotedStyle
	}
	for _, c := range n.Content {
		quoteUnprintable(c)
	}
}
