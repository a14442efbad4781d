package config

import "slices"

// kind is the type of a key's value.
type kind string

const (
	kindText     kind = "text"
	kindEnum     kind = "word" // one of the key's Choices
	kindAddr     kind = "host:port"
	kindURL      kind = "URL" // http or https, with a host and optionally a path; may be empty
	kindID       kind = "id"
	kindAddrs    kind = "host:port list" // comma-separated, or a YAML list
	kindNames    kind = "name list"      // like kindAddrs, with names that have no spaces
	kindRedisURL kind = "Redis URL"      // redis or rediss, with a host and optionally a port; may be empty
	kindIssuers  kind = "YAML list"      // of Issuer; a flag or a variable has it as text
	kindBool     kind = "bool"
	kindInt      kind = "number"
	kindSize     kind = "size"     // bytes, with an optional unit such as MiB
	kindDuration kind = "duration" // 250ms, 10s, 1h30m, 30d
	kindMode     kind = "octal"    // permissions of a file
)

// Key is one row of the configuration table. It defines the flag --name, the environment variable and the YAML key, how
// their values are validated, and their entries in --help and docs/reference/configuration.md.
type Key struct {
	Name     string
	Topic    Topic // The heading under which the help lists the flag. Every key needs one.
	Common   bool  // Most people need the key, so a node's --help shows it. The other keys are in --help-all.
	Kind     kind
	Default  string
	Min, max string // Bounds of a number, size or duration. Empty means unbounded.
	Choices  []string
	optional bool // The address or the list of names may be empty.
	secret   bool // The value is never printed.
	Help     string

	clientHelp string // Replaces Help in commands that use the key to reach a node.
}

// FileKey is the key that names the config file. It can't be set in the file itself.
const FileKey = "config"

// table has one row for each configuration key.
var table = []Key{
	{Name: FileKey, Topic: TopicNode, Common: true, Kind: kindText, Help: "YAML configuration file; flags and environment variables override it"},
	{Name: "data-dir", Topic: TopicNode, Common: true, Kind: kindText, Default: "./atoll-data", Help: "directory for all of this node's data; created if it doesn't exist", clientHelp: "data directory of a node on this machine"},
	{Name: "node-id", Topic: TopicNode, Common: true, Kind: kindID, Help: "id of this node in the cluster; generated at the first start if not set, and stored in the data directory"},
	{Name: "resp-addr", Topic: TopicClients, Common: true, Kind: kindAddr, Default: "127.0.0.1:6379", optional: true, Help: "address to listen on for Redis clients without TLS; empty disables it", clientHelp: "address of a data node's port for Redis clients without TLS"},
	{Name: "resp-tls-addr", Topic: TopicClients, Common: true, Kind: kindAddr, optional: true, Help: "address to listen on for Redis clients with TLS; empty disables it", clientHelp: "address of a data node's port for Redis clients with TLS"},
	{Name: "resp-tls-cert", Topic: TopicClients, Common: true, Kind: kindText, Help: "PEM certificate chain for resp-tls-addr; the certificate, key and CA files are reloaded when they change", clientHelp: "PEM certificate of the node at resp-tls-addr, which is then trusted without a CA"},
	{Name: "resp-tls-key", Topic: TopicClients, Common: true, Kind: kindText, Help: "PEM private key of the certificate"},
	{Name: "resp-tls-client-ca", Topic: TopicClients, Kind: kindText, Help: "PEM file of the CAs that sign client certificates"},
	{Name: "resp-tls-clients", Topic: TopicClients, Kind: kindEnum, Default: "off", Choices: []string{"off", "optional", "required"}, Help: "whether clients of resp-tls-addr must present a certificate signed by resp-tls-client-ca"},
	{Name: "resp-socket", Topic: TopicClients, Kind: kindText, Help: "path of a unix socket for Redis clients, which count as local clients; empty disables it", clientHelp: "path of a data node's unix socket"},
	{Name: "resp-socket-mode", Topic: TopicClients, Kind: kindMode, Default: "700", Min: "0", max: "777", Help: "file permissions of the unix socket; quote the value in a YAML file"},
	{Name: "sentinel-addr", Topic: TopicRouting, Kind: kindAddr, optional: true, Help: "address to listen on for Redis Sentinel clients, with TLS if resp-addr is empty; the other Redis ports also answer SENTINEL, which is enough for most clients; empty disables it"},
	{Name: "sentinel-names", Topic: TopicRouting, Kind: kindNames, Default: "mymaster", Help: "master names that SENTINEL MASTERS lists, for clients that search that list; SENTINEL commands that take a master name accept any name"},
	{Name: "sentinel-token", Topic: TopicRouting, Kind: kindBool, Default: "false", Help: "require a token for SENTINEL; otherwise any client that can reach a port can query the addresses of the group's nodes"},
	{Name: "balancer-addr", Topic: TopicRouting, Common: true, Kind: kindAddr, optional: true, Help: "address to listen on for Redis clients that come through a load balancer, without TLS; a tenant's session runs on the primary and follows it, and every client needs a token; empty disables it"},
	{Name: "balancer-tls-addr", Topic: TopicRouting, Kind: kindAddr, optional: true, Help: "like balancer-addr, with TLS and the settings of resp-tls-cert, resp-tls-key and resp-tls-clients; empty disables it"},
	{Name: "trusted-proxies", Topic: TopicRouting, Kind: kindNames, optional: true, Help: "IP addresses, CIDR ranges or host names of load balancers that may send a PROXY protocol header on the Redis ports; their connections never count as local"},
	{Name: "http-addr", Topic: TopicAdmin, Common: true, Kind: kindAddr, Default: "127.0.0.1:8379", Help: "address to listen on for the admin HTTP API", clientHelp: "address of the metadata node's admin HTTP API"},
	{Name: "http-tls-cert", Topic: TopicAdmin, Kind: kindText, Help: "PEM certificate chain for http-addr, which then accepts only TLS; the certificate and key files are reloaded when they change", clientHelp: "PEM certificate of the admin API, if it has TLS"},
	{Name: "http-tls-key", Topic: TopicAdmin, Kind: kindText, Help: "PEM private key of the certificate"},
	{Name: "http-hosts", Topic: TopicAdmin, Kind: kindNames, optional: true, Help: "further host names by which the admin API and the console may be called, such as that of a load balancer; IP addresses, localhost and advertise-host always work"},
	{Name: "console", Topic: TopicAdmin, Kind: kindBool, Default: "true", Help: "serve the web console on http-addr; --console=false leaves only the admin API"},
	{Name: "console-url", Topic: TopicAdmin, Kind: kindURL, Help: "address at which a reverse proxy publishes the console, such as https://ops.example.com/atoll/; sets the base path of its pages and a Host header that it accepts, and with https marks its cookies Secure"},
	{Name: "client-url", Topic: TopicAdmin, Kind: kindRedisURL, Help: "address at which Redis clients reach the cluster, usually a load balancer's, such as redis://atoll.example.com:6379, or with rediss:// for TLS; the console and the admin API show it to tenants; an atoll server without other data nodes defaults to its own address"},
	{Name: "oidc-issuer", Topic: TopicSignIn, Kind: kindURL, Help: "URL of the OpenID Connect provider, exactly as in its tokens; must be https, except on a loopback address; sign-in is off without this key and oidc-issuers; all metadata nodes need the same oidc settings"},
	{Name: "oidc-client-id", Topic: TopicSignIn, Kind: kindText, Help: "Atoll's client id at the provider; that client's redirect address is the console's address followed by sign-in/callback"},
	{Name: "oidc-client-secret", Topic: TopicSignIn, Kind: kindText, secret: true, Help: "the client's secret, unless it is a public client; prefer the environment variable or a file"},
	{Name: "oidc-client-secret-file", Topic: TopicSignIn, Kind: kindText, Help: "file that contains the client's secret; used if oidc-client-secret is not set"},
	{Name: "oidc-scopes", Topic: TopicSignIn, Kind: kindNames, optional: true, Help: "scopes that a sign-in asks for, besides openid; defaults to email, profile, and groups if the provider lists that scope"},
	{Name: "oidc-audiences", Topic: TopicSignIn, Kind: kindNames, optional: true, Help: "further audiences that the provider's tokens may have when they are sent to the admin API, as by CI jobs; oidc-client-id always works"},
	{Name: "oidc-name-claim", Topic: TopicSignIn, Kind: kindText, Default: "email", Help: "claim that names a person in the audit log; a token without it is named by its claim sub"},
	{Name: "oidc-ca", Topic: TopicSignIn, Kind: kindText, Help: "PEM file of the CAs that verify the provider's certificate; defaults to the system's CAs"},
	{Name: "oidc-session-life", Topic: TopicSignIn, Kind: kindDuration, Default: "1h", Min: "1m", max: "24h", Help: "how long a sign-in lasts, and so how long a person keeps access after the provider has dropped them"},
	{Name: IssuersKey, Topic: TopicSignIn, Kind: kindIssuers, Help: "further issuers, such as those of CI jobs; each has a name, an issuer, and audiences or a client-id, and may have until-expiry, keys-file, discovery-token-file, client-secret-file, scopes, name-claim and ca"},
	{Name: "allow-plaintext", Topic: TopicNode, Common: true, Kind: kindBool, Default: "false", Help: "allow resp-addr, balancer-addr, metrics-addr, and http-addr without a certificate to listen on non-loopback addresses; anyone who can read the network traffic can then read tokens and data"},
	{Name: "cluster-addr", Topic: TopicCluster, Common: true, Kind: kindAddr, Default: "127.0.0.1:7379", Help: "address to listen on for the other nodes of the cluster"},
	{Name: ContainerKey, Topic: TopicNode, Kind: kindBool, Default: "false", Help: "container mode, set by Atoll's images: unless the container uses the host network, resp-addr and http-addr default to all interfaces (resp-addr only if resp-tls-addr isn't set either), and only clients inside the container can connect without a token"},
	{Name: "advertise-host", Topic: TopicCluster, Common: true, Kind: kindText, Help: "host name or IP address that clients and other nodes use to reach this node; required when an address listens on all interfaces"},
	{Name: "region", Topic: TopicCluster, Kind: kindID, Help: "region of this node; outside the active region it is a standby, which follows the cluster without delaying it (atoll region list)"},
	{Name: "zone", Topic: TopicCluster, Kind: kindID, Help: "availability zone or rack of this node, which clients see as availability_zone; atoll status warns if the loss of one zone would stop a group or the metadata service"},
	{Name: "advertise-resp-addr", Topic: TopicClients, Kind: kindAddr, optional: true, Help: "host:port that Redis clients use to reach this node, if it differs from the listening port, as with a published container port; defaults to advertise-host and the port of resp-addr, or else of resp-tls-addr"},
	{Name: "advertise-resp-tls-addr", Topic: TopicClients, Kind: kindAddr, optional: true, Help: "like advertise-resp-addr, for the clients of resp-tls-addr; defaults to the advertised host and the port of resp-tls-addr, or to advertise-resp-addr if that has another port than resp-addr"},
	{Name: "join", Topic: TopicCluster, Common: true, Kind: kindAddrs, Help: "cluster-addr of one or more metadata nodes of the cluster to join; with bootstrap-expect, of all of them"},
	{Name: "cluster-secret", Topic: TopicCluster, Kind: kindText, secret: true, Help: "secret of 32 to 512 bytes that all nodes share, from atoll cluster secret; with it a node joins without a join token, and replaces itself after it has lost its disk; prefer the environment variable or a file"},
	{Name: "cluster-secret-file", Topic: TopicCluster, Kind: kindText, Help: "file with the secret that all nodes share, from atoll cluster secret; used if cluster-secret is not set"},
	{Name: "bootstrap-expect", Topic: TopicCluster, Kind: kindInt, Default: "0", Min: "0", max: "9", Help: "odd number of metadata nodes that found a new cluster, once all of them answer and are empty; needs cluster-secret; 0 means that a node with join never founds one"},
	{Name: "admin-token-file", Topic: TopicAdmin, Kind: kindText, Help: "file that contains the first admin token of a new cluster, 16 to 512 bytes; a new data directory gets a copy as admin-token; a cluster that exists ignores it"},
	{Name: "group", Topic: TopicCluster, Kind: kindInt, Default: "0", Min: "0", max: "1000000", Help: "id of the group that this data node joins; 0 means the group of its data directory or its invitation, or else group 1"},
	{Name: "discard-data", Topic: TopicReplication, Kind: kindBool, Default: "false", Help: "discard this node's data if it is from another cluster, or from another log than its group's"},
	{Name: "begin-empty", Topic: TopicReplication, Kind: kindBool, Default: "false", Help: "continue without data if this node is the primary and its disk is empty; the data that it held is lost"},
	{Name: "join-token", Topic: TopicCluster, Common: true, Kind: kindText, secret: true, Help: "join token from atoll node invite, needed the first time a node starts with join; prefer ATOLL_JOIN_TOKEN or a file, since other users can see command lines"},
	{Name: "join-token-file", Topic: TopicCluster, Kind: kindText, Help: "file that contains the join token; used if join-token is not set or is rejected"},
	{Name: "from", Topic: TopicBackup, Kind: kindText, Help: "backup destination or save directory (BGSAVE writes them to <data-dir>/data/saves) to restore at the first start on an empty data directory; atoll server starts a new cluster with its namespaces, tokens and data, and atoll data adds the data of its group to such a cluster; the source is never modified"},
	{Name: "from-at", Topic: TopicBackup, Kind: kindText, Help: "point in time to restore from a backup destination, such as 2026-12-22T09:30:00Z; defaults to the end of the archived log"},
	{Name: "from-accept-loss", Topic: TopicBackup, Kind: kindBool, Default: "false", Help: "restore from a backup destination even if its archived log has a gap or ends before from-at"},
	{Name: "delete-grace", Topic: TopicTenants, Kind: kindDuration, Default: "24h", Min: "0s", max: "8760h", Help: "how long a deleted namespace can be undeleted before its data is purged; 0s purges at once"},
	{Name: "secret-bytes-min", Topic: TopicTenants, Kind: kindInt, Default: "16", Min: "1", max: "512", Help: "minimum length in bytes of a token secret that the caller chooses, in the admin API or with NAMESPACE ADD and SET"},
	{Name: "drain-wait", Topic: TopicNode, Kind: kindDuration, Default: "10s", Min: "10ms", max: "10m", Help: "how long shutdown waits for running commands"},
	{Name: "shutdown-delay", Topic: TopicNode, Kind: kindDuration, Default: "0s", Min: "0s", max: "10m", Help: "how long a node keeps serving after SIGTERM while it reports that it is not ready, so that load balancers stop sending it clients first"},
	{Name: "failover-on-refusal", Topic: TopicCluster, Kind: kindBool, Default: "false", Help: "replace a primary as soon as its cluster port refuses connections, without waiting for its lease. Set it only if no firewall or proxy can refuse them for a running node: two primaries would answer for up to failover-after"},
	{Name: "timeout-scale", Topic: TopicCluster, Kind: kindInt, Default: "1", Min: "1", max: "10", Help: "multiplies the timeouts after which a node gives up on a slow peer (elections, switchovers, removal from the in-sync set, liveness); raise it on all nodes if their machines stall. It does not change a group's failover-after"},
	{Name: "pprof-addr", Topic: TopicMonitoring, Kind: kindAddr, optional: true, Help: "loopback address that serves Go runtime profiles under /debug/pprof/; empty disables it", clientHelp: "address of the node's Go runtime profiles"},
	{Name: "probe-addr", Topic: TopicMonitoring, Kind: kindAddr, optional: true, Help: "address that serves the HTTP probes /healthz, /readyz, /readyz/primary and /safe-to-stop, in plain text and without authentication; empty disables it", clientHelp: "address of the node's HTTP probes"},
	{Name: "metrics-addr", Topic: TopicMonitoring, Common: true, Kind: kindAddr, optional: true, Help: "address that serves Prometheus metrics at /metrics, without authentication; empty disables it", clientHelp: "address of the node's Prometheus metrics"},
	{Name: "metrics-namespaces", Topic: TopicMonitoring, Kind: kindInt, Default: "1000", Min: "0", max: "100000", Help: "maximum number of namespaces with their own metrics; the busiest are chosen, and the rest are summed as _other"},
	{Name: "log-level", Topic: TopicMonitoring, Kind: kindEnum, Default: "info", Choices: []string{"debug", "info", "warn", "error"}, Help: "minimum severity of logged messages"},
	{Name: "log-format", Topic: TopicMonitoring, Kind: kindEnum, Default: "text", Choices: []string{"text", "json"}, Help: "format of the log on stderr"},

	{Name: "replica-writes", Topic: TopicReplication, Kind: kindEnum, Default: "forward", Choices: []string{"forward", "refuse"}, Help: "whether a replica forwards writes to the primary or rejects them with READONLY"},
	{Name: MemoryKey, Topic: TopicMemory, Common: true, Kind: kindSize, Default: "0", Min: "0", max: "64TiB", Help: "total memory budget of the process, such as its container's limit; block-cache, row-cache, write-buffer, client-memory and memory-limit are derived from it unless they are set; 0 leaves each at its own default"},
	{Name: "direct-reads", Topic: TopicStorage, Kind: kindEnum, Default: "auto", Choices: []string{"auto", "on", "off"}, Help: "whether reads of single keys bypass the kernel's page cache, on Linux; auto does so once the data is four times as large as the memory that the process leaves to that cache"},
	{Name: "block-cache", Topic: TopicMemory, Kind: kindSize, Default: "256MiB", Min: "8MiB", max: "1TiB", Help: "size of the cache of sstable blocks"},
	{Name: "row-cache", Topic: TopicMemory, Kind: kindSize, Default: "512MiB", Min: "1MiB", max: "1TiB", Help: "size of the cache of hot rows; up to about half of it, at 34 bytes per row, is used to overwrite rows without reading them first"},
	{Name: "write-buffer", Topic: TopicMemory, Kind: kindSize, Default: "64MiB", Min: "1MiB", max: "1GiB", Help: "size of the write buffer, which collects logged rows in memory before they are flushed to Pebble; a larger buffer means fewer disk writes when rows are overwritten; uses three times this much memory"},
	{Name: "log-segment", Topic: TopicReplication, Kind: kindSize, Default: "64MiB", Min: "1MiB", max: "4GiB", Help: "size of one segment file of the replication log"},
	{Name: "log-retain", Topic: TopicReplication, Kind: kindSize, Default: "1GiB", Min: "1MiB", max: "1024TiB", Help: "size of the log retained for replicas that reconnect; more is retained for a replica that is connected, in a full sync or in another region, as long as the disk has room"},
	{Name: "log-retain-age", Topic: TopicReplication, Kind: kindDuration, Default: "24h", Min: "1m", max: "8760h", Help: "maximum age of the log retained for replicas that reconnect"},
	{Name: "disk-reserve", Topic: TopicStorage, Kind: kindSize, Default: "256MiB", Min: "1MiB", max: "1TiB", Help: "free disk space below which the namespaces that have grown most can't add data; the others can down to half of it, and deletions work down to a quarter; a large store raises it to 1/64 of its data, up to 2GiB"},
	{Name: "sync-rate", Topic: TopicReplication, Kind: kindSize, Default: "0", Min: "0", max: "1TiB", Help: "maximum bytes per second that one full sync sends; 0 means unlimited"},
	{Name: "compare-rate", Topic: TopicReplication, Kind: kindSize, Default: "1MiB", Min: "0", max: "1GiB", Help: "bytes of rows per second that a primary and its replicas continuously compare to detect divergence; 0 disables the check"},
	{Name: "flush-grace", Topic: TopicTenants, Kind: kindDuration, Default: "24h", Min: "0s", max: "8760h", Help: "how long atoll ns unflush can undo a FLUSHALL or FLUSHDB; the data is purged sooner when disk space is low; 0s disables it"},
	{Name: "saves-kept", Topic: TopicBackup, Kind: kindInt, Default: "2", Min: "1", max: "1000", Help: "number of saves that a data node retains; the oldest is deleted when a new one is complete; a save pins the disk space of sstables that were compacted since"},
	{Name: "auto-saves-every", Topic: TopicBackup, Kind: kindDuration, Default: "6h", Min: "0s", max: "8760h", Help: "interval between a data node's scheduled saves, which are skipped if nothing was written; they are stored in <data-dir>/data/autosaves with the log since the oldest, and are deleted when they use more than a tenth of the disk on top of the live data, or when free space falls below a twentieth of the disk or three times disk-reserve; 0s disables them and deletes existing ones"},
	{Name: "auto-saves-kept", Topic: TopicBackup, Kind: kindInt, Default: "4", Min: "1", max: "1000", Help: "number of scheduled saves that a data node retains, in addition to saves-kept"},
	{Name: "backup-credentials", Topic: TopicBackup, Kind: kindEnum, Default: "keys", Choices: []string{"keys", "web-identity", "container", "instance"}, Help: "source of S3 credentials: backup-access-key, or an AWS role"},
	{Name: "backup-access-key", Topic: TopicBackup, Kind: kindText, Help: "access key for the S3-compatible storage given to atoll backup schedule; set it on every data node"},
	{Name: "backup-secret-key", Topic: TopicBackup, Kind: kindText, secret: true, Help: "secret key for backup-access-key; prefer the environment variable or a file, since other users can see command lines"},
	{Name: "backup-secret-key-file", Topic: TopicBackup, Kind: kindText, Help: "file that contains backup-secret-key; used if that is not set"},
	{Name: "backup-key", Topic: TopicBackup, Kind: kindText, secret: true, Help: "key that encrypts backups, from atoll backup key; must be the same on every data node; empty disables encryption; prefer the environment variable or a file"},
	{Name: "backup-key-file", Topic: TopicBackup, Kind: kindText, Help: "file that contains backup-key; used if that is not set"},
	{Name: "backup-rate", Topic: TopicBackup, Kind: kindSize, Default: "64MiB", Min: "0", max: "1TiB", Help: "maximum bytes per second that backups write or read; 0 means unlimited"},
	{Name: "backup-log-every", Topic: TopicBackup, Kind: kindDuration, Default: "1m", Min: "1s", max: "24h", Help: "how often new log entries are archived to the backup destination while a schedule is set; this bounds the data lost if the whole cluster is lost"},
	{Name: "packed-hash-members", Topic: TopicStorage, Kind: kindInt, Default: "128", Min: "1", max: "65535", Help: "maximum fields of a hash that is stored as one row instead of one row per field; like Redis' hash-max-listpack-entries"},
	{Name: "packed-hash-size", Topic: TopicStorage, Kind: kindSize, Default: "2KiB", Min: "64", max: "64KiB", Help: "maximum size of a hash that is stored as one row; every change rewrites that row; one that is only written as a whole may be 16 times as large, up to 31KiB"},
	{Name: "packed-list-members", Topic: TopicStorage, Kind: kindInt, Default: "128", Min: "1", max: "65535", Help: "maximum elements of a list that is stored as one row; like Redis' list-max-listpack-size"},
	{Name: "packed-list-size", Topic: TopicStorage, Kind: kindSize, Default: "2KiB", Min: "64", max: "64KiB", Help: "maximum size of a list that is stored as one row"},
	{Name: "packed-set-members", Topic: TopicStorage, Kind: kindInt, Default: "128", Min: "1", max: "65535", Help: "maximum members of a set that is stored as one row; like Redis' set-max-listpack-entries and set-max-intset-entries"},
	{Name: "packed-set-size", Topic: TopicStorage, Kind: kindSize, Default: "2KiB", Min: "64", max: "64KiB", Help: "maximum size of a set that is stored as one row"},
	{Name: "packed-zset-members", Topic: TopicStorage, Kind: kindInt, Default: "128", Min: "1", max: "65535", Help: "maximum members of a sorted set that is stored as one row; like Redis' zset-max-listpack-entries"},
	{Name: "packed-zset-size", Topic: TopicStorage, Kind: kindSize, Default: "2KiB", Min: "64", max: "64KiB", Help: "maximum size of a sorted set that is stored as one row"},
	{Name: "io-threads", Topic: TopicLimits, Kind: kindInt, Default: "0", Min: "0", max: "1024", Help: "threads that serve RESP connections; 0 means half of the CPUs, at least one; more help when clients on other machines keep these threads busy"},
	{Name: "loop-budget", Topic: TopicLimits, Kind: kindDuration, Default: "250us", Min: "1ns", max: "10ms", Help: "about how long a request may run on a thread that other connections share; a longer request starts over by itself"},
	{Name: "max-clients", Topic: TopicLimits, Kind: kindInt, Default: "10000", Min: "1", max: "1000000", Help: "maximum number of concurrent RESP connections"},
	{Name: "bulk-max", Topic: TopicLimits, Kind: kindSize, Default: "512MiB", Min: "1KiB", max: "512MiB", Help: "maximum size of one command argument"},
	{Name: "output-max", Topic: TopicLimits, Kind: kindSize, Default: "1GiB", Min: "64KiB", max: "64GiB", Help: "maximum size of one connection's unsent replies; above it, the connection's next commands wait"},
	{Name: "client-memory", Topic: TopicMemory, Kind: kindSize, Default: "1GiB", Min: "16MiB", max: "64TiB", Help: "total memory for the buffers, subscriptions and pending pub/sub messages of all RESP connections, beyond 4 KiB each; unauthenticated connections may use an eighth of it; above the limit, the connections that use the most are closed"},
	{Name: "memory-limit", Topic: TopicMemory, Kind: kindSize, Default: "0", Min: "0", max: "64TiB", Help: "soft memory limit of the process, unless GOMEMLIMIT is set; 0 means the sum of block-cache, row-cache, three write buffers, client-memory, 768MiB for running commands and 256MiB of overhead, but at most 90% of the container's limit"},
	{Name: "script-time", Topic: TopicLimits, Kind: kindDuration, Default: "1m", Min: "10ms", max: "24h", Help: "maximum run time of a script; a script that exceeds it is aborted and its writes are rolled back"},
	{Name: "idle-timeout", Topic: TopicLimits, Kind: kindDuration, Default: "0s", Min: "0s", max: "8760h", Help: "close a RESP connection after this long without traffic in either direction; 0s disables it"},
	{Name: "view-stale-max", Topic: TopicTenants, Kind: kindDuration, Default: "0s", Min: "0s", max: "8760h", Help: "after this long without contact with the metadata service, a data node rejects all tokens and closes authenticated sessions, since their tokens may have been revoked; counted from the node's start at the earliest; 0s disables it"},
	{Name: "auth-timeout", Topic: TopicLimits, Kind: kindDuration, Default: "60s", Min: "1s", max: "1h", Help: "close a RESP connection that must authenticate and has not done so after this long"},

	{Name: "admin-addr", Topic: TopicConnection, Kind: kindText, Default: "127.0.0.1:8379", Help: "address of the admin HTTP API, as host:port or a URL; also ATOLL_ADMIN_ADDR"},
	{Name: "ca", Topic: TopicConnection, Kind: kindText, Help: "PEM file of the CAs that verify the admin API's certificate, if admin-addr is an https URL, and the certificate at resp-tls-addr; defaults to the system's CAs"},
	{Name: "token", Topic: TopicConnection, Kind: kindText, secret: true, Help: "token to sign in with, usually an admin's; prefer ATOLL_TOKEN, since other users can see command lines; defaults to the session of atoll login, or else to the contents of <data-dir>/admin-token"},
	{Name: "output", Topic: TopicOutput, Common: true, Kind: kindEnum, Default: "table", Choices: []string{"table", "json", "yaml"}, Help: "output format"},
	{Name: "timeout", Topic: TopicConnection, Kind: kindDuration, Default: "45s", Min: "1ms", max: "1h", Help: "timeout of the command; the cluster itself aborts a switchover after 30s"},
	{Name: "wait", Topic: TopicConnection, Kind: kindDuration, Default: "5s", Min: "0s", max: "60s", Help: "how long a change waits for every live data node to apply it, even beyond --timeout; 0s doesn't wait"},
}

// Keys returns a copy of the configuration table.
func Keys() []Key { return slices.Clone(table) }

// NodeKeys returns the keys that every server process takes, followed by more.
func NodeKeys(more ...string) []string {
	return append([]string{
		FileKey, "data-dir", "node-id", "zone", "region", "cluster-addr", "advertise-host", "join", "join-token", "join-token-file",
		"cluster-secret", "cluster-secret-file", "bootstrap-expect", "shutdown-delay", "timeout-scale", "pprof-addr", "probe-addr", "metrics-addr", "allow-plaintext", ContainerKey, "log-level", "log-format",
	}, more...)
}

// MetaKeys returns the additional keys of a process with a metadata node.
func MetaKeys() []string {
	return []string{
		"http-addr", "http-tls-cert", "http-tls-key", "http-hosts", "console", "console-url", "client-url", "delete-grace", "admin-token-file", "failover-on-refusal",
		"oidc-issuer", "oidc-client-id", "oidc-client-secret", "oidc-client-secret-file", "oidc-scopes", "oidc-audiences", "oidc-name-claim", "oidc-ca", "oidc-session-life", IssuersKey,
	}
}

// DataKeys returns NodeKeys and the keys of a data node, followed by more.
func DataKeys(more ...string) []string {
	return NodeKeys(append([]string{
		"metrics-namespaces", "resp-addr", "resp-tls-addr", "resp-tls-cert", "resp-tls-key", "resp-tls-client-ca", "resp-tls-clients", "resp-socket", "resp-socket-mode", "advertise-resp-addr", "advertise-resp-tls-addr",
		"sentinel-addr", "sentinel-names", "sentinel-token", "balancer-addr", "balancer-tls-addr", "trusted-proxies",
		"group", "discard-data", "begin-empty", "replica-writes", MemoryKey, "direct-reads", "block-cache", "row-cache", "write-buffer", "log-segment", "log-retain", "log-retain-age",
		"disk-reserve", "flush-grace", "sync-rate", "compare-rate", "saves-kept", "auto-saves-every", "auto-saves-kept", "backup-credentials", "backup-access-key", "backup-secret-key", "backup-secret-key-file", "backup-key", "backup-key-file", "backup-rate", "backup-log-every",
		"packed-hash-members", "packed-hash-size", "packed-list-members", "packed-list-size", "packed-set-members", "packed-set-size",
		"packed-zset-members", "packed-zset-size", "io-threads", "loop-budget", "max-clients", "bulk-max", "output-max", "client-memory", "memory-limit", "script-time", "idle-timeout", "auth-timeout", "view-stale-max", "drain-wait", "secret-bytes-min",
	}, more...)...)
}

// AdminKeys returns the keys of a command that calls the admin API, followed by more.
func AdminKeys(more ...string) []string {
	return append([]string{FileKey, "data-dir", "admin-addr", "ca", "token", "output", "timeout"}, more...)
}

// FindKey returns the row of the named key.
func FindKey(name string) (Key, bool) {
	i := slices.IndexFunc(table, func(k Key) bool { return k.Name == name })
	if i < 0 {
		return Key{}, false
	}
	return table[i], true
}

// DefaultOf returns the default of the named key.
func DefaultOf(name string) string {
	k, _ := FindKey(name)
	return k.Default
}
