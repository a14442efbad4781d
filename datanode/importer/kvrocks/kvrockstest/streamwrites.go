package kvrockstest

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"time"
)

// streamAdd is XADD key id field value ...
func streamAdd(c *client, v *Value, args []string) {
	s := v.stream
	id, _ := rangeStart(args[2])
	if args[2] == "*" {
		if id = (ID{MS: uint64(time.Now().UnixMilli())}); id.compare(s.Last) <= 0 {
			id = ID{s.Last.MS, s.Last.Seq + 1}
		}
	}
	if id.compare(s.Last) <= 0 {
		c.fail("ERR Invalid argument: The ID specified in XADD is equal or smaller than the target stream top item")
		return
	}
	s.Entries, s.Last = append(s.Entries, Entry{id, args[3:]}), id
	s.Added++
	c.bulk(id.String())
}

// streamDelete is XDEL key id.
func streamDelete(c *client, v *Value, args []string) {
	s, before := v.stream, len(v.stream.Entries)
	id, _ := rangeStart(args[2])
	s.Entries = slices.DeleteFunc(s.Entries, func(e Entry) bool { return e.ID == id })
	if len(s.Entries) < before && id.compare(s.MaxDeleted) > 0 {
		s.MaxDeleted = id
	}
	c.integer(int64(before - len(s.Entries)))
}

// streamAck is XACK key group id ... Like Kvrocks, it subtracts a repeated id from the pending counters again.
func streamAck(c *client, v *Value, args []string) {
	g, acknowledged := v.stream.group(args[2]), int64(0)
	before := slices.Clone(g.Pending)
	for _, text := range args[3:] {
		id, _ := rangeStart(text)
		matches := func(p Pending) bool { return p.ID == id }
		i := slices.IndexFunc(before, matches)
		if i < 0 {
			continue
		}
		if acknowledged++; !slices.ContainsFunc(g.Pending, matches) {
			g.repeatedAcks[before[i].Consumer]++
		}
		g.Pending = slices.DeleteFunc(g.Pending, matches)
	}
	c.integer(acknowledged)
}

// destroyGroup does what Kvrocks' XGROUP DESTROY does. It deletes every row of the stream that sorts after the length
// and the name of the group: all groups, and the entries with a greater ID.
func (s *Stream) destroyGroup(name string) {
	from := string(binary.BigEndian.AppendUint64(nil, uint64(len(name)))) + name
	s.Groups = nil
	s.Entries = slices.DeleteFunc(s.Entries, func(e Entry) bool {
		if string(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, e.ID.MS), e.ID.Seq)) < from {
			return false
		}
		s.destroyed = append(s.destroyed, e.ID)
		return true
	})
}

// compareShortlex orders by length first. That is the order of decimal numbers, and Kvrocks' order of groups and
// consumers, whose RocksDB keys begin with the name's length.
func compareShortlex(a, b string) int {
	return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b))
}

// streamGroup implements "XGROUP CREATE key group id", "XGROUP CREATECONSUMER key group consumer" and "XGROUP DESTROY
// key group". The keyAt adapter has inserted the key as args[1].
func streamGroup(c *client, v *Value, args []string) {
	s := v.stream
	if strings.EqualFold(args[2], "createconsumer") {
		s.group(args[4]).addConsumer(args[5])
		c.integer(1)
		return
	}
	if strings.EqualFold(args[2], "destroy") {
		s.destroyGroup(args[4])
		c.integer(1)
		return
	}
	last, _ := rangeStart(args[5])
	if args[5] == "$" {
		last = s.Last
	}
	s.Groups = append(s.Groups, Group{Name: args[4], Last: last, Read: -1, repeatedAcks: map[string]int{}})
	slices.SortFunc(s.Groups, func(a, b Group) int { return compareShortlex(a.Name, b.Name) })
	c.simple("OK")
}

func (g *Group) addConsumer(consumer string) {
	if i, found := slices.BinarySearchFunc(g.Consumers, consumer, func(c Consumer, name string) int { return compareShortlex(c.Name, name) }); !found {
		g.Consumers = slices.Insert(g.Consumers, i, Consumer{Name: consumer})
	}
}

// streamRead implements "XREADGROUP GROUP group consumer COUNT n STREAMS key >". The keyAt adapter has inserted the key
// as args[1].
func streamRead(c *client, v *Value, args []string) {
	g := v.stream.group(args[3])
	g.addConsumer(args[4])
	c.array(1)
	c.array(2)
	c.bulk(args[1])
	for _, e := range v.stream.writeEntries(c.writer, "("+g.Last.String(), int(number(args[6]))) {
		g.Pending, g.Last = append(g.Pending, Pending{e.ID, args[4], time.Now().UnixMilli(), 1}), e.ID
		g.Read++ // As in Kvrocks, the count starts at -1, so it is one too low.
	}
}
