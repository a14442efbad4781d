package info

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/store"
)

// Counters are the sizes of a shard, or of several shards together.
type Counters struct {
	Known       bool // False if a shard has not answered. The reply then leaves the sizes out.
	Total       store.Counters
	Databases   [store.Databases]store.Counters
	elsewhere   [len(keyStats)]int64 // The keyStats of other nodes.
	dataVersion uint64               // 0 for several shards.
}

// keyStats are the statistics that the node with the keys counts. The client's node counts the others.
var keyStats = [...]stats.Counter{stats.Hits, stats.Misses, stats.ExpiredKeys, stats.ExpiredFields, stats.EvictedKeys}

// IncludeStats adds this node's statistics to counters that are sent to another node.
func (c *Counters) IncludeStats(counts stats.Counts) {
	for i, counter := range keyStats {
		c.elsewhere[i] = int64(counts.Of[counter])
	}
}

// CountersOf returns the counters of one shard.
func CountersOf(shard *store.Namespace) *Counters {
	c := &Counters{Known: true, Total: shard.Counters(), dataVersion: shard.DataVersion()}
	for db := range c.Databases {
		c.Databases[db] = shard.DBCounters(db)
	}
	return c
}

func (c *Counters) fields() (list []*int64) {
	add := func(c *store.Counters) { list = append(list, &c.Keys, &c.Bytes, &c.Expires, &c.Timed) }
	add(&c.Total)
	for db := range c.Databases {
		add(&c.Databases[db])
	}
	for i := range c.elsewhere {
		list = append(list, &c.elsewhere[i])
	}
	return list
}

// Write writes the counters as an array of integers, which can be added to those of other shards.
func (c *Counters) Write(out *family.Reply) {
	fields := c.fields()
	out.Array(len(fields))
	for _, n := range fields {
		out.Int(*n)
	}
}

// ParseCounters is the inverse of Write. For any other input the result is not Known.
func ParseCounters(numbers []int64) *Counters {
	c := new(Counters)
	fields := c.fields()
	if c.Known = len(numbers) == len(fields); c.Known {
		for i, n := range numbers {
			*fields[i] = n
		}
	}
	return c
}

// NeedsCounters reports whether INFO with these arguments shows any Counters.
func NeedsCounters(sections [][]byte) bool {
	return len(sections) == 0 || slices.ContainsFunc(sections, func(name []byte) bool {
		return len(name) <= len("everything") &&
			slices.Contains([]string{"default", "all", "everything", "memory", "stats", "namespace", "keyspace", "disk"}, strings.ToLower(string(name)))
	})
}
