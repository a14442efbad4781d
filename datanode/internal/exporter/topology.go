package exporter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"strconv"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/follow"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

var (
	// errReplica means that the target's address is that of a replica.
	errReplica = errors.New("the target is a replica: give the address of its primary")
	// errMigrating means that keys are moving between the target's primaries, so that neither scans nor checkpoints cover them.
	errMigrating = errors.New("slots of the target cluster are migrating: the export can continue once that has finished")
)

// retryEvery is the pause between two attempts to reach the target.
const retryEvery = 200 * time.Millisecond

// topology holds the connections to all primaries of the target.
type topology struct {
	nodes     []*node
	owners    []*node // By slot. Nil unless the target is a cluster.
	layout    uint64  // A digest of how the slots are divided, which a failover doesn't change.
	clustered bool
	known     []importer.Address // Further nodes to ask for the primaries.
}

// slotTags returns a hash tag, with its braces, for each slot.
var slotTags = sync.OnceValue(func() []string {
	tags := make([]string, hashslot.Count)
	for i, missing := 0, len(tags); missing > 0; i++ {
		tag := strconv.Itoa(i)
		if slot := hashslot.OfTag([]byte(tag)); tags[slot] == "" {
			tags[slot] = "{" + tag + "}"
			missing--
		}
	}
	return tags
})

// inSlot returns the name that one of the export's own keys has in a slot.
func (t *topology) inSlot(name string, slot int) string {
	if !t.clustered {
		return name
	}
	return name + slotTags()[slot]
}

// temporaryKey returns the name under which a large value of a slot is built. It has a hash tag also outside a cluster, because a
// proxy may hide shards, and then refuses a RENAME between slots.
func (*topology) temporaryKey(slot int) string { return temporaryPrefix + slotTags()[slot] }

// scanKeys calls visit with pages of the application's keys in a database of all nodes. visit may use the node.
func (t *topology) scanKeys(ctx context.Context, db int, visit func(n *node, keys []string) error) error {
	for _, n := range t.nodes {
		if err := n.scanKeys(ctx, db, func(keys []string) error { return visit(n, keys) }); err != nil {
			return err
		}
	}
	return nil
}

func (t *topology) nodeOf(key string) *node {
	if !t.clustered {
		return t.nodes[0]
	}
	return t.owners[hashslot.Of([]byte(key))]
}

// eachNode calls fn for all nodes concurrently, and returns the error of the first node that has one.
func (t *topology) eachNode(fn func(*node) error) error {
	errs := make([]error, len(t.nodes))
	var calls sync.WaitGroup
	for i, n := range t.nodes {
		calls.Go(func() { errs[i] = fn(n) })
	}
	calls.Wait()
	return cmp.Or(errs...)
}

func (t *topology) close() {
	for _, n := range t.nodes {
		_ = n.conn.Close()
	}
	t.nodes = nil
}

// connect replaces the connections. It writes nothing.
func (t *target) connect(ctx context.Context) (err error) {
	t.close()
	seed := t.To
	primaries := []importer.Primary{{Address: seed, Slots: []hashslot.Range{hashslot.All()}}}
	if t.clustered {
		if primaries, err = t.findPrimaries(ctx, seed); err != nil {
			return err
		}
	}
	t.layout = layoutOf(primaries)
	for _, primary := range primaries {
		n := &node{address: primary.Address, slots: primary.Slots, home: t.server.routes.home()}
		if n.conn, err = n.address.Dial(ctx); err != nil {
			return n.explain("connect", err)
		}
		t.nodes = append(t.nodes, n)
		if n.info, err = scan.ReadInfo(ctx, n.conn); err != nil {
			return n.explain("connect", err)
		}
		if n.info.IsReplica() {
			return fmt.Errorf("%w: %s: %w", follow.ErrTargetLost, n.address.Host, errReplica)
		}
		n.stateKey = t.inSlot(importer.ExportKey, n.slots[0].First)
		n.ledgerKey = t.inSlot(ledgerKey, n.slots[0].First)
	}
	if err := t.assignSlots(); err != nil {
		return err
	}
	t.nodeOf(importer.ExportKey).stateKey = importer.ExportKey // An import looks for this name, to detect a loop.
	return t.checkLayout(ctx)
}

func (t *topology) findPrimaries(ctx context.Context, seed importer.Address) (primaries []importer.Primary, err error) {
	for _, address := range append([]importer.Address{seed}, t.known...) {
		primaries, err = askForPrimaries(ctx, address)
		if !isTransient(err) {
			break
		}
	}
	if err == nil {
		t.known = nil
		for _, primary := range primaries {
			t.known = append(t.known, primary.Address)
		}
	}
	return primaries, err
}

func askForPrimaries(ctx context.Context, address importer.Address) ([]importer.Primary, error) {
	primaries, err := address.SlotOwners(ctx)
	if errors.Is(err, importer.ErrSlotsMigrating) {
		return nil, fmt.Errorf("%w: %w", follow.ErrTargetLost, errMigrating)
	}
	return primaries, (&node{address: address}).explain("CLUSTER NODES", err)
}

func layoutOf(primaries []importer.Primary) uint64 {
	digest := fnv.New64a()
	for _, primary := range primaries {
		fmt.Fprint(digest, primary.Slots)
	}
	return digest.Sum64()
}

func (t *topology) assignSlots() error {
	if !t.clustered {
		return nil
	}
	t.owners = make([]*node, hashslot.Count)
	for _, n := range t.nodes {
		for _, slots := range n.slots {
			for slot := slots.First; slot <= min(slots.Last, hashslot.Count-1); slot++ {
				t.owners[slot] = n
			}
		}
	}
	for slot, owner := range t.owners {
		if owner == nil {
			return fmt.Errorf("%w: no primary of the target cluster serves slot %d", follow.ErrTargetLost, slot)
		}
	}
	return nil
}

// checkLayout fails if slots are moving or have moved. It asks every primary, because each reports only its own migrations.
func (t *topology) checkLayout(ctx context.Context) error {
	if !t.clustered {
		return nil
	}
	return t.eachNode(func(n *node) error {
		primaries, err := askForPrimaries(ctx, n.address)
		if err == nil && layoutOf(primaries) != t.layout {
			return fmt.Errorf("%w: %w", follow.ErrTargetLost, errMigrating)
		}
		return err
	})
}

// retry calls a step of the plan, which reads both sides, and repeats it on new connections if either is unavailable.
func (t *target) retry(ctx context.Context, step func(context.Context) error) error {
	if len(t.nodes) > 0 {
		if err := step(ctx); !isTransient(err) {
			return err
		}
	}
	return t.reconnect(ctx, step)
}

// reconnect connects and calls then, until both succeed, one fails for good, or the target's patience ends.
func (t *target) reconnect(ctx context.Context, then func(context.Context) error) error {
	patience := cmp.Or(t.To.Patience, importer.Patience)
	since := time.Now()
	logged := ""
	for {
		err := t.connect(ctx)
		if err == nil {
			err = then(ctx)
		}
		reply, _ := errors.AsType[importer.ReplyError](err)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !isTransient(err):
			return err
		case hasCode(reply, "NOREPLICAS") && !t.opened:
			return fmt.Errorf("the target refuses writes: lower its min-replicas-to-write, or connect its replicas (%s)", string(reply))
		case errors.Is(err, errMigrating) && t.opened && !t.Finish: // Resharding may take hours, and nobody is waiting.
			since = time.Now()
		case time.Since(since) >= patience:
			// The cause is not wrapped, so that no caller retries it.
			return fmt.Errorf("the export gave up after %s, repeat the command to resume it: %s", patience, err.Error())
		}
		if err.Error() != logged {
			logged = err.Error()
			t.Log.Warn("the target is not available, trying again", "err", err)
		}
		if err := scan.Wait(ctx, retryEvery); err != nil {
			return err
		}
	}
}
