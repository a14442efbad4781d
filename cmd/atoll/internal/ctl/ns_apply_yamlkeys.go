package ctl

import (
	"fmt"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// UnmarshalYAML accepts underscores in keys.
func (d *namespaceSpec) UnmarshalYAML(n *yaml.Node) error {
	type fields namespaceSpec
	return decodeFields(n, (*fields)(d))
}

// UnmarshalYAML accepts underscores in keys.
func (t *tokenSpec) UnmarshalYAML(n *yaml.Node) error {
	type fields tokenSpec
	return decodeFields(n, (*fields)(t))
}

// decodeFields decodes a mapping into a struct whose keys have hyphens. It refuses unknown keys, which Node.Decode would ignore.
func decodeFields[T any](n *yaml.Node, to *T) error {
	known := map[string]bool{}
	for field := range reflect.TypeFor[T]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); name != "" {
			known[name] = true
		}
	}
	if n.Kind == yaml.MappingNode {
		if err := hyphenateKeys(n, known, map[*yaml.Node]bool{}); err != nil {
			return err
		}
	}
	return n.Decode(to)
}

// hyphenateKeys respells the keys of a mapping, and of the mappings that it merges with <<.
func hyphenateKeys(n *yaml.Node, known map[string]bool, visited map[*yaml.Node]bool) error {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if visited[n] {
		return nil
	}
	visited[n] = true
	var merged []*yaml.Node
	if n.Kind == yaml.SequenceNode {
		merged = n.Content
	}
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		switch key := n.Content[i]; {
		case key.ShortTag() == "!!merge":
			merged = append(merged, n.Content[i+1])
		case known[config.Hyphenate(key.Value)]:
			key.Value = config.Hyphenate(key.Value)
		case key.Value == "secret":
			return fmt.Errorf("line %d: secrets are not allowed in this file: set the token's secret-file or secret-env instead", key.Line)
		default:
			return fmt.Errorf("line %d: there is no key %q", key.Line, key.Value)
		}
	}
	for _, m := range merged {
		if err := hyphenateKeys(m, known, visited); err != nil {
			return err
		}
	}
	return nil
}
