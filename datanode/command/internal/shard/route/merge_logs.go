package route

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/tidwall/redcon"
)

// Each node logs the denials, slow calls and latency spikes of the commands that it has executed. This file merges the logs of a
// namespace's primaries.

// The positions of values in an entry of ACL LOG, where names and values alternate.
const (
	denialCount     = 1
	denialReason    = 3
	denialUser      = 9 // The context and the object are between the reason and the user.
	denialID        = 15
	denialCreatedMS = 17
	denialUpdatedMS = 19
)

// The positions in an entry of SLOWLOG GET.
const (
	slowID = iota
	slowTime
)

// The positions in an entry of LATENCY LATEST.
const (
	latestEvent = iota
	latestTime
	latestMS
	latestMaxMS
)

const (
	// defaultLogCount is the number of entries that ACL LOG and SLOWLOG GET return without a count.
	defaultLogCount = 10
	// idsPerGroup separates the ids of different groups' entries, because each node counts from 0.
	idsPerGroup = 1_000_000_000_000
	// logEntryBytes is an upper bound for the memory of a logEntry, without the reply that it points into.
	logEntryBytes = 1 << 10
)

// logEntry is an aggregate in a group's reply.
type logEntry struct {
	group  uint32
	header []byte
	fields [][]byte // Encoded.
}

func (e logEntry) number(field int) int64 {
	n, _ := strconv.ParseInt(string(text(e.fields[field])), 10, 64) // A node of the cluster has formatted it.
	return n
}

func (e logEntry) setNumber(field int, n int64) { e.fields[field] = redcon.AppendInt(nil, n) }

// newestEntries returns the entries of all parts, in descending order of timeField. Each must have the fields up to lastField.
func (o *round) newestEntries(c *call, timeField, lastField int) (entries []logEntry, _ error) {
	for _, p := range c.done {
		list, _ := respclient.Next(p.reply)
		if !o.charge(c, max(list.N, 0)*logEntryBytes) {
			return nil, ErrMemory
		}
		for _, encoded := range elements(p.reply) {
			_, headerSize := respclient.Next(encoded)
			fields := elements(encoded)
			if len(fields) <= lastField {
				return nil, errMalformed
			}
			entries = append(entries, logEntry{p.group, encoded[:headerSize], fields})
		}
	}
	slices.SortStableFunc(entries, func(a, b logEntry) int { return cmp.Compare(b.number(timeField), a.number(timeField)) })
	return entries, nil
}

// separateIDs makes the entries' ids unique. Those of the Router's own group stay as they were before a split.
func (o *round) separateIDs(entries []logEntry, idField int) {
	for _, e := range entries {
		if e.group != o.cfg.Group {
			e.setNumber(idField, int64(e.group)*idsPerGroup+e.number(idField))
		}
	}
}

func encodeEntries(entries []logEntry) []byte {
	pieces := [][]byte{redcon.AppendArray(nil, len(entries))}
	for _, e := range entries {
		pieces = append(append(pieces, e.header), e.fields...)
	}
	return slices.Concat(pieces...)
}

// logCount returns the count of ACL LOG or SLOWLOG GET. ok is false if the call has other arguments.
func logCount(args [][]byte) (count int, ok bool) {
	if len(args) != 3 {
		return defaultLogCount, len(args) == 2
	}
	count, err := strconv.Atoi(string(args[2]))
	return count, err == nil && strconv.Itoa(count) == string(args[2])
}

// askForAllDenials raises the count of ACL LOG, because an older entry of one group may add to the newest entry of another.
func askForAllDenials(args [][]byte) [][]byte {
	if _, ok := logCount(args); !ok {
		return args
	}
	return [][]byte{args[0], args[1], []byte(strconv.Itoa(permission.EntriesMax))}
}

// mergeDenials merges the replies to ACL LOG. As on one node, repetitions of a denial share an entry.
func mergeDenials(o *round, c *call) ([]byte, error) {
	count, ok := logCount(c.Args)
	if !ok { // ACL LOG RESET
		return takeFirst(o, c)
	}
	entries, err := o.newestEntries(c, denialUpdatedMS, denialUpdatedMS)
	if err != nil {
		return nil, err
	}
	o.separateIDs(entries, denialID)
	var merged []logEntry
	for _, e := range entries {
		if i := slices.IndexFunc(merged, e.isRepeatedBy); i >= 0 {
			merged[i].addDenials(e)
		} else if len(merged) < min(count, permission.EntriesMax) {
			merged = append(merged, e)
		}
	}
	return encodeEntries(merged), nil
}

// isRepeatedBy reports whether another group has logged the same denial soon after e.
func (e logEntry) isRepeatedBy(newer logEntry) bool {
	same := slices.EqualFunc(e.fields[denialReason:denialUser+1], newer.fields[denialReason:denialUser+1], bytes.Equal)
	return same && e.group != newer.group && newer.number(denialCreatedMS)-e.number(denialUpdatedMS) <= permission.GroupMS
}

// addDenials adds another entry's count to e. The id is that of the first denial, so a repetition doesn't change it.
func (e logEntry) addDenials(other logEntry) {
	e.setNumber(denialCount, e.number(denialCount)+other.number(denialCount))
	if other.number(denialCreatedMS) < e.number(denialCreatedMS) {
		e.fields[denialCreatedMS] = other.fields[denialCreatedMS]
		e.fields[denialID] = other.fields[denialID]
	}
}

// mergeSlowCalls merges the replies to SLOWLOG GET. Their times are whole seconds, within which the groups follow each other.
func mergeSlowCalls(o *round, c *call) ([]byte, error) {
	entries, err := o.newestEntries(c, slowTime, slowTime)
	if err != nil {
		return nil, err
	}
	if count, _ := logCount(c.Args); count >= 0 { // The groups have accepted the count.
		entries = entries[:min(count, len(entries))]
	}
	o.separateIDs(entries, slowID)
	return encodeEntries(entries), nil
}

// mergeLatestSpikes merges the replies to LATENCY LATEST.
func mergeLatestSpikes(o *round, c *call) ([]byte, error) {
	entries, err := o.newestEntries(c, latestTime, latestMaxMS)
	if err != nil {
		return nil, err
	}
	byEvent := func(a, b logEntry) int {
		return bytes.Compare(text(a.fields[latestEvent]), text(b.fields[latestEvent]))
	}
	var merged []logEntry
	for _, e := range entries {
		i, found := slices.BinarySearchFunc(merged, e, byEvent)
		if !found {
			merged = slices.Insert(merged, i, e)
			continue
		}
		newest := merged[i]
		newest.setNumber(latestMaxMS, max(newest.number(latestMaxMS), e.number(latestMaxMS)))
		if newest.number(latestTime) == e.number(latestTime) {
			newest.setNumber(latestMS, max(newest.number(latestMS), e.number(latestMS)))
		}
	}
	return encodeEntries(merged), nil
}

// mergeSpikes merges the replies to LATENCY HISTORY into the highest latency of each second, oldest first.
func mergeSpikes(o *round, c *call) ([]byte, error) {
	const second, ms = 0, 1
	entries, err := o.newestEntries(c, second, ms)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(entries, func(a, b logEntry) int {
		return cmp.Or(cmp.Compare(a.number(second), b.number(second)), cmp.Compare(b.number(ms), a.number(ms)))
	})
	return encodeEntries(slices.CompactFunc(entries, func(a, b logEntry) bool { return a.number(second) == b.number(second) })), nil
}
