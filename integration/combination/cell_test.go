package combination

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// cell is one form and one route under the condition of its run, in a namespace of its own.
type cell struct {
	run   *run
	form  form
	route route
	name  string
	// token is the clients' token. operator is the secret with which the test itself reads and writes.
	token    atomic.Pointer[adminapi.CreatedToken]
	operator string
	shards   []adminapi.Shard // As the namespace was created with them.

	mu       sync.Mutex
	requests []*request
	messages []map[string]int // For each subscriber, how often it has received each message.
}

func newCell(r *run, f form, via route) *cell {
	c := &cell{run: r, form: f, route: via, name: strings.ReplaceAll(f.name+"."+via.name, " ", "-")}
	c.operator = r.site.home.Meta.CreateNamespaceWith(adminapi.CreateNamespace{
		Shards: uint32(c.shardCount()),
		Name:   c.name, Group: r.site.home.ID, Durability: "replicated", ClusterMode: via.clusterMode, Labels: map[string]string{"cell": c.name},
	})
	if via.sharded {
		n, err := r.site.admin.Namespace(r.t.Context(), c.name)
		cluster.Must(r.t, err)
		c.shards = n.Shards
	}
	if via.routed {
		cluster.Must(r.t, c.move(r.site.other, c.shards[0].ID))
	}
	cluster.Must(r.t, c.newToken())
	if f.indexed {
		_, err := c.operate(createIndex(sharedIndex, "{c}")...)
		cluster.Must(r.t, err)
	}
	for _, args := range [][]string{
		{"FUNCTION", "LOAD", library},
		{"EVAL", setupScript, "3", jobs, hash, stable, strconv.Itoa(jobCount), strconv.Itoa(hashFields), strconv.Itoa(stableKeys)},
	} {
		_, err := c.operate(args...)
		cluster.Must(r.t, err)
	}
	nodes := []*cluster.Process{r.site.primary, r.site.replicas[0]}
	if via.standby {
		nodes = append(nodes, r.site.west.Groups[0][0])
	}
	for _, node := range nodes {
		c.subscribe(node)
		// A scan on a replica must find the data.
		node.RetryUntil("having the namespace's data", func(context.Context) error {
			if reply, err := c.send(node.RESPAddr, []string{"DBSIZE"}); err != nil || reply[0][0] != strconv.Itoa(stableKeys+2) {
				return fmt.Errorf("DBSIZE: %q, %w", reply, err)
			}
			return nil
		})
	}
	return c
}

func (c *cell) shardCount() int {
	if c.route.sharded {
		return shardCount
	}
	return 1
}

// move moves a shard, or the namespace if shard is 0, and waits for the switch.
func (c *cell) move(to *cluster.Group, shard uint64) error {
	ctx, cancel := context.WithTimeout(c.run.t.Context(), cluster.ReadyWait)
	defer cancel()
	admin := c.run.site.admin
	out, err := admin.MoveNamespace(ctx, c.name, adminapi.MoveNamespace{To: to.ID, Force: true}, adminapi.WithShard(shard))
	for m := out.Move; err == nil && m.State != adminapi.MoveDone; m, err = admin.ShardMoveStatus(ctx, c.name, shard) {
		time.Sleep(racePause)
	}
	return err
}

func (c *cell) newToken() error {
	if c.route.person { // The cell has a person and a rule of its own, so that it has its own rate of requests.
		c.token.Store(&adminapi.CreatedToken{Secret: c.run.site.provider.Token(oidctest.Claims{"sub": c.name})})
		_, err := c.run.site.admin.SetSignInRule(c.run.t.Context(), adminapi.SignInRule{
			Name: c.name, Claims: map[string]string{"sub": c.name}, Role: "read-write", NamespaceLabels: map[string]string{"cell": c.name},
		})
		return err
	}
	out, err := c.run.site.admin.CreateToken(c.run.t.Context(), c.name, adminapi.CreateToken{}, adminapi.WaitApplied(cluster.ReadyWait))
	if err == nil {
		c.token.Store(&out.Token)
	}
	return err
}

func (c *cell) newRequest(by *client, when string, p *pause) *request {
	c.mu.Lock()
	defer c.mu.Unlock()
	q := &request{cell: c, client: by, id: strconv.Itoa(len(c.requests)), when: when, pause: p}
	c.requests = append(c.requests, q)
	return q
}

// mayFail reports whether the manual allows the failure in this cell.
func (c *cell) mayFail(failure string) bool {
	if strings.HasPrefix(failure, "-MOVED ") && !c.route.clusterMode {
		return false
	}
	return slices.ContainsFunc(c.run.condition.failures, func(prefix string) bool { return strings.HasPrefix(failure, prefix) })
}

// send sends a pipeline to a node over a new connection of the operator, and returns the replies.
func (c *cell) send(addr string, commands ...[]string) (replies [][]string, err error) {
	conn, err := cluster.DialRaw(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	for _, args := range append([][]string{{"AUTH", c.operator}}, commands...) {
		reply, err := conn.Do(args...)
		if err == nil && strings.HasPrefix(reply[0], "-") {
			err = fmt.Errorf("%s: %s", args[0], reply[0])
		}
		if err != nil {
			return nil, err
		}
		replies = append(replies, reply)
	}
	return replies[1:], nil
}

// operate sends one command to the primary of the group home, where each condition leaves the namespace.
func (c *cell) operate(args ...string) ([]string, error) {
	s := c.run.site
	status, err := s.admin.Group(c.run.t.Context(), s.home.ID)
	if err != nil {
		return nil, err
	}
	commands := [][]string{args}
	if c.route.routed && (args[0] == "WRITABLE" || slices.Equal(args, []string{"INFO", "clients"})) { // These describe one node.
		commands = [][]string{{"NAMESPACE", "PIN", fmt.Sprint(c.shards[1].ID)}, args}
	}
	primary, err := s.admin.Node(c.run.t.Context(), status.Primary)
	if err != nil {
		return nil, err
	}
	replies, err := c.send(primary.RESPAddr, commands...)
	if err != nil {
		return nil, err
	}
	return replies[len(replies)-1], nil
}

// persist is like operate for a time at which the cluster may still be recovering. It may execute the command twice.
func (c *cell) persist(args ...string) (reply []string, err error) {
	for until := time.Now().Add(cluster.ReadyWait); ; time.Sleep(racePause) {
		if reply, err = c.operate(args...); err == nil || time.Now().After(until) {
			return reply, err
		}
	}
}

// lengths is a script that returns the lengths of lists and of the series named sum. Another value or an index counts as one element, and a document on whose
// existence the index disagrees as -1.
const lengths = `local n = {}
for i, key in ipairs(KEYS) do
	local id = key:match('doc(%d+)')
	if id then
		n[i] = redis.call('exists', key)
		if redis.call('ft.search', '` + sharedIndex + `', '@id:{' .. id .. '}')[1] ~= n[i] then n[i] = -1 end
	elseif key:find('index') then
		n[i] = redis.pcall('ft.info', key).err and 0 or 1
	elseif redis.call('type', key).ok == 'list' then
		n[i] = redis.call('llen', key)
	else
		n[i] = redis.call('exists', key)
		if n[i] == 1 and key:find('sum') then n[i] = #redis.call('ts.range', key, '-', '+') end
	end
end
return n`

// check checks the effects of all requests.
func (c *cell) check() {
	keys := []string{"{c}"}
	for _, q := range c.requests {
		for _, w := range q.writes {
			keys = append(keys, w.keys...)
		}
	}
	reply, err := c.persist(append([]string{"EVAL_RO", lengths, strconv.Itoa(len(keys))}, keys...)...)
	cluster.Must(c.run.t, err)
	length := map[string]string{}
	for i, key := range keys {
		length[key] = reply[i]
	}
	for _, q := range c.requests {
		if !c.run.condition.losesMessages && q.publishes && q.succeeded() {
			cluster.WaitFor(c.run.t, func() bool { return c.heard(q.id) > 0 })
		}
	}
	for _, q := range c.requests {
		q.check(length, c.heard(q.id))
	}
}

// subscribe subscribes to the requests' messages on a node, and counts them until the test or the connection ends.
func (c *cell) subscribe(node *cluster.Process) {
	conn, err := cluster.DialRaw(node.RESPAddr)
	cluster.Must(c.run.t, err)
	for _, args := range [][]string{{"AUTH", c.operator}, {"SUBSCRIBE", channel}} {
		_, err := conn.Do(args...)
		cluster.Must(c.run.t, err)
	}
	cluster.Must(c.run.t, conn.Conn.SetDeadline(time.Time{}))
	counts := map[string]int{}
	c.messages = append(c.messages, counts)
	var reader sync.WaitGroup
	reader.Go(func() {
		for m, err := conn.Reply(); err == nil; m, err = conn.Reply() {
			c.mu.Lock()
			counts[m[len(m)-1]]++
			c.mu.Unlock()
		}
	})
	c.run.t.Cleanup(func() {
		conn.Close()
		reader.Wait()
	})
}

// heard returns the most times that one subscriber has received a message.
func (c *cell) heard(message string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, counts := range c.messages {
		n = max(n, counts[message])
	}
	return n
}
