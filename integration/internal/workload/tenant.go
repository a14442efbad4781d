package workload

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// fixedDB is the database with the data that is written once, before all faults.
const fixedDB = "2"

// churnDB is the database of Churn.
const churnDB = "3"

// Tenant is a namespace, with the operations that a Load has recorded in it.
type Tenant struct {
	Name, Token string
	Durability  Durability
	Replicas    int // The number of replicas in its group, which WAIT asks for.

	fixedDigest string
	begun       int
	operations  []operation
	lastRead    map[string]string // By register.
	progress    Progress
	checked     state // The data at the last Check.
}

// NewTenant writes the fixed data into an empty namespace, and waits until every endpoint has it.
func NewTenant(name, token string, durability Durability, endpoints []Endpoint, limit time.Duration) (*Tenant, error) {
	t := &Tenant{Name: name, Token: token, Durability: durability, Replicas: usualReplicas, lastRead: map[string]string{}, progress: Progress{Name: name}}
	if err := t.doWithRetries(endpoints[0], limit, fixedData(name)...); err != nil {
		return nil, fmt.Errorf("write the fixed data of %s: %w", name, err)
	}
	s, err := t.agreedState(endpoints, limit)
	t.fixedDigest = s.fixedDigest
	return t, err
}

// doWithRetries repeats commands that are not recorded until all succeed, for up to limit.
func (t *Tenant) doWithRetries(e Endpoint, limit time.Duration, commands ...command) error {
	return Within(limit, func() error {
		_, err := doOnce(e, t.Token, limit, commands...)
		return err
	})
}

// fixedData returns commands that write keys of several types. They also leave deleted and flushed rows, which moves must handle.
func fixedData(name string) []command {
	collections := []command{{"HSET", "hash"}, {"SADD", "set"}, {"ZADD", "sorted"}, {"RPUSH", "list"}, {"SADD", "deleted"}}
	for i := range collections {
		for j := range 8 {
			collections[i] = append(collections[i], strconv.Itoa(j), fmt.Sprintf("%300s%d", name, j)) // Too large to be packed.
		}
	}
	return slices.Concat(
		[]command{{"SET", constantKey, name}, {"SELECT", fixedDB}, {"SET", "flushed", name}, {"FLUSHDB"}},
		collections,
		[]command{
			{"DEL", "deleted"}, {"EXPIRE", "hash", "1000000"}, {"XADD", "stream", "1-1", "name", name},
			{"XGROUP", "CREATE", "stream", "readers", "0"}, {"XREADGROUP", "GROUP", "readers", "one", "STREAMS", "stream", ">"},
		})
}

// Persist removes the expiry time from the fixed data, so that the volatile eviction policies leave all checked keys alone.
func (t *Tenant) Persist(endpoints []Endpoint, limit time.Duration) error {
	if err := t.doWithRetries(endpoints[0], limit, command{"SELECT", fixedDB}, command{"PERSIST", "hash"}); err != nil {
		return fmt.Errorf("persist the fixed data of %s: %w", t.Name, err)
	}
	s, err := t.agreedState(endpoints, limit)
	t.fixedDigest = s.fixedDigest
	return err
}

// Reset deletes what the operations before the last Check have written, and forgets them. A long run calls it after each Check, so that
// neither its data nor its history grows. The endpoints must include the primary, and no request may be pending.
func (t *Tenant) Reset(endpoints []Endpoint, limit time.Duration) error {
	del := command{"DEL", queueKey, takenKey, appliedKey}
	for i := range accounts {
		del = append(del, accountKey(i))
	}
	for _, o := range t.operations {
		if o.key != "" {
			del = append(del, o.key)
		}
		if o.action == setOnce || o.action == setAndWait {
			del = append(del, oncePrefix+o.id)
		}
	}
	err := t.doWithRetries(endpoints[0], limit, del)
	if err != nil {
		return fmt.Errorf("reset %s: %w", t.Name, err)
	}
	t.operations = nil
	clear(t.lastRead)
	t.checked, err = t.agreedState(endpoints, limit)
	return err
}

// Churn flushes a database of its own, fills it again, and deletes a large collection. That writes range deletions and garbage markers,
// which a move or a split must carry over. These keys are not in the operation history: `atoll debug verify` checks their rows and counters.
func (t *Tenant) Churn(e Endpoint, timeout time.Duration) error {
	c, err := connect(e, t.Token, timeout)
	if err != nil {
		return err
	}
	defer c.close()
	if _, err := c.do(command{"SELECT", churnDB}); err != nil { // After a failed SELECT, a pipelined flush would hit the checked keys.
		return err
	}
	value := strings.Repeat("x", 90<<10) // The sweeper deletes a range if the values have more than 256 KiB.
	large := command{"HSET", "large", "a", value, "b", value, "c", value}
	_, err = c.doAll(command{"FLUSHDB"}, command{"SET", "a", "1"}, command{"SET", "b", "1"}, large, command{"DEL", "large"})
	return err
}

// Check waits up to limit until all endpoints have the same data, and checks the tenant's operation history against it. No request may be
// pending.
func (t *Tenant) Check(endpoints []Endpoint, exposures []Exposure, limit time.Duration) []Violation {
	final, err := t.agreedState(endpoints, limit)
	if err != nil {
		return []Violation{{Agreement, err.Error()}}
	}
	t.checked = final
	h := history{t.operations, t.Durability, exposures}
	found := h.checkLedger(final.ledger)
	if final.fixedDigest != t.fixedDigest {
		found.addf(Loss, "the fixed data of %s has changed from %s to %s", t.Name, t.fixedDigest, final.fixedDigest)
	}
	checked := map[string]bool{}
	for _, o := range t.operations {
		if errorCode(o.err) == "WRONGPASS" {
			found.addf(Access, "the token of %s was refused: %v", t.Name, o)
		}
		if o.action == readConstant && o.err == nil && o.text != t.Name {
			found.addf(Loss, "%v has returned %q in %s", o, o.text, t.Name)
		}
		if o.key != "" && !checked[o.key] {
			checked[o.key] = true
			found = append(found, h.checkRegister(o.key, final.registers[o.key])...)
		}
	}
	return found
}

// Summary counts the tenant's operations by their outcome. No request may be pending.
func (t *Tenant) Summary() string {
	counts := map[outcome]int{}
	for _, o := range t.operations {
		counts[o.outcome]++
	}
	return fmt.Sprintf("%s: %d requests acknowledged, %d refused, %d unknown", t.Name, counts[acknowledged], counts[refused], counts[unknown])
}

// state is a tenant's data on one node.
type state struct {
	ledger
	registers   map[string]string
	fixedDigest string
}

func (t *Tenant) agreedState(endpoints []Endpoint, limit time.Duration) (first state, err error) {
	err = Within(limit, func() error {
		for i, e := range endpoints {
			s, err := readState(e, t.Token, limit)
			if err != nil {
				return fmt.Errorf("read %s via %v: %w", t.Name, e, err)
			}
			if i == 0 {
				first = s
			} else if !reflect.DeepEqual(s, first) {
				return fmt.Errorf("%v and %v differ in %s:\n%+v\n%+v", endpoints[0], e, t.Name, first, s)
			}
		}
		return nil
	})
	return first, err
}

func readState(e Endpoint, token string, timeout time.Duration) (state, error) {
	s := state{registers: map[string]string{}, ledger: ledger{once: map[string]string{}, applied: map[string]string{}}}
	c, err := connect(e, token, timeout)
	if err != nil {
		return s, err
	}
	defer c.close()
	for _, read := range []func(*conn) error{s.readStrings, s.readLedger, s.readFixed} {
		if err := read(c); err != nil {
			return s, err
		}
	}
	return s, nil
}

func (s *state) readStrings(c *conn) error {
	reply, err := c.do(command{"KEYS", "[^{]*"})
	if err != nil || len(reply.List) == 0 {
		return err
	}
	keys := texts(reply)
	reply, err = c.do(append(command{"MGET"}, keys...))
	for i, value := range texts(reply) {
		if id, ok := strings.CutPrefix(keys[i], oncePrefix); ok {
			s.once[id] = value
		} else {
			s.registers[keys[i]] = value
		}
	}
	return err
}

// readLedger uses no transaction, which a replica would forward. If a late write tears the result, the next node's differs from it.
func (s *state) readLedger(c *conn) error {
	commands := []command{{"LRANGE", takenKey, "0", "-1"}, {"LRANGE", queueKey, "0", "-1"}, {"HGETALL", appliedKey}}
	replies, err := c.doAll(append(commands, readAccounts()...)...)
	if err != nil {
		return err
	}
	s.taken = len(replies[0].List)
	s.queue = slices.Concat(texts(replies[0]), texts(replies[1]))
	for pair := range slices.Chunk(texts(replies[2]), 2) {
		s.applied[pair[0]] = pair[1]
	}
	for i, balance := range replies[len(commands):] {
		s.balances[i] = number(balance)
	}
	return nil
}

func (s *state) readFixed(c *conn) error {
	commands := []command{{"SELECT", fixedDB}, {"DBSIZE"}, {"PEXPIRETIME", "hash"}}
	for _, key := range []string{"hash", "set", "sorted", "list", "stream", "deleted", "flushed"} {
		commands = append(commands, command{"DUMP", key})
	}
	replies, err := c.doAll(commands...)
	digest := sha256.New()
	for _, reply := range replies {
		fmt.Fprintln(digest, reply.Text)
	}
	s.fixedDigest = fmt.Sprintf("%d keys with the digest %.8x", number(replies[1]), digest.Sum(nil))
	return err
}
