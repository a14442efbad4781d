package yamlfile

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// The problems that a scalar can have. They don't quote it, because it may be a secret.
var (
	errAnchor  = errors.New("YAML drops the word that begins with & as an anchor, and no alias uses it: put the value in quotes, or remove the anchor")
	errTag     = errors.New("YAML drops the word that begins with ! as a tag: put the value in quotes, or remove the tag")
	errComment = errors.New("YAML drops the text from # on as a comment: put the value in quotes, or write a space after #")
	errNoColon = errors.New("this is a key without a value: write a space after each colon, and put a value with a comma in quotes")
	errNullKey = errors.New("YAML drops this key as null: put it in quotes")
	errOctal   = errors.New("YAML reads a number with a leading zero as octal: remove the zero")
	errPoint   = errors.New("expected a whole number, without a point")
)

var (
	lineBreak       = regexp.MustCompile("\r\n|[\r\n\u0085\u2028\u2029]")
	separateAnchor  = regexp.MustCompile(`^(!!\w+\s+)?&[\w-]+(\s|$)`)
	commentAsValue  = regexp.MustCompile(`^\s*#[^\s#]`)
	commentAsNumber = regexp.MustCompile(`^#\d`)
	octalNumber     = regexp.MustCompile(`^[-+]?0+[1-7][0-7_]+$`) // Up to 07, octal and decimal agree.
	thousandsPoint  = regexp.MustCompile(`\.\d{3}$`)
	standardTags    = []string{"!!str", "!!int", "!!float", "!!bool", "!!null", "!!timestamp", "!!binary", "!!merge"}
)

type checker struct {
	schema   Schema
	lines    [][]rune
	aliased  map[*yaml.Node]bool
	visited  map[visit]bool // Keeps nested and cyclic aliases from multiplying the work.
	problems []error
	empty    []error // The problems that wrap ErrEmpty.
}

type visit struct {
	node *yaml.Node
	key  string
}

// check returns an error for each place where YAML drops or changes what was typed, and then for each empty value.
func check(data []byte, roots []*yaml.Node, schema Schema) []error {
	c := checker{schema: schema, aliased: map[*yaml.Node]bool{}, visited: map[visit]bool{}}
	for _, line := range lineBreak.Split(string(data), -1) {
		c.lines = append(c.lines, []rune(line))
	}
	for _, root := range roots {
		c.findAliases(root)
	}
	for _, root := range roots {
		c.walk(root, nil)
	}
	return append(c.problems, c.empty...)
}

func (c *checker) findAliases(n *yaml.Node) {
	if n.Kind == yaml.AliasNode {
		c.aliased[n.Alias] = true
	}
	for _, child := range n.Content {
		c.findAliases(child)
	}
}

// walk checks the node that the keys lead to.
func (c *checker) walk(n *yaml.Node, keys []string) {
	n = Resolve(n)
	here := visit{node: n}
	if len(keys) > 0 {
		here.key = keys[len(keys)-1]
	}
	if c.visited[here] {
		return
	}
	c.visited[here] = n.Anchor != ""
	switch {
	case n.Kind == yaml.MappingNode:
		c.walkMapping(n, keys)
	case n.Kind == yaml.ScalarNode && len(keys) > 0:
		c.report(n, here.key, c.checkScalar(n, c.schema(keys)&^(MayBeBlank|MayBeNull)))
	default:
		for _, element := range n.Content {
			c.walk(element, keys)
			c.checkNotEmpty(element, "an element of "+cmp.Or(here.key, "the list"), Word)
		}
	}
}

func (c *checker) walkMapping(n *yaml.Node, keys []string) {
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := Resolve(pair[0]), pair[1]
		name := strings.ReplaceAll(key.Value, "_", "-")
		switch {
		case len(keys) == 0 && strings.HasPrefix(name, "x-"): // It only defines anchors, which are checked where they are used.
		case key.ShortTag() == "!!merge":
			c.walk(value, keys)
		case IsNull(key):
			c.report(key, key.Value, errNullKey)
		case n.Style&yaml.FlowStyle != 0 && IsNull(value) && c.lacksColon(key):
			c.report(key, ShownKey(key.Value), errNoColon)
		default:
			c.report(key, key.Value, c.checkScalar(key, Word))
			path := append(slices.Clip(keys), name)
			c.walk(value, path)
			c.checkNotEmpty(value, key.Value, c.schema(path))
		}
	}
}

func (c *checker) checkNotEmpty(n *yaml.Node, name string, kind Kind) {
	value := Resolve(n)
	if IsNull(value) && kind&MayBeNull != 0 {
		return
	}
	isBlank := value.Kind == yaml.ScalarNode && strings.TrimSpace(value.Value) == ""
	advice := "give one, or leave it out"
	if kind&MayBeBlank != 0 {
		isBlank = false
		advice = `an empty value is written as ""`
	}
	if isBlank || IsNull(value) {
		c.empty = append(c.empty, fmt.Errorf("line %d: %s: %w: %s", n.Line, name, ErrEmpty, advice))
	}
}

// lacksColon reports whether an unquoted key is not followed by a colon.
func (c *checker) lacksColon(key *yaml.Node) bool {
	rest, plain := strings.CutPrefix(c.source(key), key.Value)
	return plain && !strings.HasPrefix(strings.TrimSpace(rest), ":")
}

func (c *checker) checkScalar(n *yaml.Node, kind Kind) error {
	if n.Style&yaml.TaggedStyle != 0 && !slices.Contains(standardTags, n.ShortTag()) {
		return errTag
	}
	if n.Style != 0 { // It has quotes, a block indicator or a standard tag, so its author knows YAML.
		return nil
	}
	source := c.source(n)
	if strings.HasPrefix(source, "!") { // The parser leaves no trace of a lone "!".
		return errTag
	}
	if n.Anchor != "" && !c.aliased[n] {
		if kind == Text || n.Value == "" || !separateAnchor.MatchString(source) {
			return errAnchor
		}
	}
	switch {
	case kind == Number:
		return checkNumber(n)
	case kind == Word:
		return nil
	case n.Value == "" && commentAsValue.MatchString(source), commentAsNumber.MatchString(n.LineComment):
		return errComment
	}
	return nil
}

// checkNumber accepts 1e+06 and 2048.0, which template engines write, but not 2.5, or 1.000 with a thousands separator.
func checkNumber(n *yaml.Node) error {
	if octalNumber.MatchString(n.Value) {
		return errOctal
	}
	value, err := strconv.ParseFloat(n.Value, 64)
	if err == nil && (value != math.Trunc(value) || thousandsPoint.MatchString(n.Value)) {
		return errPoint
	}
	return nil
}

// source returns the beginning of a node as it was typed, with its anchor and tag.
func (c *checker) source(n *yaml.Node) string {
	const runesMax = 256 // A JSON file may be one long line.
	if n.Line > len(c.lines) || n.Column > len(c.lines[n.Line-1]) {
		return ""
	}
	rest := c.lines[n.Line-1][n.Column-1:]
	return string(rest[:min(len(rest), len(n.Value)+runesMax)])
}

// report records a node's problem, unless err is nil.
func (c *checker) report(n *yaml.Node, key string, err error) {
	if err != nil {
		c.problems = append(c.problems, fmt.Errorf("line %d: %s: %w", n.Line, key, err))
	}
}
