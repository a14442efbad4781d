package importer

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"
)

// spool buffers the replication stream until the importer reads it, because a source disconnects a replica that reads
// too slowly. Data that doesn't fit in memory goes to temporary files, which are removed once they are read.
type spool struct {
	dir string
	max int64 // Maximum bytes buffered, in memory and in files together.

	mu       sync.Mutex
	changed  *sync.Cond
	memory   [][]byte // The oldest data. Newer data is in files.
	held     int64    // bytes in memory
	files    []*spoolFile
	received int64 // total bytes received
	consumed int64
	err      error // The writer's error, which Read returns after all buffered data.
	marks    []arrival
}

type spoolFile struct {
	*os.File
	wrote, read int64
}

// arrival records the time at which a number of bytes had been received.
type arrival struct {
	received int64
	at       time.Time
}

const (
	spoolMemory = 64 << 20
	spoolFiles  = 64 << 20 // maximum size of each file
	arrivalGap  = 250 * time.Millisecond
)

// errSpool means that the spool's disk refused a write. A new full sync would fail in the same way.
var errSpool = errors.New("buffer the replication stream on disk")

// errSpoolFull means that the buffer for the replication stream is full, because the source writes faster than the
// import can follow.
var errSpoolFull = errors.New("the buffered replication stream exceeds --spool-max")

func newSpool(dir string, most int64) *spool {
	s := &spool{dir: dir, max: most}
	s.changed = sync.NewCond(&s.mu)
	return s
}

// Write appends b to the buffer. It never waits for the reader.
func (s *spool) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.changed.Broadcast()
	now := time.Now()
	if s.err != nil {
		return 0, s.err
	}
	if s.received-s.consumed+int64(len(b)) > s.max {
		s.err = fmt.Errorf("%w: %d bytes", errSpoolFull, s.max)
		return 0, s.err
	}
	if len(s.files) == 0 && s.held < spoolMemory {
		s.memory = append(s.memory, slices.Clone(b))
		s.held += int64(len(b))
	} else if err := s.spillToFile(b); err != nil {
		s.err = fmt.Errorf("%w: %w", errSpool, err)
		return 0, s.err
	}
	s.received += int64(len(b))
	if n := len(s.marks); n == 0 || now.Sub(s.marks[n-1].at) > arrivalGap {
		s.marks = append(s.marks, arrival{s.received, now})
	} else {
		s.marks[n-1].received = s.received
	}
	return len(b), nil
}

func (s *spool) spillToFile(b []byte) error {
	n := len(s.files)
	if n == 0 || s.files[n-1].wrote >= spoolFiles {
		f, err := os.CreateTemp(s.dir, "atoll-import-")
		if err != nil {
			return err
		}
		_ = os.Remove(f.Name()) // Unlink now, so that the space is freed even if the process crashes.
		s.files = append(s.files, &spoolFile{File: f})
		n++
	}
	f := s.files[n-1]
	if _, err := f.WriteAt(b, f.wrote); err != nil {
		return err
	}
	f.wrote += int64(len(b))
	return nil
}

// Read blocks until data is available or the writer has ended.
func (s *spool) Read(b []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case len(s.memory) > 0:
			n = copy(b, s.memory[0])
			if s.memory[0] = s.memory[0][n:]; len(s.memory[0]) == 0 {
				s.memory[0], s.memory = nil, s.memory[1:]
			}
			s.held -= int64(n)
		case len(s.files) > 0 && s.files[0].read < s.files[0].wrote:
			f := s.files[0]
			n, err = f.ReadAt(b[:min(int64(len(b)), f.wrote-f.read)], f.read)
			if f.read += int64(n); n == 0 {
				return 0, fmt.Errorf("read the buffered replication stream: %w", err)
			}
			if f.read == f.wrote {
				_ = f.Close()
				s.files = s.files[1:]
			}
		case s.err != nil:
			return 0, s.err
		default:
			s.changed.Wait()
			continue
		}
		s.consumed += int64(n)
		return n, nil
	}
}

// closeWrite makes Read return err once everything that was written has been read.
func (s *spool) closeWrite(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = cmp.Or(s.err, err)
	s.changed.Broadcast()
}

// discard ends the spool and discards the unread data.
func (s *spool) discard(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		_ = f.Close()
	}
	s.memory, s.files = nil, nil
	s.err = cmp.Or(s.err, err)
	s.changed.Broadcast()
}

// arrivalTime returns the approximate arrival time of the byte at an offset, and the total bytes received. It forgets earlier
// arrival times.
func (s *spool) arrivalTime(place int64) (at time.Time, came int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.marks) > 1 && s.marks[0].received <= place {
		s.marks = s.marks[1:]
	}
	if len(s.marks) == 0 || place >= s.received {
		return time.Now(), s.received
	}
	return s.marks[0].at, s.received
}
