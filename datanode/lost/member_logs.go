package lost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Only a log shows whether a key has changed since a loss. The primary's log is not enough, because it begins at that node's last full
// sync, and after a failback every node of the region has just had one. So the part that the primary lacks is read from another node of
// the group, which may be this one. Such a node may have lost writes of its own. Its log therefore counts only if the primary has its
// last entry.

// memberWait is how long a node has to answer before its log is done without.
const memberWait = 2 * time.Second

// changes is what a range of the group's log has changed.
type changes struct {
	keys      map[uint64]bool // The hashes of the changed keys among those that were asked for.
	databases []*atollpb.EditedDatabase
	end       Position // The last entry of the range.
}

// readChanges returns the changes in the node's log after an entry. wanted has the hashes of the keys of interest, ascending. The result
// is empty unless known is KNOWN_SAME.
func (e *logClient) readChanges(ctx context.Context, after Position, wanted []uint64) (c changes, known atollpb.Known, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, known, err := e.changedKeysSince(ctx, after, false)
	if err != nil {
		return c, known, fmt.Errorf("ask node %s for the keys changed after entry %d: %w", e.node, after.Index, err)
	}
	c = changes{keys: map[uint64]bool{}, end: after}
	for known == atollpb.Known_KNOWN_SAME {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return c, known, fmt.Errorf("receive the changed keys from node %s: %w", e.node, err)
		}
		for _, hash := range r.GetKeys() {
			if _, ok := slices.BinarySearch(wanted, hash); ok {
				c.keys[hash] = true
			}
		}
		c.databases = append(c.databases, r.GetDatabases()...)
		c.end = Position{Index: r.GetToIndex(), Sum: r.GetToSum()}
	}
	return c, known, nil
}

// changesAfter returns the changes from an entry to the end of the primary's log, as one range for each log that was read. It returns
// none if the group has not kept that entry, or if no log that can be read now reaches back to it.
func (m *Manager) changesAfter(ctx context.Context, primary *logClient, after Position, wanted []uint64) ([]changes, error) {
	all, known, err := primary.readChanges(ctx, after, wanted)
	switch {
	case err != nil, known == atollpb.Known_KNOWN_OTHER:
		return nil, err
	case known == atollpb.Known_KNOWN_SAME:
		return []changes{all}, nil
	}
	for member := range m.answeringMembers(ctx, primary.node) {
		earlier, known, err := member.readChanges(ctx, after, wanted)
		if err != nil || known != atollpb.Known_KNOWN_SAME { // Another node may have the entries too.
			continue
		}
		later, known, err := primary.readChanges(ctx, earlier.end, wanted)
		if err != nil {
			return nil, err
		}
		if known == atollpb.Known_KNOWN_SAME {
			return []changes{earlier, later}, nil
		}
	}
	return nil, ctx.Err()
}

// findForkInGroup is like findFork, but also uses the other nodes' logs if the primary's begins too late.
func (m *Manager) findForkInGroup(ctx context.Context, primary *logClient, s *store.Store) (at Position, ok bool, err error) {
	at, ok, err = primary.findFork(ctx, s)
	if ok || err != nil {
		return at, ok, err
	}
	limited, cancel := context.WithTimeout(ctx, preserveMax) // A node that hangs must not keep this one from syncing.
	defer cancel()
	for member := range m.answeringMembers(limited, primary.node, m.cfg.NodeID) {
		at, ok, err := member.findFork(limited, s)
		if err != nil || !ok {
			continue
		}
		rest, known, err := member.readChanges(limited, at, nil)
		if err != nil || known != atollpb.Known_KNOWN_SAME {
			continue
		}
		kept, err := primary.has(ctx, rest.end)
		if kept || err != nil {
			return at, kept, err
		}
	}
	return Position{}, false, ctx.Err()
}

// answeringMembers returns clients of the group's nodes, in the order in which they answer.
func (m *Manager) answeringMembers(ctx context.Context, except ...string) iter.Seq[*logClient] {
	return func(yield func(*logClient) bool) {
		members := m.dialMembers(except)
		ctx, cancel := context.WithTimeout(ctx, memberWait)
		defer cancel()
		answers := make(chan *logClient, len(members))
		for _, member := range members {
			go func() {
				if _, err := member.has(ctx, Position{}); err != nil {
					answers <- nil
					return
				}
				answers <- member
			}()
		}
		wanted := true
		for range members { // This also waits for all goroutines.
			member := <-answers
			if wanted && member != nil && !yield(member) {
				wanted = false
				cancel()
			}
		}
	}
}

func (m *Manager) dialMembers(except []string) (members []*logClient) {
	view := m.cfg.Views.Current()
	if view == nil {
		return nil
	}
	var ids []string
	for g := range view.Groups() {
		nodes := append([]string{g.GetPrimary()}, g.GetReplicas()...)
		if slices.Contains(nodes, m.cfg.NodeID) {
			ids = nodes
		}
	}
	for _, id := range ids {
		node := view.Node(id)
		if node == nil || slices.Contains(except, id) {
			continue
		}
		conn, err := m.cfg.Conn(node.GetClusterAddr())
		if err != nil { // Like a node that doesn't answer.
			continue
		}
		members = append(members, &logClient{m: m, client: atollpb.NewReplicationClient(conn), lists: atollpb.NewLostWritesClient(conn), node: id, anyRole: true})
	}
	return members
}
