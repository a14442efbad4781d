// Package directrpc carries a gRPC stream on a TLS connection of its own, without HTTP/2.
//
// The simple way to stream the log to a replica is gRPC itself. But it passes each message to a goroutine that writes the connection, and
// on the other side from a goroutine that reads it. With the acknowledgement, that makes four goroutine switches for each replicated write,
// and they cost more than the write. Here the goroutine that sends a message writes the socket, and the one that receives it reads the
// socket.
//
// Only the transport is replaced. Server and Client run gRPC's generated stubs and its interceptors, so authorization and the lineage
// gate are the same code on both kinds of connection.
//
// What must hold:
//
//   - TrySend never waits for the socket, another sender or a check that may block. A stream that wraps another one must implement TrySender itself, or
//     TrySend declines. So no wrapper's check can be bypassed.
//   - A stream fails after about 15 seconds without input, because TCP takes minutes to notice a lost host, and never notices a frozen
//     process. Both ends must therefore send messages regularly, and receive them.
//   - Memory grows only with the bytes that have arrived, and not with the length that a frame announces.
//   - The server's status follows all its messages. It closes the connection only after the client has, or after lingerMax, because
//     closing a socket with unread input destroys the bytes in transit.
//
// A frame is one byte for its kind, the length of its payload in 4 big-endian bytes, and the payload. The client begins with frameOpen,
// and the server with frameHeader. The server's last frame is frameEnd.
package directrpc

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/network/nonblock"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The kinds of frames. The payload of frameMessage is a message of the stream. That of the others is an atollpb.DirectControl.
const (
	frameOpen = iota + 1
	frameHeader
	frameMessage
	frameEnd
)

const (
	headerBytes     = 5
	controlBytesMax = 64 << 10
	readBufferBytes = 32 << 10
	// writeBytesMax is the most that is written between two flushes. It bounds the copy that nonblock.Conn keeps.
	writeBytesMax = 64 << 10
	// retainBytesMax is the largest buffer that a link keeps for the next frame.
	retainBytesMax = 1 << 20

	// A link fails after silentChecksMax checks in a row have found no new input. Counting checks instead of comparing times keeps a
	// pause of this process from being blamed on the peer.
	silenceCheckEvery = 5 * time.Second
	silentChecksMax   = 3
)

var errSilent = errors.New("the other node doesn't answer")

// Conn is an authenticated connection for one stream.
type Conn struct {
	net.Conn
	Socket   *nonblock.Conn // What the embedded connection writes to, after its StopBlocking.
	AuthInfo credentials.AuthInfo
}

// link is what both ends of a stream have in common. One goroutine may send while another one receives.
type link struct {
	conn    *Conn
	parent  context.Context
	ctx     context.Context
	fail    context.CancelCauseFunc // Ends ctx, which closes the connection.
	heard   atomic.Bool             // Input has arrived since the last check.
	running sync.WaitGroup

	sendMu sync.Mutex
	out    []byte

	in      *bufio.Reader
	payload bytes.Buffer
}

// newLink takes over a connection, which it closes when ctx ends or the link fails.
func newLink(ctx context.Context, conn *Conn, scale rpc.TimeoutScale) *link {
	l := &link{conn: conn, parent: ctx}
	ctx = peer.NewContext(ctx, &peer.Peer{Addr: conn.RemoteAddr(), LocalAddr: conn.LocalAddr(), AuthInfo: conn.AuthInfo})
	l.ctx, l.fail = context.WithCancelCause(ctx)
	l.in = bufio.NewReaderSize(l, readBufferBytes)
	l.running.Go(func() {
		l.watchSilence(scale.Scale(silenceCheckEvery))
		_ = conn.Close()
	})
	return l
}

// watchSilence returns when the link has failed. It makes it fail if the peer is silent.
func (l *link) watchSilence(every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for silent := 0; silent < silentChecksMax; {
		select {
		case <-l.ctx.Done():
			return
		case <-tick.C:
		}
		silent++
		if l.heard.Swap(false) {
			silent = 0
		}
	}
	l.fail(errSilent)
}

// Context implements grpc.ServerStream and grpc.ClientStream.
func (l *link) Context() context.Context { return l.ctx }

// Read implements io.Reader for l.in.
func (l *link) Read(b []byte) (int, error) {
	n, err := l.conn.Read(b)
	l.heard.Store(true)
	return n, err
}

// failWith makes the link fail, unless it has already, and returns the first cause as a gRPC status.
func (l *link) failWith(err error) error {
	l.fail(err)
	cause := context.Cause(l.ctx)
	switch {
	case l.parent.Err() != nil:
		return status.FromContextError(l.parent.Err()).Err()
	case errors.Is(cause, io.EOF), errors.Is(cause, io.ErrUnexpectedEOF):
		return status.Error(codes.Unavailable, "the other node has closed the connection")
	}
	return status.Error(codes.Unavailable, cause.Error())
}

// encode puts a frame into l.out. The caller holds sendMu.
func (l *link) encode(kind byte, m proto.Message) error {
	frame, err := proto.MarshalOptions{}.MarshalAppend(append(l.out[:0], kind, 0, 0, 0, 0), m)
	if err != nil {
		return status.Errorf(codes.Internal, "encode a message: %v", err)
	}
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-headerBytes))
	l.out = frame
	return nil
}

// send writes a frame, and waits until the socket has accepted it.
func (l *link) send(kind byte, m proto.Message) error {
	l.sendMu.Lock()
	defer l.sendMu.Unlock()
	if err := l.encode(kind, m); err != nil {
		return err
	}
	frame := l.out
	if cap(frame) > retainBytesMax {
		l.out = nil
	}
	for piece := range slices.Chunk(frame, writeBytesMax) {
		if _, err := l.conn.Write(piece); err != nil {
			return err
		}
		if err := l.conn.Socket.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// receive reads the next frame. The payload is valid until the next call.
func (l *link) receive() (kind byte, payload []byte, err error) {
	header, err := l.in.Peek(headerBytes)
	if err != nil {
		return 0, nil, err
	}
	kind = header[0]
	size := int(binary.BigEndian.Uint32(header[1:]))
	limit := controlBytesMax
	if kind == frameMessage {
		limit = rpc.MessageBytesMax
	}
	if size > limit {
		return 0, nil, fmt.Errorf("a frame of %d bytes exceeds the limit of %d", size, limit)
	}
	_, _ = l.in.Discard(headerBytes)
	if l.payload.Cap() > retainBytesMax {
		l.payload = bytes.Buffer{}
	}
	if size > readBufferBytes {
		l.payload.Reset()
		_, err = io.CopyN(&l.payload, l.in, int64(size))
		return kind, l.payload.Bytes(), err
	}
	payload, err = l.in.Peek(size)
	_, _ = l.in.Discard(len(payload))
	return kind, payload, err
}

// receiveControl reads the next frame, which must have the given kind.
func (l *link) receiveControl(want byte) (*atollpb.DirectControl, error) {
	header, err := l.in.Peek(1)
	if err != nil {
		return nil, err
	}
	if header[0] != want {
		return nil, fmt.Errorf("a frame has the kind %d instead of %d", header[0], want)
	}
	_, payload, err := l.receive()
	if err != nil {
		return nil, err
	}
	control := new(atollpb.DirectControl)
	return control, proto.Unmarshal(payload, control)
}

// receiveMessage reads the next message into m. If the peer has ended the stream instead, it returns that frame's content.
func (l *link) receiveMessage(m any) (end *atollpb.DirectControl, err error) {
	kind, payload, err := l.receive()
	switch {
	case err != nil:
		return nil, err
	case kind == frameMessage:
		return nil, proto.Unmarshal(payload, m.(proto.Message))
	case kind == frameEnd:
		end = new(atollpb.DirectControl)
		return end, proto.Unmarshal(payload, end)
	}
	return nil, fmt.Errorf("a frame has the unexpected kind %d", kind)
}

func encodeMetadata(md metadata.MD) (list []*atollpb.DirectMetadata) {
	for _, key := range slices.Sorted(maps.Keys(md)) {
		entry := &atollpb.DirectMetadata{Key: key}
		for _, value := range md[key] {
			entry.Values = append(entry.Values, []byte(value))
		}
		list = append(list, entry)
	}
	return list
}

func decodeMetadata(list []*atollpb.DirectMetadata) metadata.MD {
	md := metadata.MD{}
	for _, entry := range list {
		for _, value := range entry.GetValues() {
			md.Append(entry.GetKey(), string(value))
		}
	}
	return md
}
