package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// A Redis Cluster is imported from all its shards concurrently. Each shard is treated as a separate server with its own
// position. All shards write to one namespace, which leads to three rules:
//   - If one shard needs a new full sync, all do, because the namespace doesn't record which shard a key came from.
//   - All shards finish at the same moment, when none has writes left.
//   - The import stops when slots move, and a position is only valid for the slot layout in which it was written. A
//     slot migration arrives as a DEL from one shard and a RESTORE from another, in no defined order.
//
// If the namespace is sharded, each shard of the source has a position in every shard that has some of its slots. The first has one in
// all of them, since it empties and locks the namespace.

// sourceShard is a primary of a Redis Cluster.
type sourceShard struct {
	addr   string
	slots  string
	ranges []hashslot.Range // slots, parsed
	name   string           // the host name that it announces, if any
}

// address returns the shard's address, with the credentials and TLS settings of a, the address of another node. The
// nodes may share one certificate, or each have their own.
func (s sourceShard) address(a Address) Address {
	host, _, _ := net.SplitHostPort(s.addr)
	a.Network, a.Host, a.aliases = "tcp", s.addr, []string{host}
	if s.name != "" {
		a.aliases = []string{s.name, host}
	}
	return a
}

// ErrSlotsMigrating means that slots of the source cluster are moving, or have moved, between its primaries.
var ErrSlotsMigrating = errors.New("slots are migrating between the source's shards: wait until that has finished, and start over with --replace")

var (
	errFullSync       = errors.New("the source has to be copied again from the start")
	errNoSourceShards = errors.New("the source cluster has no primary that serves slots")
)

// sourceShardsOf asks a Redis Cluster node for the primaries that serve slots, sorted by their first slot.
func sourceShardsOf(ctx context.Context, a *Address) ([]sourceShard, error) {
	c, err := a.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	v, err := c.Do(ctx, "CLUSTER", "NODES")
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(a.Host)
	list, err := parseSourceShards(string(textOf(v)), host)
	if err != nil || !slices.ContainsFunc(list, func(s sourceShard) bool { return s.name != "" }) {
		return list, err
	}
	return list, preferHostnames(ctx, c, list)
}

// preferHostnames gives the shards their announced host names as addresses, if the cluster tells its clients to use those. Only
// CLUSTER SLOTS shows that preference.
func preferHostnames(ctx context.Context, c *Conn, list []sourceShard) error {
	ranges, err := c.Do(ctx, "CLUSTER", "SLOTS")
	if Refused(err) {
		return nil
	}
	endpoints := map[string]bool{}
	for _, slots := range listOf(ranges) {
		if fields := listOf(slots); len(fields) > 2 && len(listOf(fields[2])) > 0 {
			endpoints[string(textOf(listOf(fields[2])[0]))] = true
		}
	}
	for i, s := range list {
		if _, port, err := net.SplitHostPort(s.addr); err == nil && s.name != "" && endpoints[s.name] {
			list[i].addr = net.JoinHostPort(s.name, port)
		}
	}
	return err
}

// Primaries returns the addresses of all primaries in this server's Redis Cluster, sorted by their first slot.
func (a *Address) Primaries(ctx context.Context) ([]Address, error) {
	list, err := sourceShardsOf(ctx, a)
	var all []Address
	for _, s := range list {
		all = append(all, s.address(*a))
	}
	return all, err
}

// Primary is a primary of a Redis Cluster, with its slots.
type Primary struct {
	Address Address
	Slots   []hashslot.Range
}

// SlotOwners is like Primaries, and also returns their slots. A cluster that serves no slot has none.
func (a *Address) SlotOwners(ctx context.Context) (all []Primary, err error) {
	list, err := sourceShardsOf(ctx, a)
	if errors.Is(err, errNoSourceShards) {
		return nil, nil
	}
	for _, s := range list {
		all = append(all, Primary{s.address(*a), s.ranges})
	}
	return all, err
}

func parseSourceShards(nodes, host string) (list []sourceShard, err error) {
	for line := range strings.Lines(nodes) {
		words := strings.Fields(line)
		// A failed primary is still included, until another node takes over its slots.
		if len(words) < 9 || !strings.Contains(words[2], "master") {
			continue
		}
		if strings.Contains(line, "[") {
			return nil, ErrSlotsMigrating
		}
		addr, _, _ := strings.Cut(words[1], "@")
		if i := strings.LastIndexByte(addr, ':'); i >= 0 { // IPv6 comes without brackets, and a node may not know its own host
			addr = net.JoinHostPort(cmp.Or(addr[:i], host), addr[i+1:])
		}
		ranges := make([]hashslot.Range, len(words)-8)
		for i, word := range words[8:] {
			r := &ranges[i]
			if n, _ := fmt.Sscanf(word, "%d-%d", &r.First, &r.Last); n == 0 || !hashslot.All().Contains(r.First) {
				return nil, fmt.Errorf("a node of the source cluster reports an invalid slot range, %.50q", word)
			}
			r.Last = max(r.Last, r.First)
		}
		_, name, _ := strings.Cut(words[1], ",")
		name, _, _ = strings.Cut(name, ",")
		list = append(list, sourceShard{addr: addr, name: name, slots: strings.Join(words[8:], " "), ranges: ranges})
	}
	if len(list) == 0 {
		return nil, errNoSourceShards
	}
	slices.SortFunc(list, func(a, b sourceShard) int { return cmp.Compare(a.ranges[0].First, b.ranges[0].First) })
	return list, nil
}

// layout describes how the slots are grouped into shards.
func layout(list []sourceShard) string {
	var all []string
	for _, s := range list {
		all = append(all, s.slots)
	}
	return strings.Join(all, "; ")
}

// importCluster imports all shards.
func (l *Live) importCluster(ctx context.Context) error {
	if l.Routes.To != nil {
		return errors.New("a Redis Cluster has one database: give --into, not --map")
	}
	list, err := sourceShardsOf(ctx, &l.Source)
	if err != nil {
		return err
	}
	l.Log.Info("the source is a Redis Cluster", "shards", len(list))
	ranges := 0
	for _, s := range list {
		ranges += len(s.ranges)
	}
	var targets []*Target
	shards := make([]*Live, len(list))
	for i, s := range list {
		one := &Live{Source: l.Source, Shard: true, Skip: l.Skip, SpoolDir: l.SpoolDir, SpoolMax: l.SpoolMax / int64(len(list)), ValueMax: l.ValueMax, Log: l.Log, Finish: l.Finish}
		one.retry = Retry{Peer: "the shard " + s.addr, Log: l.Log, Patience: l.Source.Patience}
		config := l.Routes.Targets[0].Config
		config.Name += " " + strconv.Itoa(s.ranges[0].First)
		if one.Routes.Targets = []*Target{{Config: config, sourceRanges: ranges}}; i > 0 {
			one.Routes.Targets[0].slots = s.ranges
		}
		one.Routes.assignConfigDigests(layout(list))
		defer one.Routes.close()
		targets = append(targets, one.Routes.Targets...)
		one.locate = func(ctx context.Context) (Address, error) { return l.primaryOf(ctx, s, list) }
		shards[i] = one
	}
	l.progress.mu.Lock()
	l.sourceShards = shards
	l.progress.mu.Unlock()
	for {
		err := l.runSourceShards(ctx, layout(list))
		if err == nil {
			return l.endClusterImport(ctx, layout(list), targets)
		}
		if !errors.Is(err, errFullSync) {
			return err
		}
		l.Log.Info("the copy of all shards begins")
		indexes := new(sharedIndexes)
		for i, s := range shards {
			mode := Beside
			if i == 0 {
				mode = Hold
			}
			if err := s.beginFromScratch(ctx, mode); err != nil {
				return err
			}
			s.fresh, s.clusterIndexes = true, indexes
		}
	}
}

// endClusterImport ends the import of a Redis Cluster, unless slots are moving or have moved since the last check. It asks
// every primary, because a primary only reports its own migrating slots.
func (l *Live) endClusterImport(ctx context.Context, slots string, targets []*Target) error {
	for _, s := range l.sourceShards {
		list, err := sourceShardsOf(ctx, &s.Source)
		if err != nil {
			return fmt.Errorf("check the slots at %s: %w", s.Source.Host, err)
		}
		if layout(list) != slots {
			return ErrSlotsMigrating
		}
	}
	if err := l.reportDivergedIndexes(ctx, targets); err != nil {
		return err
	}
	if err := l.reportDivergedLibraries(ctx, targets); err != nil {
		return err
	}
	if err := spreadLibraries(ctx, targets[0]); err != nil {
		return fmt.Errorf("give all shards the same functions: %w", err)
	}
	return endAll(ctx, targets)
}

// primaryOf returns the address of the primary that now has a shard's slots. It asks the known primaries if the given node is down.
func (l *Live) primaryOf(ctx context.Context, s sourceShard, known []sourceShard) (Address, error) {
	list, err := sourceShardsOf(ctx, &l.Source)
	for ; err != nil && !Permanent(err) && len(known) > 0; known = known[1:] {
		list, err = sourceShardsOf(ctx, new(known[0].address(l.Source)))
	}
	if err != nil {
		return Address{}, err
	}
	for _, now := range list {
		if now.slots == s.slots {
			return now.address(l.Source), nil
		}
	}
	return Address{}, ErrSlotsMigrating
}

// slotsEvery is how often the import checks for slot migrations.
const slotsEvery = 2 * time.Second

// runSourceShards imports from all shards, until one fails or all have caught up.
func (l *Live) runSourceShards(ctx context.Context, slots string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var runs, watches sync.WaitGroup
	all := &sourceShardBarrier{shards: len(l.sourceShards), quiet: map[*Live]bool{}}
	for _, s := range l.sourceShards {
		s.all = all
		runs.Go(func() {
			if err := s.follow(ctx); err != nil {
				cancel(err)
			}
		})
	}
	watching, stop := context.WithCancel(ctx)
	watches.Go(func() {
		for range retry.Ticks(watching, slotsEvery) {
			if list, err := sourceShardsOf(watching, &l.Source); errors.Is(err, ErrSlotsMigrating) || err == nil && layout(list) != slots {
				cancel(ErrSlotsMigrating)
			}
		}
	})
	runs.Wait()
	stop()
	watches.Wait()
	return context.Cause(ctx)
}

// sourceShardBarrier detects the moment at which all shards are caught up.
type sourceShardBarrier struct {
	mu     sync.Mutex
	shards int
	quiet  map[*Live]bool
	over   bool
}

// markCaughtUp records whether a shard is caught up, and reports whether all shards have been caught up at the same moment.
func (t *sourceShardBarrier) markCaughtUp(l *Live, quiet bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.quiet, l)
	if quiet {
		t.quiet[l] = true
	}
	t.over = t.over || len(t.quiet) == t.shards
	return t.over
}
