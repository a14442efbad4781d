package replication

// Acks is how many of the group's replicas, of those that follow this node's log now, have an entry.
type Acks struct {
	Primary bool // else the rest says nothing
	Written int
	Synced  int
	// LocalSynced says that this node has fsynced it.
	LocalSynced bool
	// Changed is closed when a replica has acknowledged more, one has come or gone, or the role has changed.
	Changed <-chan struct{}
}

// Acks tells who has the entry of an index. One beyond the log's end, of a history that has ended, is the last one.
func (m *Member) Acks(index uint64) Acks {
	o := m.source
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.acked == nil {
		o.acked = make(chan struct{})
	}
	a := Acks{Primary: o.store != nil, Changed: o.acked}
	if o.store == nil {
		return a
	}
	log := o.store.Log().State()
	index = min(index, log.Last)
	a.LocalSynced = log.SyncedIndex >= index
	for _, id := range m.placement().Group.GetReplicas() {
		written, synced := o.has(id, index)
		if written {
			a.Written++
		}
		if synced {
			a.Synced++
		}
	}
	return a
}

// has reports whether a node has acknowledged an entry. A node that has reconnected has two streams for a while. The source's lock is held.
func (o *source) has(nodeID string, index uint64) (written, synced bool) {
	for k := range o.followers {
		if k.nodeID == nodeID {
			k.mu.Lock()
			if !k.staged {
				written, synced = written || k.ack.GetWrittenIndex() >= index, synced || k.ack.GetSyncedIndex() >= index
			}
			k.mu.Unlock()
		}
	}
	return written, synced
}

// wakeAckWaiters wakes those who wait for acknowledgements. The source's lock is held.
func (o *source) wakeAckWaiters() {
	if o.acked != nil {
		close(o.acked)
		o.acked = nil
	}
}

// acknowledged is announce of a follower.
func (o *source) acknowledged() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.wakeAckWaiters()
}
