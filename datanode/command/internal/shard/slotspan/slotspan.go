// Package slotspan finds the hash slots that a request uses, which decide whether one shard can execute it.
package slotspan

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// Kind says how a command uses slots.
type Kind uint8

// The kinds of commands. From ManyKeys on, a call may be refused in a sharded namespace although it works in an unsharded one.
const (
	Keyless     Kind = iota // The command uses no data, or only reads functions, which every shard has.
	Channels                // The command uses shard channels, which have slots only in cluster mode.
	OneKey                  // The command always has exactly one key.
	Divisible               // The command treats each key by itself, as MGET does.
	AllKeys                 // The command covers all keys, and the shards' replies can be combined.
	ManyKeys                // The command needs its keys together.
	Sort                    // The command's patterns name further keys.
	Indivisible             // The command covers all keys, and can't be executed shard by shard.
)

// Rule describes one command's use of slots.
type Rule struct {
	Kind Kind
	Name string // For error replies.
	Spec *family.Spec
	// pattern returns the pattern to which a call of the kind AllKeys is confined. It is nil if the command has none.
	pattern func(args [][]byte) []byte
}

// RuleOf returns the rule of a command. full is its name, such as "function|load".
func RuleOf(spec *family.Spec, full string) Rule {
	r := Rule{Name: strings.ToUpper(strings.ReplaceAll(full, "|", " ")), Spec: spec}
	switch full {
	case "mget", "mset", "del", "unlink", "exists", "touch", "ts.madd":
		r.Kind = Divisible
	case "sort", "sort_ro":
		r.Kind = Sort
	case "keys":
		r.Kind = AllKeys
		r.pattern = func(args [][]byte) []byte { return args[1] }
	case "scan":
		r.Kind = AllKeys
		r.pattern = scanPattern
	case "swapdb", "unflush":
		r.Kind = Indivisible
	case "function|list", "function|listfunc", "function|listlib", "function|dump":
	default:
		r.Kind = kindOf(spec)
	}
	return r
}

func kindOf(spec *family.Spec) Kind {
	switch k := &spec.Keys; {
	case k.NotKey:
		return Channels
	case k.Find != nil || k.First != k.Last || k.First >= max(spec.Arity, -spec.Arity): // The last means that the key is optional.
		return ManyKeys
	case k.MayHaveKeys():
		return OneKey
	case spec.Flags&(family.FlagWrite|family.FlagReadOnly|family.FlagStreams) != 0:
		return AllKeys
	}
	return Keyless
}

// scanPattern returns the last MATCH option of SCAN, which is the one that applies.
func scanPattern(args [][]byte) []byte {
	pattern := []byte("*")
	for at := 2; at+1 < len(args); at += 2 {
		if bytes.EqualFold(args[at], []byte("match")) {
			pattern = args[at+1]
		}
	}
	return pattern
}

// sampleKey returns a key whose slot has all keys that a call's pattern can match, if there is such a slot. As in Redis Cluster, a
// whole hash tag must precede the first special character, unless the pattern has none.
func (r *Rule) sampleKey(args [][]byte) (key []byte, ok bool) {
	if r.pattern == nil {
		return nil, false
	}
	pattern := r.pattern(args)
	special := bytes.IndexAny(pattern, `*?[\`)
	if special < 0 {
		return pattern, true
	}
	prefix := pattern[:special]
	return prefix, len(hashslot.Tag(prefix)) < len(prefix)
}

// Options say how Span.Add treats a command.
type Options struct {
	Channels bool // Shard channels count like keys.
	Patterns bool // KEYS and SCAN need only one slot if their pattern is confined to it.
	Exact    bool // Without it, a span of two slots becomes one of all slots, which saves hashing further keys.
}

// Span is what the commands of a request use. The zero value has no keys.
type Span struct {
	Slots   hashslot.Range // Includes the slots of all keys, if HasKeys is true.
	HasKeys bool
	Whole   *Rule // A command that covers all keys, or nil.

	tag []byte // The hash tag of the first key. Comparing with it is faster than hashing.
}

// OneSlot reports whether the request needs no more than one slot.
func (s *Span) OneSlot() bool { return s.Whole == nil && s.Slots.Len() == 1 }

// Within reports whether all keys are in a range of slots.
func (s *Span) Within(r hashslot.Range) bool {
	return !s.HasKeys || r.Contains(s.Slots.First) && r.Contains(s.Slots.Last)
}

// Add adds a call that has passed the arity check. args must stay unchanged for as long as more calls are added. positions is
// working memory.
func (s *Span) Add(r *Rule, args [][]byte, o Options, positions *[]int) {
	switch {
	case r.Kind == Keyless, r.Kind == Channels && !o.Channels:
		return
	case r.Kind == AllKeys, r.Kind == Indivisible:
		if key, ok := r.sampleKey(args); ok && o.Patterns {
			s.addKey(key, o)
		} else {
			s.Whole = r
		}
		return
	case r.Kind == OneKey:
		s.addKey(args[r.Spec.Keys.First], o)
		return
	}
	*positions = r.Spec.Keys.Positions(args, (*positions)[:0])
	for _, at := range *positions {
		s.addKey(args[at], o)
	}
	if r.Kind != Sort {
		return
	}
	for prefix := range family.SortPatternPrefixes(args) {
		if s.addKey(prefix, o); len(hashslot.Tag(prefix)) == len(prefix) { // Without a tag, the slot depends on the element.
			s.Slots = hashslot.All()
		}
	}
}

func (s *Span) addKey(key []byte, o Options) {
	if s.Slots.Len() == hashslot.Count {
		return
	}
	tag := hashslot.Tag(key)
	if s.tag == nil {
		s.tag = tag
	} else if bytes.Equal(tag, s.tag) {
		return
	}
	slot := hashslot.OfTag(tag)
	if s.addSlots(hashslot.Range{First: slot, Last: slot}); !o.Exact && s.Slots.Len() > 1 {
		s.Slots = hashslot.All()
	}
}

func (s *Span) addSlots(r hashslot.Range) {
	if s.HasKeys {
		r = hashslot.Range{First: min(r.First, s.Slots.First), Last: max(r.Last, s.Slots.Last)}
	}
	s.Slots, s.HasKeys = r, true
}

// Merge adds another span. It retains none of that span's arguments.
func (s *Span) Merge(other *Span) {
	if s.Whole = cmp.Or(s.Whole, other.Whole); other.HasKeys {
		s.addSlots(other.Slots)
	}
}
