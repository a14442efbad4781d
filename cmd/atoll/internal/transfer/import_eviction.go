package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// evictionWait bounds reading the source's memory settings, and applying them to the namespace.
const evictionWait = 30 * time.Second

// memorySettings are a source's maxmemory and maxmemory-policy.
type memorySettings struct {
	policy atollpb.EvictionPolicy
	bytes  int64 // 0 means no limit. For a cluster it is the sum over the primaries.
	// kvrocksBytes is the max-db-size of a Kvrocks, which has neither of the other settings and never evicts.
	kvrocksBytes int64
}

// finished reports whether an import with this result has reached its end, possibly with something left out.
func finished(err error) bool { return err == nil || errors.Is(err, cli.ErrIncomplete) }

// carryEviction gives a namespace the source's eviction policy and memory limit, or prints why it doesn't and the command
// that does. It runs after the import has finished, so a limit can neither fail the import nor evict keys that the
// source's stream still refers to. The data is complete by then, so nothing here changes the exit code. source is nil for
// an import from files.
func carryEviction(ctx context.Context, out io.Writer, f *importFlags, source *importer.Address, to []*destination) {
	ctx, cancel := context.WithTimeout(ctx, evictionWait)
	defer cancel()
	name := "NAME"
	if len(to) == 1 {
		name = to[0].namespace
	}
	m, err := readMemorySettings(ctx, source)
	switch {
	case err != nil:
		fmt.Fprintf(out, "The source's maxmemory and maxmemory-policy are not carried over: %v. To use the namespace as a cache, run atoll ns update %s --eviction POLICY --limit bytes=SIZE\n", err, name)
		return
	case m.kvrocksBytes > 0:
		fmt.Fprintf(out, "The source's max-db-size of %s is not carried over, since it limits a whole server's files. To limit a namespace: atoll ns update %s --limit bytes=SIZE\n",
			units.FormatSize(m.kvrocksBytes), name)
		return
	case m.bytes == 0 && m.policy.Evicts():
		fmt.Fprintf(out, "The source's policy %s is not carried over: its maxmemory is 0, so it evicts nothing. To use the namespace as a cache, run atoll ns update %s --eviction %[1]s --limit bytes=SIZE\n",
			m.policy.Name(), name)
		return
	case m.bytes == 0:
		return
	}
	size := units.FormatSize(m.bytes)
	settings := fmt.Sprintf("The source's maxmemory of %s and its policy %s", size, m.policy.Name())
	if err := m.apply(ctx, f, to); err != nil {
		fmt.Fprintf(out, "%s are not carried over: %v. To set them: atoll ns update %s --eviction %s --limit bytes=%s\n", settings, err, name, m.policy.Name(), size)
	} else {
		fmt.Fprintf(out, "%s are carried over: %s now deletes keys at that limit. To undo that: atoll ns update %[2]s --eviction noeviction --limit bytes=none\n", settings, to[0].namespace)
	}
	fmt.Fprintln(out, "The limit on bytes counts keys and values, while maxmemory also counts Redis' overhead, so the same size usually holds more keys here.")
}

// apply sets the policy and the limit on the destination, unless that would override an operator's choice or delete keys
// at once. The error says why nothing was set.
func (m memorySettings) apply(ctx context.Context, f *importFlags, to []*destination) error {
	switch {
	case !m.policy.Evicts():
		return errors.New("that limit only protects the source's memory, and Atoll keeps its data on disk")
	case f.into == "":
		return errors.New("they apply to all of its databases together, and --map selects some")
	case f.replace:
		return errors.New("with --replace a namespace keeps its settings")
	}
	d := to[0]
	n, err := d.lookUpNamespace(ctx)
	if err != nil {
		return fmt.Errorf("read the namespace's settings: %w", err)
	}
	if n.Limits["bytes"] != (adminapi.Limit{}) || n.Limits["keys"] != (adminapi.Limit{}) {
		return fmt.Errorf("the namespace has its own limit, with the policy %s", cmp.Or(n.Eviction, adminapi.NoEviction))
	}
	used, needed, err := d.usedBytes(ctx)
	if err != nil {
		return fmt.Errorf("read the namespace's size: %w", err)
	}
	// Eviction begins a little below the limit. Redis' compact encodings can make data smaller there than it is here.
	if used > m.bytes-m.bytes/20 {
		return fmt.Errorf("the keys take %d bytes here, so some would be evicted at once", used)
	}
	if needed > m.bytes-m.bytes/20 {
		return errors.New("a shard has more than its share of that limit, so some keys would be evicted at once")
	}
	update := adminapi.UpdateNamespace{Eviction: m.policy.Name(), Limits: map[string]*adminapi.SetLimit{"bytes": {Hard: uint64(m.bytes)}}}
	_, err = d.admin.UpdateNamespace(ctx, d.namespace, update, cli.WithNewKey(), adminapi.WithIfMatch(n.ModifiedRevision), adminapi.WaitApplied(cli.TemporaryWait))
	if err != nil {
		return fmt.Errorf("change the namespace's settings: %w", err)
	}
	return nil
}

// usedBytes asks the data nodes for the namespace's size. The admin API's figure can be a few seconds old. needed is the smallest
// namespace limit at which every shard fits into its share.
func (d *destination) usedBytes(ctx context.Context) (used, needed int64, err error) {
	err = importer.ForEachShard(ctx, d.dial, func(s importer.Shard, c *importer.Conn) error {
		info, err := scan.ReadInfo(ctx, c)
		if err != nil {
			return err
		}
		n, err := strconv.ParseInt(info["namespace_bytes"], 10, 64)
		used, needed = used+n, max(needed, n*hashslot.Count/int64(s.Slots.Len()))
		return err
	})
	return used, needed, err
}

// readMemorySettings returns the settings of a server, or those of all primaries of its Redis Cluster together.
func readMemorySettings(ctx context.Context, source *importer.Address) (memorySettings, error) {
	if source == nil {
		return memorySettings{}, errors.New("files don't contain them")
	}
	m, clustered, err := readNodeMemory(ctx, source)
	if err != nil || !clustered {
		return m, err
	}
	primaries, err := source.Primaries(ctx)
	if err != nil {
		return m, err
	}
	var sum memorySettings
	for i, primary := range primaries {
		if m, _, err = readNodeMemory(ctx, &primary); err != nil {
			return m, fmt.Errorf("%s: %w", primary.Host, err)
		}
		if i > 0 && (m.policy != sum.policy || (m.bytes == 0) != (sum.bytes == 0)) {
			return m, errors.New("they differ between the cluster's primaries")
		}
		sum = memorySettings{policy: m.policy, bytes: sum.bytes + m.bytes}
	}
	return sum, nil
}

// readNodeMemory returns one server's settings, and whether it belongs to a Redis Cluster. It prefers INFO, because
// hosted services forbid CONFIG. Redis before 3.2 has the settings only in CONFIG.
func readNodeMemory(ctx context.Context, a *importer.Address) (m memorySettings, clustered bool, err error) {
	c, err := a.Dial(ctx)
	if err != nil {
		return m, false, err
	}
	defer func() { _ = c.Close() }()
	info, err := scan.ReadInfo(ctx, c)
	if err != nil {
		return m, false, err
	}
	if info.IsKvrocks() {
		m.kvrocksBytes, _ = strconv.ParseInt(info["max_db_size"], 10, 64) // A missing field means no limit.
		return m, false, nil
	}
	limit, policy := info["maxmemory"], info["maxmemory_policy"]
	if limit == "" || policy == "" {
		limit, _ = scan.Setting(ctx, c, "maxmemory") // After an error the value is empty, which is reported below.
		policy, _ = scan.Setting(ctx, c, "maxmemory-policy")
	}
	if m.bytes, err = strconv.ParseInt(limit, 10, 64); err != nil || m.bytes < 0 || policy == "" {
		return m, false, errors.New("neither INFO nor CONFIG GET shows them")
	}
	m.policy, err = atollpb.ParseEvictionPolicy(policy)
	return m, info["cluster_enabled"] == "1", err
}
