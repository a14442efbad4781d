package kvrocks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// errLogLost means that the source's log no longer covers all changes since the copy began.
var errLogLost = errors.New("all of the source's data has to be copied again")

// pollBatchesMax is the most batches that one POLLUPDATES may request. Few large polls are best, since each reads a log
// file from its start.
const pollBatchesMax = 1000

// feed follows the source's log, and collects the changed keys of each namespace.
type feed struct {
	link    scan.Link // logged in as the admin
	now     func() time.Time
	follows bool // the source has POLLUPDATES
	replica bool
	decoder decoder
	tail    tail
	at      process
	writes  string // The source's write counters at the last poll. Only used if the source lacks POLLUPDATES.

	polling sync.Mutex // held by poll, which the tenants call too while they copy

	mu      sync.Mutex
	seen    uint64      // the sequence number up to which changes are collected
	history fingerprint // of tail. It is ahead of seen while a resumed import reads older changes.
	changes map[string]*changes
}

// changes holds the keys of one namespace that have changed and must be copied again.
type changes struct {
	keys map[string]struct{}
	all  bool // a range of keys was deleted
}

// take returns and clears a namespace's collected changes, with the sequence number up to which they are complete and
// the log's newest fingerprint. The first call for a namespace starts the collection.
func (f *feed) take(namespace string) (*changes, uint64, fingerprint) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.changes[namespace]
	f.changes[namespace] = &changes{keys: map[string]struct{}{}}
	return c, f.seen, f.history
}

// removeNamespace stops collecting a namespace's changes.
func (f *feed) removeNamespace(namespace string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.changes, namespace)
}

// pendingCount returns how many changes have been collected and not taken.
func (f *feed) pendingCount() (n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.changes {
		if n += int64(len(c.keys)); c.all {
			n++
		}
	}
	return n
}

// record adds a change to the namespaces that it affects.
func (f *feed) record(c change) {
	if c.to == nil {
		if known := f.changes[c.namespace]; known != nil {
			known.keys[c.key] = struct{}{}
		}
		return
	}
	for name, known := range f.changes {
		if c.overlapsNamespace(name) {
			known.all = true
		}
	}
}

// startAtLogEnd records the identity of the source's server process, and the current end of its write-ahead log.
func (f *feed) startAtLogEnd(ctx context.Context) error {
	return f.link.DoWithRetry(ctx, func(c *importer.Conn) error {
		info, err := scan.ReadInfo(ctx, c)
		if err != nil {
			return err
		}
		if info["loading"] == "1" {
			return importer.ReplyError("LOADING the source is in a full sync")
		}
		f.at, f.replica = processOf(info, f.now()), info.IsReplica()
		if f.seen, err = strconv.ParseUint(info["sequence"], 10, 64); err != nil {
			return fmt.Errorf("the source's INFO has no valid sequence field: %w", err)
		}
		if f.follows {
			f.tail, err = readTail(ctx, c, f.seen-min(f.seen, tailBatches), f.seen)
			f.history = f.tail.fingerprint()
		}
		return err
	})
}

// loading turns the LOADING error of a replica in a full sync into errLogLost.
func loading(err error) error {
	if e, ok := errors.AsType[importer.ReplyError](err); ok && strings.HasPrefix(string(e), "LOADING") {
		return fmt.Errorf("the source is in a full sync: %w", errLogLost)
	}
	return err
}

// poll collects the changes up to the log's end at the time of the call, so it returns even if writers outpace it. It
// reports whether there are changes to copy.
func (f *feed) poll(ctx context.Context) (changed bool, err error) {
	f.polling.Lock()
	defer f.polling.Unlock()
	if !f.follows {
		err := f.link.DoWithRetry(ctx, func(c *importer.Conn) error {
			info, err := scan.ReadInfo(ctx, c)
			if err = cmp.Or(err, info.CheckReplicaLink()); err == nil {
				changed, f.writes = info.ChangeFingerprint() != f.writes || info.ChangeFingerprint() == "", info.ChangeFingerprint()
			}
			return err
		})
		return changed, err
	}
	for end := uint64(0); ; {
		var u updates
		if err := f.link.DoWithRetry(ctx, func(c *importer.Conn) (err error) { u, err = f.pollOnce(ctx, c); return loading(err) }); err != nil {
			return false, err
		}
		end = cmp.Or(end, u.latest)
		if u.next >= end || len(u.batches) == 0 {
			return f.pendingCount() > 0 || u.next < end, nil
		}
	}
}

// updates is a reply to POLLUPDATES.
type updates struct {
	next, latest uint64
	batches      [][]byte // hex-encoded
}

// pollOnce sends one POLLUPDATES, and collects its changes if the source still has the same process, role and history. An open
// connection doesn't prove that, because a replica keeps its connections when it switches to another primary's data.
func (f *feed) pollOnce(ctx context.Context, c *importer.Conn) (u updates, err error) {
	v, err := c.Do(ctx, "POLLUPDATES", strconv.FormatUint(f.seen, 10), "MAX", strconv.Itoa(pollBatchesMax), "STRICT", "FORMAT", "RAW")
	if e, ok := errors.AsType[importer.ReplyError](err); ok && importer.Permanent(e) {
		// The function Look has already verified that POLLUPDATES is allowed. So this is one of RocksDB's many errors
		// for a log that doesn't reach back far enough.
		return u, fmt.Errorf("POLLUPDATES: %s: %w", string(e), errLogLost)
	}
	if err != nil {
		return u, fmt.Errorf("POLLUPDATES: %w", err)
	}
	info, err := scan.ReadInfo(ctx, c)
	if err != nil {
		return u, err
	}
	if !f.at.same(processOf(info, f.now())) {
		return u, fmt.Errorf("the source has restarted or changed its replication role: %w", errLogLost)
	}
	if u, err = parseUpdates(v); err == nil && len(u.batches) > 0 {
		err = f.checkHistory(ctx, c)
	}
	if err != nil {
		return u, err
	}
	// Collect even from a replica that has lost its primary: a full sync may follow, and the fingerprint must cover
	// everything that was read before it.
	return u, cmp.Or(f.collect(u), info.CheckReplicaLink())
}

// parseUpdates parses a POLLUPDATES reply. It looks the fields up by name, because their order is not defined.
func parseUpdates(v any) (updates, error) {
	list, _ := v.([]any)
	fields := map[string]any{}
	for i := 0; i+1 < len(list); i += 2 {
		name, _ := list[i].([]byte)
		fields[string(name)] = list[i+1]
	}
	next, hasNext := fields["next_sequence"].(int64)
	latest, hasLatest := fields["latest_sequence"].(int64)
	batches, hasBatches := fields["updates"].([]any)
	if !hasNext || !hasLatest || !hasBatches {
		return updates{}, errors.New("the reply to POLLUPDATES lacks next_sequence, latest_sequence or updates")
	}
	u := updates{next: uint64(next), latest: uint64(latest)}
	for _, one := range batches {
		digits, _ := one.([]byte)
		u.batches = append(u.batches, digits)
	}
	return u, nil
}

func (f *feed) collect(u updates) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, digits := range u.batches {
		if err := f.decoder.decodeBatch(digits, f.record); err != nil {
			return err
		}
		f.tail.add(digits, u.next)
	}
	f.seen, f.history = u.next, f.tail.fingerprint()
	return nil
}
