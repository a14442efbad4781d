package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
)

// The past views of the cluster's metadata are stored beside the log, as series of objects. The first object of a series
// holds a full view and the others hold later changes, so a series can be read on its own. Each series has a single
// writer. A node that takes over starts a new series, and two nodes may write their series concurrently. This package
// doesn't interpret the content.
//
// Each object's name also records the time up to which the series is complete, and where the log ended at that time.
// While the metadata doesn't change, the writer keeps replacing an empty marker object, as a heartbeat. That
// distinguishes an idle cluster from one whose node has stopped uploading.
const (
	metadataDir = "metadata/" // START-ID-COUNT-UNTIL-LOGTIME-INDEX-EPOCH.view or .mark, in hex
	metadataMax = 2 << 30     // bytes of one object

	// A new series is started after seriesAge, or after seriesObjects objects. Series must stay short, because a
	// restore reads a series from its start, and a series can only be deleted as a whole.
	seriesAge     = 24 * time.Hour
	seriesObjects = 1000
)

// LogEnd records the last entry of the group's log at a time. The zero value means unknown.
type LogEnd struct {
	Index, Epoch uint64
	AtMS         int64 // Unix milliseconds
}

// metadataName is the parsed name of one object of the archived views.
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

// Series is a stretch of the archived views: a full view, followed by changes.
type Series struct {
	StartMS, UntilMS int64    // The period that the series covers, in Unix milliseconds.
	Objects          []string // to be read in this order
	Missing          error    // *Damaged if an object is missing. Objects and UntilMS then stop before it.
	LogEnds          []LogEnd

	names []metadataName
}

// lastMS returns the latest time in the names of the series' objects, even beyond a missing object.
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

// ListMetadataSeries lists the series of archived metadata that end at or after fromMS, ordered by their start. Backups made by
// earlier releases have no archived metadata.
func (r *Repo) ListMetadataSeries(ctx context.Context, fromMS int64) (list []Series, err error) {
	names, err := listObjects(ctx, r, metadataDir, func(o Object) (metadataName, bool) { return parseMetadata(o.Name) })
	if err != nil {
		return nil, fmt.Errorf("list the archived metadata: %w", err)
	}
	order := func(m metadataName) uint64 { // An empty marker sorts after the object with the same count.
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

// ReadMetadata returns the content of one of Series.Objects. It returns *Damaged, ErrKey or a storage error.
func (r *Repo) ReadMetadata(ctx context.Context, object string) ([]byte, error) {
	data, err := r.readAll(ctx, object, metadataMax)
	if errors.Is(err, ErrNotFound) {
		return nil, &Damaged{object, "is missing"}
	}
	if err != nil {
		return nil, err
	}
	end := len(data) - 4
	if end < 0 || !bytes.Equal(data[end:], appendChecksum(nil, data[:end])) {
		return nil, &Damaged{object, "doesn't match its checksum"}
	}
	return data[:end], nil
}

// SeriesWriter uploads one Series. It is not safe for concurrent use. After an error the caller must start a new
// series, because the failed object may or may not have been stored.
type SeriesWriter struct {
	repo  *Repo
	began time.Time
	last  metadataName
}

// NewMetadataSeries begins a series whose first view was current at a time in Unix milliseconds.
func (r *Repo) NewMetadataSeries(startMS int64) *SeriesWriter {
	return &SeriesWriter{repo: r, began: r.Now(), last: metadataName{startMS: startMS, id: rand.Uint32()}}
}

// Full reports whether the series is old or long enough that the caller should start a new one.
func (w *SeriesWriter) Full() bool {
	return w.last.count >= seriesObjects || w.repo.Now().Sub(w.began) >= seriesAge
}

// Append uploads metadata changes, and records that the series is complete up to untilMS. If there are no changes, it
// uploads an empty marker object instead.
func (w *SeriesWriter) Append(ctx context.Context, changes []byte, untilMS int64, log LogEnd) error {
	previous, m := w.last, w.last
	if m.untilMS, m.log, m.mark = untilMS, log, len(changes) == 0; !m.mark {
		m.count++
	}
	if m.object = m.name() + w.repo.Key.suffix(); m.object == previous.object {
		return nil
	}
	data := appendChecksum(slices.Clip(changes), changes)
	if _, err := w.repo.writeIfAbsent(ctx, m.object, int64(len(data)), content(data)); err != nil {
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

// pruneMetadata removes the series that end before the oldest backup.
func (r *Repo) pruneMetadata(ctx context.Context, oldest Backup) error {
	list, err := r.ListMetadataSeries(ctx, 0)
	for _, s := range list {
		// Keep a series that a node may still be appending to. Its later objects would be useless without the earlier
		// ones.
		if end := time.UnixMilli(s.lastMS()); end.Add(clockSkewMax).Before(oldest.Made) && r.Now().Sub(end) > seriesAge {
			for _, m := range s.names {
				err = errors.Join(err, r.delete(ctx, m.object))
			}
		}
	}
	return err
}
