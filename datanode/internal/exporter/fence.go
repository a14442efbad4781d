package exporter

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/follow"
)

// fence says how a batch is kept from taking effect after its connection was given up. Such a batch may wait in a network or a proxy
// for any time, and would then overwrite newer values. The connection may be this run's own, or that of an earlier run.
type fence int

// The owner key stores these numbers.
const (
	// killFence names all connections of a run, and closes the old ones before it writes on a new one.
	killFence fence = iota
	// transactionFence sends each batch as a transaction that watches the owner key, which every new connection writes first. It
	// costs a round trip, and needs a server that accepts keys of several slots in one transaction.
	transactionFence
	// noFence can only wait a moment, and leaves it to a comparison at the end to find the damage.
	noFence
)

// fenceWait is how long noFence waits for a late batch.
const fenceWait = 3 * time.Second

// chooseFence writes nothing.
func (t *target) chooseFence(ctx context.Context, conn *importer.Conn) (fence, error) {
	n := &node{conn: conn}
	name := newClientName()
	_, err := n.do(ctx, "CLIENT", "SETNAME", name)
	var ids []string
	if err == nil {
		ids, err = n.clientsNamed(ctx, name)
	}
	if err == nil {
		_, err = n.do(ctx, "CLIENT", "KILL", "ID", decimal(math.MaxInt64))
	}
	switch {
	case err == nil && len(ids) > 0:
		return killFence, nil
	case isTransient(err):
		return noFence, err
	case t.clustered, t.server.kvrocks: // In a transaction of Kvrocks, some commands don't see the writes before them.
		return noFence, nil
	}
	var reply any
	for _, args := range [][]string{{"WATCH", ownerKey}, {"MULTI"}, {"EXISTS", "a"}, {"EXISTS", "b"}, {"EXEC"}} { // The keys are in three slots.
		reply, err = n.do(ctx, args...)
		if isTransient(err) {
			return noFence, err
		}
		if err != nil {
			return noFence, nil
		}
	}
	results, _ := reply.([]any)
	if _, refusal := firstRefusal(results); len(results) != 2 || refusal != "" {
		return noFence, nil
	}
	return transactionFence, nil
}

// nameConnections closes the connections that this run has given up, and gives its name to the new ones. That must precede the
// check of the owner, so that a successor finds every connection that has passed the check.
func (t *target) nameConnections(ctx context.Context) error {
	if t.fence != killFence {
		return nil
	}
	return t.eachNode(func(n *node) error {
		if err := n.disconnect(ctx, t.owner.Client); err != nil {
			return err
		}
		_, err := n.do(ctx, "CLIENT", "SETNAME", t.owner.Client)
		return err
	})
}

// canFence reports whether this run can stop the batches of a run that has owned the target, which may be this run itself.
func (t *target) canFence(previous owner) bool {
	return previous.Run == 0 || previous.Fence == transactionFence || previous.Fence == killFence && t.fence == killFence
}

// disconnectPredecessor closes the connections of an earlier run, if it can.
func (t *target) disconnectPredecessor(ctx context.Context, previous owner) error {
	if t.fence != killFence || previous.Client == "" || previous.Client == t.owner.Client {
		return nil
	}
	return t.eachNode(func(n *node) error { return n.disconnect(ctx, previous.Client) })
}

func (t *target) awaitLateBatches(ctx context.Context) error {
	t.Log.Warn("can't close the export's earlier connections: make sure that no other run is left. --finish will compare all keys")
	return scan.Wait(ctx, fenceWait)
}

// clientsNamed returns the ids of the connections that have a name.
func (n *node) clientsNamed(ctx context.Context, name string) (ids []string, err error) {
	clients, err := n.text(ctx, "CLIENT", "LIST")
	for line := range strings.Lines(clients) {
		if fields := strings.Fields(line); slices.Contains(fields, "name="+name) {
			ids = append(ids, strings.TrimPrefix(fields[0], "id="))
		}
	}
	return ids, err
}

// disconnect closes the connections that have a name.
func (n *node) disconnect(ctx context.Context, name string) error {
	ids, err := n.clientsNamed(ctx, name)
	for i := 0; i < len(ids) && err == nil; i++ {
		_, err = n.do(ctx, "CLIENT", "KILL", "ID", ids[i])
	}
	return err
}

// watchOwner is the guard of a transactionFence.
func (t *target) watchOwner(ctx context.Context) error {
	if _, err := t.nodes[0].do(ctx, "WATCH", ownerKey); err != nil {
		return err
	}
	return t.checkOwner(ctx)
}

// transact runs commands of one database in a guarded transaction, and returns their replies. If the server refuses to queue some, it
// discards the transaction, and the others are sent again.
func (n *node) transact(ctx context.Context, commands []command) ([]any, error) {
	if err := n.guard(ctx); err != nil {
		return nil, err
	}
	if err := n.selectDB(ctx, commands[0].db); err != nil {
		return nil, err
	}
	replies, err := n.pipeline(nil, slices.Concat([]command{{args: []string{"MULTI"}}}, commands, []command{{args: []string{"EXEC"}}}))
	if err != nil {
		return nil, err
	}
	queued, outcome := replies[1:len(replies)-1], replies[len(replies)-1]
	if outcome == nil {
		return nil, fmt.Errorf("%w: the key %s at %s has changed", follow.ErrTargetLost, ownerKey, n.address.Host)
	}
	if results, executed := outcome.([]any); executed && len(results) == len(commands) {
		for i, result := range results {
			if refusal, failed := result.(importer.ReplyError); failed && !concernsOneCommand(refusal) {
				return nil, n.explain(commands[i].args[0], refusal)
			}
		}
		return results, nil
	}
	var accepted []command
	for i, reply := range queued {
		if _, refused := reply.(importer.ReplyError); !refused {
			accepted = append(accepted, commands[i])
		}
	}
	if len(accepted) == len(commands) {
		refusal, _ := outcome.(importer.ReplyError)
		return nil, n.explain("EXEC", refusal)
	}
	results, err := n.exchange(ctx, accepted)
	for i := 0; i < len(queued) && err == nil; i++ {
		if _, refused := queued[i].(importer.ReplyError); !refused {
			queued[i], results = results[0], results[1:]
		}
	}
	return queued, err
}
