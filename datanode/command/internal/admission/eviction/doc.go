// Package eviction keeps caches within their limits. A cache is a namespace with an eviction policy: it deletes keys to
// stay within its hard limits on keys and bytes. This package decides when and how much to evict. Package evict chooses
// the victims, and store.Evictor deletes them.
//
// The simple way is Redis': a write that finds the cache full first evicts a key. But a batch checks its limits under
// its locks, and must take no further locks. And a transaction for each victim would cost more than the write. So once
// a cache has been full, a background Worker keeps a little room free in it, with a few hundred deletions in each
// transaction. Most writes then pass the ordinary quota check. A write that finds no room leaves its batch, evicts on
// its own goroutine (Cache.EvictBatch), and is tried again. A small cache has no spare room, so each write to it takes that
// path, and evicts exactly what Redis would. An event loop does the worker's job itself where that is cheaper (loop.go).
//
// What must hold:
//
//   - Only the primary evicts, and not while the namespace is importing, paused, read-only or suspended.
//   - One goroutine at a time evicts in a namespace (Cache.Lock). A goroutine that holds a store handle waits for that
//     lock only briefly, because its owner may be waiting for a handle.
//   - The worker serves the caches in turn, one bounded step each. If it falls behind, writers evict for themselves, so
//     no tenant's writes wait for room because of another tenant. An event loop evicts in steps of at most 512 keys, and
//     another goroutine takes over its other tenants if a step stalls on a lock or the disk.
//   - Data that has always fitted into the limits loses no key.
//   - Spare room costs only a small share of the keys that the policy may evict, and none that was just used.
//   - Expired keys are deleted before any key is evicted.
package eviction
