package command

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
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
	monitors monitors
	pushed   pushAccount
	tracked  trackingAccount
}

// NewRegistry returns an empty registry.
func NewRegistry() *Registry { return &Registry{sessions: make(map[int64]*Session)} }

// Open registers a session for a connection between the ends of p; closer closes it. Out keeps at most
// outputBytes.
func (r *Registry) Open(p Peer, outputBytes int, now time.Time, closer func()) *Session {
	s := &Session{registry: r, Peer: p, Out: family.NewReply(outputBytes)}
	s.output.bytesMax, s.conn.closer, s.activity.created = outputBytes, closer, now
	s.info.proto, s.info.anonymousSince = 2, now
	s.Touch(now)
	r.total.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	// Clients need ids that are unique, and grow. Counted ones would tell a tenant how many others connect; these tell the time, in
	// microseconds, and don't begin anew with the process. JavaScript's numbers take them until the year 2255.
	r.lastID = max(r.lastID+1, now.UnixMicro())
	s.ID = r.lastID
	r.sessions[s.ID] = s
	return s
}

// Remove forgets a session that has ended.
func (r *Registry) Remove(s *Session) {
	s.unsubscribeAll()
	s.endTracking()
	s.leaveNamespace()
	s.discardMulti()
	r.monitors.remove(s)
	r.mu.Lock()
	delete(r.sessions, s.ID)
	r.mu.Unlock()
	if p := s.Pushes(); p != nil {
		p.Close() // others may have made them at the last moment
	}
}

// Pushed returns how many bytes wait to be sent to all sessions out of turn.
func (r *Registry) Pushed() int { return int(r.pushed.bytes.Load()) }

// Aside returns how many bytes the sessions hold together, beside their own buffers: what waits to be sent out of turn, and the keys that are tracked.
func (r *Registry) Aside() int {
	return r.Pushed() + int(r.tracked.bytes.Load()+r.tracked.deferred.Load())
}

// Len returns the number of sessions.
func (r *Registry) Len() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.sessions)
}

// Total returns the number of sessions ever opened.
func (r *Registry) Total() uint64 { return r.total.Load() }

// Reject counts a connection that was turned away because there were too many.
func (r *Registry) Reject() { r.rejected.Add(1) }

// Evict counts a connection that was cut to make room for others.
func (r *Registry) Evict() { r.evicted.Add(1) }

// Stick counts a connection that was cut since its peer was gone, or read nothing.
func (r *Registry) Stick() { r.stuck.Add(1) }

// All returns the sessions in the order in which they were opened.
func (r *Registry) All() []*Session {
	r.mu.RLock()
	list := make([]*Session, 0, len(r.sessions))
	for _, s := range r.sessions {
		list = append(list, s)
	}
	r.mu.RUnlock()
	return inOrder(list)
}

func inOrder(list []*Session) []*Session {
	slices.SortFunc(list, func(a, b *Session) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// find returns the session of an id, nil if there is none.
func (r *Registry) find(id int64) *Session {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.sessions[id]
}
