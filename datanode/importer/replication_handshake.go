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

// streamPosition is a position in a source's replication stream. It includes the selected database, because the stream
// doesn't repeat SELECT.
type streamPosition struct {
	id     string // The replication ID.
	offset int64  // The offset of the last byte that was processed.
	db     int
	share  string // A digest of the target's import settings. A position is only valid with the same settings.
}

// psyncMarkPrefix is the first word of an encoded streamPosition.
const psyncMarkPrefix = "psync"

func (s streamPosition) String() string {
	return fmt.Sprintf("%s %s %d %d %s", psyncMarkPrefix, s.id, s.offset, s.db, s.share)
}

func parseStreamPosition(mark string) (s streamPosition, ok bool) {
	var word string
	n, err := fmt.Sscanf(mark, "%s %s %d %d %s", &word, &s.id, &s.offset, &s.db, &s.share)
	return s, n == 5 && err == nil && word == psyncMarkPrefix
}

// replica is a connection on which the importer acts as the source's replica.
type replica struct {
	conn  *Conn
	spool *spool
	at    streamPosition
	full  bool   // The source starts with a full sync.
	mark  string // The delimiter after the snapshot, or empty if its size is known.
	size  int64
	acked atomic.Int64 // The offset to acknowledge.
	acks  chan struct{}
	done  chan struct{}
	runs  sync.WaitGroup
}

// errRefused means that the source permanently refuses to replicate to the importer.
var errRefused = errors.New("the source refuses replication")

func noReplica(reply string) error {
	return fmt.Errorf("%w: %s. The source's user needs the ACL permissions +psync +replconf +ping; if your cloud provider forbids them, use --scan", errRefused, reply)
}

// errCut means that the connection ended. The data that was read up to then is valid.
var errCut = errors.New("the source has closed the connection")

// follow requests the source's replication stream after from. The source does a full sync if from is the zero value or
// is no longer in its backlog.
func follow(ctx context.Context, a *Address, from streamPosition, s *spool) (*replica, error) {
	c, err := a.Dial(ctx)
	if err != nil {
		return nil, err
	}
	r := &replica{conn: c, spool: s, at: from, acks: make(chan struct{}, 1), done: make(chan struct{})}
	if err := r.handshake(ctx); err != nil {
		_ = c.Close()
		return nil, err
	}
	r.acked.Store(r.at.offset)
	return r, nil
}

// handshake performs the replica's handshake. It waits for each reply, because sources refuse a pipelined PSYNC. It
// announces no port, so that a Sentinel never picks the importer as a new primary.
func (r *replica) handshake(ctx context.Context) error {
	defer r.conn.bindToContext(ctx)()
	for _, line := range []string{"PING", "REPLCONF capa eof capa psync2", "REPLCONF version 9.0.0"} {
		_, err := r.conn.Do(ctx, strings.Fields(line)...)
		reply, answered := errors.AsType[ReplyError](err)
		if err != nil && !answered { // An error reply is fine: Redis doesn't know REPLCONF version.
			return err
		}
		if line != "PING" && strings.HasPrefix(string(reply), "NOPERM") { // The source would reject every REPLCONF ACK.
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
	line, err := r.readLine()
	if err != nil {
		return err
	}
	words := strings.Fields(line)
	switch {
	case len(words) == 3 && words[0] == "+FULLRESYNC":
		r.full, r.at = true, streamPosition{id: words[1]}
		if r.at.offset, err = strconv.ParseInt(words[2], 10, 64); err == nil && r.at.offset >= 0 {
			return r.readSnapshotHeader()
		}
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

// readLine reads a line, and skips the empty keepalive lines that a source sends while it saves its snapshot.
func (r *replica) readLine() (string, error) {
	for {
		line, err := r.conn.ReadLine()
		if err != nil || line != "" {
			return line, err
		}
	}
}

const markBytes = 40

// readSnapshotHeader reads the size of the snapshot, or the delimiter that ends it.
func (r *replica) readSnapshotHeader() (err error) {
	line, err := r.readLine()
	if err != nil {
		return err
	}
	if mark, ok := strings.CutPrefix(line, "$EOF:"); ok && len(mark) == markBytes {
		r.mark = mark
		return nil
	}
	if r.size, err = strconv.ParseInt(strings.TrimPrefix(line, "$"), 10, 64); err != nil || line[0] != '$' || r.size < 0 {
		return fmt.Errorf("%w: its snapshot begins with %.100q", errStream, line)
	}
	return nil
}

// startReceiving copies the incoming bytes into the spool (a buffer that overflows to disk), and acknowledges the offset every
// second. The source disconnects a replica that is silent for a minute.
func (r *replica) startReceiving() {
	r.runs.Go(func() {
		_, err := io.Copy(r.spool, r.conn.R)
		// TLS returns ErrUnexpectedEOF for a partial record, which the RDB reader would mistake for a truncated file.
		if err == nil || errors.Is(err, io.ErrUnexpectedEOF) {
			err = errCut
		}
		r.spool.closeWrite(err)
	})
	r.runs.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			if err := errors.Join(r.conn.Send("REPLCONF", "ACK", strconv.FormatInt(r.acked.Load(), 10)), r.conn.W.Flush()); err != nil {
				return // The reading goroutine reports the connection's error.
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

// ack sends an acknowledgement at once.
func (r *replica) ack() {
	select {
	case r.acks <- struct{}{}:
	default:
	}
}

func (r *replica) close() {
	close(r.done)
	_ = r.conn.Close()
	r.runs.Wait()
}
