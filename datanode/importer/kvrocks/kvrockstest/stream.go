package kvrockstest

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ID is the ID of a stream entry.
type ID struct{ MS, Seq uint64 }

func (a ID) compare(b ID) int { return cmp.Or(cmp.Compare(a.MS, b.MS), cmp.Compare(a.Seq, b.Seq)) }

func (a ID) String() string { return fmt.Sprintf("%d-%d", a.MS, a.Seq) }

// Stream is a stream with its consumer groups.
type Stream struct {
	Entries    []Entry // by id
	Last       ID
	MaxDeleted ID
	Added      uint64
	Groups     []Group // by name

	destroyed []ID // Entries that XGROUP DESTROY has deleted. The stream's metadata still counts them.
}

// Entry is a stream entry. Fields alternates names and values.
type Entry struct {
	ID     ID
	Fields []string
}

// Group is a consumer group of a stream.
type Group struct {
	Name      string
	Last      ID
	Read      int64 // entries-read; -1 if unknown
	Consumers []Consumer
	Pending   []Pending // by id

	repeatedAcks map[string]int // By consumer: how often XACK has subtracted an entry from the pending counters again.
}

// Consumer is a member of a consumer group.
type Consumer struct {
	Name string
	Idle int64 // ms
}

// Pending is an entry that was delivered to a consumer but not acknowledged.
type Pending struct {
	ID          ID
	Consumer    string
	DeliveredMS int64 // Unix milliseconds
	Count       int64
}

// StreamOf returns a stream value.
func StreamOf(s Stream) Value { return Value{kind: "stream", stream: &s} }

// rangeStart parses the start of an ID range. out is true for an exclusive start.
func rangeStart(text string) (id ID, out bool) {
	if text == "-" {
		return ID{}, false
	}
	text, out = strings.CutPrefix(text, "(")
	ms, seq, _ := strings.Cut(text, "-")
	id.MS, _ = strconv.ParseUint(ms, 10, 64)
	id.Seq, _ = strconv.ParseUint(seq, 10, 64)
	return id, out
}

// streamRange is XRANGE key start + [COUNT n].
func streamRange(c *client, v *Value, args []string) {
	most := len(v.stream.Entries)
	if len(args) == 6 {
		most = int(number(args[5]))
	}
	v.stream.writeEntries(c.writer, args[2], most)
}

func (s *Stream) writeEntries(w *writer, start string, most int) (found []Entry) {
	from, out := rangeStart(start)
	for _, e := range s.Entries {
		if c := e.ID.compare(from); (c > 0 || c == 0 && !out) && len(found) < most {
			found = append(found, e)
		}
	}
	w.array(len(found))
	for _, e := range found {
		w.array(2)
		w.bulk(e.ID.String())
		w.bulkArray(e.Fields...)
	}
	return found
}

// writeInfo answers XINFO STREAM key [FULL COUNT n]. Without FULL, it fails if the first or the last entry was destroyed.
func (s *Stream) writeInfo(w *writer, args []string) {
	ids := slices.Clone(s.destroyed)
	for _, e := range s.Entries {
		ids = append(ids, e.ID)
	}
	var first, last ID
	if len(ids) > 0 {
		first, last = slices.MinFunc(ids, ID.compare), slices.MaxFunc(ids, ID.compare)
	}
	full := len(args) == 6
	switch {
	case full:
		w.array(12)
	case slices.Contains(s.destroyed, first), slices.Contains(s.destroyed, last):
		w.fail("ERR no such key")
		return
	default:
		w.array(14)
	}
	w.bulk("length")
	w.integer(int64(len(ids)))
	w.bulkPair("last-generated-id", s.Last.String())
	w.bulkPair("max-deleted-entry-id", s.MaxDeleted.String())
	w.bulk("entries-added")
	w.integer(int64(s.Added))
	w.bulkPair("recorded-first-entry-id", first.String())
	if full {
		w.bulk("entries")
		s.writeEntries(w, "-", int(number(args[5])))
		return
	}
	for i, name := range []string{"first-entry", "last-entry"} {
		if w.bulk(name); len(s.Entries) == 0 {
			w.null()
			continue
		}
		e := s.Entries[i*(len(s.Entries)-1)]
		w.array(2)
		w.bulk(e.ID.String())
		w.bulkArray(e.Fields...)
	}
}

func (s *Stream) writeGroups(w *writer) {
	w.array(len(s.Groups))
	for _, g := range s.Groups {
		w.array(12)
		w.bulkPair("name", g.Name)
		w.bulk("consumers")
		w.integer(int64(len(g.Consumers)))
		w.bulk("pending")
		count := len(g.Pending)
		for _, n := range g.repeatedAcks {
			count -= n
		}
		w.unsigned(uint64(count))
		w.bulkPair("last-delivered-id", g.Last.String())
		if w.bulk("entries-read"); g.Read < 0 {
			w.null()
		} else {
			w.integer(g.Read)
		}
		w.bulk("lag")
		w.null()
	}
}

// group returns the named consumer group, or an empty group if there is none.
func (s *Stream) group(name string) *Group {
	i := slices.IndexFunc(s.Groups, func(g Group) bool { return g.Name == name })
	if i < 0 {
		return &Group{}
	}
	return &s.Groups[i]
}

// writeConsumers answers XINFO CONSUMERS. Kvrocks also lists the consumers of all later groups.
func (s *Stream) writeConsumers(w *writer, group string) {
	n := 0
	groups := slices.DeleteFunc(slices.Clone(s.Groups), func(g Group) bool { return compareShortlex(g.Name, group) < 0 })
	for _, g := range groups {
		n += len(g.Consumers)
	}
	w.array(n)
	for _, g := range groups {
		g.writeConsumers(w)
	}
}

func (g *Group) writeConsumers(w *writer) {
	for _, c := range g.Consumers {
		w.array(8)
		w.bulkPair("name", c.Name)
		w.bulk("pending")
		n := -g.repeatedAcks[c.Name]
		for _, p := range g.Pending {
			if p.Consumer == c.Name {
				n++
			}
		}
		w.unsigned(uint64(n))
		w.bulk("idle")
		w.integer(c.Idle)
		w.bulk("inactive")
		w.integer(c.Idle)
	}
}

// writePending answers XPENDING key group start + count.
func (g *Group) writePending(w *writer, args []string) {
	from, _ := rangeStart(args[3])
	most, _ := strconv.Atoi(args[5])
	var found []Pending
	for _, p := range g.Pending {
		if p.ID.compare(from) >= 0 && len(found) < most {
			found = append(found, p)
		}
	}
	w.array(len(found))
	for _, p := range found {
		w.array(4)
		w.bulkPair(p.ID.String(), p.Consumer)
		w.integer(time.Now().UnixMilli() - p.DeliveredMS)
		w.integer(p.Count)
	}
}
