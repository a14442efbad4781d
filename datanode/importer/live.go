package importer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"log/slog"
	"strings"
)

// Live imports from a running server by acting as its replica: first all values, and then each write.
//
// The source decides between a full sync and a partial one from the offset that the importer asks for. While the
// snapshot is being imported, the source's new writes wait in a spool on the local disk. Each batch carries its offset
// in the replication stream, so an interrupted import can resume: a namespace that is behind misses nothing, and one
// that is ahead of the others applies nothing twice.
//
// An interrupted full sync can't be resumed, because the source makes a new snapshot with its keys in a different
// order. It starts over in an emptied namespace.
type Live struct {
	Source Address
	Routes Routes
	// Shard says that the source is one of several that share the namespace.
	Shard bool
	// Skip has the names of commands, in capitals, that are left out.
	Skip     map[string]bool
	SpoolDir string
	SpoolMax int64 // bytes
	ValueMax int   // bytes of a value
	Log      *slog.Logger
	// Finish makes the import end once it has caught up and the source has stopped writing.
	Finish bool

	source      sourceInfo
	progress    progress
	scripts     scripts
	retry       Retry
	failedSyncs int  // The number of full syncs started since the last complete one.
	emptied     bool // this run has emptied the namespaces
	// Of a cluster's shard:
	locate func(context.Context) (Address, error) // finds its primary
	all    *shardBarrier
	fresh  bool // the namespace was just emptied for it
	// Of a cluster:
	shards []*Live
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

func (r *Routes) of(db int) (Route, error) {
	to, ok := r.To[db]
	switch {
	case ok:
		return to, nil
	case r.To != nil:
		return Route{Target: -1}, nil // The database is not imported.
	case db >= databases:
		return to, fmt.Errorf("%w: the source has %d, and a namespace has %d: --map says where it goes", errDatabase, db, databases)
	}
	return Route{DB: db}, nil
}

// divide stores in each target a digest of the databases that it gets, and of any other settings that determine its
// input. Marks include the digest, and an import only resumes from a mark with the same one, because with other
// settings the same position stands for different data.
func (r *Routes) divide(terms any) {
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

// errFinished ends an import that has everything.
var errFinished = errors.New("the import has everything")

// Run imports until the context ends, or, with Finish, until nothing is missing. The first connection must succeed; later ones are retried as Retry says.
func (l *Live) Run(ctx context.Context) error {
	l.retry = Retry{Peer: "the source " + l.Source.Host, Log: l.Log, Patience: l.Source.Patience}
	for {
		err := l.ask(ctx)
		if errors.Is(err, errCluster) {
			return l.cluster(ctx)
		}
		if err == nil {
			return l.single(ctx)
		}
		if !busy(err) && ctx.Err() == nil {
			return unreachable(l.retry.Peer, err)
		}
		if err := l.wait(ctx, err); err != nil {
			return err
		}
	}
}

// Targets returns the targets that the import has written to: for a Redis Cluster, one for each shard. It is for use after Run.
func (l *Live) Targets() (all []*Target) {
	if len(l.shards) == 0 {
		return l.Routes.Targets
	}
	for _, s := range l.shards {
		all = append(all, s.Routes.Targets...)
	}
	return all
}

// single imports from a server that is no shard.
func (l *Live) single(ctx context.Context) error {
	l.Routes.divide(nil)
	defer l.Routes.close()
	err := l.follow(ctx)
	if errors.Is(err, errFullSync) {
		if err = l.begin(ctx, Hold); err == nil {
			err = l.follow(ctx)
		}
	}
	if err != nil {
		return err
	}
	return endAll(ctx, l.Routes.Targets)
}

// follow opens the targets, which the caller closes, and imports from one server until nothing is missing.
func (l *Live) follow(ctx context.Context) error {
	for _, t := range l.Routes.Targets {
		if err := t.Open(ctx); err != nil {
			return err
		}
	}
	for {
		err := l.session(ctx)
		if errors.Is(err, errFinished) {
			return nil
		}
		if l.shouldStartOver(err) {
			l.Log.Warn("the earlier import can't go on, everything is copied again", "err", err)
			return errFullSync
		}
		if err := l.wait(ctx, err); err != nil {
			return err
		}
	}
}

// shouldStartOver reports whether to abandon an earlier run's position. That is the case if Replace is set and the
// stream has a command after that position that would stop every run.
func (l *Live) shouldStartOver(err error) bool {
	r, refused := errors.AsType[*Refusal](err)
	if refused && strings.HasPrefix(r.Text, "LIMIT") { // a new copy would meet the limit too, and with a higher one the import goes on
		return false
	}
	return !l.emptied && l.Routes.Targets[0].Replace && (refused || errors.Is(err, errCommand))
}

// failedSyncsMax is how many copies in a row may be cut before the import gives up.
const failedSyncsMax = 5

// wait pauses after a session that has failed, or returns the error that ends the import.
func (l *Live) wait(ctx context.Context, err error) error {
	if l.failedSyncs >= failedSyncsMax && ctx.Err() == nil && !Permanent(err) {
		return fmt.Errorf("%w: the source has cut its copy %d times, see its log and its client-output-buffer-limit for replicas: %w", ErrGaveUp, l.failedSyncs, err)
	}
	if errors.Is(err, ErrSilent) && l.answers(ctx) { // only this connection is dead, or the source is idle and rarely pings its replicas
		err = errors.New("the connection was idle for too long")
	}
	return l.retry.Wait(ctx, err)
}

// answers reports whether the source answers on a new connection.
func (l *Live) answers(ctx context.Context) bool {
	ctx, done := context.WithTimeout(ctx, dialTimeout/2)
	defer done()
	err := l.ask(ctx)
	return err == nil || busy(err)
}

// start returns the offset to request from the source: the lowest of all targets, or the zero value if any target has
// none.
func (l *Live) start() (from streamPosition) {
	for _, t := range l.Routes.Targets {
		mark, _ := t.Mark()
		at, ok := parseStreamPosition(mark)
		if !ok {
			return streamPosition{}
		}
		if at.share != t.share {
			l.Log.Warn("the source's slots or --map have changed since the earlier import, everything is copied again")
			return streamPosition{}
		}
		if from.id == "" || at.offset < from.offset {
			from = at
		}
	}
	return from
}

// session is one connection to the source.
func (l *Live) session(ctx context.Context) (err error) {
	if l.locate != nil {
		if l.Source, err = l.locate(ctx); err != nil {
			return err
		}
	}
	if err := l.ask(ctx); err != nil {
		return err
	}
	s := newSpool(l.SpoolDir, l.SpoolMax)
	defer s.drop(io.ErrClosedPipe)
	from := l.start()
	r, err := follow(ctx, &l.Source, from, s)
	if err != nil {
		return err
	}
	defer r.close()
	l.retry.Reset()
	defer context.AfterFunc(ctx, func() { s.drop(context.Cause(ctx)) })()
	l.progress.begin(r, s)
	defer l.progress.end()
	r.run()
	defer l.watch(ctx, s)()
	in := &stream{at: r.at}
	f := follower{Live: l, replica: r, stream: in, began: r.at.offset, queued: make([][]Command, len(l.Routes.Targets)), old: l.source.old}
	if r.full {
		if from.id != "" {
			l.Log.Warn("the source has no longer what it has written since the last connection, everything is copied again: a larger repl-backlog-size there avoids that")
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
	return f.execute(ctx)
}
