package config

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/atolldb/atoll/cmd/atoll/internal/yamlfile"
)

// fileValues decodes a config file. YAML guesses the type of an unquoted value, which would turn a point in time into a
// timestamp and the access key 0123 into the number 83. The key's kind decides instead.
func fileValues(root *yaml.Node) (map[string]any, error) {
	var values map[string]any
	if err := yamlfile.Decode(root, &values); err != nil {
		return nil, err
	}
	var nodes map[string]yaml.Node
	if err := yamlfile.Decode(root, &nodes); err != nil {
		return nil, err
	}
	for name, node := range nodes {
		k, _ := FindKey(Hyphenate(name))
		if k.Kind == kindIssuers && yamlfile.Resolve(&node).Kind != yaml.ScalarNode {
			issuers, err := decodeIssuers(&node)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", k.Name, err)
			}
			values[name] = formatIssuers(issuers)
		} else if list, ok := values[name].([]any); ok {
			for i, element := range yamlfile.Resolve(&node).Content {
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
	switch node = yamlfile.Resolve(node); node.ShortTag() {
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

// scalarKind is the yamlfile.Schema of a config file.
func scalarKind(keys []string) yamlfile.Kind {
	switch k, _ := FindKey(keys[0]); {
	case len(keys) > 1: // A key of an issuer.
		return yamlfile.Word
	case k.secret:
		return yamlfile.Text | yamlfile.MayBeBlank
	case k.Kind == kindInt, k.Kind == kindSize:
		return yamlfile.Number
	}
	return yamlfile.Word | yamlfile.MayBeBlank
}
