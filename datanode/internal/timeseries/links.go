package timeseries

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// ErrChain means that the destination of a rule would get a rule of its own.
const ErrChain = Error("the source key already has a source rule")

// RulesMax bounds the rules of one series, because every append rewrites their state.
const RulesMax = 128

// Links are the keys that a series names: the source of the rule that writes it, or the destinations of its own rules.
// A link is stale if the other key doesn't name the series in return.
type Links struct {
	Source []byte // It is nil if there is none. An empty key is not nil.
	Rules  []Rule
}

// Check returns an Error unless a series may have these links.
func (l Links) Check() error {
	if len(l.Rules) > RulesMax {
		return Error(fmt.Sprintf("too many compaction rules: a series may have %d", RulesMax))
	}
	for i, r := range l.Rules {
		switch {
		case l.Source != nil:
			return ErrChain
		case !r.valid() || l.Find(r.Destination) != i:
			return Error("a compaction rule is malformed, or has the destination of another")
		}
	}
	return nil
}

// Find returns the index of the rule with a destination, or -1.
func (l Links) Find(destination []byte) int {
	return slices.IndexFunc(l.Rules, func(r Rule) bool { return bytes.Equal(r.Destination, destination) })
}

// Filter returns a copy of the links to the keys that keep accepts.
func (l Links) Filter(keep func(key []byte) bool) Links {
	if l.Source != nil && !keep(l.Source) {
		l.Source = nil
	}
	l.Rules = slices.DeleteFunc(slices.Clone(l.Rules), func(r Rule) bool { return !keep(r.Destination) })
	return l
}

// InSlotOf returns a copy of the links that stay in the slot of key. A namespace with several shards must have no others.
func (l Links) InSlotOf(key []byte) Links {
	slot := hashslot.Of(key)
	return l.Filter(func(other []byte) bool { return hashslot.Of(other) == slot })
}

// CrossesSlots reports whether a rule has its destination outside the slot of key.
func (l Links) CrossesSlots(key []byte) bool { return len(l.InSlotOf(key).Rules) < len(l.Rules) }

// Links returns the stored links, including stale ones, and reads no other key. The result must not be modified, and is
// valid as long as the transaction's rows, until the series changes.
func (s *Series) Links() Links {
	if s.links == nil && s.linkCount() > 0 {
		s.links, _ = s.tx.GetConstantSubRow(s.db, s.key, s.row.Version, s.linksName())
		for i, b := 0, s.links; i < len(s.rules); i++ {
			s.rules[i].Destination = cutString(&b)
		}
	}
	if b := s.links; s.hasSource {
		return Links{Source: cutString(&b)}
	}
	return Links{Rules: s.rules}
}

// linksName returns the name of the links row. Each change gives the row a new name, which allows the store to cache it.
func (s *Series) linksName() []byte {
	return appendNumbers(make([]byte, 0, 16), linksRow, s.linksNumber)
}

// LiveLinks returns a copy of the links that aren't stale. It locks and reads their keys.
func (s *Series) LiveLinks() Links {
	return s.Links().Filter(func(key []byte) bool { return s.openLinked(key, s.key) != nil })
}

// openLinked locks and opens a key that the series names, and returns nil unless that key names self in return. The
// result is valid until the next call.
func (s *Series) openLinked(key, self []byte) *Series {
	if s.other == nil {
		s.other = new(Series)
	}
	store.LockKey(s.tx, s.db, key)
	if bytes.Equal(key, s.key) || !s.other.Open(s.tx, s.db, key) || s.other.hasSource == s.hasSource {
		return nil
	}
	if l := s.other.Links(); l.Find(self) < 0 && (l.Source == nil || !bytes.Equal(l.Source, self)) {
		return nil
	}
	return s.other
}

// openDestination is openLinked for the rule with index i.
func (s *Series) openDestination(i int) *Series {
	return s.openLinked(s.Links().Rules[i].Destination, s.key)
}

// SetLinks replaces the links, including the state of the rules, and changes no other key. They must have passed Check.
func (s *Series) SetLinks(l Links) { s.setLinks(l, s.key) }

// setLinks is SetLinks for a series whose present links were set under oldKey.
func (s *Series) setLinks(l Links, oldKey []byte) {
	s.replaceTags(s.Links().tags(oldKey), l.tags(s.key))
	if s.linkCount() > 0 {
		s.deleteMetadata(s.linksName(), s.links)
	}
	s.hasSource, s.rules, s.links = l.Source != nil, append(s.rules[:0], l.Rules...), nil
	if s.hasSource {
		s.links = appendStrings(nil, l.Source)
	}
	for _, r := range s.rules {
		s.tx.ChargeBuffer(len(s.links) + len(r.Destination))
		s.links = appendStrings(s.links, r.Destination)
	}
	if s.linkCount() > 0 {
		s.linksNumber++
		s.putMetadata(s.linksName(), s.links)
	}
}

func (l Links) tags(key []byte) []store.Tag {
	if l.CrossesSlots(key) {
		return []store.Tag{store.TagCrossSlot}
	}
	return nil
}

// UnlinkCopy drops the links of a series whose rows were copied from the key from.
func (s *Series) UnlinkCopy(from []byte) { s.setLinks(Links{}, from) }

// RelinkRenamed makes the linked keys name this series, whose rows were copied from the key from. It drops stale links, which
// could otherwise match another stale link under the new name.
func (s *Series) RelinkRenamed(from []byte) {
	s.setLinks(s.Links().Filter(func(key []byte) bool {
		other := s.openLinked(key, from)
		if other == nil {
			return false
		}
		l := Links{Source: append([]byte{}, s.key...)}
		if s.hasSource { // The source loses its rule for the key that is overwritten.
			l = other.Links().Filter(func(key []byte) bool { return !bytes.Equal(key, s.key) })
			l.Rules[l.Find(from)].Destination = s.key
		}
		other.SetLinks(l)
		other.Save()
		return true
	}), from)
}

// DropStaleLinks drops the stale links, and reports whether there were any.
func (s *Series) DropStaleLinks() bool {
	l := s.LiveLinks()
	stale := len(l.Rules) < len(s.rules) || s.hasSource && l.Source == nil
	if stale {
		s.SetLinks(l)
	}
	return stale
}

// DeleteRule deletes the rule with a destination, and reports whether it was in force.
func (s *Series) DeleteRule(destination []byte) bool {
	i := s.Links().Find(destination)
	if i < 0 || s.openDestination(i) == nil {
		return false
	}
	s.other.SetLinks(Links{})
	s.other.Save()
	return s.DropStaleLinks()
}
