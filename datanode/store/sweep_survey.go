package store

import (
	"cmp"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// surveyBatch is the number of keyspaces that one pass of the sweeper surveys.
const surveyBatch = 4096

// surveyLoadedKeyspaces schedules the background work that was left when the store was opened, for a batch of keyspaces. Only their
// rows tell whether there is any. A visit by the sweeper and the index job would find out too, but costs far more than two
// seeks of one shared iterator. Pebble's rows suffice, because each later row has scheduled its own work. The caller holds sweeper.mu.
func (s *Store) surveyLoadedKeyspaces() {
	w := &s.sweeper
	if len(w.unsurveyed) == 0 || !s.life.tryHoldOpen() {
		return
	}
	defer s.life.users.Done()
	batch := w.unsurveyed[:min(len(w.unsurveyed), surveyBatch)]
	if s.survey(batch) != nil { // The visits report and retry failed reads.
		for _, ks := range batch {
			ks.scheduleBackgroundWork()
		}
	}
	clear(batch)
	w.unsurveyed = w.unsurveyed[len(batch):]
	if len(w.unsurveyed) > 0 {
		w.trigger()
	}
}

func (s *Store) survey(batch []*keyspace) error {
	it, err := s.db.NewIter(pebble.IterOptions{})
	if err != nil {
		return err
	}
	work := yieldBudget{yield: s.opts.Yield}
	// firstRow returns the first key of the kinds from first to last, without its prefix and kind.
	firstRow := func(ks *keyspace, first, last byte) (name []byte, found bool) {
		prefix := slices.Clip(ks.prefix)
		it.SetBounds(append(prefix, first), append(prefix, last+1))
		if !it.First() {
			err = cmp.Or(err, it.Error())
			return nil, false
		}
		return it.Key()[len(prefix)+1:], true
	}
	for _, ks := range batch {
		if ks.garbage.Load() > 0 {
			ks.scheduleSweep(0)
		} else if ks.expires.Load() > 0 || ks.timed.Load() > 0 {
			if name, found := firstRow(ks, kindExpiry, kindExpiry); found {
				ks.scheduleSweep(leadingNumber(string(name)))
			}
		}
		if _, found := firstRow(ks, kindSchema, kindIndex); found {
			s.indexing.enqueue(ks)
		}
		work.countRowAndYield(1 << 10) // A seek costs about as much as reading that many bytes.
	}
	return errors.Join(err, it.Close())
}
