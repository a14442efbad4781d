package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/admin/setting"
)

// specFields is a namespaceSpec without its methods.
type specFields namespaceSpec

// specMapping is the YAML form of a namespaceSpec, in which each scalar setting is a key with a value of type V.
type specMapping[V any] struct {
	Fields  specFields   `yaml:",inline"`
	Scalars map[string]V `yaml:",inline"`
}

// specKeys returns the keys of a namespace in a manifest, in the order in which they are printed.
func specKeys() []string {
	keys := []string{"name"}
	for s := range setting.All() {
		if s.Kind == setting.Group {
			keys = append(keys, "tokens")
		}
		keys = append(keys, s.Name)
	}
	return keys
}

// UnmarshalYAML accepts underscores in keys.
func (d *namespaceSpec) UnmarshalYAML(n *yaml.Node) error {
	var m specMapping[yaml.Node]
	err := decodeFields(n, &m, specKeys())
	*d = namespaceSpec(m.Fields)
	d.scalars = map[string]string{}
	for s := range setting.All() {
		if value, given := m.Scalars[s.Name]; given {
			err = joinTypeErrors(err, d.decodeScalar(s, &value))
		}
	}
	return err
}

// decodeScalar reads the value of a scalar setting.
func (d *namespaceSpec) decodeScalar(s setting.Setting, n *yaml.Node) error {
	if s.Kind == setting.Switch {
		var on bool
		err := n.Decode(&on)
		d.scalars[s.Name] = strconv.FormatBool(on)
		return err
	}
	var text string
	err := n.Decode(&text)
	d.scalars[s.Name] = text
	return err
}

// joinTypeErrors combines two YAML type errors, so that all wrong values are reported at once. Otherwise it returns the
// first error that is not nil.
func joinTypeErrors(a, b error) error {
	first, okA := errors.AsType[*yaml.TypeError](a)
	second, okB := errors.AsType[*yaml.TypeError](b)
	if okA && okB {
		return &yaml.TypeError{Errors: slices.Concat(first.Errors, second.Errors)}
	}
	return cmp.Or(a, b)
}

// MarshalYAML writes what UnmarshalYAML reads. The encoder puts the scalar settings last; see sortSpecKeys.
func (d namespaceSpec) MarshalYAML() (any, error) {
	m := specMapping[any]{Fields: specFields(d), Scalars: map[string]any{}}
	for name, value := range d.scalars {
		m.Scalars[name] = value
		if setting.Named(name).Kind == setting.Switch {
			m.Scalars[name] = value == "true"
		}
	}
	return m, nil
}

// sortSpecKeys puts the keys of an encoded namespaceSpec into the order of specKeys.
func sortSpecKeys(mapping *yaml.Node) {
	order := specKeys()
	pairs := slices.SortedFunc(slices.Chunk(mapping.Content, 2), func(a, b []*yaml.Node) int {
		return slices.Index(order, a[0].Value) - slices.Index(order, b[0].Value)
	})
	mapping.Content = slices.Concat(pairs...)
}

// UnmarshalYAML accepts underscores in keys.
func (t *tokenSpec) UnmarshalYAML(n *yaml.Node) error {
	type fields tokenSpec
	return decodeFields(n, (*fields)(t), nil)
}

// decodeFields decodes a mapping into a struct whose keys have hyphens. It refuses keys that are neither fields of the
// struct nor in more, which Node.Decode would ignore.
func decodeFields[T any](n *yaml.Node, to *T, more []string) error {
	known := map[string]bool{}
	for _, key := range more {
		known[key] = true
	}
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
			return fmt.Errorf("line %d: unknown key %q", key.Line, key.Value)
		}
	}
	for _, m := range merged {
		if err := hyphenateKeys(m, known, visited); err != nil {
			return err
		}
	}
	return nil
}
