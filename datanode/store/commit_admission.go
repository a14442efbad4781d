package store

import (
	"slices"
	"time"
)

const (
	// unsyncedBytes of entries are enough for the disk to be behind.
	unsyncedBytes    = 4 * syncBytes
	admissionPoll    = 2 * time.Millisecond
	admissionWaitMax = time.Second
	// cooldownFactor: after a large run that has kept another namespace waiting, the next one waits so many times as long. The
	// group commit is then the others' for most of the time, and large runs go on at a quarter of their speed.
	cooldownFactor = 3
)

// admit lets large runs into the group commit one at a time, and holds up the next while a write would have to wait: for
// the disk or for Pebble. There everybody would wait with it; here only what needs its keys does. After admissionWaitMax it goes
// on all the same. If pace reports that the run has the place of large runs, the caller calls paced when the run is committed.
func (s *Store) admit(tx *Tx) (taken bool) {
	tx.yield()
	tx.queue.blockedOthers = 0 // a run that is refused has held up nobody
	select {
	case s.committer.admission <- struct{}{}:
		if taken = true; !s.backlogged(len(tx.entry.records)) {
			return true
		}
	default:
	}
	tx.opts.beforeWait()
	until := time.Now().Add(admissionWaitMax)
	if !tx.queue.deadline.IsZero() && tx.queue.deadline.Before(until) {
		until = tx.queue.deadline
	}
	tick := time.NewTicker(admissionPoll)
	defer tick.Stop()
	late := func() bool { return s.life.stopping.Load() > 0 || s.life.ctx.Err() != nil || !time.Now().Before(until) }
	for !taken {
		select {
		case s.committer.admission <- struct{}{}:
			taken = true
		case <-tick.C:
			if late() {
				return false
			}
		}
	}
	for s.backlogged(len(tx.entry.records)) && !late() {
		<-tick.C
	}
	return true
}

// releaseAdmission gives the place of large runs to the next one, after a rest if others have waited.
func (s *Store) releaseAdmission(tx *Tx) {
	if tx.queue.blockedOthers > 0 {
		time.AfterFunc(min(cooldownFactor*tx.queue.blockedOthers, admissionWaitMax), func() { <-s.committer.admission })
	} else {
		<-s.committer.admission
	}
	tx.yield()
}

// yield lets others have the processor before and after the commit of a large run. A run that is large only since many clients share it keeps the
// processor: the next turn of its loop would begin beside it, and wait for its locks.
func (tx *Tx) yield() {
	if !tx.opts.Gathered || len(tx.entry.records) >= heavyBytes {
		tx.opts.beforeWait()
		tx.store.opts.Yield()
	}
}

// isLarge says that a run is large, or a step of one.
func (tx *Tx) isLarge() bool {
	return len(tx.entry.records) >= largeBytes || !tx.queue.deadline.IsZero()
}

// recordBlocking notes for the large runs of a group whether another namespace has waited for its end. The mutex is held.
func (c *committer) recordBlocking(group []*Tx, took time.Duration) {
	for _, tx := range group {
		tx.queue.blockedOthers = 0
		another := func(other *Tx) bool { return other.ns != tx.ns }
		if tx.isLarge() && (slices.ContainsFunc(c.queue, another) || slices.ContainsFunc(group, another)) {
			tx.queue.blockedOthers = took
		}
	}
}

// backlogged reports whether a write of so many bytes would have to wait for what was written before.
func (s *Store) backlogged(bytes int) bool {
	if st := s.log.State(); st.EndOffset-st.SyncedOffset > unsyncedBytes {
		s.syncSoon()
		return true
	}
	return !s.fitsInBuffer(bytes)
}

// fitsInBuffer reports whether the write buffer takes so many bytes without a wait for Pebble.
func (s *Store) fitsInBuffer(bytes int) bool {
	l := s.buffers.load()
	return len(l) <= sealedMax || len(l) == 1+sealedMax && l[0].Size()+bytes < s.opts.WriteBufferBytes
}
