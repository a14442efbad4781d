package command

import "strings"

// substituteFor says what to use instead of a command of Kvrocks that Atoll lacks, or returns "". A subcommand follows its command after a
// space. docs/reference/kvrocks.md has the same list.
func substituteFor(command string) string {
	switch strings.ToUpper(command) {
	case "CLUSTERX", "CLUSTER IMPORT":
		return "use `atoll ns reshard` and `atoll ns move` to place slots, and `atoll ns show` to list them"
	case "_DB_NAME", "_FETCH_META", "_FETCH_FILE":
		return "Kvrocks can't be a replica of Atoll; use `atoll export` for a copy, or `atoll data --join` to add a replica"
	case "DISK":
		return "use MEMORY USAGE, which estimates a key's bytes on disk"
	case "KMETADATA", "OBJECT DUMP":
		return "use TYPE, PEXPIRETIME and OBJECT ENCODING"
	case "COMPACT", "FLUSHMEMTABLE":
		return "flushes and compactions run by themselves; use INFO rocksdb to watch them"
	case "FLUSHBLOCKCACHE":
		return "use the setting `memory` to bound the caches"
	case "PERFLOG":
		return "use SLOWLOG and LATENCY HISTOGRAM"
	case "STATS", "KPROFILE":
		return "use INFO, MEMORY STATS and the Prometheus metrics"
	case "FLUSHBACKUP":
		return "use the retention of saves and backups; see `atoll backup schedule`"
	case "RDB":
		return "use `atoll import FILE` to load an RDB file"
	case "SST", "APPLYBATCH":
		return "Atoll doesn't read RocksDB's files or batches; use `atoll import`, or pipelined commands"
	case "POLLUPDATES":
		return "use CHANGES, which names the keys that have changed"
	case "FT.SEARCHSQL", "FT.EXPLAINSQL":
		return "use FT.SEARCH and FT.EXPLAIN"
	case "DEBUG DBSIZE-LIMIT":
		return "use `atoll ns update NAME --limit bytes=SIZE`"
	case "DEBUG PROTOCOL":
		return "use a script that returns the kind of reply"
	}
	return ""
}

// appendSubstitute returns an error reply followed by the advice for a command, if there is any.
func appendSubstitute(reply, command string) string {
	if advice := substituteFor(command); advice != "" {
		return reply + ": " + advice
	}
	return reply
}
