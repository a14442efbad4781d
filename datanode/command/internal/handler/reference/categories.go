package reference

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// flagNames maps the flags that Redis also has to Redis' names for them.
var flagNames = [...]struct {
	flag family.Flags
	name string
}{
	{family.FlagPubSub, "pubsub"}, {family.FlagWrite, "write"}, {family.FlagReadOnly, "readonly"}, {family.FlagDenyOOM, "denyoom"}, {family.FlagAdmin, "admin"},
	{family.FlagNoScript, "noscript"}, {family.FlagBlocking, "blocking"}, {family.FlagLoading, "loading"}, {family.FlagStale, "stale"},
	{family.FlagFast, "fast"}, {family.FlagNoAuth, "no_auth"}, {family.FlagNoMulti, "no_multi"},
}

// flagsOf returns the flags that Redis' COMMAND INFO would show for the command.
func flagsOf(cmd Command) []string {
	var names []string
	for _, f := range flagNames {
		if cmd.Flags&f.flag != 0 && (f.flag != family.FlagReadOnly || readsKeys(cmd)) {
			names = append(names, f.name)
		}
	}
	if cmd.Keys.Find != nil {
		names = append(names, "movablekeys")
	}
	if cmd.Flags&family.FlagScript != 0 {
		names = append(names, "no_mandatory_keys", "skip_monitor")
	}
	switch cmd.FullName {
	case "auth", "discard", "hello", "multi", "quit", "reset", "function|kill", "function|stats", "replconf", "script|kill", "shutdown", "unwatch", "watch":
		names = append(names, "allow_busy")
	case "bgrewriteaof", "bgsave", "psync", "save", "replicaof", "slaveof", "sync":
		names = append(names, "no_async_loading")
	case "exec":
		names = append(names, "skip_slowlog")
	}
	return names
}

// readsKeys reports whether a command is a read of the keyspace in Redis' sense. FUNCTION subcommands read the store in
// Atoll, but Redis doesn't count functions as keys.
func readsKeys(cmd Command) bool {
	return cmd.Flags&family.FlagReadOnly != 0 && !strings.HasPrefix(cmd.FullName, "function|")
}

// Categories returns the categories that ACL CAT lists, in Redis' order.
func Categories() []string {
	names := strings.Fields("keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin fast slow " +
		"blocking dangerous connection transaction scripting")
	for _, m := range keytype.Modules() {
		names = append(names, m.Group)
	}
	return append(names, searchModule)
}

// ownCategories returns the command's ACL categories that don't follow from its flags, separated by spaces.
func ownCategories(cmd Command) string {
	if cmd.Run == nil {
		return "" // The command only groups subcommands.
	}
	switch cmd.FullName {
	case "sort", "sort_ro":
		return "set sortedset list dangerous"
	case "keys", "restore", "flushall", "flushdb", "swapdb", "unflush", "import|apply", "import|begin", "import|end", "import|load":
		return "keyspace dangerous"
	case "ft.drop", "ft.dropindex", "ft.tagvals":
		return "search dangerous"
	case "dbsize":
		return "keyspace"
	case "info":
		return "dangerous"
	case "lastsave", "role":
		return "admin dangerous"
	case "wait", "waitaof", "readonly", "readwrite", "asking":
		return "connection"
	}
	switch cmd.Group {
	case "generic":
		return "keyspace"
	case "sorted-set":
		return "sortedset"
	case "sortedint": // Redis has no such category.
		return "set"
	case "transactions":
		return "transaction"
	case "server", "cluster", "pubsub":
		if strings.HasPrefix(cmd.FullName+"|", "command|") {
			return "connection"
		}
		return ""
	}
	return cmd.Group
}

// CategoriesOf returns the ACL categories that Redis assigns to the command.
func CategoriesOf(cmd Command) []string {
	own := strings.Fields(ownCategories(cmd))
	has := func(f family.Flags) bool { return cmd.Flags&f != 0 }
	return slices.DeleteFunc(Categories(), func(name string) bool {
		switch name {
		case "read":
			return !readsKeys(cmd) || has(family.FlagScript)
		case "write":
			return !has(family.FlagWrite)
		case "pubsub":
			return !has(family.FlagPubSub)
		case "fast":
			return !has(family.FlagFast)
		case "slow":
			return has(family.FlagFast) || cmd.Group == "json" || cmd.Group == "timeseries" // Redis calls these commands neither fast nor slow.
		case "blocking":
			return !has(family.FlagBlocking)
		case "admin", "dangerous":
			return !has(family.FlagAdmin) && !slices.Contains(own, name)
		}
		return !slices.Contains(own, name)
	})
}

// tipsOf returns Redis' command tips. Proxies and cluster clients use them to learn whether a reply is deterministic,
// which nodes to send the command to, and how to merge the replies.
func tipsOf(cmd Command) []string {
	const random, unordered = "nondeterministic_output", "nondeterministic_output_order"
	const everyNode, everyShard, byKey = "request_policy:all_nodes", "request_policy:all_shards", "request_policy:multi_shard"
	const special, sum, least, succeeded = "response_policy:special", "response_policy:agg_sum", "response_policy:agg_min", "response_policy:all_succeeded"
	const both, one = "response_policy:agg_logical_and", "response_policy:one_succeeded"
	switch cmd.FullName {
	case "client|info", "client|list", "dump", "hrandfield", "hscan", "lastsave", "object|encoding", "object|freq", "object|idletime",
		"object|refcount", "pttl", "spop", "srandmember", "sscan", "time", "ttl", "xadd", "xautoclaim", "xclaim", "xinfo|consumers",
		"xpending", "xtrim", "zrandmember", "zscan", "hpttl", "httl":
		return []string{random}
	case "command", "command|docs", "command|info", "command|list", "hgetall", "hkeys", "hvals", "module|list", "sdiff", "sinter",
		"smembers", "sunion", "function|list":
		return []string{unordered}
	case "latency|doctor", "latency|graph", "latency|histogram", "latency|history", "latency|latest":
		return []string{random, everyNode, special}
	case "function|stats", "info", "memory|doctor", "memory|malloc-stats", "memory|stats":
		return []string{random, everyShard, special}
	case "scan":
		return []string{random, "request_policy:special"}
	case "slowlog|get":
		return []string{everyNode, random}
	case "slowlog|len":
		return []string{everyNode, sum, random}
	case "script|exists":
		return []string{everyShard, both}
	case "function|kill", "script|kill":
		return []string{everyShard, one}
	case "config|set", "latency|reset", "script|flush", "script|load", "slowlog|reset":
		return []string{everyNode, succeeded}
	case "randomkey":
		return []string{everyShard, random}
	case "keys":
		return []string{everyShard, unordered}
	case "wait", "waitaof":
		return []string{everyShard, least}
	case "dbsize":
		return []string{everyShard, sum}
	case "flushall", "flushdb", "function|delete", "function|flush", "function|load", "function|restore", "memory|purge", "ping":
		return []string{everyShard, succeeded}
	case "mget":
		return []string{byKey}
	case "mset", "msetex":
		return []string{byKey, succeeded}
	case "msetnx":
		return []string{byKey, least}
	case "del", "exists", "touch", "unlink":
		return []string{byKey, sum}
	}
	return nil
}
