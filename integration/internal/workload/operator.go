package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptrace"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// probeTimeout is short, because a node that doesn't answer breaks no rule on access.
const probeTimeout = 200 * time.Millisecond

// Operator creates namespaces, creates and revokes their tokens, and deletes every second namespace. It also keeps rotating the only token
// of one namespace. After each change it tries the latest tokens on the nodes that have confirmed them.
type Operator struct {
	Prefix     string // Of the namespaces' names.
	Admin      *Admin
	AdminToken string
	Endpoints  []Endpoint    // One for each data node.
	Pause      time.Duration // Between two changes.
	Limit      time.Duration // How long a change is retried.

	// Replaced has the ids of the nodes that another process has registered under. Confirmations then come from that process, and
	// guarantee P3 doesn't cover the one at the endpoint. Check ignores this field.
	Replaced sync.Map
	// Unaware has the ids of the nodes that have started from an older disk, and have not reached a node with newer metadata yet (P14).
	Unaware sync.Map

	steps      int
	revision   uint64 // Of the last change.
	namespaces []*namespace
	tokens     []*token
	rotation   rotation
	found      violations
	stale      []staleAnswer
	abandoning atomic.Bool

	mu       sync.Mutex
	progress Progress
}

type namespace struct {
	name    string
	deleted bool
	unknown bool // After a recovery, it may exist or not.
	last    confirmation
}

// confirmation describes the last change of a namespace or a token.
type confirmation struct {
	at      time.Time
	lagging []string // The nodes that have not confirmed it.
}

func confirmationOf(change adminapi.Change) confirmation {
	return confirmation{at: time.Now(), lagging: change.LaggingNodes}
}

// staleAnswer is a violation that a second branch of the metadata would explain.
type staleAnswer struct {
	at time.Time
	Violation
}

func (o *Operator) addStale(rule Rule, format string, args ...any) {
	now := time.Now()
	text := fmt.Sprintf("at %s: ", now.Format(time.StampMilli)) + fmt.Sprintf(format, args...)
	o.stale = append(o.stale, staleAnswer{now, Violation{rule, text}})
}

type token struct {
	id, secret string
	namespace  *namespace
	revoked    bool // Or its namespace is deleted.
	unknown    bool // After a recovery, it may work or not.
	last       confirmation

	lossReported bool // A recovery has said that it has dropped the token.
}

// Progress returns the progress of the changes. Unlike the other methods, it may be called during Run.
func (o *Operator) Progress() Progress {
	o.mu.Lock()
	defer o.mu.Unlock()
	progress := o.progress
	progress.Name = "the admin API"
	return progress
}

// Begin makes the first changes without a pause, so that the next rotation replaces a token that all nodes know.
func (o *Operator) Begin() error {
	for _, step := range []func() error{o.createNamespace, o.rotateToken} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// Run makes changes until ctx ends. It completes the change in progress, and fails if that takes longer than Limit.
func (o *Operator) Run(ctx context.Context) error {
	const tokensProbed = 2
	o.mu.Lock()
	o.progress.LastSuccess = time.Now() // The time before this run is no stall.
	o.mu.Unlock()
	cycle := []func() error{
		o.createNamespace, o.createToken, o.revokeToken, o.rotateToken,
		o.createNamespace, o.createToken, o.deleteNamespace, o.rotateToken,
	}
	for ; ctx.Err() == nil; o.steps++ {
		err := cycle[o.steps%len(cycle)]()
		if errors.Is(err, errAbandoned) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, t := range o.tokens[max(0, len(o.tokens)-tokensProbed):] {
			for _, e := range o.Endpoints {
				_, replaced := o.Replaced.Load(e.Node)
				if replaced || slices.Contains(t.last.lagging, e.Node) {
					continue
				}
				_, wasUnaware := o.Unaware.Load(e.Node)
				err := t.probe(e, probeTimeout)
				_, isUnaware := o.Unaware.Load(e.Node)
				if errors.Is(err, errWrongAccess) && !wasUnaware && !isUnaware {
					o.addStale(Access, "%v", err)
				}
			}
		}
		retry.Sleep(ctx, o.Pause)
	}
	return nil
}

var errWrongAccess = errors.New("wrong access")

// probe returns errWrongAccess if the node's answer is wrong, and another error if there is none.
func (t *token) probe(e Endpoint, timeout time.Duration) error {
	c, err := connect(e, t.secret, timeout)
	accepted := err == nil
	if accepted {
		c.close()
	} else if errorCode(err) != "WRONGPASS" {
		return err
	}
	if accepted == t.revoked && !t.unknown {
		return fmt.Errorf("%w: %v accepts %s: %t, revoked: %t", errWrongAccess, e, t.secret, accepted, t.revoked)
	}
	return nil
}

type changeRequest func(context.Context, *adminapi.Client, ...adminapi.Option) (adminapi.Change, error)

// change retries a request with one idempotency key until it succeeds.
func (o *Operator) change(what string, request changeRequest) (change adminapi.Change, err error) {
	var doubtful, refused bool
	attempt := func(ctx context.Context, client *adminapi.Client) (err error) {
		var sends atomic.Int32
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sends.Add(1) }})
		change, err = request(ctx, client, adminapi.WithIdempotencyKey("the request to "+what), adminapi.WaitApplied(time.Second))
		doubtful = doubtful || errors.Is(err, adminapi.ErrMaybe)
		if err != nil && sends.Load() > 0 {
			refused = true
		}
		if err == nil && sends.Load() > 1 { // net/http has repeated a request that got no answer.
			doubtful = true
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		o.progress.LastError = err
		if err == nil {
			o.progress.LastSuccess = time.Now()
		}
		return err
	}
	abandoned := false
	err = Within(o.Limit, func() error {
		err := o.Admin.Try(context.Background(), attempt)
		abandoned = err != nil && o.abandoning.Load()
		if abandoned {
			return nil
		}
		return err
	})
	if abandoned {
		return change, errAbandoned
	}
	if err != nil {
		return change, fmt.Errorf("%s: %w", what, err)
	}
	if change.Repeated && refused && !doubtful { // Without a refusal, the service has repeated its own attempt.
		o.found.addf(Metadata, "a request to %s was refused, and took effect", what)
	}
	if change.Revision <= o.revision {
		o.addStale(Metadata, "the request to %s got the revision %d after %d", what, change.Revision, o.revision)
	}
	o.revision = change.Revision
	return change, nil
}

func (o *Operator) latest() *namespace { return o.namespaces[len(o.namespaces)-1] }

func (o *Operator) createNamespace() error {
	name := fmt.Sprint(o.Prefix, len(o.namespaces))
	o.namespaces = append(o.namespaces, &namespace{name: name})
	change, err := o.change("create "+name, func(ctx context.Context, client *adminapi.Client, options ...adminapi.Option) (adminapi.Change, error) {
		reply, err := client.CreateNamespace(ctx, adminapi.CreateNamespace{Name: name}, options...)
		return reply.Change, err
	})
	o.latest().unknown = errors.Is(err, errAbandoned)
	o.latest().last = confirmationOf(change)
	return err
}

// createToken also writes a key with the token, so that the namespace's deletion has rows to purge.
func (o *Operator) createToken() error {
	n := o.latest()
	t := &token{secret: "the-secret-of-" + n.name, namespace: n}
	change, err := o.change("create "+t.secret, func(ctx context.Context, client *adminapi.Client, options ...adminapi.Option) (adminapi.Change, error) {
		reply, err := client.CreateToken(ctx, n.name, adminapi.CreateToken{Secret: t.secret}, options...)
		t.id = reply.Token.ID
		return reply.Change, err
	})
	if err != nil {
		return err
	}
	t.last = confirmationOf(change)
	o.tokens = append(o.tokens, t)
	replies, err := doOnce(o.Endpoints[len(o.tokens)%len(o.Endpoints)], t.secret, probeTimeout, command{"GETSET", constantKey, n.name})
	if err == nil && replies[0].Text != "" {
		o.found.addf(Integrity, "the new namespace %s has a key of %s", n.name, replies[0].Text)
	}
	return nil
}

func (o *Operator) revokeToken() error {
	t := o.tokens[len(o.tokens)-1]
	change, err := o.change("revoke "+t.secret, func(ctx context.Context, client *adminapi.Client, options ...adminapi.Option) (adminapi.Change, error) {
		return client.RevokeToken(ctx, o.latest().name, t.id, options...)
	})
	t.revoked = true
	t.unknown = errors.Is(err, errAbandoned)
	t.last = confirmationOf(change)
	return err
}

func (o *Operator) deleteNamespace() error {
	n := o.latest()
	change, err := o.change("delete "+n.name, func(ctx context.Context, client *adminapi.Client, options ...adminapi.Option) (adminapi.Change, error) {
		reply, err := client.DeleteNamespace(ctx, n.name, options...)
		return reply.Change, err
	})
	n.deleted = true
	n.last = confirmationOf(change)
	n.unknown = errors.Is(err, errAbandoned)
	t := o.tokens[len(o.tokens)-1]
	t.revoked = true
	t.unknown = n.unknown
	t.last = confirmationOf(change)
	return err
}

// Check returns what Run has noticed, and compares every node's namespaces and tokens with the acknowledged changes. A data node has
// the time limit to catch up, whereas a metadata node's first answer counts.
func (o *Operator) Check(limit time.Duration) []Violation {
	found := slices.Clone(o.found)
	for _, answer := range o.stale {
		found = append(found, answer.Violation)
	}
	for i, client := range o.Admin.Clients {
		var names []string
		one := Admin{Clients: []*adminapi.Client{client}}
		err := one.Retry(limit, func(ctx context.Context, client *adminapi.Client) error {
			list, err := client.Namespaces(ctx)
			for _, n := range list {
				names = append(names, n.Name)
			}
			return err
		})
		if err == nil {
			err = o.compareNames(names)
		}
		if err != nil {
			found.addf(Metadata, "metadata node %d: %v", i+1, err)
		}
	}
	if err := o.CheckRotatingTenant(limit); err != nil {
		found.addf(Access, "%v", err)
	}
	for _, e := range o.Endpoints {
		if err := Within(limit, func() error { return o.checkDataNode(e, limit) }); err != nil {
			found.addf(Access, "%v: %v", e, err)
		}
	}
	return found
}

func (o *Operator) checkDataNode(e Endpoint, timeout time.Duration) error {
	for _, t := range o.tokens {
		if err := t.probe(e, timeout); err != nil {
			return err
		}
	}
	replies, err := doOnce(e, o.AdminToken, timeout, command{"NAMESPACE", "GET", "*"})
	if err != nil {
		return err
	}
	return o.compareNames(texts(replies[0]))
}

func (o *Operator) compareNames(names []string) error {
	for _, n := range o.namespaces {
		listed := slices.Contains(names, n.name)
		if listed == n.deleted && !n.unknown {
			return fmt.Errorf("the namespace %s is listed: %t, deleted: %t", n.name, listed, n.deleted)
		}
	}
	return nil
}
