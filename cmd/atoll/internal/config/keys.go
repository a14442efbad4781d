package config

import (
	"slices"
)

// kind is how a key's value is written.
type kind string

const (
	kindText     kind = "text"
	kindEnum     kind = "word" // one of the row's words
	kindAddr     kind = "host:port"
	kindID       kind = "id"
	kindAddrs    kind = "host:port list" // comma-separated, or a YAML list
	kindNames    kind = "name list"      // likewise; names of one word
	kindBool     kind = "bool"
	kindInt      kind = "number"
	kindSize     kind = "size"     // bytes, with KiB, MiB or GiB behind it
	kindDuration kind = "duration" // 250ms, 10s, 1h30m, 30d
	kindMode     kind = "octal"    // permissions of a file
)

// key is one row of the configuration table. From it come the flag --name, the variable ATOLL_NAME, the
// YAML key name, their parsing and bounds, --help and CONFIG.md.
type key struct {
	Name     string
	Kind     kind
	Default  string
	Min, max string // of numbers, sizes and durations; empty: unbounded
	Choices  []string
	optional bool // an address may be empty, for none
	secret   bool // never shown
	Help     string
}

// FileKey names the file; it is a flag and a variable, but no key of the file itself.
const FileKey = "config"

// table has one row for each configuration key.
var table = []key{
	{Name: FileKey, Kind: kindText, Help: "YAML file with keys of this table; flags and environment override it"},
	{Name: "data-dir", Kind: kindText, Default: "./atoll-data", Help: "directory of everything that this process keeps; made if it doesn't exist"},
	{Name: "node-id", Kind: kindID, Help: "id of this node in the cluster; made at the first start and kept in the data directory"},
	{Name: "resp-addr", Kind: kindAddr, Default: "127.0.0.1:6379", optional: true, Help: "listens for Redis clients in plain text; empty: not at all"},
	{Name: "resp-tls-addr", Kind: kindAddr, optional: true, Help: "listens for Redis clients with TLS; empty: not at all"},
	{Name: "resp-tls-cert", Kind: kindText, Help: "PEM file of the certificate of resp-tls-addr and its chain; it, the key and the CA are read again when they change"},
	{Name: "resp-tls-key", Kind: kindText, Help: "PEM file of the certificate's key"},
	{Name: "resp-tls-client-ca", Kind: kindText, Help: "PEM file of the CAs of clients' certificates"},
	{Name: "resp-tls-clients", Kind: kindEnum, Default: "off", Choices: []string{"off", "optional", "required"}, Help: "whether clients of resp-tls-addr show a certificate of resp-tls-client-ca"},
	{Name: "resp-socket", Kind: kindText, Help: "path of a unix socket for Redis clients, who are local ones; empty: none"},
	{Name: "resp-socket-mode", Kind: kindMode, Default: "700", Min: "0", max: "777", Help: "permissions of the socket, in quotes in the file"},
	{Name: "sentinel-addr", Kind: kindAddr, optional: true, Help: "listens for clients that ask a Redis Sentinel for the primary, with TLS if resp-addr is empty; the other ports answer SENTINEL too, which is enough for most; empty: not at all"},
	{Name: "sentinel-names", Kind: kindNames, Default: "mymaster", Help: "names of the primary that SENTINEL MASTERS lists, for clients that look for theirs there; wherever a client sends its name, any will do"},
	{Name: "sentinel-token", Kind: kindBool, Default: "false", Help: "who asks for the primary by SENTINEL needs a token; else whoever reaches a port may ask for the addresses of the group's nodes"},
	{Name: "http-addr", Kind: kindAddr, Default: "127.0.0.1:8379", Help: "listens for the admin HTTP API"},
	{Name: "http-tls-cert", Kind: kindText, Help: "PEM file of the certificate of http-addr and its chain, which then takes TLS alone; it and the key are read again when they change"},
	{Name: "http-tls-key", Kind: kindText, Help: "PEM file of the certificate's key"},
	{Name: "allow-plaintext", Kind: kindBool, Default: "false", Help: "let resp-addr, metrics-addr, and http-addr without a certificate listen beyond the loopback: who can read the network can read tokens and data"},
	{Name: "cluster-addr", Kind: kindAddr, Default: "127.0.0.1:7379", Help: "listens for the other nodes of the cluster"},
	{Name: ContainerKey, Kind: kindBool, Default: "false", Help: "the process runs in a container: unless that shares the machine's network, resp-addr and http-addr listen on all its interfaces where they and resp-tls-addr aren't given, and only who comes from the container itself needs no token. Atoll's images set it"},
	{Name: "advertise-host", Kind: kindText, Help: "host by which clients and other nodes reach this one; needed when an address listens on all interfaces"},
	{Name: "advertise-resp-addr", Kind: kindAddr, optional: true, Help: "host:port by which Redis clients reach this node, where that isn't the port that it listens on: a container's port that is published elsewhere; empty: advertise-host and the port of resp-addr, or else of resp-tls-addr"},
	{Name: "join", Kind: kindAddrs, Help: "cluster addresses of metadata nodes of the cluster to join"},
	{Name: "discard-data", Kind: kindBool, Default: "false", Help: "throw this node's rows away if they belong to another history than the cluster's"},
	{Name: "begin-empty", Kind: kindBool, Default: "false", Help: "begin an empty history if this node is the primary and its disk is empty: what it held is lost"},
	{Name: "join-token", Kind: kindText, secret: true, Help: "join token of the cluster, from atoll node invite, for the first start of a node with join; better as a variable or a file, which other users don't see"},
	{Name: "join-token-file", Kind: kindText, Help: "file that holds the join token, if join-token is not given, or refused"},
	{Name: "from", Kind: kindText, Help: "place with backups, or directory of a save (BGSAVE makes them below <data-dir>/data/saves), for the first start on an empty data directory: begins a new cluster with its namespaces, tokens and data; it is only read"},
	{Name: "from-at", Kind: kindText, Help: "moment to restore from a place, such as 2026-12-22T09:30:00Z; empty: the end of the stored log"},
	{Name: "from-accept-loss", Kind: kindBool, Default: "false", Help: "begin from a place though its log has a gap, or less is stored than from-at asks for"},
	{Name: "delete-grace", Kind: kindDuration, Default: "24h", Min: "0s", max: "8760h", Help: "how long a deleted namespace can be undeleted before its data is deleted; 0s: not at all"},
	{Name: "secret-bytes-min", Kind: kindInt, Default: "16", Min: "1", max: "512", Help: "bytes that a token's secret must have when its caller chooses it, of the admin API or of NAMESPACE ADD and SET"},
	{Name: "drain-wait", Kind: kindDuration, Default: "10s", Min: "10ms", max: "10m", Help: "how long a stop waits for running commands"},
	{Name: "timeout-scale", Kind: kindInt, Default: "1", Min: "1", max: "10", Help: "multiplies the timeouts after which a node gives up on a slow peer (elections, switchovers, removal from the in-sync set, liveness); raise it on all nodes if their machines stall. It does not change a group's failover-after"},
	{Name: "pprof-addr", Kind: kindAddr, optional: true, Help: "serves profiles of the Go runtime under /debug/pprof/, on a loopback address; empty: not at all"},
	{Name: "metrics-addr", Kind: kindAddr, optional: true, Help: "serves metrics in Prometheus' form at /metrics, without authentication; empty: not at all"},
	{Name: "metrics-namespaces", Kind: kindInt, Default: "1000", Min: "0", max: "100000", Help: "namespaces that have metrics of their own, the busiest; the others are summed up as _other"},
	{Name: "log-level", Kind: kindEnum, Default: "info", Choices: []string{"debug", "info", "warn", "error"}, Help: "the least severe lines to log"},
	{Name: "log-format", Kind: kindEnum, Default: "text", Choices: []string{"text", "json"}, Help: "form of the log on stderr"},

	{Name: "replica-writes", Kind: kindEnum, Default: "forward", Choices: []string{"forward", "refuse"}, Help: "what a replica does with writes: pass them to the primary, or answer READONLY"},
	{Name: MemoryKey, Kind: kindSize, Default: "0", Min: "0", max: "64TiB", Help: "what the process may take in all, such as its container's memory: block-cache, row-cache, write-buffer, client-memory and memory-limit have their shares of it where they aren't set; 0: each has its own default"},
	{Name: "block-cache", Kind: kindSize, Default: "256MiB", Min: "8MiB", max: "1TiB", Help: "memory for blocks of sstables"},
	{Name: "row-cache", Kind: kindSize, Default: "512MiB", Min: "1MiB", max: "1TiB", Help: "memory for hot rows; up to about half of it spares overwriting a row from reading it, for one row in each 34 bytes"},
	{Name: "write-buffer", Kind: kindSize, Default: "64MiB", Min: "1MiB", max: "1GiB", Help: "size of the write buffer: rows are collected in memory, beside the log, before they go to Pebble; a larger one writes less to the disk where rows are overwritten, and takes three times its size"},
	{Name: "log-segment", Kind: kindSize, Default: "64MiB", Min: "1MiB", max: "4GiB", Help: "size of a segment of the replicated log"},
	{Name: "log-retain", Kind: kindSize, Default: "1GiB", Min: "1MiB", max: "1024TiB", Help: "size up to which the log is kept for replicas that come back; one that is connected or in a full sync holds more, while the disk has room"},
	{Name: "log-retain-age", Kind: kindDuration, Default: "24h", Min: "1m", max: "8760h", Help: "age up to which the log is kept for replicas that come back"},
	{Name: "disk-reserve", Kind: kindSize, Default: "256MiB", Min: "1MiB", max: "1TiB", Help: "free disk space below which writes are refused, but for those that free space: these go on down to a quarter of it"},
	{Name: "sync-rate", Kind: kindSize, Default: "0", Min: "0", max: "1TiB", Help: "bytes per second that one full sync may send; 0: no bound"},
	{Name: "compare-rate", Kind: kindSize, Default: "1MiB", Min: "0", max: "1GiB", Help: "bytes of rows per second that a primary and its replicas compare, over and over, to find copies that differ; 0: none"},
	{Name: "flush-grace", Kind: kindDuration, Default: "24h", Min: "0s", max: "8760h", Help: "how long atoll ns unflush can bring back what FLUSHALL and FLUSHDB have deleted; it goes sooner when the disk is short of room; 0s: not at all"},
	{Name: "saves-kept", Kind: kindInt, Default: "2", Min: "1", max: "1000", Help: "saves that stay on a data node: the oldest goes when a new one is complete; a save keeps the space of tables that were compacted since"},
	{Name: "auto-saves-every", Kind: kindDuration, Default: "6h", Min: "0s", max: "8760h", Help: "how often a data node makes a save by itself, if anything was written since the last one; these saves, and the log since the oldest, are in <data-dir>/data/autosaves, and go when they take more than a tenth of the disk besides the data, or when less than a twentieth of it is free, or three times disk-reserve; 0s: none, and those that there are go"},
	{Name: "auto-saves-kept", Kind: kindInt, Default: "4", Min: "1", max: "1000", Help: "saves of auto-saves-every that stay, beside those of saves-kept"},
	{Name: "backup-access-key", Kind: kindText, Help: "access key of the S3-compatible storage that atoll backup schedule names; every data node has its own"},
	{Name: "backup-secret-key", Kind: kindText, secret: true, Help: "its secret key; better as a variable or a file, which other users don't see"},
	{Name: "backup-secret-key-file", Kind: kindText, Help: "file that holds backup-secret-key, if that is not given"},
	{Name: "backup-key", Kind: kindText, secret: true, Help: "key that backups are encrypted with, the same on every data node, from atoll backup key; empty: they aren't encrypted. Better as a variable or a file"},
	{Name: "backup-key-file", Kind: kindText, Help: "file that holds backup-key, if that is not given"},
	{Name: "backup-rate", Kind: kindSize, Default: "64MiB", Min: "0", max: "1TiB", Help: "bytes per second that backups may send, or read back; 0: no bound"},
	{Name: "backup-log-every", Kind: kindDuration, Default: "1m", Min: "1s", max: "24h", Help: "how often the log's new entries are stored beside the backups, while there is a schedule: what a lost cluster may lose at most"},
	{Name: "packed-hash-members", Kind: kindInt, Default: "128", Min: "1", max: "65535", Help: "fields up to which a hash stays one row, before each gets its own; in Redis hash-max-listpack-entries"},
	{Name: "packed-hash-size", Kind: kindSize, Default: "2KiB", Min: "64", max: "64KiB", Help: "size up to which a hash stays one row, which every change of it writes anew"},
	{Name: "packed-list-members", Kind: kindInt, Default: "128", Min: "1", max: "65535", Help: "elements up to which a list stays one row; in Redis list-max-listpack-size"},
	{Name: "packed-list-size", Kind: kindSize, Default: "2KiB", Min: "64", max: "64KiB", Help: "size up to which a list stays one row"},
	{Name: "packed-set-members", Kind: kindInt, Default: "128", Min: "1", max: "65535", Help: "members up to which a set stays one row; in Redis set-max-listpack-entries and set-max-intset-entries"},
	{Name: "packed-set-size", Kind: kindSize, Default: "2KiB", Min: "64", max: "64KiB", Help: "size up to which a set stays one row"},
	{Name: "packed-zset-members", Kind: kindInt, Default: "128", Min: "1", max: "65535", Help: "members up to which a sorted set stays one row; in Redis zset-max-listpack-entries"},
	{Name: "packed-zset-size", Kind: kindSize, Default: "2KiB", Min: "64", max: "64KiB", Help: "size up to which a sorted set stays one row"},
	{Name: "io-threads", Kind: kindInt, Default: "0", Min: "0", max: "1024", Help: "threads that serve RESP connections; 0: half of the processors, at least one. More pay where clients are on other machines and keep these busy"},
	{Name: "max-clients", Kind: kindInt, Default: "10000", Min: "1", max: "1000000", Help: "RESP connections at once"},
	{Name: "bulk-max", Kind: kindSize, Default: "512MiB", Min: "1KiB", max: "512MiB", Help: "size of one argument of a command"},
	{Name: "output-max", Kind: kindSize, Default: "1GiB", Min: "64KiB", max: "64GiB", Help: "replies of one connection that may wait in memory; while there are more, its next commands wait"},
	{Name: "client-memory", Kind: kindSize, Default: "1GiB", Min: "16MiB", max: "64TiB", Help: "what the buffers of all RESP connections, their subscriptions and what waits for subscribers may hold, beyond 4 KiB each, an eighth of it before authentication; when it is more, those that hold most are cut"},
	{Name: "memory-limit", Kind: kindSize, Default: "0", Min: "0", max: "64TiB", Help: "soft limit of the process's memory, unless GOMEMLIMIT is set; 0: block-cache, row-cache, three write buffers, client-memory, 768MiB for what commands hold and 256MiB, but at most nine tenths of the container's limit"},
	{Name: "script-time", Kind: kindDuration, Default: "1m", Min: "10ms", max: "24h", Help: "after this time a script is ended, and what it has written never happened"},
	{Name: "idle-timeout", Kind: kindDuration, Default: "0s", Min: "0s", max: "8760h", Help: "a RESP connection ends after this time without a byte in either direction; 0s: never"},
	{Name: "view-stale-max", Kind: kindDuration, Default: "0s", Min: "0s", max: "8760h", Help: "after this time without hearing from the metadata service a data node takes no token and ends the sessions that have authenticated, since the token may be revoked; counted from the node's start at the earliest; 0s: never"},
	{Name: "auth-timeout", Kind: kindDuration, Default: "60s", Min: "1s", max: "1h", Help: "a RESP connection that has to authenticate ends after this time without"},

	{Name: "admin-addr", Kind: kindText, Default: "127.0.0.1:8379", Help: "admin HTTP API that the operator's commands call: host:port or a URL"},
	{Name: "ca", Kind: kindText, Help: "PEM file of the CAs of the admin API's certificate, if admin-addr is an https URL, and of that which cli meets at resp-tls-addr; empty: the system's"},
	{Name: "token", Kind: kindText, secret: true, Help: "admin token of the operator's commands, better as a variable, which other users don't see; without one <data-dir>/admin-token is read"},
	{Name: "output", Kind: kindEnum, Default: "table", Choices: []string{"table", "json", "yaml"}, Help: "form of what the operator's commands print"},
	{Name: "timeout", Kind: kindDuration, Default: "45s", Min: "1ms", max: "1h", Help: "how long an operator's command may take; a promotion is given up after 30s"},
	{Name: "wait", Kind: kindDuration, Default: "5s", Min: "0s", max: "60s", Help: "how long a change waits for every live data node to apply it, also beyond --timeout; 0s: not at all"},
}

// Keys returns a copy of the configuration table.
func Keys() []key { return slices.Clone(table) }

// NodeKeys The keys of the commands that run a node, and of those that call one.
func NodeKeys(more ...string) []string {
	return append([]string{FileKey, "data-dir", "node-id", "cluster-addr", "advertise-host", "join", "join-token", "join-token-file", "timeout-scale", "pprof-addr", "metrics-addr", "allow-plaintext", ContainerKey, "log-level", "log-format"}, more...)
}

// MetaKeys are those of a process with a metadata node.
func MetaKeys() []string {
	return []string{"http-addr", "http-tls-cert", "http-tls-key", "delete-grace"}
}

// DataKeys are those of a process with a data node.
func DataKeys(more ...string) []string {
	return NodeKeys(append([]string{
		"metrics-namespaces", "resp-addr", "resp-tls-addr", "resp-tls-cert", "resp-tls-key", "resp-tls-client-ca", "resp-tls-clients", "resp-socket", "resp-socket-mode", "advertise-resp-addr",
		"sentinel-addr", "sentinel-names", "sentinel-token",
		"discard-data", "begin-empty", "replica-writes", MemoryKey, "block-cache", "row-cache", "write-buffer", "log-segment", "log-retain", "log-retain-age",
		"disk-reserve", "flush-grace", "sync-rate", "compare-rate", "saves-kept", "auto-saves-every", "auto-saves-kept", "backup-access-key", "backup-secret-key", "backup-secret-key-file", "backup-key", "backup-key-file", "backup-rate", "backup-log-every",
		"packed-hash-members", "packed-hash-size", "packed-list-members", "packed-list-size", "packed-set-members", "packed-set-size",
		"packed-zset-members", "packed-zset-size", "io-threads", "max-clients", "bulk-max", "output-max", "client-memory", "memory-limit", "script-time", "idle-timeout", "auth-timeout", "view-stale-max", "drain-wait", "secret-bytes-min",
	}, more...)...)
}

func AdminKeys(more ...string) []string {
	return append([]string{FileKey, "data-dir", "admin-addr", "ca", "token", "output", "timeout"}, more...)
}

func FindKey(name string) (key, bool) {
	i := slices.IndexFunc(table, func(k key) bool { return k.Name == name })
	if i < 0 {
		return key{}, false
	}
	return table[i], true
}

func DefaultOf(name string) string {
	k, _ := FindKey(name)
	return k.Default
}
