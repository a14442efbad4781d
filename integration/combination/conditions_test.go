package combination

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// condition is a state of the server that begins and ends.
type condition struct {
	name string
	args []string // Flags for the nodes of the group home.
	// begin brings the condition about, and returns the function that ends it, if there is one.
	begin func(*run) (end func())
	// failures are the ways in which the manual lets a request fail: beginnings of error replies, or the constants below.
	failures      []string
	refuses       func(*cell) bool // If it is true for a cell, none of its requests may succeed while the condition lasts.
	refusesSome   bool             // At least one request must fail.
	holds         bool             // Requests may get no reply until the condition has ended.
	hangsUp       bool             // Clients disconnect when they have sent half of a request.
	tokensOnly    bool             // The condition can't happen to a person.
	needsStandby  bool             // The site has a standby region, whatever the routes are.
	activeOnly    bool             // No route leads through the standby region.
	losesMessages bool             // Subscribers may miss messages.
	needsRealTime bool             // The nodes are real processes, because a simulation has no other programs, and computing takes no time in it.
}

// These failures are not error replies of the server.
const (
	closed        = "-closed"  // The connection has ended, so the outcome is unknown.
	hungUp        = "-hung up" // The client has disconnected before it completed its request.
	watchFailed   = "-EXEC answered nil"
	noRule        = "-API " + adminapi.CodeForbidden + ": no sign-in rule matches"
	apiUnable     = "-API " + adminapi.CodeUnavailable
	invalidCursor = "-ERR invalid cursor"
)

// notApplied is the reply to a read on a replica that can't learn in time whether a write is committed.
const notApplied = "-ERR this replica has not applied "

func conditions() []condition {
	writes := func(c *cell) bool { return c.form.writes }
	readsLocally := func(c *cell) bool { return c.route.name == "replica" || c.route.name == "standby" }
	needsPrimary := func(c *cell) bool { return c.form.writes || c.form.name != "subscription" && !readsLocally(c) }
	// A routed client subscribes in the group other.
	needsHome := func(c *cell) bool { return c.form.name != "subscription" || !c.route.routed }
	// What a client may see when another node becomes its namespace's primary.
	newPrimary := []string{watchFailed, invalidCursor, "-MOVED ", apiUnable}
	// What it may see in addition when nodes lose contact.
	lostContact := slices.Concat(newPrimary, []string{closed, "-MAYBE ", "-TRYAGAIN ", "-NOREPLICAS ", notApplied})
	return []condition{
		{name: "none", begin: func(*run) func() { return nil }},
		{name: "at the quota", begin: limit("keys", 1), failures: []string{"-LIMIT keys"}, refuses: writes},
		{name: "evicting", begin: evict},
		{name: "rate-limited", begin: limit("commands_per_second", 1), refusesSome: true, failures: []string{"-LIMIT commands per second", "-API " + adminapi.CodeTooMuch}},
		{name: "out of execution time", needsRealTime: true, begin: exhaustExecutionTime, holds: true, failures: []string{"-API " + adminapi.CodeTooMuch}},
		{name: "competing for processors", needsRealTime: true, begin: competeForProcessors},
		{name: "paused", begin: pauseWrites, holds: true, refuses: writes},
		{name: "read-only", begin: readOnly, failures: []string{"-NSREADONLY "}, refuses: writes},
		{name: "token revoked", begin: revoke, failures: []string{"-NOAUTH ", "-WRONGPASS ", closed, "-API " + adminapi.CodeUnauthorized, noRule}, refuses: func(*cell) bool { return true }},
		{name: "restored by its owner", begin: restoreAsOwner},
		{name: "rules narrowed", begin: narrowRules, tokensOnly: true, failures: []string{"-NOPERM ", closed}, refuses: func(c *cell) bool { return c.form.writes || c.form.name == "subscription" }},
		{name: "client gone", begin: func(*run) func() { return nil }, hangsUp: true, failures: []string{hungUp}},
		{name: "too few replicas", losesMessages: true, begin: loseReplica, holds: true, failures: []string{"-NOREPLICAS ", "-MAYBE ", "-TRYAGAIN ", notApplied}, refuses: writes},
		{name: "disk in its reserve", args: []string{"--disk-reserve", "1200MiB"}, begin: leaveOneGiB},
		{name: "low disk", args: []string{"--disk-reserve", "3GiB"}, begin: fillDisk, failures: []string{"-MISCONF "}, refuses: writes},
		{name: "switchover", losesMessages: true, begin: switchOver, failures: newPrimary},
		{name: "switchovers in a row", losesMessages: true, begin: switchOverRepeatedly, failures: newPrimary},
		{name: "move", losesMessages: true, begin: move, failures: append(slices.Clone(newPrimary), "-TRYAGAIN the namespace has moved", feedMoved)},
		{name: "split", losesMessages: true, begin: split, failures: append(slices.Clone(newPrimary), feedSplit, feedNeedsPin, pinUnknown, pinOutdated)},
		{name: "failover", losesMessages: true, begin: failOver, holds: true, failures: lostContact},
		{name: "no lease", losesMessages: true, begin: partition, holds: true, refuses: needsPrimary,
			failures: append(slices.Clone(lostContact), "-READONLY this node can't reach", "-API "+adminapi.CodeNoLeader)},
		{name: "outdated metadata", activeOnly: true, losesMessages: true, begin: rollBackMetadata, refuses: func(c *cell) bool { return c.route.api },
			failures: append(slices.Clone(lostContact), "-LOADING ", "-API "+adminapi.CodeNoLeader)},
		{name: "stopped group", activeOnly: true, losesMessages: true, begin: rollBackReplicas, holds: true, refuses: needsHome,
			failures: append(slices.Clone(lostContact), "-NSREADONLY ", "-LOADING ")},
		{name: "region switch", needsStandby: true, losesMessages: true, begin: switchRegions, failures: newPrimary},
		{name: "standby cut off", needsStandby: true, activeOnly: true, begin: cutOffStandby},
		{name: "link between regions cut", needsStandby: true, losesMessages: true, begin: cutOffStandby, holds: true,
			refuses:  func(c *cell) bool { return c.route.standby && c.form.writes },
			failures: append(slices.Clone(lostContact), "-READONLY this node can't reach", "-API "+adminapi.CodeNoLeader)},
		{name: "counting hot keys", begin: countHotKeys},
		{name: "read by an operator", begin: dumpBeyondTheLimit},
		{name: "exported", needsRealTime: true, begin: finishExport, failures: []string{"-NSREADONLY "}, refuses: writes},
	}
}

// update changes the namespaces of all cells, and waits until the nodes know. A limit on keys is that of each shard.
func (r *run) update(each adminapi.UpdateNamespace) {
	r.eachCell(func(c *cell) error {
		in := each
		if keys := each.Limits["keys"]; keys != nil {
			in.Limits = map[string]*adminapi.SetLimit{"keys": {Hard: keys.Hard * uint64(c.shardCount())}}
		}
		_, err := r.site.admin.UpdateNamespace(r.t.Context(), c.name, in, adminapi.WaitApplied(cluster.ReadyWait))
		return err
	})
}

func limit(name string, hard uint64) func(*run) func() {
	return func(r *run) func() {
		r.update(adminapi.UpdateNamespace{Limits: map[string]*adminapi.SetLimit{name: {Hard: hard}}})
		return func() { r.update(adminapi.UpdateNamespace{Limits: map[string]*adminapi.SetLimit{name: nil}}) }
	}
}

// repeatLongScripts sends scripts of some milliseconds through each of the clients. They end once stopped is set.
func (r *run) repeatLongScripts(clients []func(...string) ([]string, error), stopped *atomic.Bool) *sync.WaitGroup {
	// The scripts share the processors, so on a slow machine one of them may take seconds.
	for _, node := range slices.Concat(r.site.home.Nodes, r.site.other.Nodes) {
		_, err := node.Do(r.t.Context(), r.site.home.Meta.AdminToken(), "CONFIG", "SET", "busy-reply-threshold", "600000")
		cluster.Must(r.t, err)
	}
	var scripts sync.WaitGroup
	for i, send := range clients {
		scripts.Go(func() {
			for !stopped.Load() {
				if _, err := send("EVAL", "for i = 1, 1e6 do end", "1", fmt.Sprint("{c}script", i)); err != nil {
					r.t.Errorf("a long script: %v", err)
					return
				}
			}
		})
	}
	return &scripts
}

// competeForProcessors makes all namespaces run long scripts on two connections, so that they take turns without a limit.
func competeForProcessors(r *run) func() {
	var clients []func(...string) ([]string, error)
	for _, c := range r.cells {
		clients = append(clients, c.operate, c.operate)
	}
	var stopped atomic.Bool
	scripts := r.repeatLongScripts(clients, &stopped)
	return func() {
		stopped.Store(true)
		scripts.Wait()
	}
}

// exhaustExecutionTime puts each namespace into debt on the primary, with long scripts under a limit of a millisecond per second.
func exhaustExecutionTime(r *run) func() {
	lift := limit("execution_ms_per_second", 1)(r)
	var clients []func(...string) ([]string, error)
	for _, c := range r.cells {
		clients = append(clients, c.operate)
	}
	var lifted atomic.Bool
	scripts := r.repeatLongScripts(clients, &lifted)
	for _, c := range r.cells {
		cluster.WaitFor(r.t, func() bool {
			n, err := r.site.admin.Namespace(r.t.Context(), c.name)
			return err == nil && n.Usage != nil && n.Usage.Limited > 0
		})
	}
	return func() {
		lifted.Store(true)
		lift()
		scripts.Wait()
	}
}

// evict fills each namespace with keys that may be evicted. The requests' own keys may not.
func evict(r *run) func() {
	const keys = 6 * raceRequests // A request creates up to four keys.
	r.eachCell(func(c *cell) error {
		_, err := c.operate("EVAL", "for i = 1, ARGV[1] do redis.call('set', '{c}filler' .. i, '', 'ex', 3600) end", "1", "{c}", strconv.Itoa(keys))
		return err
	})
	r.update(adminapi.UpdateNamespace{Eviction: "volatile-lru", Limits: map[string]*adminapi.SetLimit{"keys": {Hard: keys}}})
	return func() {
		for _, c := range r.cells {
			cluster.WaitFor(r.t, func() bool {
				info, err := c.operate("INFO", "stats")
				return err == nil && !strings.Contains(info[0], "evicted_keys:0")
			})
		}
		r.update(adminapi.UpdateNamespace{Eviction: "noeviction", Limits: map[string]*adminapi.SetLimit{"keys": nil}})
	}
}

func pauseWrites(r *run) func() {
	send := func(args ...string) {
		r.eachCell(func(c *cell) error {
			_, err := c.operate(args...)
			return err
		})
	}
	send("CLIENT", "PAUSE", "60000", "WRITE")
	return func() { send("CLIENT", "UNPAUSE") }
}

func readOnly(r *run) func() {
	r.update(adminapi.UpdateNamespace{ReadOnly: new(true)})
	return func() { r.update(adminapi.UpdateNamespace{ReadOnly: new(false)}) }
}

// revoke revokes the clients' tokens, and removes people's rules. The condition ends when the clients get new ones.
func revoke(r *run) func() {
	r.eachCell(func(c *cell) error {
		if c.route.person {
			_, err := r.site.admin.RemoveSignInRule(r.t.Context(), c.name)
			return err
		}
		_, err := r.site.admin.RevokeToken(r.t.Context(), c.name, c.token.Load().ID, adminapi.WaitApplied(cluster.ReadyWait))
		return err
	})
	return func() { r.eachCell((*cell).newToken) }
}

// narrowRules takes writing and all channels from the clients' tokens. Afterwards their rules allow just what the forms need.
func narrowRules(r *run) func() {
	set := func(rules string) {
		r.eachCell(func(c *cell) error {
			in := adminapi.UpdateToken{Rules: new(rules + c.form.rules)}
			_, err := r.site.admin.UpdateToken(r.t.Context(), c.name, c.token.Load().ID, in, adminapi.WaitApplied(cluster.ReadyWait))
			return err
		})
	}
	set("+@all %R~{c}* resetchannels")
	return func() { set("-@dangerous ~{c}* &{c}* &" + channel) }
}

// awaitRefusal waits until the primary would refuse a write with the given error code.
func (r *run) awaitRefusal(code string) {
	r.site.home.Meta.RetryUntil("answering "+code, func(context.Context) error {
		if _, err := r.cells[0].operate("WRITABLE"); err == nil || !strings.Contains(err.Error(), code) {
			return fmt.Errorf("the error of WRITABLE is %w", err)
		}
		return nil
	})
}

// loseReplica kills a replica that every write needs, and that no route uses.
func loseReplica(r *run) func() {
	extra := r.site.home.Join()
	r.site.home.AwaitInSync()
	r.site.home.Update(adminapi.UpdateGroup{MinInSync: 4})
	extra.Kill()
	r.awaitRefusal("NOREPLICAS")
	return extra.Restart
}

// fillDisk fills the disk of all nodes. With automatic failover, the group would switch over from one full node to the next.
func fillDisk(r *run) func() {
	r.site.home.Meta.DisableFailover()
	end := leaveOneGiB(r)
	r.awaitRefusal("MISCONF")
	return end
}

func leaveOneGiB(r *run) func() {
	fill := func(percent uint64) {
		for _, node := range r.site.home.Nodes {
			node.Computer.Disk.SetUsedPercent(percent)
		}
	}
	fill(99)
	for _, node := range r.site.home.Nodes {
		node.WaitLog("writes_refused=true")
	}
	return func() { fill(0) }
}

func switchOver(r *run) func() {
	r.site.home.Meta.SwitchOverTo(r.site.idOf(r.site.replicas[0]))
	return func() { r.site.home.Meta.SwitchOverTo(r.site.idOf(r.site.replicas[1])) }
}

// switchOverRepeatedly asks for each switchover as soon as the one before is recorded. RetryUntil would pause for too long.
func switchOverRepeatedly(r *run) func() {
	targets := []*cluster.Process{r.site.replicas[0], r.site.replicas[1], r.site.primary}
	for _, target := range slices.Repeat(targets, 3) {
		deadline := time.Now().Add(cluster.ReadyWait)
		for {
			_, err := r.site.admin.Promote(r.t.Context(), 1, adminapi.Promote{Target: r.site.idOf(target)})
			if err == nil {
				break
			}
			if time.Now().After(deadline) {
				r.t.Fatalf("a switchover: %v", err)
			}
			time.Sleep(time.Millisecond)
		}
	}
	last := r.site.idOf(r.site.primary)
	r.site.home.Await("finishing the last switchover", func(s adminapi.GroupStatus) bool { return s.Primary == last })
	return nil
}

func move(r *run) func() {
	to := func(g *cluster.Group) {
		r.eachCell(func(c *cell) error {
			switch {
			case !c.route.sharded:
				return c.move(g, 0)
			case c.route.clusterMode && c.form.name == "scan": // As in Redis Cluster, a node's scan misses the keys that leave it.
				return c.move(g, c.shards[0].ID)
			}
			return c.move(g, c.shards[1].ID)
		})
	}
	to(r.site.other)
	return func() { to(r.site.home) }
}

// split splits the shard with the requests' keys. All children are in the group home. With a search index, that must be refused.
func split(r *run) func() {
	r.eachCell(func(c *cell) error {
		_, err := cluster.Reshard(r.t.Context(), r.site.admin, c.name, 2*c.shardCount(), r.site.home.ID)
		switch {
		case c.form.indexed && err == nil:
			return errors.New("a namespace with a search index was split")
		case c.form.indexed && strings.Contains(err.Error(), "search indexes"):
			return nil
		}
		return err
	})
	return nil
}

func failOver(r *run) func() {
	r.site.primary.Kill()
	return func() {
		dead := r.site.idOf(r.site.primary)
		r.site.home.Await("seeing another primary", func(s adminapi.GroupStatus) bool { return s.Primary != dead })
	}
}

// partition cuts all links among the metadata node and the group home, so that the primary loses its lease and gets no successor.
func partition(r *run) func() {
	nodes := append([]*cluster.Process{r.site.home.Meta}, r.site.home.Nodes...)
	setLinks := func(manner machinetest.Manner) {
		for i, a := range nodes {
			for _, b := range nodes[:i] {
				a.LinkTo(b).Set(manner)
				b.LinkTo(a).Set(manner)
			}
		}
	}
	setLinks(machinetest.Hangs)
	r.site.primary.RetryUntil("having lost its lease", func(ctx context.Context) error {
		if _, err := r.site.primary.Do(ctx, "", "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"); err == nil {
			return errors.New("it still names a primary")
		}
		return nil
	})
	return func() { setLinks(machinetest.Works) }
}
