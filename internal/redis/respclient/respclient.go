// Package respclient encodes commands for a Redis server, and parses its replies in RESP2 and RESP3
// (https://redis.io/docs/latest/develop/reference/protocol-spec/). Requests are parsed by datanode/resp.
//
// Read takes a reply from a stream. Next and Length work on replies that are already in memory, and don't allocate.
package respclient

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/tidwall/redcon"
)

// ErrProtocol means that the input is not RESP, or exceeds a limit.
var ErrProtocol = errors.New("the server's reply is not valid RESP")

const (
	// LineBytesMax bounds the line that starts a value in a stream.
	LineBytesMax = 64 << 10

	lengthMax = math.MaxInt/2 - 2 // Small enough that no arithmetic on an announced length overflows.
	readStep  = 1 << 20
)

// Token is a value without the values nested in it.
type Token struct {
	Kind byte   // The first byte on the wire, such as '$'.
	Text []byte // The content of a value that is not an aggregate.
	// N is the length of a bulk string in bytes, or the number of values nested in an aggregate. It counts both the keys
	// and the values of a map, and for attributes also the value that they describe. It is -1 for the nulls of RESP2.
	N int
}

func isBulk(kind byte) bool { return kind == '$' || kind == '=' || kind == '!' }

// isSimple reports whether a value of this kind consists of one line.
func isSimple(kind byte) bool {
	switch kind {
	case '+', '-', ':', ',', '#', '(', '_':
		return true
	}
	return false
}

// parseLine checks the line that starts a value, including its CRLF, and returns the value's Token.N. It doesn't return
// a Token because copying one would double the time that Length takes.
func parseLine(line []byte) (n int, ok bool) {
	end := len(line) - 2
	if end < 1 || line[end] != '\r' {
		return 0, false
	}
	if isSimple(line[0]) {
		return 0, true
	}
	digits := line[1:end]
	for _, c := range digits {
		if c < '0' || c > '9' || n >= lengthMax/10 {
			n = -1
			break
		}
		n = n*10 + int(c-'0')
	}
	switch line[0] {
	case '$', '=', '!', '*', '~', '>':
	case '%':
		n *= 2
	case '|':
		n = 2*n + 1
	default:
		return 0, false
	}
	if n < 0 {
		return -1, string(digits) == "-1"
	}
	return n, len(digits) > 0
}

// Next returns the first token of b and the number of bytes that it takes: 0 if b ends before the token does, and -1 if
// b is not RESP. The token's Text points into b.
func Next(b []byte) (t Token, size int) {
	size = bytes.IndexByte(b, '\n') + 1
	if size == 0 {
		return t, 0
	}
	n, ok := parseLine(b[:size])
	t.Kind, t.N = b[0], n
	switch {
	case !ok:
		return t, -1
	case isSimple(t.Kind):
		t.Text = b[1 : size-2]
	case n >= 0 && isBulk(t.Kind):
		if n+2 > len(b)-size {
			return t, 0
		}
		t.Text = b[size : size+n]
		size += n + 2
	}
	return t, size
}

// Length returns the number of bytes of the first whole reply in b. It returns 0 if b ends before the reply does, and -1
// if b is not RESP or announces more than nMax bytes or nested values.
func Length(b []byte, nMax int) int {
	rest := b
	for pending := 1; pending > 0; pending-- {
		size := bytes.IndexByte(rest, '\n') + 1
		if size == 0 {
			return 0
		}
		if size > 2 && isSimple(rest[0]) && rest[size-2] == '\r' { // Saves a call for the commonest replies.
			rest = rest[size:]
			continue
		}
		n, ok := parseLine(rest[:size])
		switch {
		case !ok || n > nMax:
			return -1
		case n < 0:
		case isBulk(rest[0]):
			if size += n + 2; size > len(rest) {
				return 0
			}
		case n > len(b)-pending: // Every value takes at least one byte.
			return 0
		default:
			pending += n
		}
		rest = rest[size:]
	}
	return len(b) - len(rest)
}

// Limits bound a reply, so that a server can't exhaust the client's memory or stack.
type Limits struct {
	BulkBytes int // The length of one bulk string.
	Items     int // The number of values in one aggregate.
	Depth     int // The number of aggregates around a value.
}

// Read reads one reply and calls build for each of its values, innermost first, to make the caller's representation.
// Every null has the kind '_', and attributes are dropped. build may retain items and the text of a bulk string; any
// other text is only valid during the call.
//
// Memory is allocated as data arrives, never from an announced length alone. The error is io.EOF if the stream ends
// before the reply, and io.ErrUnexpectedEOF if it ends inside the reply.
func Read[T any](r *bufio.Reader, limits Limits, build func(kind byte, text []byte, items []T) (T, error)) (T, error) {
	var none T
	line, err := ReadLine(r)
	if err != nil {
		return none, err
	}
	n, ok := parseLine(line)
	t := Token{Kind: line[0], N: n}
	switch {
	case !ok:
		return none, fmt.Errorf("%w: %.100q", ErrProtocol, line)
	case limits.Depth < 0:
		return none, fmt.Errorf("%w: aggregates are nested too deeply", ErrProtocol)
	case t.N < 0:
		return build('_', nil, nil)
	case isSimple(t.Kind):
		return build(t.Kind, line[1:len(line)-2], nil)
	case isBulk(t.Kind) && t.N <= limits.BulkBytes:
		text, err := readBulk(r, t.N)
		if err != nil {
			return none, err
		}
		return build(t.Kind, text, nil)
	case isBulk(t.Kind) || t.N > limits.Items:
		return none, fmt.Errorf("%w: %q is too large", ErrProtocol, line)
	}
	limits.Depth--
	items := slices.Grow([]T(nil), min(t.N, 1024))
	for range t.N {
		item, err := Read(r, limits, build)
		if err != nil {
			return none, unexpectedEOF(err)
		}
		items = append(items, item)
	}
	if t.Kind == '|' {
		return items[t.N-1], nil
	}
	return build(t.Kind, nil, items)
}

// ReadLine reads up to and including the next '\n'. The line is valid until the next read from r.
func ReadLine(r *bufio.Reader) ([]byte, error) {
	var long []byte // The start of a line that doesn't fit r's buffer.
	for {
		part, err := r.ReadSlice('\n')
		switch {
		case err == nil && long == nil:
			return part, nil
		case err == nil:
			return append(long, part...), nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return nil, err
		}
		if long = append(long, part...); len(long) >= LineBytesMax {
			return nil, fmt.Errorf("%w: a line is longer than %d bytes", ErrProtocol, LineBytesMax)
		}
	}
}

func readBulk(r *bufio.Reader, n int) ([]byte, error) {
	var b []byte
	for len(b) < n+2 {
		from, step := len(b), min(n+2-len(b), readStep)
		b = slices.Grow(b, step)[:from+step]
		if _, err := io.ReadFull(r, b[from:]); err != nil {
			return nil, unexpectedEOF(err)
		}
	}
	if string(b[n:]) != "\r\n" {
		return nil, fmt.Errorf("%w: a bulk string is not followed by CRLF", ErrProtocol)
	}
	return b[:n], nil
}

func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// AppendCommand appends a command to b, as an array of bulk strings.
func AppendCommand(b []byte, args ...string) []byte {
	b = redcon.AppendArray(b, len(args))
	for _, a := range args {
		b = redcon.AppendBulkString(b, a)
	}
	return b
}
