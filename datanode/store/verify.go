package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/pebblecheck"
	"github.com/cockroachdb/pebble/v2"
	"github.com/spf13/cobra"
)

// Check is what Verify is to know and to do beside reading files.
type Check struct {
	Namespaces []uint64               // ids that have rows, as far as the caller knows
	Row        func(Row) error        // decodes the data of a row that has any
	Say        func(f replog.Finding) // takes what is wrong
}

// Verified sums up what Verify has read.
type Verified struct {
	Entries    uint64 // of the log
	Tables     uint64 // sstables
	Rows       uint64
	Applied    Applied  // after the replay of the log; zero if the store can't be opened
	Namespaces []uint64 // that have rows, ascending
}

// Verify checks the store of a stopped process, and changes nothing: recovery runs on the files under an
// overlay that keeps every change in memory, so that what is looked at is what the next start would see. A
// read-only Pebble wouldn't do: what it holds is some state behind the stored position, and only with
// the rest of the log do rows and counters agree. An error is one of the check itself.
func Verify(ctx context.Context, opts Options, check Check) (Verified, error) {
	opts.FS = pebblecheck.NewOverlayFS(opts.FS)
	v := &verifier{ctx: ctx, opts: opts, check: check, damaged: make(map[uint64]bool), audited: make(map[*keyspace]bool), clean: make(map[*keyspace]bool)}
	v.opts.Fatal = v.reportFatal
	err := v.tables()
	if err == nil {
		err = v.openAndWalk()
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
	// replayed says that the log was replayed, so that counters have to agree with rows.
	replayed bool
	damaged  map[uint64]bool        // namespaces that have rows which can't be read
	ranges   map[string][]tableSpan // by the tables' file names
	audited  map[*keyspace]bool     // whose rows were met
	clean    map[*keyspace]bool     // of the namespace at hand: all rows were met

	mu       sync.Mutex // Pebble's goroutines find things too
	findings []replog.Finding
}

func (v *verifier) report(f replog.Finding) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.findings = append(v.findings, f)
}

// reportFatal takes an error that would end a process.
func (v *verifier) reportFatal(err error) {
	v.report(replog.Finding{File: v.opts.Dir, Offset: -1, What: err.Error(), All: true})
}

func (v *verifier) path(elem ...string) string {
	return v.opts.FS.PathJoin(append([]string{v.opts.Dir}, elem...)...)
}

// tables checks every sstable by itself, also those that recovery won't read.
func (v *verifier) tables() error {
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
			v.report(replog.Finding{File: path, Offset: -1, What: "it belongs to nothing"})
		}
	}
	return nil
}

func (v *verifier) openAndWalk() (err error) {
	s := newStore(v.opts)
	s.lsm.offline = true
	v.store = s
	defer func() { err = errors.Join(err, s.closeFiles()) }()
	failed := s.openFiles(replog.Open, openOptions{replayAll: true}) // a killed primary shows its last entries once it leads again
	if failed == nil {
		failed = s.flushAll(v.ctx) // what follows reads Pebble alone
	}
	if failed != nil {
		v.reportRecoveryError(failed)
	}
	if s.log != nil {
		if v.sum.Entries, err = s.log.Verify(v.ctx, v.report); err != nil {
			return err
		}
	}
	if s.db == nil && s.log == nil { // the log is damaged: what Pebble holds by itself can be looked at
		err := s.openPebble(s.newLogFirstFS())
		if err != nil {
			v.reportRecoveryError(err)
			return nil
		}
		if err := s.loadSystemRows(); err != nil {
			v.reportRecoveryError(err)
			return nil
		}
	}
	if s.db == nil {
		return nil
	}
	if failed == nil {
		v.replayed, v.sum.Applied = true, s.Applied()
	}
	return v.walk()
}

// reportRecoveryError takes an error of recovery: nothing of the store can be served.
func (v *verifier) reportRecoveryError(err error) {
	f := replog.FindingOf(v.opts.Dir, err)
	f.All = true
	v.report(f)
}

// emitFindings hands the findings on, each file's with the namespaces that it hits.
func (v *verifier) emitFindings() {
	slices.SortStableFunc(v.findings, func(a, b replog.Finding) int { return strings.Compare(a.File, b.File) })
	said := make(map[string]bool)
	for _, f := range v.findings {
		key := fmt.Sprint(f.File, f.Offset, f.What, f.Namespaces)
		if said[key] {
			continue // the check of the log finds again what opening it did
		}
		said[key] = true
		if name := v.opts.FS.PathBase(f.File); strings.HasSuffix(name, ".sst") && !f.All {
			if v.ranges != nil && v.ranges[name] == nil {
				continue // unfinished or obsolete: the next start removes it
			}
			f.Namespaces, f.All = v.damagedNamespaces(name)
		}
		v.check.Say(f)
	}
}

// tableSpan is the range of namespaces that a table has rows of.
type tableSpan struct{ from, to uint64 }

// damagedNamespaces returns the namespaces that a broken table hits: those in its range whose rows can't be read, or all
// in its range where every row can be, since a filter or an index is not read by a walk.
func (v *verifier) damagedNamespaces(name string) (list []uint64, all bool) {
	if v.ranges == nil { // the store can't be opened
		return nil, true
	}
	var within []uint64
	for _, s := range v.ranges[name] {
		for _, id := range v.known() {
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

// known returns every namespace that the caller names or that has rows, ascending.
func (v *verifier) known() []uint64 {
	list := append(slices.Clone(v.check.Namespaces), v.sum.Namespaces...)
	slices.Sort(list)
	return slices.Compact(list)
}

// recordTableSpans keeps what the tables span, while the store is open.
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

// Owns says whether a name in a store's directory is a store's.
func Owns(name string) bool {
	return name == pebbleDir || name == logDir || strings.TrimSuffix(name, ".tmp") == pebblecheck.SyncFileName
}

func tableName(t pebble.SSTableInfo) string { return fmt.Sprintf("%s.sst", t.BackingSSTNum) }

// Inspect opens the files of a store that no process uses, as a start would, and calls f with it for runs that read. Every change stays in memory: the
// disk remains as it is.
func Inspect(opts Options, f func(*Store) error) (err error) {
	opts.FS = pebblecheck.NewOverlayFS(opts.FS)
	s := newStore(opts)
	s.lsm.offline = true
	defer func() { err = errors.Join(err, s.closeFiles()) }()
	if err := s.openFiles(replog.Open, openOptions{}); err != nil {
		return err
	}
	s.life.ctx, s.life.cancel = context.WithCancel(context.Background()) // what finds damage asks it
	defer s.life.cancel()
	return f(s)
}

// InspectCommands returns Pebble's read-only debug commands, configured for the store's key format.
func InspectCommands() []*cobra.Command { return pebblecheck.Commands(comparer(), bloomPolicy) }
