package lost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sort"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// editsChunk is the maximum number of keys and databases in one message of the Edits stream.
const editsChunk = 8192

// EntryChecksum returns the checksum of an entry in a store's log, or nil if the log doesn't have it. An unreadable
// entry is reported to the store, which drops that part of the log or marks itself damaged.
func EntryChecksum(ctx context.Context, s *store.Store, index uint64) *uint32 {
	sum, err := s.Log().EntryChecksum(index)
	if err != nil {
		s.RecoverFromUnreadableEntry(ctx, index, err)
	}
	return sum
}

// MatchEntry reports whether the log of s has the same entry as another log, given that entry's index and checksum. Two
// logs of a group share a prefix and differ in everything after it, so a matching entry means that all earlier entries
// match too.
func MatchEntry(ctx context.Context, s *store.Store, index uint64, sum uint32) atollpb.Known {
	if index > s.Log().State().Last {
		return atollpb.Known_KNOWN_OTHER
	}
	switch own := EntryChecksum(ctx, s, index); {
	case own == nil:
		return atollpb.Known_KNOWN_GONE
	case *own != sum:
		return atollpb.Known_KNOWN_OTHER
	}
	return atollpb.Known_KNOWN_SAME
}

// ServeEdits streams the keys that the log of s has changed after a given entry. The
// calling node uses them to find out which of its lost writes can still be written back.
func ServeEdits(s *store.Store, r *atollpb.EditsRequest, stream grpc.ServerStreamingServer[atollpb.EditsResponse]) error {
	known := MatchEntry(stream.Context(), s, r.GetAfterIndex(), r.GetAfterSum())
	if err := stream.Send(&atollpb.EditsResponse{Known: known}); err != nil || known != atollpb.Known_KNOWN_SAME || r.GetProbe() {
		return err
	}
	part := &atollpb.EditsResponse{ToIndex: r.GetAfterIndex(), ToSum: r.GetAfterSum()}
	last := s.Log().State().Last // Fix the end now, or continuous writes could keep the stream open forever.
	var sent error
	err := eachEdit(stream.Context(), s, r.GetAfterIndex(), last, func(e *replog.Entry, sum uint32, edit store.Edit) bool {
		part.ToIndex, part.ToSum = e.Index, sum
		switch {
		case edit.Whole:
			part.Databases = append(part.Databases, &atollpb.EditedDatabase{NamespaceId: edit.Namespace, Db: uint32(edit.DB)})
		case edit.Namespace != 0:
			part.Keys = append(part.Keys, edit.Hash())
		}
		if len(part.GetKeys())+len(part.GetDatabases()) >= editsChunk {
			sent = stream.Send(part)
			part = &atollpb.EditsResponse{ToIndex: e.Index, ToSum: sum}
		}
		return sent == nil
	})
	if err = errors.Join(err, sent); err != nil {
		return err
	}
	return stream.Send(part)
}

// eachEdit calls yield for every key or database that the entries in (after, last] changed. After each entry it calls
// yield once more with a zero Edit. sum is the checksum of the entry's body.
func eachEdit(ctx context.Context, s *store.Store, after, last uint64, yield func(e *replog.Entry, sum uint32, edit store.Edit) bool) error {
	return eachEntry(ctx, s, after, last, func(e *replog.Entry, body []byte) (bool, error) {
		sum, on := replog.Checksum(body), true
		err := s.EachChange(e, func(edit store.Edit) bool {
			on = yield(e, sum, edit)
			return on
		})
		return err == nil && on && yield(e, sum, store.Edit{}), err
	})
}

// eachEntry calls visit for the entries in (after, last], until it returns false or an error.
func eachEntry(ctx context.Context, s *store.Store, after, last uint64, visit func(e *replog.Entry, body []byte) (bool, error)) error {
	r, err := s.Log().NewReader(after + 1)
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	var e replog.Entry
	for on := after < last; on && e.Index < last; {
		body, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = e.Decode(body)
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("read the log: %w", err)
		}
		if on, err = visit(&e, body); err != nil {
			return fmt.Errorf("read entry %d: %w", e.Index, err)
		}
	}
	return nil
}

// logClient is a client of a node whose log is compared with this node's.
type logClient struct {
	m       *Manager
	client  atollpb.ReplicationClient
	lists   atollpb.LostWritesClient // Only dialMembers sets it.
	node    string
	anyRole bool // Otherwise the node answers only while it is the primary.
}

// dialPrimary returns a client of the current primary, which may be this node.
func (m *Manager) dialPrimary() (*logClient, error) {
	primary, client, err := m.cfg.Primary()
	return &logClient{m: m, client: client, node: primary}, err
}

// changedKeysSince opens a stream of the keys that the node's log has changed after the given entry. It also returns whether
// that log has the entry. With probe set, the node only says whether it has the entry.
func (e *logClient) changedKeysSince(ctx context.Context, at Position, probe bool) (grpc.ServerStreamingClient[atollpb.EditsResponse], atollpb.Known, error) {
	stream, err := e.client.Edits(ctx, &atollpb.EditsRequest{
		ClusterId: e.m.cfg.ClusterID(), NodeId: e.m.cfg.NodeID, ToNodeId: e.node, WireVersion: rpc.WireVersion,
		AfterIndex: at.Index, AfterSum: at.Sum, Probe: probe, AnyRole: e.anyRole,
	})
	if err != nil {
		return nil, 0, err
	}
	first, err := stream.Recv()
	return stream, first.GetKnown(), err
}

// has reports whether the node's log has an entry.
func (e *logClient) has(ctx context.Context, at Position) (bool, error) {
	ctx, cancel := context.WithCancel(ctx) // Closes the stream.
	defer cancel()
	_, known, err := e.changedKeysSince(ctx, at, true)
	return known == atollpb.Known_KNOWN_SAME, err
}

// positionIn returns the position of an entry in the log of s, if the log has it.
func positionIn(ctx context.Context, s *store.Store, index uint64) (at Position, ok bool) {
	sum := EntryChecksum(ctx, s, index)
	if sum == nil {
		return at, false
	}
	return Position{Index: index, Sum: *sum}, true
}

// findFork finds the last entry that the log of s shares with the node's log, by binary search. ok is false if the
// entry can't be determined, because it is no longer in both logs or the node runs an earlier release.
func (e *logClient) findFork(ctx context.Context, s *store.Store) (at Position, ok bool, err error) {
	ctx, cancel := context.WithCancel(ctx) // Closes the probe streams.
	defer cancel()
	st := s.Log().State()
	positions := make(map[uint64]Position)
	known := func(index uint64) atollpb.Known {
		sum := EntryChecksum(ctx, s, index)
		if err != nil || sum == nil {
			return atollpb.Known_KNOWN_GONE
		}
		positions[index] = Position{Index: index, Sum: *sum}
		var k atollpb.Known
		_, k, err = e.changedKeysSince(ctx, positions[index], true)
		return k
	}
	first := max(st.First, 1) - 1 // A log also knows the checksum of the entry before its first.
	n := sort.Search(int(st.Last-first), func(i int) bool { return known(st.Last-uint64(i)) != atollpb.Known_KNOWN_OTHER })
	index := st.Last - uint64(n)
	ok = known(index) == atollpb.Known_KNOWN_SAME
	if status.Code(err) == codes.Unimplemented {
		return at, false, nil
	}
	return positions[index], ok && err == nil, err
}
