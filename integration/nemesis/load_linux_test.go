package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/internal/retry"
)

// tenant is a namespace with its durability setting and the operations recorded in it.
type tenant struct {
	name, durability, token string

	mu      sync.Mutex
	history map[string][]step // this round's steps, by key
	ledger  []operation       // this round's operations
}

// guaranteed reports whether an acknowledged write survives any failure of a single node.
func (t *tenant) guaranteed() bool { return t.durability == "replicated" || t.durability == "durable" }

func (t *tenant) note(s step) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.history[s.key] = append(t.history[s.key], s)
}

const (
	clientsOfTenant = 3
	keysOfTenant    = 4  // keys in use at a time
	wordsOfKey      = 60 // writes to a key after which clients move on to a new key
	unknownOfKey    = 4  // the same limit for writes of unknown outcome, since each slows the linearizability check
)

// worker is one client. Like a Redis client library, it switches to a random node after an error or a timeout. Each attempt is recorded as
// a separate step.
type worker struct {
	c      *cluster
	t      *tenant
	number int
	round  int
	rng    *rand.Rand
	nodes  []*redis.Client
	node   int
	words  int
	last   map[string]string // the text that it last read, by key
}

func (c *cluster) newWorker(t *tenant, number, round int, rng *rand.Rand) *worker {
	w := &worker{c: c, t: t, number: number, round: round, rng: rand.New(rand.NewPCG(rng.Uint64(), 3)), last: map[string]string{}}
	for _, m := range c.machines {
		w.nodes = append(w.nodes, c.redis(m.number, t.token))
	}
	w.node = w.rng.IntN(len(w.nodes))
	return w
}

// run executes steps until the context ends.
func (w *worker) run(ctx context.Context, pause time.Duration) {
	defer func() {
		for _, n := range w.nodes {
			_ = n.Close() // no request is in flight
		}
	}()
	for ctx.Err() == nil {
		if !w.attempt() {
			w.node = w.rng.IntN(len(w.nodes))
			retry.Sleep(ctx, pause+time.Duration(w.rng.IntN(50))*time.Millisecond)
		}
		retry.Sleep(ctx, time.Duration(w.rng.Int64N(int64(2*pause))))
	}
}

// key chooses a key that has reached neither wordsOfKey nor unknownOfKey.
func (w *worker) key() string {
	w.t.mu.Lock()
	defer w.t.mu.Unlock()
	slot := w.rng.IntN(keysOfTenant)
	for generation := 0; ; generation++ {
		key := fmt.Sprintf("r%d:%d:%d", w.round, slot, generation)
		unknown, words := 0, 0
		for _, s := range w.t.history[key] {
			if s.unknown {
				unknown++
			}
			if s.word != "" {
				words++
			}
		}
		if unknown < unknownOfKey && words < wordsOfKey {
			return key
		}
	}
}

// attempt executes and records one random step, and reports whether it succeeded.
func (w *worker) attempt() bool {
	s := step{client: w.number, node: w.node + 1, key: w.key()}
	switch n := w.rng.IntN(10); {
	case n < 4:
		s.kind = adds
	case n < 5:
		s.kind, s.old = replaces, w.last[s.key]
		if s.old == "" {
			s.kind = adds
		}
	case n < 8:
		s.kind = reads
	default:
		s.kind = looks
	}
	if s.kind == adds || s.kind == replaces {
		w.words++
		s.word = fmt.Sprintf("%d.%d;", w.number, w.words)
	}
	s.call = w.c.now()
	err := w.ask(&s)
	s.end = w.c.now()
	switch {
	case err == nil:
		if s.kind == reads || s.kind == looks {
			w.last[s.key] = s.text
		}
	case s.word == "" || refused(err):
		return false
	default:
		s.unknown = true
	}
	w.t.note(s)
	return err == nil
}

// ask sends the step's command.
func (w *worker) ask(s *step) (err error) {
	ctx, node := context.Background(), w.nodes[w.node] // each command has its own timeouts
	switch s.kind {
	case adds:
		var n int64
		n, err = node.Append(ctx, s.key, s.word).Result()
		s.length = int(n)
	case replaces:
		err = node.Do(ctx, "SET", s.key, s.old+s.word, "IFEQ", s.old).Err()
		s.done = err == nil
	case reads: // GETEX counts as a write, so a replica forwards it to the primary.
		s.text, err = node.Do(ctx, "GETEX", s.key).Text()
	case looks:
		err = w.look(ctx, node, s)
	}
	if errors.Is(err, redis.Nil) {
		err = nil
	}
	return err
}

// look reads from the node's local data. If the node is the primary, the step becomes a reads step, which must be linearizable.
func (w *worker) look(ctx context.Context, node *redis.Client, s *step) error {
	pipe := node.Pipeline()
	before, get, after := pipe.Do(ctx, "ROLE"), pipe.Get(ctx, s.key), pipe.Do(ctx, "ROLE")
	if _, err := pipe.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) {
		return err
	}
	s.text = get.Val()
	if isMaster(before) && isMaster(after) {
		s.kind = reads
	}
	return get.Err()
}

func isMaster(role *redis.Cmd) bool {
	fields, err := role.Slice()
	return err == nil && len(fields) > 0 && fields[0] == "master"
}

// refused reports whether err proves that the command had no effect: the server rejected it, or was never reached.
func refused(err error) bool {
	if reply, ok := errors.AsType[redis.Error](err); ok {
		return !strings.HasPrefix(reply.Error(), "MAYBE")
	}
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}
