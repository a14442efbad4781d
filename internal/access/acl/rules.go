// Package acl parses and evaluates the rules of a token, which are written in the syntax of Redis' ACL SETUSER. The
// admin API uses it to validate rules, and data nodes use it to enforce them.
//
// Rules only narrow a token's role. A new Redis user may do nothing, but a token may do everything that its role allows
// until a rule says otherwise:
//
//   - Commands start from all, unless the first rule about commands begins with '+'. Then they start from none.
//   - A token keeps all keys if no rule is about keys, and all channels if no rule is about channels.
//
// Apart from that, each rule means what it means in Redis. The commands and their categories are in commands.go, which
// is generated from the data node's command table.
package acl

import (
	"bytes"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/redis/glob"
)

// Access is what a command does with a key. The zero value is for commands such as EXISTS and STRLEN, which neither
// return nor change the value. Every pattern that matches the key allows that.
type Access uint8

// The kinds of access, which a key pattern grants with %R and %W.
const (
	Read Access = 1 << iota
	Write
	ReadWrite = Read | Write
)

// Command identifies a command or subcommand. The zero value is an unknown command, which no rules allow.
type Command uint16

// Lookup returns the command with a lower-case name such as "get" or "client|list", or 0 if there is none.
func Lookup(name string) Command {
	i, ok := slices.BinarySearchFunc(commands[:], name, func(c commandInfo, name string) int { return strings.Compare(c.name, name) })
	if !ok {
		return 0
	}
	return Command(i + 1)
}

// commandInfo is a row of the generated table.
type commandInfo struct {
	name       string
	categories string // Each category has a space before and after it.
}

// Rules are the compiled rules of a token. They are immutable, and checking them doesn't allocate. A nil *Rules allows
// everything, and the zero value allows nothing.
type Rules struct {
	allowed      [len(commands)/64 + 1]uint64 // A bit for each Command.
	commandRules []string                     // The rules that produce allowed, beginning with +@all or -@all.
	keys         patterns
	channels     patterns
}

// patterns is a set of keys or of channels.
type patterns struct {
	all  bool
	list []pattern
}

type pattern struct {
	text    []byte
	literal int // The length of the prefix of text that has no special character.
	access  Access
}

// isPrefix reports whether the pattern matches every name that begins with its literal prefix.
func (p *pattern) isPrefix() bool { return string(p.text[p.literal:]) == "*" }

// Two bounds limit the matching of patterns, and a name that exceeds either is denied. An ordinary pattern needs about one
// step per byte after its literal prefix has matched, and none otherwise.
const (
	// StepsMax is the budget for all names of one call.
	StepsMax = 1 << 24
	// stepsPerByte is the budget for one name, for each of its bytes plus 16. It keeps a pipeline of short calls cheap.
	stepsPerByte = 64
)

// allows reports whether a pattern grants the access to name, and subtracts the steps of matching from *steps.
func (ps *patterns) allows(name []byte, need Access, steps *int) (match bool) {
	if ps.all {
		return true
	}
	granted := min(*steps, stepsPerByte*(len(name)+16))
	left := granted
	for i := 0; i < len(ps.list) && !match; i++ {
		p := &ps.list[i]
		if p.access&need != need || !bytes.HasPrefix(name, p.text[:p.literal]) {
			continue
		}
		if match = p.isPrefix(); !match {
			match, _ = glob.Match(p.text, name, &left)
		}
	}
	*steps -= granted - left
	return match
}

// contains reports whether the set has all names, or this very pattern, with the access that is needed.
func (ps *patterns) contains(text []byte, need Access) bool {
	return ps.all || slices.ContainsFunc(ps.list, func(p pattern) bool { return p.access&need == need && bytes.Equal(p.text, text) })
}

// AllowsCommand reports whether the rules allow a command, whatever its arguments are.
func (r *Rules) AllowsCommand(c Command) bool { return r == nil || r.allowed[c/64]&(1<<(c%64)) != 0 }

// AllowsKey reports whether a key may be accessed. As in Redis, a single pattern must grant all of the access.
func (r *Rules) AllowsKey(key []byte, need Access) bool {
	steps := StepsMax
	return r.AllowsKeyWithin(key, need, &steps)
}

// AllowsKeyWithin is like AllowsKey, for many keys that share a budget of matching steps. It subtracts its steps from
// *steps, and denies a key that needs more.
func (r *Rules) AllowsKeyWithin(key []byte, need Access, steps *int) bool {
	return r == nil || r.keys.allows(key, need, steps)
}

// AllowsAllKeys reports whether every key may be accessed, which is necessary to use keys without naming them.
func (r *Rules) AllowsAllKeys(need Access) bool {
	return r == nil || r.keys.contains([]byte("*"), need)
}

// AllowsKeyPrefix reports whether a single pattern grants the access to every key that begins with prefix. That is so if the pattern
// matches the prefix, and ends with a star that also matches whatever follows.
func (r *Rules) AllowsKeyPrefix(prefix string, need Access) bool {
	if r == nil || r.keys.all {
		return true
	}
	name, steps := []byte(prefix), stepsPerByte*(len(prefix)+16)
	return slices.ContainsFunc(r.keys.list, func(p pattern) bool {
		if p.access&need != need || !bytes.HasPrefix(name, p.text[:p.literal]) {
			return false
		}
		if p.isPrefix() {
			return true
		}
		match, _ := glob.Match(p.text, name, &steps)
		return match && glob.EndsWithStar(p.text)
	})
}

// AllowsChannel reports whether a client may publish or subscribe to a channel, or subscribe to a pattern. As in Redis, a
// pattern needs rules that allow all channels or have exactly this pattern. steps is as for AllowsKeyWithin.
func (r *Rules) AllowsChannel(name []byte, isPattern bool, steps *int) bool {
	switch {
	case r == nil:
		return true
	case isPattern:
		return r.channels.contains(name, ReadWrite)
	}
	return r.channels.allows(name, ReadWrite, steps)
}

// AllowsAllChannels reports whether every channel is allowed.
func (r *Rules) AllowsAllChannels() bool { return r == nil || r.channels.all }

// Commands returns the rules about commands as ACL GETUSER shows them, such as "+@all -@dangerous".
func (r *Rules) Commands() string {
	switch {
	case r == nil:
		return "+@all"
	case r.commandRules == nil:
		return "-@all"
	}
	return strings.Join(r.commandRules, " ")
}

// Keys returns the key patterns as ACL GETUSER shows them, such as "~cache:* %R~config:*". It is empty if no key is allowed.
func (r *Rules) Keys() string {
	if r == nil {
		return "~*"
	}
	return r.keys.describe("~")
}

// Channels returns the channel patterns as ACL GETUSER shows them, such as "&events.*". It is empty if no channel is allowed.
func (r *Rules) Channels() string {
	if r == nil {
		return "&*"
	}
	return r.channels.describe("&")
}

func (ps *patterns) describe(sign string) string {
	if ps.contains([]byte("*"), ReadWrite) { // Redis accepts no pattern after this one.
		return sign + "*"
	}
	words := make([]string, len(ps.list))
	for i, p := range ps.list {
		words[i] = [...]string{Read: "%R", Write: "%W", ReadWrite: ""}[p.access] + sign + string(p.text)
	}
	return strings.Join(words, " ")
}
