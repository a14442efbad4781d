package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// spot is a place in a source's stream to its replicas. SELECT isn't repeated, so it has the database that is selected there.
type spot struct {
	id     string // of the replication
	offset int64  // of the last byte that is done
	db     int
	share  string // of the namespace whose mark it is
}

// spotWord begins a spot as a mark.
const spotWord = "psync"

func (s spot) String() string {
	return fmt.Sprintf("%s %s %d %d %s", spotWord, s.id, s.offset, s.db, s.share)
}

func parseSpot(mark string) (s spot, ok bool) {
	var word string
	n, err := fmt.Sscanf(mark, "%s %s %d %d %s", &word, &s.id, &s.offset, &s.db, &s.share)
	return s, n == 5 && err == nil && word == spotWord
}

// replica is a connection on which a source takes us for one.
type replica struct {
	conn  *Conn
	spool *spool
	at    spot
	full  bool   // a whole copy comes first
	mark  string // that ends the copy; empty: it has a length
	size  int64
	acked atomic.Int64 // what we say that we have
	acks  chan struct{}
	done  chan struct{}
	runs  sync.WaitGroup
}

// errRefused says that the source gives its data to no replica of ours, whatever we do.
var errRefused = errors.New("the source takes no replica")

func noReplica(reply string) error {
	return fmt.Errorf("%w: %s. The user needs the rights +psync +replconf +ping; clouds that forbid them are read by --scan", errRefused, reply)
}

// errCut is no error of what was read: so much of it is right.
var errCut = errors.New("the source has closed the connection")

// follow asks the source for all that comes behind a place, or for everything, if the place is the zero value or the source doesn't have it any more.
func follow(ctx context.Context, a *Address, from spot, s *spool) (*replica, error) {
	c, err := a.Dial(ctx)
	if err != nil {
		return nil, err
	}
	r := &replica{conn: c, spool: s, at: from, acks: make(chan struct{}, 1), done: make(chan struct{})}
	if err := r.shake(ctx); err != nil {
		_ = c.Close()
		return nil, err
	}
	r.acked.Store(r.at.offset)
	return r, nil
}

// shake introduces us. Each reply is awaited, since sources refuse a PSYNC in a pipeline. No port is announced: a Sentinel that looks for a new primary finds
// none at ours.
func (r *replica) shake(ctx context.Context) error {
	defer r.conn.bound(ctx)()
	for _, line := range []string{"PING", "REPLCONF capa eof capa psync2", "REPLCONF version 9.0.0"} {
		_, err := r.conn.Do(ctx, strings.Fields(line)...)
		reply, answered := errors.AsType[ReplyError](err)
		if err != nil && !answered { // Redis knows no version there
			return err
		}
		if line != "PING" && strings.HasPrefix(string(reply), "NOPERM") { // the source would take none of our ACKs
			return noReplica(string(reply))
		}
	}
	id, offset := "?", "-1"
	if r.at.id != "" {
		id, offset = r.at.id, strconv.FormatInt(r.at.offset+1, 10)
	}
	if err := errors.Join(r.conn.Send("PSYNC", id, offset), r.conn.W.Flush()); err != nil {
		return err
	}
	line, err := r.line()
	if err != nil {
		return err
	}
	words := strings.Fields(line)
	switch {
	case len(words) == 3 && words[0] == "+FULLRESYNC":
		r.full, r.at = true, spot{id: words[1]}
		if r.at.offset, err = strconv.ParseInt(words[2], 10, 64); err != nil || r.at.offset < 0 {
			return fmt.Errorf("%w: it answers PSYNC with %.100q", errRefused, line)
		}
		return r.copyComes()
	case strings.HasPrefix(line, "+CONTINUE") && r.at.id != "":
		if len(words) > 1 {
			r.at.id = words[1]
		}
		return nil
	case line[0] == '-' && ReplyError(line[1:]).temporary():
		return ReplyError(line[1:])
	case line[0] == '-':
		return noReplica(line[1:])
	}
	return fmt.Errorf("%w: it answers PSYNC with %.100q", errRefused, line)
}

// line skips the empty ones by which a source that saves its data says that it is there.
func (r *replica) line() (string, error) {
	for {
		line, err := r.conn.Line()
		if err != nil || line != "" {
			return line, err
		}
	}
}

const markBytes = 40

// copyComes reads how the copy of all data ends.
func (r *replica) copyComes() (err error) {
	line, err := r.line()
	if err != nil {
		return err
	}
	if mark, ok := strings.CutPrefix(line, "$EOF:"); ok && len(mark) == markBytes {
		r.mark = mark
		return nil
	}
	if r.size, err = strconv.ParseInt(strings.TrimPrefix(line, "$"), 10, 64); err != nil || line[0] != '$' || r.size < 0 {
		return fmt.Errorf("%w: it begins its data with %.100q", errStream, line)
	}
	return nil
}

// run copies what comes into the spool, and tells the source each second how far we are: without a word for a minute it would cut us off.
func (r *replica) run() {
	r.runs.Go(func() {
		_, err := io.Copy(r.spool, r.conn.R)
		if err == nil || errors.Is(err, io.ErrUnexpectedEOF) { // TLS reports a cut record so, which the RDB reader would take for a truncated file
			err = errCut
		}
		r.spool.end(err)
	})
	r.runs.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			if err := errors.Join(r.conn.Send("REPLCONF", "ACK", strconv.FormatInt(r.acked.Load(), 10)), r.conn.W.Flush()); err != nil {
				return // the reader learns why
			}
			select {
			case <-tick.C:
			case <-r.acks:
			case <-r.done:
				return
			}
		}
	})
}

// ack has the source learn at once how far we are.
func (r *replica) ack() {
	select {
	case r.acks <- struct{}{}:
	default:
	}
}

// close ends the connection.
func (r *replica) close() {
	close(r.done)
	_ = r.conn.Close()
	r.runs.Wait()
}
