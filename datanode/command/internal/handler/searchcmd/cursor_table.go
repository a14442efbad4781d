package searchcmd

import (
	"crypto/rand"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/aggregate"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// Cursors belong to a namespace, because a client's pool may read each page on another connection. They are only in the memory of one
// node, and hold no snapshot or lock.
//
// A command can't simply advance a cursor. The executor may discard its batch, replies included, and execute it again, and the client
// would then miss a page. So a command claims the cursor for its batch's Journal, and changes only the pending progress. The end of the
// batch commits that progress or drops it. The same holds for opening and deleting a cursor.

const (
	cursorsMax  = 1024 // Of a namespace.
	cursorBytes = 1024 // The memory of a cursor without its result.

	errCursorBusy = search.Error("TRYAGAIN another connection is reading the cursor")
)

// Namespace is the state that the search commands of one namespace share on a node. Only Memory has to be set.
type Namespace struct {
	Memory *budget.Account // Is charged for the memory of open cursors.

	mu      sync.Mutex
	cursors map[int64]*cursor
}

type cursor struct {
	// These fields don't change once the cursor is open.
	id        int64
	namespace *Namespace
	indexID   uint64
	def       schema.Index // Only the name and the prefixes.
	result    *aggregate.Result
	dialect   int
	timeout   *time.Duration
	idleMax   time.Duration
	bytes     int

	// These are guarded by namespace.mu. The timer runs while the cursor has no owner.
	owner     *Journal
	expiry    *time.Timer
	idleSince time.Time

	committed, pending progress // Only the owner uses them. Done means that the cursor doesn't exist.
}

type progress struct {
	aggregate.Position
	pageRows int
}

func (n *Namespace) find(id int64) *cursor {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cursors[id]
}

// remove frees the cursor.
func (cur *cursor) remove() {
	n := cur.namespace
	n.mu.Lock()
	defer n.mu.Unlock()
	n.removeLocked(cur)
}

func (n *Namespace) removeLocked(cur *cursor) {
	if n.cursors[cur.id] != cur { // It was evicted while its timer fired.
		return
	}
	delete(n.cursors, cur.id)
	cur.owner = nil
	n.Memory.ReleaseRetained(cur.bytes)
}

// Evictable implements budget.Retainer. It counts the cursors that no batch is reading.
func (n *Namespace) Evictable(class budget.Class) (bytes int) {
	if class != budget.Pinned {
		return 0
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, cur := range n.cursors {
		if cur.owner == nil {
			bytes += cur.bytes
		}
	}
	return bytes
}

// evictionPart is the part of the idle cursors that one call of Evict removes.
const evictionPart = 16

// Evict implements budget.Retainer. It removes the cursors that have been idle longest.
func (n *Namespace) Evict(budget.Class) {
	n.mu.Lock()
	defer n.mu.Unlock()
	idle := slices.DeleteFunc(slices.Collect(maps.Values(n.cursors)), func(cur *cursor) bool { return cur.owner != nil })
	slices.SortFunc(idle, func(a, b *cursor) int { return a.idleSince.Compare(b.idleSince) })
	for _, cur := range idle[:(len(idle)+evictionPart-1)/evictionPart] {
		cur.expiry.Stop()
		n.removeLocked(cur)
	}
}

// Journal lists the cursors that a batch owns. The zero value is empty.
type Journal struct{ cursors []*cursor }

// open gives a new cursor an id, and adds it to a namespace.
func (j *Journal) open(n *Namespace, cur *cursor) error {
	cur.namespace, cur.owner, cur.committed.Done = n, j, true
	cur.bytes = cursorBytes + cur.result.Size() + len(cur.def.Name)
	for _, prefix := range cur.def.Prefixes {
		cur.bytes += int(unsafe.Sizeof(prefix)) + len(prefix)
	}
	for {
		err := j.tryOpen(n, cur)
		if !n.Memory.Reclaim(cur.bytes, budget.Pinned, err) {
			return err
		}
	}
}

// tryOpen is the part of open that runs under the namespace's lock.
func (j *Journal) tryOpen(n *Namespace, cur *cursor) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.cursors) >= cursorsMax {
		return search.Errorf("INDEX_CURSOR_LIMIT of %d has been reached for the namespace: read cursors to their end, or delete them", cursorsMax)
	}
	if err := n.Memory.ChargeRetained(cur.bytes); err != nil {
		return err
	}
	for cur.id == 0 || n.cursors[cur.id] != nil {
		var random [4]byte
		rand.Read(random[:])
		cur.id = int64(binary.LittleEndian.Uint32(random[:]) >> 1) // Redis OM for .NET keeps the id in a signed 32-bit integer.
	}
	if n.cursors == nil {
		n.cursors = make(map[int64]*cursor)
	}
	n.cursors[cur.id] = cur
	j.cursors = append(j.cursors, cur)
	return nil
}

// claim makes j the owner of the cursor, and reports whether the cursor still exists. It aborts if another batch owns the cursor.
func (j *Journal) claim(cur *cursor) bool {
	cur.namespace.mu.Lock()
	defer cur.namespace.mu.Unlock()
	switch {
	case cur.owner == j:
		return !cur.pending.Done
	case cur.owner != nil:
		search.Abort(errCursorBusy)
	case cur.expiry == nil || !cur.expiry.Stop():
		return false
	}
	cur.owner, cur.pending = j, cur.committed
	j.cursors = append(j.cursors, cur)
	return true
}

// End must be called at the end of a batch, before its replies are sent. Unless the batch has succeeded, End undoes its changes of cursors.
func (j *Journal) End(succeeded bool) {
	for _, cur := range j.cursors {
		if succeeded {
			cur.committed = cur.pending
		}
		if cur.committed.Done {
			cur.remove()
			continue
		}
		cur.namespace.mu.Lock()
		cur.owner, cur.expiry = nil, time.AfterFunc(cur.idleMax, cur.remove)
		cur.idleSince = time.Now()
		cur.namespace.mu.Unlock()
	}
	j.cursors = nil
}

// HasCursors reports whether the namespace has open cursors.
func (n *Namespace) HasCursors() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.cursors) > 0
}
