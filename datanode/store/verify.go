package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/disk/pebblecheck"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/cockroachdb/pebble/v2"
	"github.com/spf13/cobra"
)

// Check holds the inputs and callbacks of Verify.
type Check struct {
	Namespaces []uint64               // The IDs of the namespaces that the caller expects to have rows.
	Row        func(Row) error        // If not nil, validates a value that is stored inline in its key's row.
	Say        func(f replog.Finding) // Called for each problem that is found.
	// Slots, if not nil, returns the hash slots in which a shard may have keys.
	Slots func(placement.ShardID) hashslot.Range
}

// Verified summarizes what Verify has read.
type Verified struct {
	Entries    uint64 // The number of log entries.
	Tables     uint64 // The number of sstables.
	Rows       uint64
	Applied    Applied                   // The position after replaying the log, or zero if the store can't be opened.
	Namespaces []uint64                  // The IDs of the namespaces that have rows, in ascending order.
	Copies     map[uint64]placement.Copy // The state of each namespace that a move has touched, by ID.
}

// Verify checks the store of a stopped process without modifying it. It runs normal recovery on an overlay filesystem
// that keeps all changes in memory, so it examines the state that the next start would see. Opening Pebble read-only
// wouldn't be enough, because rows and counters are only guaranteed to agree after the log is replayed.
//
// Problems in the store are passed to check.Say. An error means that the check itself failed.
func Verify(ctx context.Context, opts Options, check Check) (Verified, error) {
	opts.FS = pebblecheck.NewOverlayFS(opts.FS)
	v := &verifier{ctx: ctx, opts: opts, check: check, damaged: make(map[uint64]bool), audited: make(map[*keyspace]bool), clean: make(map[*keyspace]bool)}
	v.opts.Fatal = v.reportFatal
	err := v.verifyTables()
	if err == nil {
		err = v.openAndVerifyRows()
	}
	v.emitFindings()
	return v.sum, err
}

type verifier struct {
	ctx   context.Context
	opts  Options
	check Check
	store *Store
	sum   Verified
	// replayed is set if the log was replayed successfully. Only then must the counters agree with the rows.
	replayed bool
	damaged  map[uint64]bool        // The namespaces that have unreadable rows.
	ranges   map[string][]tableSpan // The namespaces that each sstable covers, by file name.
	audited  map[*keyspace]bool     // The keyspaces in which the scan has found rows.
	clean    map[*keyspace]bool     // The keyspaces of the current namespace whose rows were all found.

	mu       sync.Mutex // Guards findings, because Pebble's background goroutines report problems too.
	findings []replog.Finding
}

func (v *verifier) report(f replog.Finding) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.findings = append(v.findings, f)
}

// reportFatal records, as a finding, an error that would make a running node exit.
func (v *verifier) reportFatal(err error) {
	v.report(replog.Finding{File: v.opts.Dir, Offset: -1, What: err.Error(), All: true})
}

func (v *verifier) path(elem ...string) string {
	return v.opts.FS.PathJoin(append([]string{v.opts.Dir}, elem...)...)
}

// verifyTables verifies the checksums of every sstable, including those that recovery won't read, and reports unknown files
// in Pebble's directory.
func (v *verifier) verifyTables() error {
	fs, dir := v.opts.FS, v.path(pebbleDir)
	names, err := fs.List(dir)
	if err != nil {
		v.reportFatal(err)
		return nil
	}
	slices.Sort(names)
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		switch {
		case strings.HasSuffix(name, ".sst"):
			v.sum.Tables++
			if err := pebblecheck.CheckTable(v.ctx, fs, comparer(), path, v.report); v.ctx.Err() != nil {
				return v.ctx.Err()
			} else if err != nil {
				v.report(replog.Finding{File: path, Offset: -1, What: err.Error()})
			}
		case !pebblecheck.IsPebbleFile(name):
			v.report(replog.Finding{File: path, Offset: -1, What: "unexpected file or directory"})
		}
	}
	return nil
}

func (v *verifier) openAndVerifyRows() (err error) {
	s := newStore(v.opts)
	s.lsm.offline = true
	v.store = s
	defer func() { err = errors.Join(err, s.closeFiles()) }()
	// Replay uncommitted entries too, because a killed primary applies them when it becomes the primary again.
	failed := s.openFiles(openOptions{replayAll: true})
	if failed == nil {
		failed = s.flushAll(v.ctx) // The checks below read only Pebble, not the write buffers.
	}
	if failed != nil {
		v.reportRecoveryError(failed)
	}
	if s.log != nil {
		v.sum.Entries, err = s.log.Verify(v.ctx, v.report)
		if err != nil {
			return err
		}
	}
	if s.db == nil && s.log == nil { // The log is damaged, but the rows in Pebble can still be checked.
		err := s.openPebble(s.newLogFirstFS())
		if err == nil {
			err = s.loadSystemRows()
		}
		if err != nil {
			v.reportRecoveryError(err)
			return nil
		}
	}
	if s.db == nil {
		return nil
	}
	if failed == nil {
		v.replayed = true
		v.sum.Applied = s.Applied()
	}
	v.sum.Copies = make(map[uint64]placement.Copy)
	for _, id := range s.MovedNamespaces() {
		v.sum.Copies[id] = s.CopyState(id)
	}
	if err := v.verifyAllRows(); err != nil {
		return err
	}
	return v.verifyIndexes()
}

// reportRecoveryError records an error that prevents the store from opening, and so affects all namespaces.
func (v *verifier) reportRecoveryError(err error) {
	f := replog.FindingOf(v.opts.Dir, err)
	f.All = true
	v.report(f)
}

// emitFindings passes the problems that were found to Check.Say, sorted by file and without duplicates. For a problem
// in an sstable, it first works out which namespaces are affected.
func (v *verifier) emitFindings() {
	slices.SortStableFunc(v.findings, func(a, b replog.Finding) int { return strings.Compare(a.File, b.File) })
	reported := make(map[string]bool)
	for _, f := range v.findings {
		key := fmt.Sprint(f.File, f.Offset, f.What, f.Namespaces)
		if reported[key] {
			continue // Opening the log and verifying it can report the same problem.
		}
		reported[key] = true
		if name := v.opts.FS.PathBase(f.File); strings.HasSuffix(name, ".sst") && !f.All {
			if v.ranges != nil && v.ranges[name] == nil {
				continue // The sstable is unfinished or obsolete, and the next start deletes it.
			}
			f.Namespaces, f.All = v.damagedNamespaces(name)
		}
		v.check.Say(f)
	}
}

// tableSpan is the inclusive range of namespace IDs that an sstable covers.
type tableSpan struct{ from, to uint64 }

// damagedNamespaces returns the namespaces that a damaged sstable affects. These are the namespaces in the sstable's
// key range that have unreadable rows. If all rows were readable, the damage is in a block that scans don't read, such
// as a filter block. The result is then every namespace in the key range.
func (v *verifier) damagedNamespaces(name string) (list []uint64, all bool) {
	if v.ranges == nil { // The store couldn't be opened, so all namespaces are affected.
		return nil, true
	}
	var within []uint64
	for _, s := range v.ranges[name] {
		for _, id := range v.knownNamespaces() {
			if id >= s.from && id <= s.to && !slices.Contains(within, id) {
				within = append(within, id)
			}
		}
	}
	for _, id := range within {
		if v.damaged[id] {
			list = append(list, id)
		}
	}
	if len(list) == 0 {
		list = within
	}
	slices.Sort(list)
	return list, false
}

// knownNamespaces returns the IDs of the namespaces that the caller expects or that the scan has found so far, in ascending
// order.
func (v *verifier) knownNamespaces() []uint64 {
	list := append(slices.Clone(v.check.Namespaces), v.sum.Namespaces...)
	slices.Sort(list)
	return slices.Compact(list)
}

// recordTableSpans records the range of namespaces that each sstable covers, for use after the store is closed.
func (v *verifier) recordTableSpans() error {
	levels, err := v.store.db.SSTables()
	if err != nil {
		return fmt.Errorf("list sstables: %w", err)
	}
	v.ranges = make(map[string][]tableSpan)
	for _, level := range levels {
		for _, t := range level {
			from, _, _ := decodeNumber(t.Smallest.UserKey)
			to, _, _ := decodeNumber(t.Largest.UserKey)
			name := tableName(t)
			v.ranges[name] = append(v.ranges[name], tableSpan{from, to})
		}
	}
	return nil
}

// Owns reports whether a file or directory name in a store's directory belongs to the store.
func Owns(name string) bool {
	return name == pebbleDir || name == logDir || strings.TrimSuffix(name, ".tmp") == pebblecheck.SyncFileName
}

func tableName(t pebble.SSTableInfo) string { return fmt.Sprintf("%s.sst", t.BackingSSTNum) }

// Inspect opens and recovers a store that no process is using, and calls f, which may run read-only transactions on it.
// All changes stay in memory, so the files on disk are not modified.
func Inspect(opts Options, f func(*Store) error) (err error) {
	opts.FS = pebblecheck.NewOverlayFS(opts.FS)
	s := newStore(opts)
	s.lsm.offline = true
	defer func() { err = errors.Join(err, s.closeFiles()) }()
	if err := s.openFiles(openOptions{}); err != nil {
		return err
	}
	s.life.ctx, s.life.cancel = context.WithCancel(context.Background()) // The code that handles damaged rows uses this context.
	defer s.life.cancel()
	return f(s)
}

// InspectCommands builds the CLI commands of Pebble's read-only debug tool, configured for the store's key format.
func InspectCommands() []*cobra.Command { return pebblecheck.Commands(comparer(), bloomPolicy) }
