package dataset

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// Apply sends commands in one pipeline. None may fail.
func Apply(t *testing.T, c *redis.Client, commands [][]string) {
	t.Helper()
	p := c.Pipeline()
	for _, command := range commands {
		args := make([]any, len(command))
		for i, word := range command {
			args[i] = word
		}
		p.Do(t.Context(), args...)
	}
	_, err := p.Exec(t.Context())
	cluster.Must(t, err)
}

// Contents reads every key of a database with the ordinary commands of its type, which share no code with an import.
func Contents(t *testing.T, c *redis.Client) map[string]string {
	t.Helper()
	contents := map[string]string{}
	keys := c.Scan(t.Context(), 0, "", 1000).Iterator()
	for key := range keys.Vals(t.Context()) {
		expiry, err := c.Do(t.Context(), "PEXPIRETIME", key).Int64()
		cluster.Must(t, err)
		contents[key] = fmt.Sprintf("expiry %d, %s", expiry, ValueText(t, c, key))
	}
	cluster.Must(t, keys.Err())
	return contents
}

// WantContents compares two results of Contents.
func WantContents(t *testing.T, got, want map[string]string) {
	t.Helper()
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want))) {
		if got[key] != want[key] {
			t.Fatalf("%.50q is\n%.400s\nwant\n%.400s", key, got[key], want[key])
		}
	}
}

// ValueText returns a key's type and value as text.
func ValueText(t *testing.T, c *redis.Client, key string) string {
	t.Helper()
	ctx := t.Context()
	kind, err := c.Type(ctx, key).Result()
	cluster.Must(t, err)
	var value any
	switch kind {
	case "string":
		value, err = c.Get(ctx, key).Result()
	case "hash":
		value, err = c.HGetAll(ctx, key).Result()
	case "list":
		value, err = c.LRange(ctx, key, 0, -1).Result()
	case "set":
		value, err = c.SMembersMap(ctx, key).Result()
	case "zset":
		value, err = c.ZRangeWithScores(ctx, key, 0, -1).Result()
	case "stream":
		return streamText(t, c, key)
	case "ReJSON-RL": // Numbers are compared as floats, and members in any order.
		var text string
		if text, err = c.Do(ctx, "JSON.GET", key).Text(); err == nil {
			err = json.Unmarshal([]byte(text), &value)
		}
	case "MBbloom--":
		return filterText(t, c, key)
	}
	cluster.Must(t, err)
	return fmt.Sprintf("%s %#v", kind, value)
}

// filterText returns a Bloom filter's counts, and a digest of its bits.
func filterText(t *testing.T, c *redis.Client, key string) string {
	t.Helper()
	info, err := c.BFInfo(t.Context(), key).Result()
	cluster.Must(t, err)
	bits := sha256.New()
	for chunk := (redis.ScanDump{Iter: 1}); chunk.Iter != 0; bits.Write([]byte(chunk.Data)) {
		chunk, err = c.BFScanDump(t.Context(), key, chunk.Iter).Result()
		cluster.Must(t, err)
	}
	return fmt.Sprintf("Bloom filter with %d of %d items in %d sub-filters, %x", info.ItemsInserted, info.Capacity, info.Filters, bits.Sum(nil))
}

// streamText returns a stream's entries, last id, groups, consumers and pending entries as text.
func streamText(t *testing.T, c *redis.Client, key string) string {
	t.Helper()
	ctx := t.Context()
	entries, err := c.Do(ctx, "XRANGE", key, "-", "+").Slice()
	cluster.Must(t, err)
	for _, entry := range entries {
		fields := entry.([]any)[1].([]any)
		for i, field := range fields {
			fields[i], _ = field.(string) // Kvrocks 2.10 sends nil for an empty string.
		}
	}
	info, err := c.Do(ctx, "XINFO", "STREAM", key).Slice()
	cluster.Must(t, err)
	var text strings.Builder
	fmt.Fprintf(&text, "stream up to %v", info[slices.Index(info, "last-generated-id")+1])
	groups, err := c.XInfoGroups(ctx, key).Result()
	cluster.Must(t, err)
	slices.SortFunc(groups, func(a, b redis.XInfoGroup) int { return cmp.Compare(a.Name, b.Name) })
	for _, g := range groups {
		fmt.Fprintf(&text, ", %s at %s with %d consumers", g.Name, g.LastDeliveredID, g.Consumers)
		pending, err := c.XPendingExt(ctx, &redis.XPendingExtArgs{Stream: key, Group: g.Name, Start: "-", End: "+", Count: 100}).Result()
		cluster.Must(t, err)
		for _, e := range pending {
			fmt.Fprintf(&text, ", %s pending at %s", e.ID, e.Consumer)
		}
	}
	return fmt.Sprintf("%s, %#v", &text, entries)
}
