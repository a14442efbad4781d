package route

import (
	"bytes"
	"fmt"
	"slices"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// entry is an element of a reply to a query by label: a string, an array that begins with its name, or a pair of a map.
type entry struct{ name, encoded []byte }

// sortedEntries returns the entries of all parts in the order of their names.
func (o *round) sortedEntries(c *call) (entries []entry, _ error) {
	count := 0
	for _, p := range c.done {
		header, _ := respclient.Next(p.reply)
		if header.Kind == '%' {
			header.N /= 2
		}
		count += max(header.N, 0)
	}
	if !o.charge(c, count*int(unsafe.Sizeof(entry{}))) {
		return nil, ErrMemory
	}
	entries = make([]entry, 0, count)
	for _, p := range c.done {
		header, size := respclient.Next(p.reply)
		for rest := p.reply[size:]; len(rest) > 0; rest = rest[size:] {
			first, n := respclient.Next(rest)
			if first.Kind == '*' {
				first, _ = respclient.Next(rest[n:])
			}
			if size = respclient.Length(rest, len(rest)); header.Kind == '%' {
				size += respclient.Length(rest[size:], len(rest))
			}
			entries = append(entries, entry{first.Text, rest[:size]})
		}
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return bytes.Compare(a.name, b.name) })
	return entries, nil
}

// mergeByName returns one entry for each name, in order.
func mergeByName(o *round, c *call) ([]byte, error) {
	entries, err := o.sortedEntries(c)
	if err != nil {
		return nil, err
	}
	entries = slices.CompactFunc(entries, func(a, b entry) bool { return bytes.Equal(a.name, b.name) })
	reply := fmt.Appendf(make([]byte, 0, c.replyBytes()), "%c%d\r\n", c.done[0].reply[0], len(entries))
	for _, e := range entries {
		reply = append(reply, e.encoded...)
	}
	return reply, nil
}

// mergeRanges is mergeByName, unless the shards have answered GROUPBY with partial groups.
func mergeRanges(o *round, c *call) ([]byte, error) {
	writeGroup := family.SeriesGroupMerger(c.Args)
	if writeGroup == nil {
		return mergeByName(o, c)
	}
	entries, err := o.sortedEntries(c)
	if err != nil {
		return nil, err
	}
	out, groups := family.NewReply(0), 0
	out.SetProto(o.settings.Proto)
	out.OnGrow(func() bool { return o.mayAllocate(out.BufferBytes()) })
	for ; len(entries) > 0 && !out.Overflowed(); groups++ {
		partials, size := [][][]byte(nil), 0
		for name := entries[0].name; len(entries) > 0 && bytes.Equal(entries[0].name, name); entries = entries[1:] {
			fields := elements(entries[0].encoded)
			for i := range fields {
				fields[i] = text(fields[i])
			}
			partials, size = append(partials, fields), size+len(entries[0].encoded)
		}
		if !out.RequestMemory(size * family.SeriesGroupMemoryFactor) {
			return nil, ErrMemory
		}
		if !writeGroup(out, partials) {
			return nil, errMalformed
		}
	}
	end := out.Len()
	if out.Proto() >= 3 {
		out.Map(groups)
	} else {
		out.Array(groups)
	}
	if out.MoveTailBefore(0, end); out.Overflowed() {
		return nil, ErrMemory
	}
	return out.Bytes(), nil
}
