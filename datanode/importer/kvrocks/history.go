package kvrocks

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer"
)

// A sequence number doesn't identify a state of the source. A replica that takes a full sync from an older copy of its
// primary keeps its process, its role and its connections, and then uses the same numbers for other writes. Kvrocks shows no
// ID of its history, so the import uses the content of the log: it keeps a digest of the newest batches that it has seen, and
// reads these batches again before it relies on anything that follows them.

// errHistory means that the source's log no longer has the batches that the import has seen.
var errHistory = fmt.Errorf("the source's log no longer has the writes that were imported, possibly because the source took a full sync: %w", errLogLost)

// fingerprint identifies the batches of a log with the sequence numbers after After, up to End. Sum is empty if the log had
// no batch that ends at End.
type fingerprint struct {
	After uint64 `json:"after"`
	End   uint64 `json:"end"`
	Sum   string `json:"sum,omitempty"`
}

// A fingerprint covers several batches, because two histories may well have one in common, such as a heartbeat. It covers
// the last batch even if that exceeds tailBytes.
const (
	tailBatches = 16
	tailBytes   = 128 << 10 // of hexadecimal digits
)

// tail holds digests of the newest known batches of a log.
type tail struct {
	end     uint64 // the last sequence number
	batches []batchDigest
	bytes   int
}

type batchDigest struct {
	first uint64 // sequence number
	bytes int
	sum   [sha256.Size]byte
}

// add appends a hex-encoded batch if it ends after the tail, and no later than limit.
func (t *tail) add(digits []byte, limit uint64) {
	var header [headerBytes]byte
	if n, _ := hex.Decode(header[:], digits[:min(len(digits), 2*headerBytes)]); n < headerBytes {
		return // The decoder reports a damaged batch.
	}
	first := binary.LittleEndian.Uint64(header[:])
	last := first + uint64(binary.LittleEndian.Uint32(header[8:])) - 1
	if last < first || last <= t.end || last > limit {
		return
	}
	t.end, t.bytes, t.batches = last, t.bytes+len(digits), append(t.batches, batchDigest{first, len(digits), sha256.Sum256(digits)})
	for len(t.batches) > tailBatches || len(t.batches) > 1 && t.bytes > tailBytes {
		t.bytes, t.batches = t.bytes-t.batches[0].bytes, t.batches[1:]
	}
}

func (t *tail) fingerprint() fingerprint {
	if len(t.batches) == 0 {
		return fingerprint{After: max(t.end, 1) - 1, End: t.end}
	}
	var sums []byte
	for _, b := range t.batches {
		sums = append(sums, b.sum[:]...)
	}
	sum := sha256.Sum256(sums)
	return fingerprint{t.batches[0].first - 1, t.end, hex.EncodeToString(sum[:8])}
}

// readTail reads the batches after a sequence number, up to end. The tail is empty if the log has no batch that ends there.
func readTail(ctx context.Context, c *importer.Conn, after, end uint64) (tail, error) {
	t := tail{end: after}
	for after < end {
		v, err := c.Do(ctx, "POLLUPDATES", strconv.FormatUint(after, 10), "MAX", strconv.Itoa(tailBatches), "FORMAT", "RAW")
		if importer.Refused(err) { // The log doesn't reach that far.
			break
		}
		if err != nil {
			return t, fmt.Errorf("POLLUPDATES: %w", err)
		}
		u, err := parseUpdates(v)
		if err != nil {
			return t, err
		}
		for _, digits := range u.batches {
			t.add(digits, end)
		}
		if u.next <= after {
			break
		}
		after = u.next
	}
	if t.end != end {
		return tail{end: end}, nil
	}
	return t, nil
}

// reread returns the fingerprint that the source's log now has for the same sequence numbers.
func (p fingerprint) reread(ctx context.Context, c *importer.Conn) (fingerprint, error) {
	t, err := readTail(ctx, c, p.After, p.End)
	return t.fingerprint(), err
}

// mayRollBack reports whether the source may undo writes that the feed has to notice by their fingerprint. A primary can't take
// a full sync without changing its role.
func (f *feed) mayRollBack() bool { return f.follows && f.replica }

// checkHistory returns errHistory unless a replica still has the newest batches that the feed has seen.
func (f *feed) checkHistory(ctx context.Context, c *importer.Conn) error {
	if !f.mayRollBack() {
		return nil
	}
	now, err := f.history.reread(ctx, c)
	if err == nil && now != f.history {
		return errHistory
	}
	return err
}

// continuesFrom reports whether the source's log continues the one that a stored fingerprint was taken from. If there are no
// batches to compare, a primary is trusted and a replica isn't.
func (f *feed) continuesFrom(ctx context.Context, stored fingerprint) (same bool, err error) {
	if stored.Sum == "" || stored.End > f.history.End {
		return !f.replica && stored.End <= f.history.End, nil
	}
	err = f.link.DoWithRetry(ctx, func(c *importer.Conn) error {
		now, err := stored.reread(ctx, c)
		same = now == stored || now.Sum == "" && !f.replica
		return loading(err)
	})
	return same, err
}
