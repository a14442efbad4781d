// Package tracking implements client-side caching. A node has one Node, each namespace has a Namespace, and each
// connection has a Client. A batch collects the keys that it changes in Changes.
//
// A client with CLIENT TRACKING on caches the values that it reads. It relies on two guarantees: every change of a key
// after its read causes an invalidation, and on one connection the invalidation arrives before any reply that may show
// the new value.
//
// The simple way is to record the reader of a key after the reply, and to notify the recorded readers after a write's
// commit. That fails in two ways. If a write commits between a read and its recording, the reader is never notified,
// and keeps the old value forever. And if an invalidation arrives during a client's batch, it is sent after the batch's
// replies, which may already show the new value.
//
// So everything happens under the key's lock, which a batch takes before its first command and holds until its commit
// is over:
//
//   - A batch records its own reads (Changes.EndCommand). If it got the lock before a writer, the writer finds the
//     record. Otherwise it has read the new value.
//   - A batch sends the invalidations for a write before the commit, and before its next command of a tracking client. No
//     other batch can read the key until then. If the commit fails, the needless invalidation only costs the client a
//     read.
//   - Once a batch has its locks, it writes the session's queued invalidations before its replies. Invalidations caused
//     by the session's own command follow that command's reply, as in Redis (Client.WriteInvalidations). Only those that
//     a read sends before its key is recorded may precede its reply (Client.WriteOwnInvalidations). A recorded key may
//     be evicted at once, or change in another database, which has different locks. If that invalidation preceded the
//     value, the client would cache a value that is no longer tracked.
//   - When an error replaces a batch's replies, the invalidations between them are lost too. So all sessions of a
//     failed batch are told to drop their whole cache (Client.InvalidateAll). A batch that is merely restarted, for
//     example because its script accessed an undeclared key, keeps its invalidations instead (Client.KeepInvalidationsOnRestart).
//   - A batch checks whether any client is tracking only after it has its locks. If it checked earlier, a client could
//     turn tracking on and read the old value in between.
//
// The store reports the changed keys (store.Listener): those of each write in a batch and, on a replica, those of each
// log entry before it becomes visible. So scripts, transactions, served blocking commands and forwarded writes need no
// special code. The sweeper reports expired keys. It can be a few hundred milliseconds late, so a read that finds a key
// expired also invalidates it.
//
// forward.go explains how a replica tracks the keys that its clients read on the primary.
//
// The tracking state is valid for one store. A full sync replaces the store, and any key may have changed. So all
// clients are told to drop their caches before the first read from the new store (Node.InvalidateIfStoreReplaced), and a client whose
// batch was still reading from the old store is told again.
//
// Namespaces share nothing except the size limit of the tables (table.go). As in Redis, keys are tracked by
// name, regardless of their database.
package tracking
