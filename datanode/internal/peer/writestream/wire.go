package writestream

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"strconv"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

var errMalformed = errors.New("the other node has sent a malformed message on a write stream")

// callCommand is the name of the command that begins a call. Its only argument, if any, is a ForwardRequest with the settings.
const callCommand = "forward-call"

// Settings is the state of the client's session that the primary needs for a call.
type Settings struct {
	DB, Proto int
	Client    *atollpb.ForwardClient
}

func (s Settings) equal(other Settings) bool {
	return s.DB == other.DB && s.Proto == other.Proto && proto.Equal(s.Client, other.Client)
}

// IsCallHeader reports whether a command is the header of a call.
func IsCallHeader(args [][]byte) bool { return len(args) <= 2 && string(args[0]) == callCommand }

// ParseCallHeader decodes a command for which IsCallHeader is true. It returns nil if the settings haven't changed.
func ParseCallHeader(args [][]byte) (*Settings, error) {
	if len(args) == 1 {
		return nil, nil
	}
	var r atollpb.ForwardRequest
	if proto.Unmarshal(args[1], &r) != nil || r.Protocol < 2 || r.Protocol > 3 || r.Db > math.MaxInt32 {
		return nil, errMalformed
	}
	return &Settings{DB: int(r.Db), Proto: int(r.Protocol), Client: r.Client}, nil
}

// callHeader returns the header of a call that changes the settings.
func callHeader(s Settings) [][]byte {
	// Only a string that isn't UTF-8 can fail. The primary then can't parse the header, and breaks the stream.
	encoded, _ := proto.Marshal(&atollpb.ForwardRequest{Db: uint32(s.DB), Protocol: uint32(s.Proto), Client: s.Client})
	return [][]byte{[]byte(callCommand), encoded}
}

func appendLength(dst []byte, kind byte, n int) []byte {
	dst = strconv.AppendInt(append(dst, kind), int64(n), 10)
	return append(dst, '\r', '\n')
}

// appendCommand appends a command in RESP, unless that might exceed the capacity of dst.
func appendCommand(dst []byte, args [][]byte) (result []byte, fits bool) {
	const framingBytesMax = 32
	dst = appendLength(dst, '*', len(args))
	for _, arg := range args {
		if len(dst)+len(arg)+2*framingBytesMax > cap(dst) {
			return dst, false
		}
		dst = appendLength(dst, '$', len(arg))
		dst = append(dst, arg...)
		dst = append(dst, '\r', '\n')
	}
	return dst, true
}

// writeCommand writes a command in RESP, without copying its arguments. w must keep its first error, as a bufio.Writer does.
func writeCommand(w io.Writer, args [][]byte) {
	line := appendLength(make([]byte, 0, 32), '*', len(args))
	for _, arg := range args {
		_, _ = w.Write(appendLength(line, '$', len(arg)))
		_, _ = w.Write(arg)
		line = append(line[:0], '\r', '\n')
	}
	_, _ = w.Write(line)
}

// Header begins a frame. The replies follow it, and then the note.
type Header struct {
	Replies    int // The number of commands that the frame answers.
	ReplyBytes int
	// NoteBytes is the size of a ForwardResponse, or 0. That has either a refusal, or the keys that the frame's only command has accessed.
	NoteBytes int
	// Index is the log entry that the commands wrote or that their replies depend on, or 0. Epoch is the primary's.
	Index, Epoch uint64
	Took         time.Duration // The execution time of the commands.
	// The cost of the commands that scripts have called.
	ScriptCommands, ScriptInBytes, ScriptOutBytes uint64
}

const (
	// HeaderBytes is the size of an encoded Header: frameMark, and nine big-endian integers of 8 bytes. The size is fixed so that
	// the primary can reserve it before it executes the commands, and needn't move their replies.
	HeaderBytes = 1 + 9*8
	// frameMark tells a frame from the RESP error with which a server closes a connection.
	frameMark = 'F'
	// noteBytesMax is far above the largest report of keys.
	noteBytesMax = 16 << 20
)

// Put encodes h into the first HeaderBytes of b.
func (h *Header) Put(b []byte) {
	b[0] = frameMark
	for i, field := range [...]uint64{
		uint64(h.Replies), uint64(h.ReplyBytes), uint64(h.NoteBytes), h.Index, h.Epoch, uint64(h.Took),
		h.ScriptCommands, h.ScriptInBytes, h.ScriptOutBytes,
	} {
		binary.BigEndian.PutUint64(b[1+8*i:], field)
	}
}

// ParseHeader decodes the first HeaderBytes of b.
func ParseHeader(b []byte) (Header, error) {
	if len(b) < HeaderBytes || b[0] != frameMark {
		return Header{}, errMalformed
	}
	field := func(i int) uint64 { return binary.BigEndian.Uint64(b[1+8*i:]) }
	if field(0) > field(1) || field(1) > math.MaxInt/2 || field(2) > noteBytesMax {
		return Header{}, errMalformed
	}
	return Header{
		Replies: int(field(0)), ReplyBytes: int(field(1)), NoteBytes: int(field(2)), Index: field(3), Epoch: field(4), Took: time.Duration(field(5)),
		ScriptCommands: field(6), ScriptInBytes: field(7), ScriptOutBytes: field(8),
	}, nil
}
