package command

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/command/internal/observe/monitor"
)

// Registry holds the sessions of a node.
type Registry struct {
	mu       sync.RWMutex
	sessions map[int64]*Session
	lastID   int64
	total    atomic.Uint64
	rejected atomic.Uint64
	evicted  atomic.Uint64
	stuck    atomic.Uint64
	monitors monitor.Set
	pushed   push.Node
	tracked  tracking.Node
}

// NewRegistry returns an empty registry.
func NewRegistry() *Registry { return &Registry{sessions: make(map[int64]*Session)} }

// Open registers a session for a new connection. closer closes the connection, and outputBytes limits the session's
// reply buffer.
func (r *Registry) Open(p Peer, outputBytes int, now time.Time, closer func()) *Session {
	return r.OpenWithID(0, p, outputBytes, now, closer)
}

// OpenWithID is like Open, for a client that already has an ID from another node. The session gets a new ID if id is 0
// or in use.
func (r *Registry) OpenWithID(id int64, p Peer, outputBytes int, now time.Time, closer func()) *Session {
	s := &Session{kind: sessionClient, registry: r, Peer: p, Out: family.NewReply(outputBytes)}
	s.output.bytesMax, s.conn.closer, s.activity.created = outputBytes, closer, now
	s.info.proto, s.info.anonymousSince = 2, now
	s.Touch(now)
	sessionHandle{s}.initPushState()
	if !p.Provisional {
		r.CountAccepted()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// Clients need IDs that are unique and increasing. A counter would reveal to a tenant how many other clients
	// connect, so the ID is the time in microseconds, which also keeps increasing across restarts. JavaScript numbers
	// hold such IDs exactly until the year 2255.
	for s.ID = id; s.ID <= 0 || r.sessions[s.ID] != nil; s.ID = r.lastID {
		r.lastID = max(r.lastID+1, now.UnixMicro())
	}
	r.sessions[s.ID] = s
	return s
}

// Remove unregisters a session that has ended, and releases its subscriptions and other shared state.
func (r *Registry) Remove(s *Session) {
	s.pubsub.Reset()
	s.tracking.Reset()
	s.route.reset()
	s.writeStream.close()
	s.leaveNamespace()
	s.member.unpin()
	s.discardMulti()
	r.monitors.Remove(&s.push)
	r.unlist(s)
	s.push.Close()
}

// unlist makes a session invisible to INFO and the CLIENT commands.
func (r *Registry) unlist(s *Session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sessions[s.ID] == s { // A session that was handed off may have come back under its ID.
		delete(r.sessions, s.ID)
	}
}

// PushQueueBytes returns the size of all sessions' queued out-of-band messages, in bytes.
func (r *Registry) PushQueueBytes() int { return r.pushed.Bytes() }

// PushAndTrackingBytes returns the memory that sessions use outside their own buffers, in bytes: queued out-of-band messages, tracked
// keys and deferred invalidations.
func (r *Registry) PushAndTrackingBytes() int {
	tracked := r.tracked.Stats()
	return r.PushQueueBytes() + tracked.TableBytes + tracked.DeferredBytes
}

// Len returns the number of sessions.
func (r *Registry) Len() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.sessions)
}

// TotalOpened returns the number of sessions ever opened.
func (r *Registry) TotalOpened() uint64 { return r.total.Load() }

// CountAccepted counts a connection that the node has accepted.
func (r *Registry) CountAccepted() { r.total.Add(1) }

// CountRejected counts a connection that was refused because the node had too many.
func (r *Registry) CountRejected() { r.rejected.Add(1) }

// CountEvicted counts a connection that was closed to free client-memory.
func (r *Registry) CountEvicted() { r.evicted.Add(1) }

// CountStuck counts a connection that was closed because its client had vanished or didn't read its replies.
func (r *Registry) CountStuck() { r.stuck.Add(1) }

// All returns the sessions in the order in which they were opened.
func (r *Registry) All() []*Session {
	r.mu.RLock()
	list := slices.AppendSeq(make([]*Session, 0, len(r.sessions)), maps.Values(r.sessions))
	r.mu.RUnlock()
	return inOrder(list)
}

func inOrder(list []*Session) []*Session {
	slices.SortFunc(list, func(a, b *Session) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// find returns the session with the given ID, or nil.
func (r *Registry) find(id int64) *Session {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.sessions[id]
}
