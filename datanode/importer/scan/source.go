package scan

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
)

// Source copies a server, or all primaries of a cluster, without using replication. If the server publishes keyspace
// events for all keys, changed keys are read again. If it doesn't, or if events were lost, all keys are read again once
// the writes have stopped, and keys that no longer exist are deleted from the targets.
type Source struct {
	Dial func(context.Context) (*importer.Conn, error)
	// Primaries returns the primaries of the cluster, if the server at Dial is one of its nodes.
	Primaries func(context.Context) ([]importer.Address, error)
	// OpenLog, if set, begins to follow the log of a cluster's primary, in place of its keyspace events. It returns nil if there is no log.
	OpenLog func(ctx context.Context, link Link, now func() time.Time) (ChangeLog, error)
	Targets []*importer.Target
	// Route returns the index of the target that a database goes to, and the database there. A negative index leaves the database out.
	Route func(db int) (target, to int, err error)
	// Finish ends the import once the source has had no writes for a second and the targets have caught up. Otherwise
	// the import keeps following changes.
	Finish bool
	// Left, if set, is called for each key that is left out or converted. An error ends the import. These keys are also
	// counted in the targets' reports.
	Left func(Left) error
	// Patience is how long a server may be unreachable. 0 means importer.Patience.
	Patience time.Duration
	Log      *slog.Logger
	Now      func() time.Time

	// Values counts the values that have been written.
	Values atomic.Int64
	// Total estimates how many values the first pass writes. It is 0 if that is unknown.
	Total atomic.Int64
	// Copied is set once every key has been read once.
	Copied atomic.Bool

	nodes   []*node
	hosts   []string // The addresses of the primaries, if the source is a cluster.
	tallies []Tally  // by target

	atoll *atollWrites // Nil unless the source is an Atoll.

	kvrocksCluster bool
	slotOwners     []*node // By slot, as of the last checkKvrocksSlots.
}

// The progress markers that an import stores in its targets. Cursors and events are lost with the connection, so an
// interrupted import starts over. The exception is markEnding: all data is copied, and the targets only have to be made
// writable.
const (
	markCopy   = "scan"
	markEnding = "scan ending"
)

var errLayout = errors.New("the primaries of the source cluster have changed during the import: run it again")

// Run performs the import, and returns once the targets are writable for clients.
func (s *Source) Run(ctx context.Context) error { return s.withTargets(ctx, s.scanAndFollow) }

// withTargets opens the targets, fills them unless an earlier run has done so, and makes them writable.
func (s *Source) withTargets(ctx context.Context, fill func(context.Context) error) error {
	ending := false
	for _, t := range s.Targets {
		if err := t.Open(ctx); err != nil {
			return err
		}
		defer t.Close()
		mark, _ := t.ResumePoint()
		ending = ending || mark == markEnding
	}
	if ending {
		return s.endImport(ctx)
	}
	defer s.close()
	s.tallies = make([]Tally, len(s.Targets))
	if err := fill(ctx); err != nil {
		return err
	}
	return s.endImport(ctx)
}

func (s *Source) scanAndFollow(ctx context.Context) error {
	if err := s.connect(ctx); err != nil {
		return err
	}
	if err := s.checkLayout(ctx); err != nil {
		return err
	}
	extras, err := s.checkExtras(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var listening sync.WaitGroup
	defer listening.Wait()
	defer cancel()
	for _, n := range s.nodes {
		if err := n.subscribe(ctx); err != nil {
			return err
		}
		if n.heard != nil {
			listening.Go(func() { n.heard.listen(ctx) })
		}
		info, err := n.info(ctx)
		if err != nil {
			return err
		}
		if !info.IsKvrocks() || s.hosts != nil { // A standalone Kvrocks' count includes other namespaces.
			s.Total.Add(info.EstimatedKeyCount())
		}
	}
	if s.nodes[0].isAtoll {
		if err := s.watchAtollWrites(ctx); err != nil {
			return err
		}
	}
	if err := s.emptyTargets(ctx, extras); err != nil {
		return err
	}
	for _, n := range s.nodes {
		if err := n.copyAll(ctx, false); err != nil {
			return err
		}
	}
	if err := s.followChanges(ctx); err != nil {
		return err
	}
	return s.copyLibrariesAndVerify(ctx)
}

// emptyTargets locks and empties the targets, and creates the indexes.
func (s *Source) emptyTargets(ctx context.Context, extras Extras) error {
	for _, t := range s.Targets {
		// Make the stored position random, so that a delayed batch of an earlier attempt can't match it.
		if err := t.Begin(ctx, importer.Hold, markCopy+" "+rand.Text()); err != nil {
			return err
		}
		t.Replace = true // from here on the target has only keys of this import
	}
	return s.prepareIndexes(ctx, extras)
}

// connect finds the servers to read. These first connections are not retried: a wrong address or password ends the import before it has changed anything.
func (s *Source) connect(ctx context.Context) error {
	s.nodes, s.hosts = []*node{s.newNode(s.Dial)}, nil
	first := s.nodes[0]
	if err := first.link.Open(ctx); err != nil {
		return fmt.Errorf("connect to the source: %w", err)
	}
	info, err := first.info(ctx)
	clustered := false
	if err == nil {
		err = first.link.DoWithRetry(ctx, func(c *importer.Conn) (err error) {
			clustered, err = importer.InCluster(ctx, c, info)
			return err
		})
	}
	if err != nil || !clustered {
		return err
	}
	s.close()
	if s.Primaries == nil {
		return errors.New("can't import from a single node of a cluster, which has only some of the keys: set Source.Primaries")
	}
	primaries, err := s.Primaries(ctx)
	if err != nil {
		return err
	}
	s.nodes, s.hosts, s.kvrocksCluster, s.slotOwners = nil, hostsOf(primaries), info.IsKvrocks(), nil
	for _, a := range primaries {
		n := s.newNode(a.Dial)
		n.address = a
		s.nodes = append(s.nodes, n)
		if err := n.link.Open(ctx); err != nil {
			return fmt.Errorf("connect to a primary of the source: %w", err)
		}
	}
	s.Log.Info("the source is a cluster", "primaries", s.hosts)
	return nil
}

// checkExtras reads the extras, and calls Left for each function library that Atoll can't load. The libraries are imported last, when the
// applications are already waiting, so such a library should stop the import at its start.
func (s *Source) checkExtras(ctx context.Context) (Extras, error) {
	extras, err := s.readExtras(ctx)
	if err != nil || s.Left == nil {
		return extras, err
	}
	return extras, extras.CheckLibraries(s.Left)
}

func (s *Source) readExtras(ctx context.Context) (Extras, error) {
	var all Extras
	for _, n := range s.nodes {
		if err := n.withDB(ctx, 0, func(c *importer.Conn) error { return all.addFrom(ctx, c) }); err != nil {
			return all, err
		}
	}
	return all, nil
}

func hostsOf(list []importer.Address) (hosts []string) {
	for _, a := range list {
		hosts = append(hosts, a.Host)
	}
	slices.Sort(hosts)
	return hosts
}

func (s *Source) close() {
	if s.atoll != nil {
		s.atoll.close()
	}
	for _, n := range s.nodes {
		n.link.Close()
		if l, ok := n.heard.(*logListener); ok {
			l.log.Close()
		}
	}
}

func (s *Source) updateCopiedKeyCount() {
	values := int64(0)
	for _, t := range s.Targets {
		values += t.Done.Keys
	}
	s.Values.Store(values)
}
