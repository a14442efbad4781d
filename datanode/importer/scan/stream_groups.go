package scan

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/rdb"
)

// readConsumers returns the consumers of each group. groups is the reply to XINFO GROUPS, in its original order.
//
// Kvrocks has two bugs here: XINFO CONSUMERS also lists the consumers of all later groups, and the count in XINFO
// GROUPS may be too low. So if a list is longer than that count, the next group's list is removed from its end.
func (r *Reader) readConsumers(ctx context.Context, key string, groups []map[string]any) (map[string][]map[string]any, error) {
	byGroup, later := map[string][]map[string]any{}, 0
	for _, g := range slices.Backward(groups) {
		list, err := r.callMapArray(ctx, "XINFO", "CONSUMERS", key, nameOf(g))
		if err != nil {
			return nil, err
		}
		own := len(list)
		if count, _ := g["consumers"].(int64); r.kvrocks && int64(own) > count {
			own = max(own-later, 0)
		}
		byGroup[nameOf(g)], later = list[:own], len(list)
	}
	return byGroup, nil
}

// pendingEntries is the text in the import's report for a stream whose pending entries are left out.
const pendingEntries = "pending entries of a stream, since the source has no XPENDING"

// appendGroup appends a consumer group in RDB encoding. A consumer that was created after the consumers were listed is added
// if it has pending entries.
func (r *Reader) appendGroup(ctx context.Context, b []byte, key string, g map[string]any, consumers []map[string]any) ([]byte, error) {
	name := nameOf(g)
	last, err := parseID(g["last-delivered-id"])
	if err != nil {
		return nil, err
	}
	read := ^uint64(0) // unknown
	if n, ok := g["entries-read"].(int64); ok {
		read = uint64(n)
	}
	pending, err := r.readPending(ctx, key, name)
	if err != nil {
		return nil, err
	}
	if count, _ := g["pending"].(int64); r.noPending && count != 0 {
		if err := r.reportLeftOut(Left{Key: key, Type: pendingEntries}); err != nil {
			return nil, err
		}
	}
	idle := map[string]int64{}
	inactive := map[string]int64{}
	for _, c := range consumers {
		idle[nameOf(c)], _ = c["idle"].(int64)
		if ms, ok := c["inactive"].(int64); ok { // Redis has it from 7.2 on.
			inactive[nameOf(c)] = ms
		}
	}
	owned := map[string][]streamID{}
	b = appendText(b, name)
	for _, n := range []uint64{last.ms, last.seq, read, uint64(len(pending))} {
		b = rdb.AppendLength(b, n)
	}
	for _, p := range pending {
		b = binary.LittleEndian.AppendUint64(append(b, p.id.raw()...), r.canonicalTimestamp(p.at))
		b = rdb.AppendLength(b, uint64(p.count))
		owned[p.consumer] = append(owned[p.consumer], p.id)
		if _, known := idle[p.consumer]; !known {
			idle[p.consumer] = 0
		}
	}
	b = rdb.AppendLength(b, uint64(len(idle)))
	for _, name := range slices.Sorted(maps.Keys(idle)) {
		seen := r.canonicalTimestamp(r.Now().UnixMilli() - idle[name])
		b = binary.LittleEndian.AppendUint64(appendText(b, name), seen)
		active := seen
		if ms, known := inactive[name]; ms < 0 { // The consumer has never got an entry.
			active = r.canonicalTimestamp(-1)
		} else if known {
			active = r.canonicalTimestamp(r.Now().UnixMilli() - ms)
		}
		b = binary.LittleEndian.AppendUint64(b, active)
		b = rdb.AppendLength(b, uint64(len(owned[name])))
		for _, id := range owned[name] {
			b = append(b, id.raw()...)
		}
	}
	return b, nil
}

// canonicalTimestamp returns ms, a timestamp that was computed from an idle time. In a comparison it returns 0, because such a
// timestamp differs between any two reads.
func (r *Reader) canonicalTimestamp(ms int64) uint64 {
	if r.canonical {
		return 0
	}
	return uint64(ms)
}

// delivered is an entry that a consumer has not acknowledged.
type delivered struct {
	id       streamID
	consumer string
	at       int64 // Unix milliseconds
	count    int64
}

// longAgo is the threshold for interpreting the third field of an XPENDING entry. A smaller value is an idle time in
// milliseconds, as Redis returns. A larger value is a delivery time in Unix milliseconds, as older Kvrocks versions
// return.
const longAgo = int64(20 * 365 * 24 * time.Hour / time.Millisecond)

func (r *Reader) readPending(ctx context.Context, key, group string) (all []delivered, err error) {
	for from := "-"; !r.noPending; {
		list, err := r.callArray(ctx, "XPENDING", key, group, from, "+", strconv.Itoa(pageSize))
		if r.noPending = importer.UnknownCommand(err); r.noPending { // Kvrocks before 2.10
			break
		}
		if err != nil {
			return nil, err
		}
		for _, one := range list {
			row, ok := one.([]any)
			if !ok || len(row) != 4 {
				return nil, unexpected(one)
			}
			id, err := parseID(row[0])
			consumer, _ := row[1].([]byte)
			at, isTime := row[2].(int64)
			count, isCount := row[3].(int64)
			if err != nil || !isTime || !isCount {
				return nil, unexpected(one)
			}
			switch {
			case at == -1 && len(consumer) == 0: // XNACK has released the entry.
				consumer, at = []byte(importer.ReleasedConsumer), 0
			case at < longAgo:
				at = r.Now().UnixMilli() - at
			}
			all = append(all, delivered{id, string(consumer), at, count})
		}
		if len(list) < pageSize {
			return all, nil
		}
		from = all[len(all)-1].id.next().String()
	}
	return nil, nil
}
