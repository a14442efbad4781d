package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
)

// The history of the metadata is stored beside the log, in series. One process writes a series. Its first object holds
// a full view and the others hold later changes, so a series can be read without any other series or backup. A node
// that takes over starts its own series, and two nodes may write concurrently. This package doesn't interpret the
// content.
//
// Each object's name also records the time up to which the series is complete, and where the log ended at that time. If
// the metadata hasn't changed, a marker object without content replaces the previous marker. That distinguishes an idle
// cluster from one whose node has stopped uploading.
const (
	metadataDir = "metadata/" // START-ID-COUNT-UNTIL-LOGTIME-INDEX-EPOCH.view or .mark, in hex
	metadataMax = 2 << 30     // bytes of one object

	// A series ends after so long, or so many objects: a restore reads it from its start, and it is removed as a whole.
	seriesAge     = 24 * time.Hour
	seriesObjects = 1000
)

// LogEnd records the last entry of the group's log at a time. The zero value means unknown.
type LogEnd struct {
	Index, Epoch uint64
	AtMS         int64 // Unix milliseconds
}

// metadataName is the name of an object of a series.
type metadataName struct {
	startMS int64 // when the series' first view was current
	id      uint32
	count   uint64 // of the series' objects with content, up to and including this one
	untilMS int64
	log     LogEnd
	mark    bool
	object  string
}

func (m *metadataName) name() string {
	kind := "view"
	if m.mark {
		kind = "mark"
	}
	return fmt.Sprintf("%s%x-%08x-%08x-%x-%x-%x-%x.%s", metadataDir, m.startMS, m.id, m.count, m.untilMS, m.log.AtMS, m.log.Index, m.log.Epoch, kind)
}

func parseMetadata(name string) (m metadataName, ok bool) {
	plain, _ := cutSuffix(name)
	_, err := fmt.Sscanf(plain, metadataDir+"%x-%x-%x-%x-%x-%x-%x.", &m.startMS, &m.id, &m.count, &m.untilMS, &m.log.AtMS, &m.log.Index, &m.log.Epoch)
	m.mark, m.object = strings.HasSuffix(plain, ".mark"), name
	return m, err == nil && m.name() == plain
}

// Series is a stored sequence of views.
type Series struct {
	StartMS, UntilMS int64    // it is complete from and up to these Unix milliseconds
	Objects          []string // to be read in this order
	Missing          error    // *Damaged if an object is missing after those; UntilMS then ends before it
	LogEnds          []LogEnd

	names []metadataName
}

// lastMS is the latest time that any of the series' objects names.
func (s *Series) lastMS() (ms int64) {
	for _, m := range s.names {
		ms = max(ms, m.untilMS)
	}
	return ms
}

func (s *Series) add(m metadataName) {
	s.names, s.LogEnds = append(s.names, m), append(s.LogEnds, m.log)
	next := uint64(len(s.Objects))
	if !m.mark {
		next++
	}
	if s.Missing == nil && m.count != next {
		s.Missing = &Damaged{fmt.Sprintf("%s%x-%08x-%08x-*.view", metadataDir, m.startMS, m.id, len(s.Objects)+1), "is missing"}
	}
	if s.Missing != nil {
		return
	}
	if s.UntilMS = max(s.UntilMS, m.untilMS); !m.mark {
		s.Objects = append(s.Objects, m.object)
	}
}

// Metadata lists the series that reach up to a time or beyond, by their start. A place that only earlier releases have written to has none.
func (r *Repo) Metadata(ctx context.Context, fromMS int64) (list []Series, err error) {
	var names []metadataName
	err = r.withRetry(ctx, func(ctx context.Context, progressed func()) error {
		names = nil
		return r.Storage.List(ctx, metadataDir, func(o Object) {
			progressed()
			if m, ok := parseMetadata(o.Name); ok {
				names = append(names, m)
			}
		})
	})
	if err != nil {
		return nil, fmt.Errorf("list the stored metadata: %w", err)
	}
	order := func(m metadataName) uint64 { // a mark follows the object of the same count
		if m.mark {
			return 2*m.count + 1
		}
		return 2 * m.count
	}
	slices.SortFunc(names, func(a, b metadataName) int {
		return cmp.Or(cmp.Compare(a.startMS, b.startMS), cmp.Compare(a.id, b.id), cmp.Compare(order(a), order(b)))
	})
	for i, m := range names {
		if i == 0 || m.startMS != names[i-1].startMS || m.id != names[i-1].id {
			list = append(list, Series{StartMS: m.startMS})
		}
		list[len(list)-1].add(m)
	}
	return slices.DeleteFunc(list, func(s Series) bool { return s.lastMS() < fromMS }), nil
}

// ReadMetadata returns the content of one of a series' objects. Errors are *Damaged, ErrKey and the storage's.
func (r *Repo) ReadMetadata(ctx context.Context, object string) (data []byte, err error) {
	err = r.get(ctx, object, func(in io.Reader) (err error) {
		data, err = io.ReadAll(io.LimitReader(in, metadataMax))
		return err
	})
	if errors.Is(err, ErrNotFound) {
		return nil, &Damaged{object, "is missing"}
	}
	if err != nil {
		return nil, err
	}
	end := len(data) - 4
	if end < 0 || !bytes.Equal(data[end:], appendChecksum(nil, data[:end])) {
		return nil, &Damaged{object, "has another checksum"}
	}
	return data[:end], nil
}

// SeriesWriter stores one series. It is for one goroutine. After an error the caller begins another series, since the object may have been stored.
type SeriesWriter struct {
	repo  *Repo
	began time.Time
	last  metadataName
}

// NewSeries begins a series whose first view was current at a time in Unix milliseconds.
func (r *Repo) NewSeries(startMS int64) *SeriesWriter {
	return &SeriesWriter{repo: r, began: r.Now(), last: metadataName{startMS: startMS, id: rand.Uint32()}}
}

// Full reports whether it is time for another series.
func (w *SeriesWriter) Full() bool {
	return w.last.count >= seriesObjects || w.repo.Now().Sub(w.began) >= seriesAge
}

// Append stores changes, or a mark if there are none, and says that the series is complete up to untilMS.
func (w *SeriesWriter) Append(ctx context.Context, changes []byte, untilMS int64, log LogEnd) error {
	previous, m := w.last, w.last
	if m.untilMS, m.log, m.mark = untilMS, log, len(changes) == 0; !m.mark {
		m.count++
	}
	if m.object = m.name() + w.repo.Key.suffix(); m.object == previous.object {
		return nil
	}
	data := appendChecksum(slices.Clip(changes), changes)
	if _, err := w.repo.put(ctx, m.object, int64(len(data)), content(data)); err != nil {
		return err
	}
	if w.last = m; previous.mark {
		_ = w.repo.delete(ctx, previous.object) // A leftover marker is harmless, and is deleted with its series.
	}
	return nil
}

func appendChecksum(to, of []byte) []byte {
	return binary.LittleEndian.AppendUint32(to, replog.Checksum(of))
}

// tidyMetadata removes the series that end before the oldest backup.
func (r *Repo) tidyMetadata(ctx context.Context, oldest Backup) error {
	list, err := r.Metadata(ctx, 0)
	for _, s := range list {
		// A series that may still be written to stays: its next object would lack its start.
		if end := time.UnixMilli(s.lastMS()); end.Add(clockSkewMax).Before(oldest.Made) && r.Now().Sub(end) > seriesAge {
			for _, m := range s.names {
				err = errors.Join(err, r.delete(ctx, m.object))
			}
		}
	}
	return err
}

// verifyLog reads back the parts of the log and the metadata that lead from a backup up to a time in Unix milliseconds, or to their end for 0.
func (r *Repo) verifyLog(ctx context.Context, m *Manifest, untilMS int64) (damaged []*Damaged, err error) {
	note := func(err error) error {
		if d, ok := errors.AsType[*Damaged](err); ok {
			damaged = append(damaged, d)
			return nil
		}
		if errors.Is(err, ErrNotFound) { // pruned since it was listed
			return nil
		}
		return err
	}
	untilMS = cmp.Or(untilMS, math.MaxInt64)
	parts, err := r.parts(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range authoritativeParts(parts) {
		if p.last <= m.Index || p.from > untilMS {
			continue
		}
		err := r.get(ctx, p.object, func(in io.Reader) error { return readPart(in, p.object, func([]byte) error { return nil }) })
		if err := note(err); err != nil {
			return damaged, err
		}
	}
	list, err := r.Metadata(ctx, m.MadeMs)
	for _, s := range list {
		if s.StartMS > untilMS {
			break
		}
		for _, object := range s.Objects {
			_, err := r.ReadMetadata(ctx, object)
			if err := note(err); err != nil {
				return damaged, err
			}
		}
		err = errors.Join(err, note(s.Missing))
	}
	return damaged, err
}
