package scan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
)

// Info holds the fields of a server's INFO. The title of a section, such as "# Keyspace", is a field without a value.
type Info map[string]string

// ReadInfo asks a server for all sections of INFO.
func ReadInfo(ctx context.Context, c *importer.Conn) (Info, error) {
	return ReadInfoSections(ctx, c, "all")
}

// ReadInfoSections asks a server for some sections of INFO.
func ReadInfoSections(ctx context.Context, c *importer.Conn, sections ...string) (Info, error) {
	v, err := c.Do(ctx, append([]string{"INFO"}, sections...)...)
	if err != nil {
		return nil, fmt.Errorf("INFO: %w", err)
	}
	text, _ := v.([]byte)
	info := Info{}
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok || strings.HasPrefix(name, "#") {
			info[name] = value
		}
	}
	return info, nil
}

// IsKvrocks reports whether the server is an Apache Kvrocks.
func (i Info) IsKvrocks() bool { return i["kvrocks_version"] != "" }

// IsReplica reports whether the server is a replica.
func (i Info) IsReplica() bool { return i["role"] == "slave" }

// CheckReplicaLink returns an error if the server is a replica that is disconnected from its primary. Such a replica looks idle
// although the primary may be accepting writes. Link.DoWithRetry retries after this error, as it does for an unreachable server.
func (i Info) CheckReplicaLink() error {
	if i.IsReplica() && i["master_link_status"] == "down" {
		return importer.ReplyError("MASTERDOWN the source is a replica that is not connected to its primary, and may lack writes (if the primary is gone, promote it)")
	}
	return nil
}

// callCount returns how often a command has been called.
func (i Info) callCount(command string) uint64 {
	text, _, _ := strings.Cut(strings.TrimPrefix(i["cmdstat_"+command], "calls="), ",")
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}

// hasCommandStats reports whether the server shows statistics of commands. The import's own commands ensure that there are some.
func (i Info) hasCommandStats() bool {
	for name := range i {
		if strings.HasPrefix(name, "cmdstat_") {
			return true
		}
	}
	return false
}

// ChangeFingerprint returns a text that changes with every write, and with a restart. It is empty if the server shows no counter of writes.
func (i Info) ChangeFingerprint() string {
	if sequence, err := strconv.ParseUint(i["sequence"], 10, 64); err == nil && i.IsKvrocks() {
		if i["role"] == "master" { // PUBLISH takes a sequence number too, and Sentinels never stop publishing
			sequence -= i.callCount("publish")
		}
		return fmt.Sprint(i["process_id"], " ", sequence)
	}
	if changes := i["rdb_changes_since_last_save"]; changes != "" {
		return i["run_id"] + " " + changes + " " + i["rdb_last_save_time"]
	}
	return ""
}

// EstimatedKeyCount estimates the number of keys. For a Kvrocks it covers all namespaces.
func (i Info) EstimatedKeyCount() (keys int64) {
	if i.IsKvrocks() {
		keys, _ = strconv.ParseInt(i["estimate_keys[metadata]"], 10, 64)
		return keys
	}
	for name, value := range i {
		var db, n int64
		if _, err := fmt.Sscanf(name+" "+value, "db%d keys=%d", &db, &n); err == nil {
			keys += n
		}
	}
	return keys
}

// moduleReads lists the read-only commands of the modules that eventlessChangeFingerprint matches by prefix. A command that isn't listed
// counts as a write, because a needless full pass only takes time, while a missed write is lost.
const moduleReads = " cf.count cf.debug cf.exists cf.info cf.mexists cf.scandump cms.info cms.query topk.count topk.info topk.list topk.query" +
	" tdigest.byrank tdigest.byrevrank tdigest.cdf tdigest.info tdigest.max tdigest.min tdigest.quantile tdigest.rank tdigest.revrank" +
	" tdigest.trimmed_mean json.arrindex json.arrlen json.debug json.get json.info json.mget json.objkeys json.objlen json.resp" +
	" json.strlen json.type "

// eventlessChangeFingerprint returns a string that changes with the writes that publish no keyspace events: when a database is flushed or
// swapped, when the server restarts or changes its role, and with the writes to time series, Bloom filters and the other sketches.
// Unless jsonEvents is set, the writes to JSON documents count too.
func (i Info) eventlessChangeFingerprint(jsonEvents bool) string {
	prefixes := []string{"flushall", "flushdb", "swapdb", "bf.add", "bf.madd", "bf.insert", "bf.reserve", "bf.loadchunk", "cf.", "cms.", "topk.", "tdigest."}
	// The events of a migrating slot are useless, because its keys can't be read from the node that publishes them.
	prefixes = append(prefixes, "restore-asking", "cluster|setslot", "cluster|syncslots")
	// A write to a time series may change or create other keys of its rules without an event for them, and so may a RENAME.
	prefixes = append(prefixes, "ts.add", "ts.madd", "ts.incrby", "ts.decrby", "ts.del", "ts.create", "ts.alter")
	if i.callCount("ts.info")+i.callCount("TS.INFO") > 0 { // The scan has met a series.
		prefixes = append(prefixes, "rename")
	}
	if !jsonEvents {
		prefixes = append(prefixes, "json.")
	}
	calls := uint64(0)
	for name := range i {
		command, ok := strings.CutPrefix(name, "cmdstat_")
		lower := strings.ToLower(command)
		matches := slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(lower, prefix) })
		if ok && matches && !strings.Contains(moduleReads, " "+lower+" ") {
			calls += i.callCount(command)
		}
	}
	return fmt.Sprint(i["run_id"], i["role"], " ", calls)
}

// Setting returns a value of the server's configuration. It is empty if the server has no such key. If the server refuses
// CONFIG, the error is importer.ErrUnknown.
func Setting(ctx context.Context, c *importer.Conn, name string) (string, error) {
	v, err := c.Do(ctx, "CONFIG", "GET", name)
	if importer.Refused(err) {
		return "", fmt.Errorf("%w its setting %s: %w", importer.ErrUnknown, name, err)
	}
	if err != nil {
		return "", fmt.Errorf("CONFIG GET: %w", err)
	}
	if pair, err := texts(v); err == nil && len(pair) == 2 {
		return pair[1], nil
	}
	return "", nil
}

// KvrocksDatabases returns how many numbered databases a Kvrocks has, or 0 if it has namespaces instead. The connection must
// be in database 0, and is there again afterwards.
func KvrocksDatabases(ctx context.Context, c *importer.Conn) (int, error) {
	setting, err := Setting(ctx, c, "redis-databases")
	if errors.Is(err, importer.ErrUnknown) {
		return countDatabases(ctx, c)
	}
	if err != nil || setting == "" {
		return 0, err
	}
	return strconv.Atoi(setting)
}

// countDatabases finds the number of databases by selecting one after the other. It returns 0 if the server ignores SELECT.
func countDatabases(ctx context.Context, c *importer.Conn) (count int, err error) {
	exists := func(db int) (bool, error) {
		_, err := c.Do(ctx, "SELECT", strconv.Itoa(db))
		switch text := fmt.Sprint(err); {
		case !importer.Refused(err):
			return err == nil, err
		case strings.Contains(text, "out of range"), strings.Contains(text, "invalid DB index"), strings.Contains(text, "in cluster mode"):
			return false, nil
		}
		return false, fmt.Errorf("%w which databases it has, and refuses SELECT: %w", importer.ErrUnknown, err)
	}
	if ignored, err := exists(-1); ignored || err != nil {
		return 0, err
	}
	for more := true; more; {
		count++
		if more, err = exists(count); err != nil {
			return 0, err
		}
	}
	_, err = exists(0)
	return count, err
}
