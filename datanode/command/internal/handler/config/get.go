package config

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// setting is a name and a value, as CONFIG GET shows them.
type setting struct{ name, value string }

// Fixed holds what CONFIG GET shows in addition to the tunables: how the node was started, and the settings of the
// caller's namespace.
type Fixed struct {
	Port          string
	Threads       int // The number of the network layer's threads.
	BulkBytes     int // The limit on the size of an argument.
	ForwardWrites bool
	Packing       *datatype.Limits

	ClusterMode bool
	Fsyncs      bool   // The namespace's durability fsyncs each write before the reply.
	MaxMemory   int64  // The namespace's hard limit on bytes, or 0.
	Policy      string // The name of its eviction policy.
	Notify      keyevent.Classes
}

// settings describes Atoll's behavior in terms of Redis' settings.
func (f *Fixed) settings() []setting {
	appendfsync := "everysec"
	if f.Fsyncs {
		appendfsync = "always"
	}
	return append([]setting{
		{"appendfsync", appendfsync},
		{"appendonly", "yes"},
		{"cluster-enabled", yesNo(f.ClusterMode)},
		{"databases", strconv.Itoa(store.Databases)},
		{"io-threads", strconv.Itoa(f.Threads)},
		{"hz", "10"},
		{"maxmemory", strconv.FormatInt(f.MaxMemory, 10)},
		{"maxmemory-policy", f.Policy},
		{Notify, f.Notify.String()},
		{"port", f.Port},
		{"proto-max-bulk-len", strconv.Itoa(f.BulkBytes)},
		{"replica-read-only", yesNo(!f.ForwardWrites)},
		{"save", ""},
		{"slave-read-only", yesNo(!f.ForwardWrites)},
	}, packedSettings(f.Packing)...)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// packedSettings returns the limits up to which a collection is stored in a single row: the number of members and the
// length of a member. They are shown under Redis' names for listpacks and under the older names for ziplists.
func packedSettings(l *datatype.Limits) []setting {
	text := func(l datatype.Limit) (members, size string) { return strconv.Itoa(l.Members), strconv.Itoa(l.Bytes) }
	hash, hashSize := text(l.Hash)
	list, _ := text(l.List) // Redis has a single setting for lists, which is either a count or a size.
	set, setSize := text(l.Set)
	zset, zsetSize := text(l.ZSet)
	return []setting{
		{"hash-max-listpack-entries", hash},
		{"hash-max-listpack-value", hashSize},
		{"hash-max-ziplist-entries", hash},
		{"hash-max-ziplist-value", hashSize},
		{"list-max-listpack-size", list},
		{"list-max-ziplist-size", list},
		{"set-max-intset-entries", set},
		{"set-max-listpack-entries", set},
		{"set-max-listpack-value", setSize},
		{"zset-max-listpack-entries", zset},
		{"zset-max-listpack-value", zsetSize},
		{"zset-max-ziplist-entries", zset},
		{"zset-max-ziplist-value", zsetSize},
	}
}

// Get returns the reply to CONFIG GET, as alternating names and values: those of the tunables and the fixed settings that
// match a pattern, sorted by name. It returns family.ErrPattern if matching takes too many steps.
func (t *Tunables) Get(patterns [][]byte, fixed *Fixed) (found []string, err error) {
	all := fixed.settings()
	for _, k := range t.list() {
		all = append(all, setting{k.name, k.String()})
	}
	slices.SortFunc(all, func(a, b setting) int { return strings.Compare(a.name, b.name) })
	shown := make([]string, len(all)) // For each matched setting, the name to show it under.
	spare := datatype.PatternSteps
	for _, pattern := range patterns {
		m := datatype.NewPattern(bytes.ToLower(pattern))
		m.Spare = spare
		for i, s := range all {
			if shown[i] != "" || !m.Match([]byte(s.name)) {
				continue
			}
			shown[i] = s.name
			if !bytes.ContainsAny(pattern, "[*?") {
				shown[i] = string(pattern) // Keep the client's spelling of an exact name.
			}
		}
		if m.Tired {
			return nil, family.ErrPattern
		}
		spare = m.Spare
	}
	for i, s := range all {
		if shown[i] != "" {
			found = append(found, shown[i], s.value)
		}
	}
	return found, nil
}
