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

// The replication log is archived in objects called parts, each of which holds whole entries. Any node can continue
// where another has stopped: an entry is identical in every log that has it, and a part's name includes the epoch and
// checksum of its last entry. After a failover that lost entries, the next part starts where the logs diverge. A part
// that starts later leaves a gap, which LogSpans shows.
//
// Two nodes may upload parts concurrently, and one of them may lag or have entries that a failover has lost. So the
// order of uploads is meaningless. Instead, the authoritative log is found by starting at the part with the highest
// epoch and index, and going backwards. Each part's name includes the epoch of the entry that precedes the part. Any
// part that ends in that epoch can serve as its predecessor, because an epoch has a single primary.
//
// A node uploads entries once it has applied and fsynced them, without waiting for replicas. If a failover then loses
// some of these entries, the new primary's parts supersede them. Waiting for the replicas would leave out everything
// that is written while a replica is down.
//
// A part is a header followed by entries, in little endian. The header is partMagic, the version (u32), the first and
// the last index (u64 each), and the CRC-32C of these (u32). An entry is the body's length (u32), its CRC-32C (u32),
// and the body.
const (
	partMagic   = "ATOLPART"
	partVersion = 1
	partHeader  = 8 + 4 + 8 + 8 + 4
	partBytes   = 16 << 20 // a part ends with the entry that exceeds it

	clockSkewMax = time.Hour // The largest assumed difference between the clocks of two primaries.
)

// part is one stored object with a range of log entries. All fields but cold come from the object's name.
type part struct {
	first, last uint64 // indexes
	before      uint64 // The epoch of the entry before first, or of first itself if that is unknown.
	epoch       uint64 // of the last entry
	sum         uint64 // CRC-32C of the last entry's body
	from, to    int64  // Unix milliseconds of the first entry and the last
	object      string
	cold        bool // It is in cold storage, and can't be read until it is restored in the bucket.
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

// listLogParts lists the stored parts, ordered by the epoch and index of their last entry.
func (r *Repo) listLogParts(ctx context.Context) ([]part, error) {
	list, err := listObjects(ctx, r, entriesDir, func(o Object) (part, bool) {
		p, ok := parsePart(o.Name)
		p.cold = o.inColdStorage()
		return p, ok
	})
	if err != nil {
		return nil, fmt.Errorf("list the files of the archived log: %w", err)
	}
	slices.SortFunc(list, func(a, b part) int {
		return cmp.Or(cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.last, b.last), cmp.Compare(a.to, b.to), strings.Compare(a.object, b.object))
	})
	return list, nil
}

// authoritativeParts returns the parts that make up the authoritative log, in ascending order. A part is shortened
// where a later one supersedes its entries.
func authoritativeParts(parts []part) []part {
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
			// Prefer a part that ends exactly before the next one. A longer part may date from before a data directory
			// was replaced with an older copy.
			if p.last >= next.first && ends[[2]uint64{next.before, next.first - 1}] {
				continue
			}
			p.last = min(p.last, next.first-1)
			// p's entry at this index isn't the one that the next part continues. Drop it, which leaves a gap.
			if p.epoch < next.before && p.last == next.first-1 {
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

// LogSpans returns the contiguous ranges of the archived log. Parts in cold storage count as gaps.
func (r *Repo) LogSpans(ctx context.Context) ([]replog.Span, error) {
	parts, err := r.listLogParts(ctx)
	if err != nil {
		return nil, err
	}
	return spansOf(parts), nil
}

func spansOf(parts []part) []replog.Span {
	var list []replog.Span
	for _, p := range authoritativeParts(parts) {
		if p.cold {
			continue
		}
		if n := len(list); n > 0 && list[n-1].Last+1 == p.first {
			list[n-1].Last, list[n-1].ToMS = p.last, p.to
			continue
		}
		list = append(list, replog.Span{First: p.first, Last: p.last, FromMS: p.from, ToMS: p.to})
	}
	return list
}

// gapsAfter returns the ranges of entries that the archived log lacks after a backup, which ends at index and was made at madeMS.
func gapsAfter(spans []replog.Span, index uint64, madeMS int64) (gaps []replog.Span) {
	next := index + 1
	for _, s := range spans {
		if s.First > next && s.FromMS >= madeMS {
			gaps = append(gaps, replog.Span{First: next, Last: s.First - 1})
		}
		next = max(next, s.Last+1)
	}
	return gaps
}

// ReadEntries calls take with the body of each stored entry after the given index, in order. take must not retain the body.
// Read returns nil at the end of the archived log, and replog.ErrGone at a gap. Other errors are *Damaged, ErrKey, and
// those of take and the storage.
func (r *Repo) ReadEntries(ctx context.Context, after uint64, take func(body []byte) error) error {
	parts, err := r.listLogParts(ctx)
	if err != nil {
		return err
	}
	next := after + 1
	for _, p := range authoritativeParts(parts) {
		if p.last < next {
			continue
		}
		if p.first > next {
			return fmt.Errorf("%w: entry %d is missing, and the next stored entry is %d", replog.ErrGone, next, p.first)
		}
		var stop error // The error of take.
		err := r.withObjectReader(ctx, p.object, func(in io.Reader) error {
			err := readPart(in, p.object, func(body []byte) error {
				if i := replog.BodyIndex(body); i < next || i > p.last { // Already delivered before a retry, or superseded.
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

// readPart verifies a part and calls take for each entry.
func readPart(r io.Reader, object string, take func(body []byte) error) error {
	in := bufio.NewReaderSize(r, 64<<10)
	le := binary.LittleEndian
	damaged := func(what string) error { return &Damaged{object, what} }
	readFull := func(b []byte) error {
		_, err := io.ReadFull(in, b)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return damaged("is truncated")
		}
		return err
	}
	head := make([]byte, partHeader)
	if err := readFull(head); err != nil {
		return err
	}
	if string(head[:8]) != partMagic {
		return damaged("is not a file of the archived log")
	}
	if v := le.Uint32(head[8:]); v != partVersion { // before the checksum, which another version may keep elsewhere
		return fmt.Errorf("%s has version %d, and this program reads version %d", object, v, partVersion)
	}
	if le.Uint32(head[partHeader-4:]) != replog.Checksum(head[:partHeader-4]) {
		return damaged("doesn't match its checksum")
	}
	var body []byte
	for next, last := le.Uint64(head[12:]), le.Uint64(head[20:]); next <= last; next++ {
		var frame [8]byte
		if err := readFull(frame[:]); err != nil {
			return err
		}
		n := le.Uint32(frame[:])
		if n > replog.MaxBody {
			return damaged(fmt.Sprintf("has an entry with an invalid size of %d bytes", n))
		}
		body = slices.Grow(body[:0], int(n))[:n]
		if err := readFull(body); err != nil {
			return err
		}
		if replog.Checksum(body) != le.Uint32(frame[4:]) || !replog.BodyWhole(body) || replog.BodyIndex(body) != next {
			return damaged(fmt.Sprintf("is corrupt at entry %d: the checksum, format or index is wrong", next))
		}
		if err := take(body); err != nil {
			return err
		}
	}
	return nil
}

// pruneLog deletes the log parts and the archived metadata that precede the oldest backup.
func (r *Repo) pruneLog(ctx context.Context, oldest Backup) error {
	if err := r.pruneMetadata(ctx, oldest); err != nil {
		return err
	}
	parts, err := r.listLogParts(ctx)
	if err != nil || len(parts) == 0 {
		return err
	}
	for _, p := range parts[:len(parts)-1] { // The last part tells a Shipper where to continue.
		if p.last <= oldest.Index && time.UnixMilli(p.to).Add(clockSkewMax).Before(oldest.Made) {
			err = errors.Join(err, r.delete(ctx, p.object))
		}
	}
	return err
}
