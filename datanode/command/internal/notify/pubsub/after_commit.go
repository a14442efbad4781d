package pubsub

import "github.com/atolldb/atoll/datanode/store"

// Messages that announce a write.
//
// A batch's writes are visible on the primary at once, but its replies wait until the group has committed the log entry
// that they depend on. Keyspace events, and messages published by a transaction or script, must wait too. Otherwise a
// subscriber could act on a write that a failover then undoes. These messages wait in a queue, so they delay neither
// the batch nor the connection.
//
// Messages are queued under the batch's locks, so they are in the order of the writes. Each namespace has its own
// queue (queue.go). Entries reach a level in log order, so a message is not held up for long by those ahead of it. A
// message is dropped if this node can't confirm that its entry was committed.
//
// Invalidations for client-side caching don't wait. They only say that a value may be stale, and a client that reads
// the key again waits for the new value's commit. If they were delayed, a client could read a value from its cache that
// another client knows to be overwritten.

// CommitPoint is the log entry that a batch's messages wait for, and the durability level that it must reach. With the
// zero value, messages don't wait.
type CommitPoint struct {
	Store *store.Store
	Index uint64
	Level store.Durability
}

// needsReplicas reports whether the write must be acknowledged by replicas.
func (on CommitPoint) needsReplicas() bool { return on.Store != nil && on.Level >= store.Replicated }

// publishAfterCommit publishes m once its commit point has been reached. It does not block, and copies m if
// it has to queue it.
func (b *Broker) publishAfterCommit(on CommitPoint, m *Message) {
	if !on.needsReplicas() {
		b.cfg.Publish(m)
		return
	}
	if !b.hasQueued(m) && on.Store.IsDurable(on.Index, on.Level) {
		b.cfg.Publish(m)
		return
	}
	if !b.enqueue(on, m.Clone()) {
		b.Dropped.Add(1)
	}
}
