package scan

import (
	"context"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/internal/commandkeys"
)

// An Atoll is scanned if package follow can't read its feed of changes.
//
// Atoll shows a tenant constants in place of Redis' counters of writes, because those would reveal the other tenants' activity.
// It has a version of each shard's data instead. For releases before 0.4.0, writes are inferred from the namespace's statistics.

// unseenAtollWrites is the report's text for a source whose statistics may have missed writes.
const unseenAtollWrites = "any writes during the last pass, which this release of Atoll may hide (use atoll ns read-only there)"

// IsAtoll reports whether the server is an Atoll.
func (i Info) IsAtoll() bool {
	_, has := i["atoll_version"]
	return has
}

// atollWrites detects the writes to a namespace of Atoll.
type atollWrites struct {
	shards   []*Link
	commands commandkeys.Table
	// copied is the fingerprint from before the first pass.
	copied string
	// inferred means that a fingerprint comes from statistics. They can be reset, so they are only compared over a short time.
	inferred bool
	// uncertain means that a write may leave the last fingerprint unchanged.
	uncertain bool
}

// watchAtollWrites must be called before the first pass. The import fails if the source is resharded afterwards.
func (s *Source) watchAtollWrites(ctx context.Context) error {
	shards, err := importer.ListShards(ctx, s.nodes[0].dial)
	if err != nil {
		return fmt.Errorf("list the source's shards: %w", err)
	}
	s.atoll = &atollWrites{commands: commandkeys.NewTable()}
	for _, shard := range shards {
		s.atoll.shards = append(s.atoll.shards, &Link{Dial: shard.Dial, Patience: s.Patience, Log: s.Log})
	}
	s.atoll.copied, err = s.atoll.fingerprint(ctx)
	if s.atoll.uncertain {
		s.Log.Warn("this release of Atoll doesn't show all writes: stop them with atoll ns read-only at the source")
	}
	return err
}

func (a *atollWrites) close() {
	for _, link := range a.shards {
		link.Close()
	}
}

// fingerprint returns a text that changes with the writes to any shard.
func (a *atollWrites) fingerprint(ctx context.Context) (string, error) {
	var all strings.Builder
	a.uncertain = false
	for _, link := range a.shards {
		var info Info
		err := link.DoWithRetry(ctx, func(c *importer.Conn) (err error) {
			if info, err = ReadInfo(ctx, c); err != nil {
				return err
			}
			return info.CheckReplicaLink()
		})
		if err != nil {
			return "", err
		}
		if count := info["namespace_shards"]; count != "" && count != fmt.Sprint(len(a.shards)) {
			return "", fmt.Errorf("the source has %s shards, and the import knows %d: run it again, with a token that may run NAMESPACE SHARDS and NAMESPACE PIN", count, len(a.shards))
		}
		version := info["namespace_data_version"]
		if version == "" {
			version = a.inferVersion(info)
			a.inferred = true
		}
		fmt.Fprintln(&all, info["run_id"], info["process_id"], info["role"], version)
	}
	return all.String(), nil
}

// inferVersion stands in for namespace_data_version, and sets a.uncertain if it can't.
func (a *atollWrites) inferVersion(info Info) string {
	calls := uint64(0)
	if info["namespace_read_only"] != "1" { // Otherwise only scripts that read would count.
		for name := range info {
			if command, ok := strings.CutPrefix(name, "cmdstat_"); ok && a.commands.MayWrite(strings.ToUpper(command)) {
				calls += info.callCount(command)
			}
		}
	}
	version := fmt.Sprint(calls, " ", info["namespace_read_only"])
	// These figures also change when a key expires, which would keep the import from finishing.
	nothingExpires := info["namespace_expires"] == "0"
	if nothingExpires {
		version += fmt.Sprint(" ", info["namespace_keys"], " ", info["namespace_bytes"], " ", info["namespace_logged_bytes"])
	}
	switch {
	case info["namespace_read_only"] == "1":
	case info.IsReplica():
		a.uncertain = true
	case nothingExpires && info["namespace_logged_bytes"] != "":
	case info["connected_slaves"] != "0": // A write that a replica forwards counts in the replica's statistics.
		a.uncertain = true
	}
	return version
}
