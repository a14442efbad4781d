package nemesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/internal/retry"
)

const (
	ledgerDB    = 1 // database 0 holds the keys of the linearizability workload
	flushEvery  = 8 // rounds between two FLUSHDBs; the disks are small
	reportedMax = 10

	transferScript = `redis.call('decrby', KEYS[1], ARGV[1]) redis.call('incrby', KEYS[2], ARGV[1]) return redis.call('hincrby', KEYS[3], ARGV[2], 1)`
)

// actions are what a ledger client chooses from.
var actions = []action{setOnce, setWait, push, take, transfer, scripted, audit}

// roundKeys names the keys of one round.
type roundKeys int

func (r roundKeys) key(name string) string { return fmt.Sprintf("r%d:%s", r, name) }
func (r roundKeys) account(i int) string   { return r.bank(fmt.Sprint("account:", i)) }

// The keys that one request may combine share a hash tag.
func (r roundKeys) job(name string) string  { return "{" + r.key("jobs") + "}" + name }
func (r roundKeys) bank(name string) string { return "{" + r.key("bank") + "}" + name }

func (r roundKeys) readAccounts() command {
	get := command{"MGET"}
	for i := range accounts {
		get = append(get, r.account(i))
	}
	return get
}

type command = []any

// ledgerClient runs the ledger's workloads. It stays with one node through all faults, so that a partitioned primary has writes to lose. It
// never retries an operation.
type ledgerClient struct {
	c       *cluster
	t       *tenant
	name    string // unique in its tenant and round
	machine int
	node    *redis.Client
	keys    roundKeys
	rng     *rand.Rand
	count   int // operations so far
}

func (c *cluster) newLedgerClient(t *tenant, name string, machine, round int, rng *rand.Rand) *ledgerClient {
	return &ledgerClient{
		c: c, t: t, name: name, machine: machine, node: c.redisOn(machine, t.token, ledgerDB), keys: roundKeys(round), rng: rand.New(rand.NewPCG(rng.Uint64(), 4)),
	}
}

// run works until the context ends.
func (l *ledgerClient) run(ctx context.Context, pause time.Duration) {
	defer l.node.Close()
	for ctx.Err() == nil {
		if _, err := l.attempt(actions[l.rng.IntN(len(actions))]); err != nil {
			retry.Sleep(ctx, pause+time.Duration(l.rng.IntN(50))*time.Millisecond)
		}
		retry.Sleep(ctx, time.Duration(l.rng.Int64N(int64(2*pause))))
	}
}

// runEach retries one operation of each kind until it succeeds, so that no check passes for lack of input.
func (l *ledgerClient) runEach() {
	defer l.node.Close()
	for _, a := range actions {
		l.c.wait(fmt.Sprintf("%q in %s", a, l.t.name), func(context.Context) error {
			o, err := l.attempt(a)
			if err == nil && a == setWait && o.replicas < size-1 {
				err = fmt.Errorf("WAIT counts %d replicas", o.replicas)
			}
			return err
		})
	}
}

// attempt does one operation and records it.
func (l *ledgerClient) attempt(a action) (operation, error) {
	o := operation{action: a, machine: l.machine, outcome: succeeded}
	if l.count++; a != take && a != audit {
		o.id = fmt.Sprintf("%s.%d", l.name, l.count)
	}
	o.call = l.c.now()
	err := l.send(&o)
	o.end = l.c.now()
	if err != nil {
		if o.outcome = uncertain; refused(err) {
			o.outcome = rejected
		}
	}
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	l.t.ledger = append(l.t.ledger, o)
	return o, err
}

// send sends an operation's commands, and records the replies in o.
func (l *ledgerClient) send(o *operation) error {
	ctx, node, k := context.Background(), l.node, l.keys // each command has its own timeouts
	switch o.action {
	case setOnce, setWait:
		commands := []command{{"SET", k.key("once:" + o.id), o.id, "NX"}}
		if o.action == setWait {
			commands = append(commands, command{"WAIT", size - 1, 100})
		}
		replies := pipeline(ctx, node, commands...)
		if o.action == setWait {
			o.replicas, _ = replies[1].Int() // 0 after an error
		}
		if o.existed = errors.Is(replies[0].Err(), redis.Nil); o.existed {
			return nil
		}
		return replies[0].Err()
	case push:
		return node.RPush(ctx, k.job("queue"), o.id).Err()
	case take:
		job, err := node.Do(ctx, "BLMOVE", k.job("queue"), k.job("taken"), "LEFT", "RIGHT", 0.05).Text()
		if o.id = job; errors.Is(err, redis.Nil) {
			return nil
		}
		return err
	case audit:
		reply := node.Do(ctx, k.readAccounts()...)
		for _, balance := range balancesOf(reply.Val()) {
			o.amount += balance
		}
		return reply.Err()
	}
	o.from, o.amount = l.rng.IntN(accounts), 1+l.rng.IntN(1000)
	o.to = (o.from + 1 + l.rng.IntN(accounts-1)) % accounts
	if o.action == scripted {
		return node.Eval(ctx, transferScript, []string{k.account(o.from), k.account(o.to), k.bank("applied")}, o.amount, o.id).Err()
	}
	_, err := transaction(ctx, node,
		command{"DECRBY", k.account(o.from), o.amount}, command{"INCRBY", k.account(o.to), o.amount}, command{"HINCRBY", k.bank("applied"), o.id, 1},
		command{"SET", k.bank("expiring:" + o.id), strings.Repeat("x", 4096), "PX", 500}) // fills write buffers, and makes the sweeper write entries
	return err
}

// pipeline sends commands on one connection. Each result has its reply or an error.
func pipeline(ctx context.Context, node *redis.Client, commands ...command) (replies []*redis.Cmd) {
	pipe := node.Pipeline()
	for _, c := range commands {
		replies = append(replies, pipe.Do(ctx, c...))
	}
	_, err := pipe.Exec(ctx)
	for _, r := range replies {
		if r.Val() == nil && r.Err() == nil { // the connection's handshake was refused
			r.SetErr(err)
		}
	}
	return replies
}

// transaction returns the reply to EXEC. The library's own transaction leaves replies unread if MULTI is refused.
func transaction(ctx context.Context, node *redis.Client, commands ...command) ([]any, error) {
	replies := pipeline(ctx, node, slices.Concat([]command{{"MULTI"}}, commands, []command{{"EXEC"}})...)
	results, err := replies[len(replies)-1].Slice()
	for _, r := range results {
		if failed, ok := r.(error); ok {
			err = cmp.Or(err, failed)
		}
	}
	return results, err
}

// textsOf converts an array reply. A null element is empty.
func textsOf(reply any) (texts []string) {
	elements, _ := reply.([]any)
	for _, e := range elements {
		text, _ := e.(string)
		texts = append(texts, text)
	}
	return texts
}

func balancesOf(reply any) (balances [accounts]int) {
	for i, text := range textsOf(reply) {
		balances[i], _ = strconv.Atoi(text) // an account that doesn't exist has 0
	}
	return balances
}

// readState reads what a round's operations have left on one node. The queue and the accounts are each read atomically, since an operation of unknown
// outcome may still arrive.
func (c *cluster) readState(ctx context.Context, machine int, t *tenant, k roundKeys) (state, error) {
	node := c.redisOn(machine, t.token, ledgerDB)
	defer node.Close()
	s := state{once: map[string]string{}, applied: map[string]string{}}
	jobs, err := transaction(ctx, node, command{"LRANGE", k.job("taken"), 0, -1}, command{"LRANGE", k.job("queue"), 0, -1})
	if err != nil {
		return s, err
	}
	bank, err := transaction(ctx, node, command{"HGETALL", k.bank("applied")}, k.readAccounts())
	if err != nil {
		return s, err
	}
	taken := textsOf(jobs[0])
	s.queue, s.taken, s.balances = slices.Concat(taken, textsOf(jobs[1])), len(taken), balancesOf(bank[1])
	for pair := range slices.Chunk(textsOf(bank[0]), 2) {
		s.applied[pair[0]] = pair[1]
	}
	keys, err := node.Keys(ctx, k.key("once:*")).Result()
	if err != nil || len(keys) == 0 {
		return s, err
	}
	values, err := node.MGet(ctx, keys...).Result()
	for i, value := range textsOf(values) {
		s.once[strings.TrimPrefix(keys[i], k.key("once:"))] = value
	}
	return s, err
}

// checkLedger waits until all nodes have the same state, and checks the tenant's ledger against it.
func (c *cluster) checkLedger(round int, t *tenant, mustSurvive func(operation) bool) {
	var final state
	if err := c.within(readyWait, func(ctx context.Context) error {
		for i, m := range c.machines {
			s, err := c.readState(ctx, m.number, t, roundKeys(round))
			if err != nil {
				return err
			}
			if i > 0 && !reflect.DeepEqual(s, final) {
				return fmt.Errorf("machines 1 and %d differ:\n%+v\n%+v", m.number, final, s)
			}
			final = s
		}
		return nil
	}); err != nil {
		c.t.Errorf("round %d, %s: %v", round, t.name, err)
		return
	}
	found, lost := violations(t.ledger, final, mustSurvive)
	for _, what := range found[:min(len(found), reportedMax)] {
		c.t.Errorf("round %d, %s: %s", round, t.name, what)
	}
	c.t.Logf("round %d, %s: %d keys written once, %d jobs, %d transfers; %d operations lost where that is allowed, %d violations",
		round, t.name, len(final.once), len(final.queue), len(final.applied), lost, len(found))
	if round%flushEvery == flushEvery-1 {
		node := c.redisOn(c.machines[0].number, t.token, ledgerDB)
		defer node.Close()
		c.wait("flush of "+t.name, func(ctx context.Context) error { return node.FlushDB(ctx).Err() })
	}
}
