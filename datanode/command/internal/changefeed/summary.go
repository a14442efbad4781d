package changefeed

import (
	"crypto/rand"
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
)

// summaryShardsMax bounds the memory of a summary, which would otherwise grow with every namespace that has ever existed.
const summaryShardsMax = 1 << 16

// summary says which shards have rows in the newest range of the log that readers have scanned. Without it, each idle reader
// would scan all that its neighbours write. It is only a cache.
type summary struct {
	log   *replog.Log
	epoch uint64
	// issuer is a random id of log. The applied entries of an open log never change, so a cursor with this id needs no check of
	// its checksum.
	issuer uint64

	after, last uint64            // The range is (after, last].
	lastSum     uint32            // The checksum of the entry last.
	lastWrite   map[uint64]uint64 // For each shard, the last entry of the range in which it has rows.

	// reader is kept between steps, because most begin where the last one ended. A new reader must seek, and allocate a buffer.
	reader     *replog.Reader
	readerNext uint64 // The entry that reader returns next.
}

// bind empties the summary unless it describes the source's log and epoch.
func (s *summary) bind(src *Source) {
	if s.log == src.Store.Log() && s.epoch == src.Applied.Epoch {
		return
	}
	var id [8]byte
	_, _ = rand.Read(id[:]) // It never fails.
	*s = summary{log: src.Store.Log(), epoch: src.Applied.Epoch, issuer: binary.BigEndian.Uint64(id[:]), lastWrite: make(map[uint64]uint64)}
}

// checksum returns the checksum of an applied entry. It is 0 if the log begins right after that entry and doesn't know it.
func (s *summary) checksum(index uint64) (uint32, error) {
	if index == s.last {
		return s.lastSum, nil
	}
	sum, err := s.log.EntryChecksum(index)
	if err != nil {
		return 0, err
	}
	if sum != nil {
		return *sum, nil
	}
	_, err = s.log.NewReader(index + 1)
	return 0, err
}

// readEntry returns the body of an applied entry, which is valid until the next call.
func (s *summary) readEntry(index uint64) (body []byte, err error) {
	if s.reader == nil || s.readerNext != index {
		s.reader, err = s.log.NewReader(index)
		if err != nil {
			return nil, err
		}
	}
	body, err = s.reader.Next()
	s.readerNext = index + 1
	if err != nil || len(body) > stepBytes { // A large buffer must not outlive the step.
		s.reader = nil
	}
	return body, err
}

// mayHaveRows reports whether an entry that was passed to add may have rows of the shard.
func (s *summary) mayHaveRows(shard, index uint64) bool {
	return index <= s.after || index <= s.lastWrite[shard]
}

// add extends the range by an entry. After a gap, a new range begins.
func (s *summary) add(entry *replog.Entry, sum uint32) error {
	if entry.Index <= s.last {
		return nil
	}
	if entry.Index > s.last+1 || len(s.lastWrite) > summaryShardsMax {
		s.after = entry.Index - 1
		clear(s.lastWrite)
	}
	if err := store.EachWrittenNamespace(entry, func(shard uint64) { s.lastWrite[shard] = entry.Index }); err != nil {
		return err
	}
	s.last = entry.Index
	s.lastSum = sum
	return nil
}

// canSkip reports whether the range goes on after a position, and has no further rows of the shard.
func (s *summary) canSkip(shard uint64, at position) bool {
	if at.Offset != 0 || at.Index < s.after || at.Index >= s.last {
		return false
	}
	return s.lastWrite[shard] <= at.Index
}
