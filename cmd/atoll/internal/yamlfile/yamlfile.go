// Package yamlfile is the one reader of the YAML and JSON files that people type: configuration, namespaces and sign-in rules.
//
// YAML gives meanings to characters that also occur in rules, labels and secrets. In "rules: &orders -@dangerous" the first
// word is an anchor, and is not part of the value. Parse refuses a file in which such text would silently be lost, and
// ParseFirst warns about it.
package yamlfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// Kind says how carefully a scalar must be read.
type Kind int

// The kinds of scalars.
const (
	Text   Kind = iota // May have spaces and punctuation, so an anchor or a comment may be meant as part of it.
	Word               // Has no spaces, and is validated by its reader.
	Number             // A whole number.
)

// Flags of a Kind, which allow a key to be empty. The elements of a list never may.
const (
	MayBeBlank Kind = 1 << 8 // "" is a value of its own.
	MayBeNull  Kind = 1 << 9 // The reader decides what null means.
)

// ErrEmpty reports what a template leaves for an unset variable. It would be read as an absent key, and so as a default.
// Parse returns it only if the file has no other problem.
var ErrEmpty = errors.New("it has no value")

// Schema returns the kind of the scalar that the keys lead to. The keys have hyphens in place of underscores.
type Schema func(keys []string) Kind

// needsQuotes matches the parser's errors about a value that begins with a special character.
var needsQuotes = regexp.MustCompile(`unknown anchor|cannot start any token|expected alphabetic or numeric|expected comment or line break`)

// Parse returns the root nodes of the documents in UTF-8 data.
func Parse(data []byte, schema Schema) ([]*yaml.Node, error) {
	data = normalize(data)
	roots, err := parseDocuments(data)
	if err != nil {
		return nil, err
	}
	return roots, cmp.Or(check(data, roots, schema)...)
}

// ParseFirst returns the root node of the first document, or nil if there is none. Only a syntax error in that document is an
// error. Everything else that Parse refuses is a warning, and so are further documents.
func ParseFirst(data []byte, schema Schema) (root *yaml.Node, warnings []error, err error) {
	data = normalize(data)
	roots, err := parseDocuments(data)
	if len(roots) == 0 {
		return nil, nil, err
	}
	warnings = check(data, roots[:1], schema)
	for _, ignored := range roots[1:] {
		if !IsNull(ignored) {
			warnings = append(warnings, fmt.Errorf("line %d: only the first document is read: remove this one, or the --- above it", ignored.Line))
		}
	}
	if err != nil {
		warnings = append(warnings, fmt.Errorf("the text after the first document is ignored: %w", err))
	}
	return roots[0], warnings, nil
}

// normalize rewrites valid input that the YAML parser would reject.
func normalize(data []byte) []byte {
	data = bytes.ReplaceAll(data, []byte("\n\ufeff"), []byte("\n")) // Concatenated files have byte-order marks in the middle.
	if json.Valid(data) {
		data = rewriteJSONEscapes(data)
	}
	return data
}

// parseDocuments returns the documents' root nodes. With an error, it returns those that precede it.
func parseDocuments(data []byte) ([]*yaml.Node, error) {
	var roots []*yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	for {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return roots, nil
		case err != nil && needsQuotes.MatchString(err.Error()):
			return roots, fmt.Errorf("%w: a value that begins with one of & * ! %% @ > | must be in quotes, and lines are indented with spaces, not tabs", hideAnchor(err, data))
		case err != nil:
			return roots, err
		}
		roots = append(roots, document.Content...)
	}
}

// Decode stores a node's value in to. Its errors speak of the file, and not of Go types.
func Decode[T any](n *yaml.Node, to *T) error { return describeError(n.Decode(to)) }

// IsNull reports whether a node has no value, as an empty document has none.
func IsNull(n *yaml.Node) bool { return n.ShortTag() == "!!null" }

// Resolve returns the node that an alias stands for, or n itself.
func Resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// rewriteJSONEscapes replaces the escapes that the YAML parser rejects, \/ and surrogate pairs, by the characters themselves.
func rewriteJSONEscapes(data []byte) []byte {
	const pairBytes = len(`\ud83d\ude00`)
	var out []byte
	for i := 0; i < len(data); {
		if data[i] != '\\' {
			out = append(out, data[i])
			i++
			continue
		}
		var high, low rune
		escape := string(data[i:min(i+pairBytes, len(data))])
		if n, _ := fmt.Sscanf(escape, `\u%4x\u%4x`, &high, &low); n == 2 && utf16.DecodeRune(high, low) != utf8.RuneError {
			out = utf8.AppendRune(out, utf16.DecodeRune(high, low))
			i += pairBytes
			continue
		}
		out = append(out, strings.Replace(escape[:2], `\/`, "/", 1)...)
		i += 2
	}
	return out
}
