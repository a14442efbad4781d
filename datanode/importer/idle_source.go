package importer

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

// quiet is how long the source must have written nothing for an import to be complete.
const quiet = time.Second

// quiescence detects that the source has stopped writing. The source's offset alone doesn't show that, because it also
// advances with pings, published messages (Sentinels send some every two seconds), and writes to databases that aren't
// imported. So the offset is sampled, and the stream between two samples must contain no write.
type quiescence struct{ first, last sample }

// sample is the source's replication offset at some time. The zero value means that there is no sample.
type sample struct {
	offset int64
	at     time.Time
}

// isReached reports whether the source is idle and the import has caught up. That requires two samples at least quiet
// apart, no write since the first sample, and the stream applied up to the last sample.
func (u *quiescence) isReached(applied, written int64) bool {
	return u.last.at.Sub(u.first.at) >= quiet && applied >= u.last.offset && written <= u.first.offset
}

func (u *quiescence) add(s sample, written int64) {
	if u.last = s; u.first.at.IsZero() || written > u.first.offset {
		u.first = s
	}
}

// finishWhenCaughtUp ends the import once it has caught up, if Finish is set.
func (l *Live) finishWhenCaughtUp(ctx context.Context, s *spool) (stop func()) {
	if !l.Finish {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var runs sync.WaitGroup
	runs.Go(func() {
		if l.awaitQuiescence(ctx) {
			s.closeWrite(errFinished)
		}
	})
	return func() {
		cancel()
		runs.Wait()
		if l.all != nil { // Without a connection, the shard's writes are unknown.
			l.all.markCaughtUp(l, false)
		}
	}
}

// awaitQuiescence returns true once the source has written nothing for a while and everything earlier is imported. It
// returns false if ctx ends.
func (l *Live) awaitQuiescence(ctx context.Context) bool {
	var c *Conn
	defer func() {
		if c != nil {
			_ = c.Close()
		}
	}()
	var u quiescence
	for range retry.Ticks(ctx, quiet/10) {
		following, applied := l.Status().Phase == "following", l.progress.applied.Load()
		written := l.progress.written.Load() // Load this after applied, so that it includes every applied write.
		complete := following && u.isReached(applied, written)
		if l.all != nil {
			complete = l.all.markCaughtUp(l, complete)
		}
		if complete {
			return true
		}
		if offset, err := l.sourceOffset(ctx, &c); err == nil {
			u.add(sample{offset, time.Now()}, written)
		} else { // Ignore the error, since the replication connection reports any problem.
			u = quiescence{}
		}
	}
	return false
}

// sourceOffset asks the source for its current replication offset. It opens a connection if *c is nil.
func (l *Live) sourceOffset(ctx context.Context, c **Conn) (offset int64, err error) {
	if *c == nil {
		if *c, err = l.Source.Dial(ctx); err != nil {
			return 0, err
		}
	}
	info, err := infoOf(ctx, *c)
	if err != nil {
		_ = (*c).Close()
		*c = nil
		return 0, err
	}
	if info["master_link_status"] == "down" {
		return 0, errors.New("the source is a replica that is disconnected from its primary, and the primary may still accept writes")
	}
	return strconv.ParseInt(info["master_repl_offset"], 10, 64)
}
