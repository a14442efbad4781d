package yamlfile

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

var (
	unknownAnchor    = regexp.MustCompile(`unknown anchor '(.*)' referenced`)
	yamlTypeMismatch = regexp.MustCompile("^(line [0-9]+: )?cannot unmarshal !!([a-z]+)(?: (`.*`))? into (.*)$")
	yamlUnknown      = regexp.MustCompile(`^(line [0-9]+: )?field (.*) not found in type .*$`)
)

// describeError rewrites a YAML decoding error in terms of the file instead of Go types.
func describeError(err error) error {
	wrong, ok := errors.AsType[*yaml.TypeError](err)
	if !ok {
		return err
	}
	lines := make([]string, len(wrong.Errors))
	for i, line := range wrong.Errors {
		if m := yamlTypeMismatch.FindStringSubmatch(line); m != nil {
			found := strings.TrimSpace(yamlKind(m[2]) + " " + strings.ReplaceAll(m[3], "`", `"`))
			if goKind(m[4]) == "a mapping" { // The text may be key:secret, or a secret's file that was given by mistake.
				found = strings.Replace(yamlKind(m[2]), "the value", "a single value", 1)
			}
			line = m[1] + found + " was found where " + goKind(m[4]) + " is expected"
		} else if m := yamlUnknown.FindStringSubmatch(line); m != nil {
			line = m[1] + `unknown key "` + m[2] + `"`
		}
		lines[i] = line
	}
	return errors.New(strings.Join(lines, "; "))
}

// yamlKind describes a value with the given YAML tag.
func yamlKind(tag string) string {
	switch tag {
	case "map":
		return "a mapping"
	case "seq":
		return "a list"
	case "null":
		return "nothing"
	}
	return "the value"
}

// goKind describes the YAML value that the named Go type expects.
func goKind(name string) string {
	switch {
	case strings.HasPrefix(name, "[]"):
		return "a list"
	case name == "string":
		return "a string"
	case name == "bool":
		return "true or false"
	case strings.HasPrefix(name, "int"), strings.HasPrefix(name, "uint"), strings.HasPrefix(name, "float"):
		return "a number"
	}
	return "a mapping"
}

// ShownKey returns a key for a message. Without a space after the colon, a key includes its value, which may be a secret.
func ShownKey(key string) string {
	if name, _, hasValue := strings.Cut(key, ":"); hasValue {
		return name + ":..."
	}
	return key
}

// hideAnchor gives the line of an unknown anchor in place of its name, which may be a secret that begins with a star.
func hideAnchor(err error, data []byte) error {
	match := unknownAnchor.FindStringSubmatch(err.Error())
	if match == nil {
		return err
	}
	before, _, _ := strings.Cut(string(data), "*"+match[1])
	return fmt.Errorf("line %d: unknown anchor", len(lineBreak.Split(before, -1)))
}
