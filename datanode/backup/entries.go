package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
)

// The group's log is stored in parts, each of whole entries. Any node can go on where another has stopped, since an entry is the same in every log that
// has it: a part's name tells the epoch and the checksum of its last entry. After a failover that lost entries the next part begins where the logs
// part. A part that begins further on leaves a gap, which Spans shows.
//
// Two nodes may store at the same time, and one may lag or have entries that a failover has lost. So the order of storing says nothing. The log that counts is
// the one that has got furthest, by epoch and then by index. It is followed backwards: a part's name also tells the epoch of the entry before its first, and
// any part that ends in that epoch has the same entries up to there, since an epoch has one primary.
//
// Entries are stored once their node shows them and has fsynced them. A primary shows what its replicas may lack: these entries are overridden if a failover
// loses them. To wait for the replicas would leave out all that is written while one is away.
//
// A part is a header, then entries: length of the body u32, its CRC-32C u32, body; in little endian. The header is partMagic, the version u32, the
// indexes of the first and the last entry u64 each, and the CRC-32C of these u32.
const (
	partMagic   = "ATOLPART"
	partVersion = 1
	partHeader  = 8 + 4 + 8 + 8 + 4
	partBytes   = 16 << 20 // a part ends with the entry that exceeds it

	clocksApart = time.Hour // that the clocks of two primaries may differ by
)

// part is a stored part of the log, by its name.
type part struct {
	first, last uint64 // indexes
	before      uint64 // epoch of the entry before the first; where the part goes on from no other, that of the first
	epoch       uint64 // of the last entry
	sum         uint64 // CRC-32C of the last entry's body
	from, to    int64  // Unix milliseconds of the first entry and the last
	object      string
	archived    bool // it can't be read until it is restored in the bucket
}

func (p *part) name() string {
	return fmt.Sprintf("%s%016x-%016x-%x-%x-%08x-%x-%x", entriesDir, p.first, p.last, p.before, p.epoch, p.sum, p.from, p.to)
}

func parsePart(name string) (p part, ok bool) {
	plain, _ := cutSuffix(name)
	n, err := fmt.Sscanf(path.Base(plain), "%x-%x-%x-%x-%x-%x-%x", &p.first, &p.last, &p.before, &p.epoch, &p.sum, &p.from, &p.to)
	p.object = name
	return p, err == nil && n == 7 && p.name() == plain && p.first <= p.last && p.first > 0
}

// parts lists them by how far their logs have got.
func (r *Repo) parts(ctx context.Context) (list []part, err error) {
	err = r.try(ctx, func(ctx context.Context, moved func()) error {
		list = nil
		return r.Storage.List(ctx, entriesDir, func(o Object) {
			moved()
			if p, ok := parsePart(o.Name); ok {
				p.archived = o.Archived()
				list = append(list, p)
			}
		})
	})
	if err != nil {
		return nil, fmt.Errorf("list the log's parts: %w", err)
	}
	slices.SortFunc(list, func(a, b part) int {
		return cmp.Or(cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.last, b.last), cmp.Compare(a.to, b.to), strings.Compare(a.object, b.object))
	})
	return list, nil
}

// line returns the parts that count, ascending and cut where a later one overrides them.
func line(parts []part) []part {
	ends := map[[2]uint64]bool{}
	for _, p := range parts {
		ends[[2]uint64{p.epoch, p.last}] = true
	}
	var list []part
	for _, p := range slices.Backward(parts) {
		if len(list) > 0 {
			next := list[len(list)-1]
			if p.epoch > next.before || p.first >= next.first {
				continue
			}
			// A part that ends exactly before the next one is preferred: a longer one may be from before a data directory was put back.
			if p.last >= next.first && ends[[2]uint64{next.before, next.first - 1}] {
				continue
			}
			p.last = min(p.last, next.first-1)
			if p.epoch < next.before && p.last == next.first-1 { // the next part follows another entry of this index: leave a gap
				p.last--
			}
		}
		if p.first <= p.last {
			list = append(list, p)
		}
	}
	slices.Reverse(list)
	return list
}

// Spans returns what is stored of the log, a span for each part without a gap. Archived parts count as gaps.
func (r *Repo) Spans(ctx context.Context) ([]replog.Span, error) {
	parts, err := r.parts(ctx)
	if err != nil {
		return nil, err
	}
	var list []replog.Span
	for _, p := range line(parts) {
		if p.archived {
			continue
		}
		if n := len(list); n > 0 && list[n-1].Last+1 == p.first {
			list[n-1].Last, list[n-1].ToMS = p.last, p.to
			continue
		}
		list = append(list, replog.Span{First: p.first, Last: p.last, FromMS: p.from, ToMS: p.to})
	}
	return list, nil
}

// Read hands the bodies of the entries behind an index to take, in order, which may keep none. It returns nil at the end of what is stored,
// replog.ErrGone if the next entry isn't though a later one is, take's error, *Damaged, ErrKey, and the storage's.
func (r *Repo) Read(ctx context.Context, after uint64, take func(body []byte) error) error {
	parts, err := r.parts(ctx)
	if err != nil {
		return err
	}
	next := after + 1
	for _, p := range line(parts) {
		if p.last < next {
			continue
		}
		if p.first > next {
			return fmt.Errorf("%w: entry %d is missing, the next one that is stored is %d", replog.ErrGone, next, p.first)
		}
		var stop error // of take
		err := r.get(ctx, p.object, func(in io.Reader) error {
			err := readPart(in, p.object, func(body []byte) error {
				if i := replog.BodyIndex(body); i < next || i > p.last { // taken before the transfer was cut, or overridden
					return nil
				}
				next++
				stop = take(body)
				return stop
			})
			if stop != nil {
				return nil
			}
			return err
		})
		if err = cmp.Or(stop, err); err != nil {
			return err
		}
	}
	return nil
}

// readPart checks a part and hands on its entries.
func readPart(r io.Reader, object string, take func(body []byte) error) error {
	in := bufio.NewReaderSize(r, 64<<10)
	le := binary.LittleEndian
	damaged := func(what string) error { return &Damaged{object, what} }
	head := make([]byte, partHeader)
	if err := readFull(in, head); errors.Is(err, errCut) {
		return damaged(err.Error())
	} else if err != nil {
		return err
	}
	if string(head[:8]) != partMagic {
		return damaged("is no part of a log")
	}
	if v := le.Uint32(head[8:]); v != partVersion { // before the checksum, which another version may keep elsewhere
		return fmt.Errorf("%s has version %d, and this program reads version %d", object, v, partVersion)
	}
	if le.Uint32(head[partHeader-4:]) != replog.Checksum(head[:partHeader-4]) {
		return damaged("has another checksum")
	}
	var body []byte
	for next, last := le.Uint64(head[12:]), le.Uint64(head[20:]); next <= last; next++ {
		var frame [8]byte
		err := readFull(in, frame[:])
		n := le.Uint32(frame[:])
		if err == nil && n > replog.MaxBody {
			return damaged(fmt.Sprintf("has an entry of %d bytes", n))
		}
		if err == nil {
			body = slices.Grow(body[:0], int(n))[:n]
			err = readFull(in, body)
		}
		switch {
		case errors.Is(err, errCut):
			return damaged(err.Error())
		case err != nil:
			return err
		case replog.Checksum(body) != le.Uint32(frame[4:]) || !replog.BodyWhole(body) || replog.BodyIndex(body) != next:
			return damaged(fmt.Sprintf("has another entry %d than was stored", next))
		}
		if err := take(body); err != nil {
			return err
		}
	}
	return nil
}

// Shipper stores a log's entries. It is for one goroutine.
type Shipper struct {
	repo  *Repo
	log   *replog.Log
	shown func() uint64
	pin   *replog.Pin
	next  part // first and before of the next one; before 0: it goes on from no other
	began bool
}

// Ship returns a shipper of a log's entries up to the last one that the node shows, which Close ends. Until then retention spares what isn't stored yet,
// within its bounds.
func (r *Repo) Ship(l *replog.Log, shown func() uint64) *Shipper {
	return &Shipper{repo: r, log: l, shown: shown}
}

// Waiting reports whether the last Step stored nothing because the stored log is ahead of this node's.
func (s *Shipper) Waiting() bool { return !s.began }

// limit is the last entry that may be stored.
func (s *Shipper) limit() uint64 {
	shown := s.shown() // first: the log has it
	return min(s.log.State().SyncedIndex, shown)
}

// Close lets go of the log.
func (s *Shipper) Close() {
	if s.pin != nil {
		s.pin.Release()
	}
}

// Step stores what the node has shown since. gap says that entries are missing before, or that this is the beginning: any moment is to be had again from the
// next backup on.
func (s *Shipper) Step(ctx context.Context) (gap bool, err error) {
	if !s.began {
		waits := false
		if gap, waits, err = s.begin(ctx); err != nil || waits {
			return false, err
		}
		s.began = true
	}
	for limit := s.limit(); s.next.first <= limit; { // read once, or steady writes would never let the step end
		if err := s.store(ctx, limit); errors.Is(err, replog.ErrGone) { // retention, or a cut of what an operator has given up
			s.began = false
			return gap, err
		} else if err != nil {
			return gap, err
		}
	}
	return gap, nil
}

// begin finds where the stored log and this one part. It waits while this node lacks what is stored.
func (s *Shipper) begin(ctx context.Context) (gap, waits bool, err error) {
	parts, err := s.repo.parts(ctx)
	if err != nil {
		return false, false, err
	}
	newest, err := s.repo.Find(ctx, "")
	if err != nil && !errors.Is(err, ErrNotFound) {
		return false, false, err
	}
	st := s.log.State()
	after, found := s.limit(), false
	forked := false // the newest backup may have entries that this log doesn't have
	s.next = part{}
	if len(parts) > 0 {
		after = st.First - 1
	} else if newest.Index > 0 {
		// Nothing was written between that backup and the last node's end. The backup's own last entry is stored too, so that a
		// restore can tell whether this log continues it.
		after = min(after, max(newest.Index, st.First)-1)
	}
	for _, p := range slices.Backward(parts) {
		if st.LastEpoch < p.epoch || st.LastEpoch == p.epoch && st.Last < p.last {
			return false, true, nil
		}
		sum, err := s.log.Sum(p.last)
		if err != nil {
			return false, false, err
		}
		if sum != nil && uint64(*sum) == p.sum {
			after, found, s.next.before = p.last, true, p.epoch
			break
		}
		if p.last < st.First {
			break
		}
		forked = forked || st.LastEpoch == p.epoch || newest.Index >= p.first
	}
	s.Close()
	if s.pin, err = s.log.Pin(after); err != nil {
		return false, false, err
	}
	s.next.first = after + 1
	return !found || forked, false, nil
}

// store stores one part of what there is up to an index.
func (s *Shipper) store(ctx context.Context, limit uint64) error {
	r, err := s.log.NewReader(s.next.first)
	if err != nil {
		return err
	}
	le := binary.LittleEndian
	p := s.next
	data := make([]byte, partHeader)
	for i := p.first; i <= limit && len(data) < partBytes; i++ {
		body, err := r.Next()
		if err != nil {
			return err
		}
		var e replog.Entry
		if err := e.Decode(body); err != nil {
			return err
		}
		if i == p.first {
			p.from, p.before = e.TimeMS, cmp.Or(p.before, e.Epoch)
		}
		p.last, p.epoch, p.to, p.sum = e.Index, e.Epoch, e.TimeMS, uint64(replog.Checksum(body))
		data = le.AppendUint32(data, uint32(len(body)))
		data = le.AppendUint32(data, uint32(p.sum))
		data = append(data, body...)
	}
	copy(data, partMagic)
	le.PutUint32(data[8:], partVersion)
	le.PutUint64(data[12:], p.first)
	le.PutUint64(data[20:], p.last)
	le.PutUint32(data[partHeader-4:], replog.Checksum(data[:partHeader-4]))
	_, err = s.repo.put(ctx, p.name()+s.repo.Key.suffix(), int64(len(data)), content(data))
	if err != nil {
		return err
	}
	s.pin.Move(p.last)
	s.next = part{first: p.last + 1, before: p.epoch}
	return nil
}

// tidyEntries removes the parts and the stored metadata that the oldest backup already has.
func (r *Repo) tidyEntries(ctx context.Context, oldest Backup) error {
	if err := r.tidyMetadata(ctx, oldest); err != nil {
		return err
	}
	parts, err := r.parts(ctx)
	if err != nil || len(parts) == 0 {
		return err
	}
	for _, p := range parts[:len(parts)-1] { // the last one says where to go on
		if p.last <= oldest.Index && time.UnixMilli(p.to).Add(clocksApart).Before(oldest.Made) {
			err = errors.Join(err, r.delete(ctx, p.object))
		}
	}
	return err
}
