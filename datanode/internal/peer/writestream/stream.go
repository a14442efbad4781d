package writestream

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// ErrNoSlot means that the primary has as many write streams as it may have. The replica recognizes it by its text,
// which therefore must not change.
var ErrNoSlot = errors.New("the primary has too many sessions of other nodes' clients")

// Ended is the error of a call whose unanswered commands have certainly had no effect. The primary's session has ended.
type Ended struct {
	// Refused is the primary's reason for refusing the commands, if it has given one.
	Refused string
	// Reply is the text of the error with which the primary has closed the session, if any, such as for lack of memory.
	Reply string
}

func (e *Ended) Error() string {
	return "the primary has ended the write stream: " + e.Refused + e.Reply
}

// Primary is what the replica knows about the other end of a Stream.
type Primary interface {
	// Usable reports whether another call may be sent. It doesn't block.
	Usable() bool
	// Answered is called for each frame, and returns an error if the frame must not be trusted. It doesn't block.
	Answered() error
	// Watch returns a context that ends with ctx, when the primary has been replaced, or when it has been silent for silenceMax.
	Watch(ctx context.Context, silenceMax time.Duration) (watched context.Context, stop func())
}

// Receiver takes the answers to a call.
type Receiver interface {
	// ReplyBuffer returns memory for the next n bytes of replies, or nil if the client may not have that much.
	ReplyBuffer(n int) []byte
	// Reply takes the next reply, which is nil if there was no memory for it. frame is set for the last reply of each frame, and keys
	// only if the settings ask for them.
	Reply(resp []byte, frame *Header, keys *atollpb.KeyReport)
}

// smallBytes limits the calls that are sent with one write, and the replies that an event loop receives.
const smallBytes = 32 << 10

var buffers = sync.Pool{New: func() any { return new([smallBytes]byte) }}

// Stream is the replica's end of a write stream. It belongs to the goroutine that executes the client's commands. After a call has
// failed, the Stream must be closed.
type Stream struct {
	stream   *multiplex.Stream
	primary  Primary
	settings Settings // As the primary has them.
	awaited  int      // The number of commands that have been sent and not answered.
	notifier notifier

	// These fields save allocations.
	header Header
	head   [HeaderBytes]byte
}

// New returns a Stream for a stream that the primary has accepted.
func New(stream *multiplex.Stream, primary Primary) *Stream {
	s := &Stream{stream: stream, primary: primary}
	stream.OnInput(s.notifier.signal)
	return s
}

// Close ends the session on the primary, which discards the commands that it hasn't begun. Close doesn't block.
func (s *Stream) Close() {
	s.notifier.stopTimer()
	_ = s.stream.Close()
}

// Ready reports whether a call may be sent. If not, the caller needs another Stream.
func (s *Stream) Ready() bool {
	return s.stream.InputContext().Err() == nil && s.stream.BufferBytes() == 0 && s.primary.Usable()
}

// Sent reports whether a call has been sent and awaits its replies.
func (s *Stream) Sent() bool { return s.awaited > 0 }

// Call sends the commands, unless Start has done so, and waits for their replies. After an error other than *Ended, the unanswered
// commands may have been executed.
func (s *Stream) Call(ctx context.Context, silenceMax time.Duration, settings Settings, calls [][][]byte, to Receiver) error {
	ctx, stopWatching := s.primary.Watch(ctx, silenceMax)
	defer stopWatching()
	stop := context.AfterFunc(ctx, func() { _ = s.stream.Close() })
	defer stop()
	var sending sync.WaitGroup
	defer sending.Wait()
	if s.Sent() || s.tryQueue(settings, calls) {
		s.Flush()
	} else {
		if s.stream.InputContext().Err() != nil {
			return &Ended{}
		}
		// The primary may refuse the rest of a call, and then stops reading. So the replies are read meanwhile.
		header := s.headerFor(settings)
		s.settings = settings
		s.awaited = len(calls)
		sending.Go(func() { s.send(header, calls) })
	}
	err := s.Receive(to)
	if err != nil {
		_ = s.stream.Close() // This ends the sending.
		return errors.Join(err, context.Cause(ctx))
	}
	return nil
}

func (s *Stream) headerFor(settings Settings) [][]byte {
	if settings.equal(s.settings) {
		return [][]byte{[]byte(callCommand)}
	}
	return callHeader(settings)
}

// tryQueue queues a whole call without waiting, or nothing. The caller must call Flush.
func (s *Stream) tryQueue(settings Settings, calls [][][]byte) (queued bool) {
	buffer := buffers.Get().(*[smallBytes]byte)
	defer buffers.Put(buffer)
	encoded, fits := appendCommand(buffer[:0], s.headerFor(settings))
	for i := 0; i < len(calls) && fits; i++ {
		encoded, fits = appendCommand(encoded, calls[i])
	}
	if !fits || !s.stream.TryQueueAll(encoded) {
		return false
	}
	s.settings = settings
	s.awaited = len(calls)
	return true
}

// send sends a call of any size. If that fails, Receive finds out why.
func (s *Stream) send(header [][]byte, calls [][][]byte) {
	w := bufio.NewWriterSize(s.stream, smallBytes)
	writeCommand(w, header)
	for _, args := range calls {
		writeCommand(w, args)
	}
	_ = w.Flush()
}

// Receive reads the replies to the call that has been sent. It doesn't wait if Poll has returned Complete. Its errors are those of Call.
func (s *Stream) Receive(to Receiver) error {
	s.notifier.stopTimer()
	for s.awaited > 0 {
		if err := s.receiveFrame(to); err != nil {
			return err
		}
	}
	return nil
}

func (s *Stream) receiveFrame(to Receiver) error {
	if err := s.readHeader(); err != nil {
		return err
	}
	h := &s.header
	replies, err := s.readReplies(to.ReplyBuffer(h.ReplyBytes))
	if err != nil {
		return fmt.Errorf("read the primary's replies: %w", err)
	}
	note, err := s.readNote()
	if err != nil {
		return fmt.Errorf("read the primary's note: %w", err)
	}
	for range h.Replies - 1 {
		var reply []byte
		if replies != nil {
			size := respclient.Length(replies, math.MaxInt)
			if size <= 0 || size == len(replies) {
				return errMalformed
			}
			reply, replies = replies[:size], replies[size:]
		}
		to.Reply(reply, nil, nil)
	}
	if h.Replies > 0 {
		to.Reply(replies, h, note.GetOutcome().GetKeys())
	}
	s.awaited -= h.Replies
	if note.GetRefused() != "" {
		return &Ended{Refused: note.GetRefused()}
	}
	return nil
}

// readHeader reads the next frame's header into s.header.
func (s *Stream) readHeader() error {
	n, err := io.ReadFull(s.stream, s.head[:])
	switch {
	case errors.Is(err, io.EOF):
		return &Ended{}
	case n > 0 && s.head[0] == '-':
		return s.readLastError(s.head[1:n])
	case err != nil:
		return fmt.Errorf("wait for the primary's reply: %w", err)
	}
	s.header, err = ParseHeader(s.head[:])
	if err != nil || s.header.Replies > s.awaited {
		return errMalformed
	}
	return s.primary.Answered()
}

// readLastError reads the rest of the error with which the primary has closed the session instead of executing a command.
func (s *Stream) readLastError(begin []byte) error {
	const errorBytesMax = 1 << 10
	rest, _ := io.ReadAll(io.LimitReader(s.stream, errorBytesMax)) // The stream ends with the error.
	text, _, complete := bytes.Cut(append(bytes.Clone(begin), rest...), []byte("\r\n"))
	if !complete {
		return errMalformed
	}
	return &Ended{Reply: string(text)}
}

// readReplies reads the current frame's replies into buffer. If that is nil, it discards them.
func (s *Stream) readReplies(buffer []byte) ([]byte, error) {
	if buffer == nil {
		_, err := io.CopyN(io.Discard, s.stream, int64(s.header.ReplyBytes))
		return nil, err
	}
	_, err := io.ReadFull(s.stream, buffer)
	return buffer, err
}

// readNote returns the current frame's note, or nil if it has none.
func (s *Stream) readNote() (*atollpb.ForwardResponse, error) {
	if s.header.NoteBytes == 0 {
		return nil, nil
	}
	encoded := make([]byte, s.header.NoteBytes)
	if _, err := io.ReadFull(s.stream, encoded); err != nil {
		return nil, err
	}
	note := new(atollpb.ForwardResponse)
	return note, proto.Unmarshal(encoded, note)
}
