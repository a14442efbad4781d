package ctl

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/yamlfile"
)

// readManifest reads a manifest from a file, from stdin if name is "-", or from all YAML and JSON files of a directory.
func readManifest(name string, stdin io.Reader) (manifest, error) {
	var all manifest
	files := []string{name}
	if info, err := os.Stat(name); name != "-" && err == nil && info.IsDir() {
		if files, err = manifestFiles(name); err != nil {
			return all, err
		}
	}
	for _, file := range files {
		data, err := readFileOrStdin(file, stdin)
		if err != nil {
			return all, err
		}
		if err := all.read(file, data); err != nil {
			return all, fmt.Errorf("%s: %w", file, err)
		}
	}
	return all, all.validate()
}

// readFileOrStdin returns the text of a file, or of stdin if the name is "-".
func readFileOrStdin(name string, stdin io.Reader) (data []byte, err error) {
	if name == "-" {
		data, err = io.ReadAll(config.DecodeText(stdin))
	} else {
		data, err = config.ReadText(name)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, config.StripPath(err))
	}
	return data, nil
}

// manifestFiles returns the YAML and JSON files of a directory, sorted by name.
func manifestFiles(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", dir, config.StripPath(err))
	}
	var files []string
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") && slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(e.Name()))) {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has no file that ends in .yaml, .yml or .json", dir)
	}
	return files, nil
}

// document is a manifest with any additional top-level keys, such as those that hold anchors.
type document struct {
	manifest `yaml:",inline"`
	Rest     map[string]any `yaml:",inline"`
}

// read appends the namespaces of all YAML documents in data.
func (d *manifest) read(file string, data []byte) error {
	documents, err := yamlfile.Parse(data, manifestScalarKind)
	if err != nil {
		return err
	}
	for _, node := range documents {
		var doc document
		if err := yamlfile.Decode(node, &doc); err != nil {
			return err
		}
		root := node.Content
		for i := 0; i < len(root); i += 2 {
			if root[i].Value == "namespaces" && doc.Namespaces == nil {
				d.nullListFile = file
			}
			if _, ok := doc.Rest[root[i].Value]; ok && !strings.HasPrefix(config.Hyphenate(root[i].Value), "x-") {
				return fmt.Errorf("line %d: unknown key %q", root[i].Line, root[i].Value)
			}
		}
		lines := elementsOf(root, "namespaces")
		for i := range doc.Namespaces {
			doc.Namespaces[i].location, doc.Namespaces[i].dir = file, filepath.Dir(file)
			if len(lines) == len(doc.Namespaces) {
				doc.Namespaces[i].location = fmt.Sprintf("%s: line %d", file, lines[i].Line)
			}
		}
		if doc.Namespaces != nil {
			d.Namespaces = append(append([]namespaceSpec{}, d.Namespaces...), doc.Namespaces...)
		}
	}
	if len(documents) == 0 && d.Namespaces == nil {
		return errors.New("it is empty: expected a list of namespaces")
	}
	return nil
}

// manifestScalarKind is the yamlfile.Schema of a manifest.
func manifestScalarKind(keys []string) yamlfile.Kind {
	if len(keys) > 2 && (keys[1] == "labels" || keys[1] == "group-selector") {
		return yamlfile.Text | yamlfile.MayBeBlank
	}
	switch keys[len(keys)-1] {
	case "namespaces": // A template that loops over no tenants leaves it null, which only --prune refuses.
		return yamlfile.Word | yamlfile.MayBeNull
	case "label", "user":
		return yamlfile.Text | yamlfile.MayBeBlank
	case "notify-events":
		return yamlfile.Word | yamlfile.MayBeBlank
	case "rules", "secret-file", "labels", "group-selector":
		return yamlfile.Text
	case "group", "shards":
		return yamlfile.Number
	}
	return yamlfile.Word
}

// elementsOf returns the elements of the list under a key.
func elementsOf(pairs []*yaml.Node, key string) []*yaml.Node {
	for i := 0; i+1 < len(pairs); i += 2 {
		if list := pairs[i+1]; pairs[i].Value == key {
			if list.Kind == yaml.AliasNode {
				list = list.Alias
			}
			return list.Content
		}
	}
	return nil
}

// validate rejects unnamed and duplicate namespaces, and invalid tokens.
func (d *manifest) validate() error {
	seen := map[string]string{}
	for i := range d.Namespaces {
		n := &d.Namespaces[i]
		if n.Name == "default" { // Every CLI command accepts "default" as an alias of the default namespace.
			n.Name = "__namespace"
		}
		if n.Name == "" {
			return fmt.Errorf("%s: the namespace has no name", n.location)
		}
		if first, twice := seen[n.Name]; twice {
			return fmt.Errorf("%s: namespace %q is declared twice: also at %s", n.location, n.Name, first)
		}
		seen[n.Name] = n.location
		if err := n.checkTokens(); err != nil {
			return fmt.Errorf("%s: namespace %q: %w", n.location, n.Name, err)
		}
	}
	return nil
}

func (d *namespaceSpec) checkTokens() error {
	seen := map[string]bool{}
	for i, t := range d.tokens() {
		switch {
		case t.name() == "":
			return fmt.Errorf("token %d has no id, and no label to identify it", i+1)
		case seen[t.name()]:
			return fmt.Errorf("token %s is declared twice", t.name())
		case t.Role != "" && !isTenantRole(t.Role):
			return fmt.Errorf("token %s has the role %q: a file allows only read-only, read-write and owner; create admin API tokens with atoll token create", t.name(), t.Role)
		case t.Hash != "" && t.ID == "":
			return fmt.Errorf("token %s has a hash but no id: a hash requires its token's id", t.name())
		case t.TTL != 0 && t.Expires != nil:
			return fmt.Errorf("token %s has both ttl and expires-at", t.name())
		case t.SecretFile != "" && t.SecretEnv != "", t.Hash != "" && t.SecretFile+t.SecretEnv != "":
			return fmt.Errorf("token %s has more than one of hash, secret-file and secret-env", t.name())
		}
		request := t.createRequest(time.Time{})
		if err := checkRules(request.Rules, request.User); err != nil {
			return fmt.Errorf("token %s: %w", t.name(), err)
		}
		if t.Role == "owner" && request.Rules != "" {
			return fmt.Errorf("token %s: an owner can't have rules", t.name())
		}
		seen[t.name()] = true
	}
	return nil
}

// name identifies a token in messages: by its id, or else by its label.
func (t *tokenSpec) name() string {
	if t.ID != "" || t.Label == nil || *t.Label == "" {
		return t.ID
	}
	return fmt.Sprintf("%q", *t.Label)
}
