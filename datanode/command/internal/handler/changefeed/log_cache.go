package changefeed

import (
	"crypto/rand"
	"encoding/binary"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/replog"
)

// checksumCache remembers the checksum of one entry, because readers that wake together ask for the same one.
type checksumCache struct{ last atomic.Pointer[entryChecksum] }

type entryChecksum struct {
	log   *replog.Log
	index uint64
	sum   uint32
}

// of returns the checksum of an applied entry. It is 0 if the log begins right after that entry and doesn't know it.
func (c *checksumCache) of(log *replog.Log, index uint64) (uint32, error) {
	if last := c.last.Load(); last != nil && last.log == log && last.index == index {
		return last.sum, nil
	}
	sum, err := log.EntryChecksum(index)
	if err != nil {
		return 0, err
	}
	if sum == nil {
		_, err = log.NewReader(index + 1)
		return 0, err
	}
	c.last.Store(&entryChecksum{log: log, index: index, sum: *sum})
	return *sum, nil
}

// openLog is the log that the readers' steps share.
type openLog struct {
	log   *replog.Log
	epoch uint64
	// issuer is a random id of log. The applied entries of an open log never change, so a cursor with this id needs no check of
	// its checksum.
	issuer uint64

	// reader is kept between steps, because most begin where the last one ended. A new reader must seek, and allocate a buffer.
	reader     *replog.Reader
	readerNext uint64 // The entry that reader returns next.
}

// bind switches to the source's log and epoch.
func (s *openLog) bind(src *Source) {
	if s.log == src.Store.Log() && s.epoch == src.Applied.Epoch {
		return
	}
	var id [8]byte
	_, _ = rand.Read(id[:]) // It never fails.
	*s = openLog{log: src.Store.Log(), epoch: src.Applied.Epoch, issuer: binary.BigEndian.Uint64(id[:])}
}

// readEntry returns the body of an applied entry, which is valid until the next call.
func (s *openLog) readEntry(index uint64) (body []byte, err error) {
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
