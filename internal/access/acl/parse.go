package acl

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/atolldb/atoll/internal/access/secrettext"
)

const (
	// BytesMax is the maximum length of a token's rules.
	BytesMax = 4096
	// PatternsMax is the maximum number of key patterns in a token's rules, and also of channel patterns.
	PatternsMax = 64
)

var (
	// errPassword is the reason for refusing Redis' rules about passwords.
	errPassword = errors.New("a token's secret is its only password, and `atoll token rotate` replaces it")
	// errSelector is the reason for refusing Redis' additional sets of rules.
	errSelector = errors.New("selectors in parentheses are not supported: create a token for each set of rules")
	// errSyntax is the reason for refusing a word that is no rule in Redis either.
	errSyntax = errors.New("syntax error: expected +command, -command, +@category, -@category, ~key, %R~key, %W~key or &channel")
)

// Parse compiles rules that are separated by white space. It returns nil if text has no rules. The error names the rule
// that is wrong and says why, but never repeats a password.
func Parse(text string) (*Rules, error) {
	if len(text) > BytesMax {
		return nil, fmt.Errorf("the rules are too long: they have %d bytes, and at most %d are allowed", len(text), BytesMax)
	}
	words := strings.FieldsFunc(text, func(c rune) bool { return c == ' ' || c == '\t' || c == '\n' || c == '\r' })
	if len(words) == 0 {
		return nil, nil
	}
	var p parser
	for i, word := range words {
		if strings.ContainsAny(word[:1], "><#!") {
			return nil, fmt.Errorf("rule %d begins with %q, which sets a password in Redis: %w", i+1, word[:1], errPassword)
		}
		if err := p.apply(word); err != nil {
			return nil, fmt.Errorf("rule %s: %w", quote(word), err)
		}
	}
	if p.commandRules == nil {
		p.setAllCommands(true)
	}
	p.keys.all = p.keys.all || !p.hasKeyRule
	p.channels.all = p.channels.all || !p.hasChannelRule
	return &p.Rules, nil
}

// quote returns the beginning of a user's word in quotes, for an error message.
func quote(word string) string { return fmt.Sprintf("%.80q", secrettext.Hide(word)) }

// parser applies rules from left to right.
type parser struct {
	Rules
	hasKeyRule, hasChannelRule bool
}

func (p *parser) apply(word string) error {
	if !isPrintable(word) {
		return errors.New("it contains a control character, an unusual space or invalid UTF-8: match such bytes with ? or *")
	}
	switch strings.ToLower(word) {
	case "allcommands", "+@all":
		p.setAllCommands(true)
	case "nocommands", "-@all":
		p.setAllCommands(false)
	case "allkeys", "~*":
		p.keys, p.hasKeyRule = patterns{all: true}, true
	case "resetkeys":
		p.keys, p.hasKeyRule = patterns{}, true
	case "allchannels", "&*":
		p.channels, p.hasChannelRule = patterns{all: true}, true
	case "resetchannels":
		p.channels, p.hasChannelRule = patterns{}, true
	case "on", "off":
		return errors.New("a token is on until it expires or `atoll token revoke` ends it: leave this rule out")
	case "nopass", "resetpass":
		return errPassword
	case "reset":
		return errors.New("new rules always replace the old ones: to start from nothing, write nocommands resetkeys resetchannels")
	case "sanitize-payload", "skip-sanitize-payload":
		return errors.New("the payload of RESTORE is always checked: leave this rule out")
	case "clearselectors":
		return errSelector
	default:
		return p.applyPrefixed(word)
	}
	return nil
}

// applyPrefixed applies a rule whose first character says what it is about.
func (p *parser) applyPrefixed(word string) error {
	switch word[0] {
	case '+', '-':
		return p.changeCommands(strings.ToLower(word))
	case '~':
		p.hasKeyRule = true
		return p.keys.add(word[1:], ReadWrite, "keys")
	case '%':
		letters, text, ok := strings.Cut(word[1:], "~")
		access := map[string]Access{"R": Read, "W": Write, "RW": ReadWrite, "WR": ReadWrite}[strings.ToUpper(letters)]
		if !ok || access == 0 {
			return errors.New("syntax error: expected %R~, %W~ or %RW~ before the key pattern")
		}
		p.hasKeyRule = true
		return p.keys.add(text, access, "keys")
	case '&':
		p.hasChannelRule = true
		return p.channels.add(word[1:], ReadWrite, "channels")
	case '(':
		return errSelector
	}
	return errSyntax
}

// add adds a pattern. noun is "keys" or "channels".
func (ps *patterns) add(text string, access Access, noun string) error {
	if ps.all {
		return fmt.Errorf("it has no effect, because an earlier rule allows all %s: remove that rule", noun)
	}
	if i := slices.IndexFunc(ps.list, func(p pattern) bool { return string(p.text) == text }); i >= 0 {
		ps.list[i].access |= access
		return nil
	}
	if len(ps.list) == PatternsMax {
		return fmt.Errorf("too many patterns for %s: at most %d are allowed", noun, PatternsMax)
	}
	ps.list = append(ps.list, pattern{text: []byte(text), literal: strings.IndexAny(text+"*", `*?[\`), access: access})
	return nil
}

func (p *parser) setAllCommands(allow bool) {
	p.setCommands(allow, func(*commandInfo) bool { return true })
	if p.commandRules = []string{"-@all"}; allow {
		p.commandRules[0] = "+@all"
	}
}

// changeCommands applies a lower-case rule such as "+get", "-client|kill" or "-@dangerous".
func (p *parser) changeCommands(rule string) error {
	allow, name := rule[0] == '+', rule[1:]
	if p.commandRules == nil {
		p.setAllCommands(!allow)
	}
	match := func(c *commandInfo) bool { return c.name == name }
	category, isCategory := strings.CutPrefix(name, "@")
	if isCategory {
		padded := " " + category + " "
		match = func(c *commandInfo) bool { return strings.Contains(c.categories, padded) }
	}
	found := p.setCommands(allow, match)
	switch {
	case found:
	case slices.Contains(absentNames, name):
		if allow {
			return fmt.Errorf("%s doesn't exist in Atoll, so it can only be denied: leave this rule out", quote(name))
		}
	case isCategory:
		return fmt.Errorf("unknown category %s: ACL CAT lists the categories", quote(category))
	default:
		return unknownCommand(name)
	}
	// A rule overrides every earlier rule with the same name.
	p.commandRules = append(slices.DeleteFunc(p.commandRules, func(earlier string) bool { return earlier[1:] == name }), rule)
	return nil
}

// setCommands allows or denies the commands that match, and reports whether there are any. As in Redis, a command's
// subcommands follow it, even if they don't match.
func (p *parser) setCommands(allow bool, match func(*commandInfo) bool) (found bool) {
	for i := range commands {
		c := &commands[i]
		parent, _, isSubcommand := strings.Cut(c.name, "|")
		if !match(c) && !(isSubcommand && match(&commands[Lookup(parent)-1])) {
			continue
		}
		found = true
		if word, bit := &p.allowed[(i+1)/64], uint64(1)<<((i+1)%64); allow {
			*word |= bit
		} else {
			*word &^= bit
		}
	}
	return found
}

func unknownCommand(name string) error {
	parent, sub, _ := strings.Cut(name, "|")
	switch {
	case Lookup(parent) == 0:
		return fmt.Errorf("unknown command %s", quote(parent))
	case slices.ContainsFunc(commands[:], func(c commandInfo) bool { return strings.HasPrefix(c.name, parent+"|") }):
		return fmt.Errorf("unknown subcommand %s of %s", quote(sub), strings.ToUpper(parent))
	}
	return fmt.Errorf("%s has no subcommands, and rules about a first argument are not supported", strings.ToUpper(parent))
}

// isPrintable reports whether word is valid UTF-8 without spaces and control characters.
func isPrintable(word string) bool {
	return utf8.ValidString(word) && !strings.ContainsFunc(word, func(c rune) bool { return c == ' ' || !unicode.IsPrint(c) })
}
