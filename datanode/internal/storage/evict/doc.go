// Package evict records accesses to a namespace's keys and chooses the keys to evict. It knows keys only by their
// hashes and names, and nothing about the store, so its tests simulate millions of requests in seconds.
//
// Redis keeps an access time in every key, and samples its hash table for victims. Neither works for an LSM tree: a
// read must not become a write, and there is no cheap way to pick a random key. So a Tracker has two structures in
// bounded memory, and both may be incomplete:
//
//   - The table (table.go) holds a record for each key: the time of its last access and its number of hits. A full
//     table keeps the hottest records, and a key without a record counts as the coldest. A cache with more keys than
//     records therefore protects its hottest keys and evicts the others at random. So does a node after a restart.
//   - The queue (queue.go) holds the names of the keys, if they fit. Otherwise a cursor over the store supplies the
//     candidates. The cursor alone would be slow for a small cache with many writes, because between two live keys it
//     steps over all tombstones that the store hasn't compacted yet. In a large cache, tombstones are a small share.
//
// Candidates pass by in a circle, as in CLOCK. Neighbouring keys tend to be equally hot, so the victim can't be the
// coldest of a few neighbours. Instead, a sample of the table gives the rank below which the coldest quarter of all keys
// lies (an eighth for LFU), and every candidate below that threshold is a victim (select.go). In a cache of few keys, all
// keys are compared, and the order is exact. Otherwise no order takes one of the most recently used keys.
//
// For LFU, the record of an evicted key stays until its slot is needed, so a key that returns continues its count.
// Counts are halved whenever the cache has replaced its keys a few times, as in TinyLFU (Einziger, Friedman and Manes,
// 2017). Redis ages its counts by the minute, which would erase them in a cache that holds days of data.
//
// What must hold:
//
//   - Records are hints. A race may lose an access, but the caller checks each victim against the store.
//   - Recording an access takes no lock and doesn't allocate.
//   - A complete queue lists every key that may be evicted. The caller reports each new key with Add, and calls
//     InvalidateCandidateQueue if keys have appeared in any other way.
//   - Trackers share nothing but the Pool, which gives each of them a fair share of the memory.
package evict
