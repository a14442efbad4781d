package store

import "github.com/cockroachdb/pebble/v2"

// Stats is what a store tells when its metrics are asked for.
type Stats struct {
	*pebble.Metrics
	Total            Counters
	AsideBytes       int64  // of databases that were flushed, and are kept for a while
	RowHits          uint64 // reads that the row cache answered
	RowMisses        uint64
	RowBytes         int64 // that the row cache's slabs hold
	WriteBuffers     int   // those on their way into Pebble among them
	WriteBufferBytes int
	DiskFull         bool
	Damaged          bool
	Lost             bool
}

// Read returns a reading; ok is false once the store is closed. It walks over the namespaces, and holds up no run.
func (s *Store) Read() (r Stats, ok bool) {
	if !s.life.addUser() {
		return r, false
	}
	defer s.life.users.Done()
	r = Stats{Metrics: s.db.Metrics(), Total: s.Total(), AsideBytes: s.detachedBytes(), DiskFull: s.DiskFull(), Damaged: s.Damaged() != nil, Lost: s.Lost() != nil}
	for _, l := range s.buffers.load() {
		r.WriteBuffers++
		r.WriteBufferBytes += l.Size()
	}
	r.RowHits, r.RowMisses, r.RowBytes = s.rowCache.Stats()
	return r, true
}
