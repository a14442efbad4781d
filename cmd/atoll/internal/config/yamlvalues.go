package config

import (
	koanfyaml "github.com/knadh/koanf/parsers/yaml"
	"go.yaml.in/yaml/v3"
)

// fileParser parses a config file. YAML guesses the type of an unquoted value, which would turn a point in time into a
// timestamp and the access key 0123 into the number 83. The key's kind decides instead.
type fileParser struct{ *koanfyaml.YAML }

// Unmarshal implements koanf.Parser.
func (p fileParser) Unmarshal(data []byte) (map[string]any, error) {
	values, err := p.YAML.Unmarshal(data)
	if err != nil {
		return nil, err
	}
	var nodes map[string]yaml.Node
	if err := yaml.Unmarshal(data, &nodes); err != nil {
		return nil, err
	}
	for name, node := range nodes {
		k, _ := FindKey(Hyphenate(name))
		if list, ok := values[name].([]any); ok {
			for i, element := range resolveAlias(&node).Content {
				list[i] = k.scalarValue(element, list[i])
			}
		} else {
			values[name] = k.scalarValue(&node, values[name])
		}
	}
	return values, nil
}

// scalarValue returns the text of a scalar if YAML's guess of its type doesn't suit the key, and otherwise guessed.
func (k Key) scalarValue(node *yaml.Node, guessed any) any {
	switch node = resolveAlias(node); node.ShortTag() {
	case "!!timestamp":
		return node.Value
	case "!!int", "!!float", "!!bool":
		// A node that was started with "node-id: 01" has stored the id 1. Its id and its directory must not change.
		if (k.Kind == kindText || k.Kind == kindNames) && k.Name != dataDirKey {
			return node.Value
		}
	}
	return guessed
}

func resolveAlias(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}
