package importer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"log/slog"
	"strconv"
	"strings"
)

// Live imports from a running server by acting as its replica: first all values, and then each write.
//
// The source chooses a full or a partial sync, based on the offset that the importer asks for. While the snapshot is
// being imported, the source's new writes are buffered on the local disk. Each batch carries its offset in the
// replication stream, so an interrupted import can resume, and every namespace gets each write exactly once.
//
// An interrupted full sync can't be resumed, because the source's next snapshot has the keys in a different order. The
// import then empties the namespace and starts over.
type Live struct {
	Source Address
	Routes Routes
	// Shard means that the source is one shard of a Redis Cluster. All shards write to the same namespace.
	Shard bool
	// Skip has the upper-case names of the commands to leave out.
	Skip     map[string]bool
	SpoolDir string
	SpoolMax int64 // Maximum bytes of buffered replication data.
	ValueMax int   // Maximum size of a value, in bytes.
	Log      *slog.Logger
	// Finish makes the import end once it has caught up and the source has stopped writing.
	Finish bool

	oldSource   bool              // The source is older than Redis 7, or its version is unknown.
	sourceInfo  map[string]string // From the last connection. Nil if the source refuses INFO.
	progress    progress
	scripts     scripts
	retry       Retry
	failedSyncs int  // The number of full syncs started since the last complete one.
	emptied     bool // this run has emptied the namespaces
	// These fields are only set for one shard of a Redis Cluster.
	locate func(context.Context) (Address, error) // finds the shard's current primary
	all    *sourceShardBarrier
	fresh  bool // The namespace was just emptied, so the shard may do a full sync.
	// clusterIndexes is shared by all shards, and replaced for each full sync.
	clusterIndexes *sharedIndexes
	// The imports of the individual shards, if the source is a Redis Cluster.
	sourceShards []*Live
}

// Routes say where the source's databases go.
type Routes struct {
	Targets []*Target
	// To maps a source database to an index in Targets and a database there. If it is nil, every database goes to the
	// same number in Targets[0].
	To map[int]Route
}

// Route is a database of a namespace.
type Route struct{ Target, DB int }

const databases = 16

func (r *Routes) forDB(db int) (Route, error) {
	to, ok := r.To[db]
	switch {
	case ok:
		return to, nil
	case r.To != nil:
		return Route{Target: -1}, nil // The database is not imported.
	case db >= databases:
		return to, fmt.Errorf("%w: the source has a database %d, but a namespace has only %d databases: use --map to choose its destination", errDatabase, db, databases)
	}
	return Route{DB: db}, nil
}

// reportingTarget returns the target whose report covers a source database. The first covers those that are not imported.
func (r *Routes) reportingTarget(db int) *Target { return r.Targets[max(r.To[db].Target, 0)] }

// assignConfigDigests stores in each target a digest of the source databases that the target receives, and of any other settings
// (terms) that affect its input. The digest is saved with the import's position. An import only resumes if the saved
// digest matches, because with other settings the same position stands for different data.
func (r *Routes) assignConfigDigests(terms any) {
	for i, t := range r.Targets {
		own := make(map[int]int)
		for db, to := range r.To {
			if to.Target == i {
				own[db] = to.DB
			}
		}
		h := fnv.New64a()
		fmt.Fprint(h, own, terms) // maps are printed in the order of their keys
		t.share = fmt.Sprintf("%x", h.Sum64())
	}
}

func (r *Routes) close() {
	for _, t := range r.Targets {
		t.Close()
	}
}

// errDatabase means that a source database has no counterpart in the namespace.
var errDatabase = errors.New("a database can't be imported")

var errStream = errors.New("the source sent an invalid command")

// errFinished ends an import that has caught up with an idle source.
var errFinished = errors.New("the import has caught up with the source")

// Run imports until the context ends or, with Finish, until the import has caught up. If the first connection fails,
// Run fails. Later connections are retried.
func (l *Live) Run(ctx context.Context) error {
	l.retry = Retry{Peer: "the source " + l.Source.Host, Log: l.Log, Patience: l.Source.Patience}
	for {
		err := l.probeSource(ctx)
		if errors.Is(err, errCluster) {
			return l.importCluster(ctx)
		}
		if errors.Is(err, ErrNeedsScan) {
			return err
		}
		if err == nil {
			return l.importStandalone(ctx)
		}
		if !busy(err) && ctx.Err() == nil {
			return Unreachable(l.retry.Peer, err)
		}
		if err := l.backOff(ctx, err); err != nil {
			return err
		}
	}
}

// Targets returns the targets that the import has written to: for a Redis Cluster, one for each shard. It is for use after Run.
func (l *Live) Targets() (all []*Target) {
	if len(l.sourceShards) == 0 {
		return l.Routes.Targets
	}
	for _, s := range l.sourceShards {
		all = append(all, s.Routes.Targets...)
	}
	return all
}

// importStandalone imports from a standalone server, as opposed to a Redis Cluster.
func (l *Live) importStandalone(ctx context.Context) error {
	l.Routes.assignConfigDigests(nil)
	defer l.Routes.close()
	err := l.follow(ctx)
	for errors.Is(err, errFullSync) {
		if err = l.beginFromScratch(ctx, Hold); err == nil {
			err = l.follow(ctx)
		}
	}
	if err != nil {
		return err
	}
	return endAll(ctx, l.Routes.Targets)
}

// follow opens the targets and imports from one server until the import ends. The caller must close the targets.
func (l *Live) follow(ctx context.Context) error {
	for _, t := range l.Routes.Targets {
		if err := t.Open(ctx); err != nil {
			return err
		}
	}
	for {
		err := l.runSession(ctx)
		if errors.Is(err, errFinished) {
			return nil
		}
		if l.shouldStartOver(err) {
			l.Log.Warn("the earlier import can't go on, everything is copied again", "err", err)
			return errFullSync
		}
		if err := l.backOff(ctx, err); err != nil {
			return err
		}
	}
}

// shouldStartOver reports whether to discard an earlier run's position and do a new full sync. That is the case if
// Replace is set and the replication stream has a command that can't be imported, since every resumed run would stop at
// that command.
func (l *Live) shouldStartOver(err error) bool {
	r, refused := errors.AsType[*Refusal](err)
	// A new full sync would hit the limit too. Once the limit is raised, the import can resume.
	if refused && strings.HasPrefix(r.Text, "LIMIT") {
		return false
	}
	return !l.emptied && l.Routes.Targets[0].Replace && (refused || errors.Is(err, errCommand))
}

// failedSyncsMax is how many full syncs in a row may be interrupted before the import gives up.
const failedSyncsMax = 5

// backOff pauses after a session that has failed, or returns the error that ends the import.
func (l *Live) backOff(ctx context.Context, err error) error {
	if l.failedSyncs >= failedSyncsMax && ctx.Err() == nil && !Permanent(err) {
		return fmt.Errorf("%w: the source has interrupted the full sync %d times, see its log and its client-output-buffer-limit for replicas: %w", ErrGaveUp, l.failedSyncs, err)
	}
	if errors.Is(err, ErrSilent) && l.sourceReachable(ctx) { // only this connection is dead, or the source is idle and rarely pings its replicas
		err = errors.New("the connection was idle for too long")
	}
	return l.retry.Wait(ctx, err)
}

// sourceReachable reports whether the source answers on a new connection.
func (l *Live) sourceReachable(ctx context.Context) bool {
	ctx, done := context.WithTimeout(ctx, dialTimeout/2)
	defer done()
	err := l.probeSource(ctx)
	return err == nil || busy(err)
}

// startOffset returns the offset to request from the source: the lowest of all targets' shards, or the zero value if any of them has
// none.
func (l *Live) startOffset() (from streamPosition) {
	for _, w := range writersOf(l.Routes.Targets) {
		at, ok := parseStreamPosition(w.given.mark)
		if !ok {
			return streamPosition{}
		}
		if at.share != w.target.share {
			l.Log.Warn("the source's slots or --map have changed since the earlier import, everything is copied again")
			return streamPosition{}
		}
		if from.id == "" || at.offset < from.offset {
			from = at
		}
	}
	return from
}

// continuesAllShards reports whether every stored position belongs to the history with the replication ID id. The source has only
// confirmed that for from, the lowest. After a failover, a higher one may lie beyond what the new primary had received.
func (l *Live) continuesAllShards(from streamPosition, id string) bool {
	forkedAt, _ := strconv.ParseInt(l.sourceInfo["second_repl_offset"], 10, 64)
	for _, w := range writersOf(l.Routes.Targets) {
		at, _ := parseStreamPosition(w.given.mark)
		beforeFork := l.sourceInfo["master_replid"] == id && l.sourceInfo["master_replid2"] == at.id && at.offset < forkedAt
		if at.id != id && !beforeFork && (at.id != from.id || at.offset != from.offset) {
			return false
		}
	}
	return true
}

// runSession connects to the source, and imports until that connection ends.
func (l *Live) runSession(ctx context.Context) (err error) {
	if l.locate != nil {
		if l.Source, err = l.locate(ctx); err != nil {
			return err
		}
	}
	if err := l.probeSource(ctx); err != nil {
		return err
	}
	s := newSpool(l.SpoolDir, l.SpoolMax)
	defer s.discard(io.ErrClosedPipe)
	from := l.startOffset()
	r, err := follow(ctx, &l.Source, from, s)
	if err != nil {
		return err
	}
	defer r.close()
	if !r.full && !l.continuesAllShards(from, r.at.id) {
		l.Log.Warn("a failover of the source may have lost writes that some shards or namespaces already have, everything is copied again")
		return errFullSync
	}
	l.retry.Reset()
	defer context.AfterFunc(ctx, func() { s.discard(context.Cause(ctx)) })()
	l.progress.begin(r)
	defer l.progress.end()
	r.startReceiving()
	defer l.finishWhenCaughtUp(ctx, s)()
	in := &stream{at: r.at}
	f := follower{Live: l, replica: r, stream: in, began: r.at.offset, queued: make([][]Command, len(l.Routes.Targets)), old: l.oldSource}
	if r.full {
		if from.id != "" {
			l.Log.Warn("the source's backlog no longer has the writes since the last connection, everything is copied again: a larger repl-backlog-size there avoids that")
		}
		l.failedSyncs++
		if in.in, err = f.fullSync(ctx); err != nil {
			return err
		}
		l.failedSyncs = 0
	} else {
		in.in = bufio.NewReaderSize(s, connBuffer)
		l.Log.Info("the import goes on", "source", l.Source.Host, "offset", r.at.offset)
	}
	return f.applyStream(ctx)
}
