package datatype

import (
	"encoding/binary"
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/store"
)

// Item is one line of a value as an operator sees it. It is only valid during the callback.
type Item struct {
	Name, Value []byte
	HasValue    bool
	Fields      Fields // The fields and values of a stream entry.
	// Position identifies the item, so that a later call can continue after it.
	Position []byte
	// Expired marks a field of a hash that must not be shown. It is passed on so that the caller can bound its work.
	Expired bool
	// ExpireMS is the expiry of a hash's field in Unix milliseconds, or 0.
	ExpireMS int64
}

// Browse calls visit for the items of the value at key until it returns false. t is the value's type, which must have
// columns (see keytype.Info). after is nil, or the position of the item after which to begin. A small packed value
// may ignore it. Browse returns false if after is malformed.
func (s Space) Browse(key []byte, t store.Type, after []byte, visit func(Item) bool) (valid bool) {
	return operationsOf(t).browse(s, key, after, visit)
}

func pairItem(name, value, position []byte) Item {
	return Item{Name: name, Value: value, HasValue: true, Position: position}
}

func (s Space) browseHash(key, after []byte, visit func(Item) bool) bool {
	h, err := s.Hash(key)
	check(err)
	visitField := func(field, value []byte, expireMS int64) bool {
		item := pairItem(field, value, field)
		item.ExpireMS, item.Expired = expireMS, expireMS != 0 && expireMS <= s.Tx.Now()
		return visit(item)
	}
	if h.IsLarge() {
		h.EachIncludingExpired(after, visitField)
	} else {
		h.EachWithExpiry(visitField)
	}
	return true
}

func (s Space) browseSet(key, after []byte, visit func(Item) bool) bool {
	set, err := s.Set(key)
	check(err)
	member := func(name []byte) bool { return visit(Item{Name: name, Position: name}) }
	if set.IsLarge() {
		set.EachAfter(after, member)
	} else {
		set.Each(member)
	}
	return true
}

// browseZSet lists the members in the order of their scores. A position is a score of 8 bytes and a member.
func (s Space) browseZSet(key, after []byte, visit func(Item) bool) bool {
	z, err := s.ZSet(key)
	check(err)
	span := z.FullSpan()
	if after != nil && z.IsLarge() {
		if len(after) < 8 {
			return false
		}
		span = z.SpanAfter(math.Float64frombits(binary.BigEndian.Uint64(after)), after[8:])
	}
	var position []byte
	z.Walk(span, false, 0, -1, func(member []byte, score float64) bool {
		position = append(binary.BigEndian.AppendUint64(position[:0], math.Float64bits(score)), member...)
		return visit(pairItem(member, shortestScore(score), position))
	})
	return true
}

// shortestScore uses the fewest digits that identify the score, and an exponent only for extreme values.
func shortestScore(score float64) []byte {
	switch size := math.Abs(score); {
	case math.IsInf(score, 1):
		return []byte("inf")
	case math.IsInf(score, -1):
		return []byte("-inf")
	case size != 0 && (size < 1e-6 || size >= 1e21):
		return strconv.AppendFloat(nil, score, 'e', -1, 64)
	}
	return strconv.AppendFloat(nil, score, 'f', -1, 64)
}

// browseList uses an index in decimal as the position.
func (s Space) browseList(key, after []byte, visit func(Item) bool) bool {
	l, err := s.List(key)
	check(err)
	from := int64(0)
	if after != nil {
		last, err := strconv.ParseUint(string(after), 10, 62)
		if err != nil {
			return false
		}
		from = int64(last) + 1
	}
	l.Each(from, l.Len()-from, false, func(i int64, element []byte) bool {
		index := strconv.AppendInt(nil, i, 10)
		return visit(pairItem(index, element, index))
	})
	return true
}

// browseStream uses an entry's id as the position.
func (s Space) browseStream(key, after []byte, visit func(Item) bool) bool {
	st, err := s.Stream(key)
	check(err)
	var from StreamID
	if after != nil {
		last, valid := ParseExactStreamID(after, 0)
		var more bool
		if from, more = last.Next(); !valid || !more {
			return false
		}
	}
	st.Each(from, MaxStreamID, false, func(id StreamID, f Fields) bool {
		text := id.AppendText(nil)
		return visit(Item{Name: text, Fields: f, Position: text})
	})
	return true
}

// browseBloom lists a filter's properties, because its items can't be enumerated. They fit on one page.
func (s Space) browseBloom(key, _ []byte, visit func(Item) bool) bool {
	var b Bloom
	check(b.Open(&s, key))
	h, capacity := b.Header(), uint64(0)
	for i := range h.FilterCount() {
		capacity += h.Filter(i).Capacity
	}
	for _, p := range []struct {
		name  string
		value uint64
	}{
		{"items", h.ItemCount()}, {"capacity", capacity}, {"bytes", uint64(h.BitArrayBytes())},
		{"filters", uint64(h.FilterCount())}, {"expansion", uint64(h.Expansion())},
	} {
		if !visit(pairItem([]byte(p.name), strconv.AppendUint(nil, p.value, 10), nil)) {
			break
		}
	}
	return true
}
