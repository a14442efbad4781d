// Package resp is the server that Redis clients connect to. It parses commands, keeps connections within their limits,
// and writes replies. Package command executes the commands.
//
// Start reading at conn.serve, which serves one connection on a goroutine, and then at type loop, which serves many
// connections with epoll. DESIGN.md gives an overview.
package resp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/limit/bufferpool"
	"github.com/tidwall/redcon"
)

// ProtocolError is malformed input. Its text is the error reply that Redis would send. The connection is closed after
// it.
type ProtocolError string

func (e ProtocolError) Error() string { return "ERR Protocol error: " + string(e) }

const errQuotes = ProtocolError("unbalanced quotes in request")

// ErrCrossProtocol means that the client sent an HTTP request, as a browser does in a cross-protocol attack. The
// connection is closed without a reply.
var ErrCrossProtocol = errors.New("HTTP on the RESP port")

// ReaderLimits bound what one connection may send. Sizes are in bytes. Before authentication, an argument or inline
// command is also limited to 16 KiB, and a command to ten arguments.
type ReaderLimits struct {
	BulkBytes int // Size of one argument. The default is 512 MiB.
	Args      int // Number of arguments of one command. The default is 1,048,576.
	// InlineBytes limits a line that announces a length. The default is 64 KiB, as in Redis. An inline command may be
	// twice as long, because Redis also accepts a longer one if its end arrives in the same read.
	InlineBytes int
	QueryBytes  int // Size of one command. The default is 1 GiB.
}

const (
	anonymousBulkBytes = 16 << 10
	anonymousArgs      = 10
	// startBytes is the buffer size of a new or idle connection. A buffer above keepBytes is freed after its pipeline.
	startBytes = 4 << 10
	keepBytes  = 64 << 10
	// A full buffer doubles, or grows by a quarter once it has reached largeBytes. If the size of the current argument
	// is known, the buffer may grow by a factor of up to growMost. For an argument of at least wideBytes, the buffer
	// gets extra space for the arguments that follow.
	largeBytes = 64 << 20
	growMost   = 4
	wideBytes  = 1 << 20
	// keepArgs is the number of argument slots that are kept between pipelines. Next stops parsing after batchArgs
	// arguments, so that ordinary pipelines fit into those slots.
	keepArgs  = 4096
	batchArgs = 2048
	// Parsing is charged for a command with more than ordinaryArgsMax arguments.
	ordinaryArgsMax = 128
)

func (l *ReaderLimits) setDefaults() {
	orDefault(&l.BulkBytes, 512<<20)
	orDefault(&l.Args, 1<<20)
	orDefault(&l.InlineBytes, 64<<10)
	orDefault(&l.QueryBytes, 1<<30)
}

// Reader parses commands incrementally from a single buffer. When more bytes arrive it resumes where it stopped, so no
// byte is parsed twice. It allocates only to grow its buffers, and the growth depends on the bytes that have arrived,
// not on the lengths that a client announces.
type Reader struct {
	src    io.Reader
	limits ReaderLimits
	buf    []byte
	start  int  // Offset of the first command that Next hasn't returned.
	end    int  // Offset after the last byte that was read.
	filled bool // The last read filled the buffer.
	capped bool // The buffer may hold complete commands that Next hasn't returned yet.
	coming int  // Bytes by which the buffers are about to grow.
	recent int  // Bytes that the last oversized buffer held, up to wideBytes/growMost. It is 0 after an idle period.
	frugal bool // Memory is scarce, so the buffer grows only for a command that doesn't fit.
	err    error
	grown  func() error        // Called before each read and each large allocation. An error stops the Reader.
	yield  func()              // Called between the pieces of a long copy.
	charge func(time.Duration) // If it isn't nil, it gets the time for parsing commands with many arguments.

	// The state of the partly parsed command. Offsets are relative to start, so that the data can be moved.
	pos   int   // The next byte to parse.
	scan  int   // The search for the end of the line resumes here.
	args  int   // Number of arguments still to come, or 0 between commands.
	bulk  int   // Length of the argument at pos, or -1 if its length line comes next.
	marks []int // Start and end offset of each parsed argument.

	cmds  []redcon.Command
	words [][]byte
}

// NewReader returns a Reader that reads from src.
func NewReader(src io.Reader, limits ReaderLimits) *Reader {
	limits.setDefaults()
	r := &Reader{src: src, limits: limits, bulk: -1, yield: func() {}}
	r.acquireBuffer()
	return r
}

// Next returns the complete commands in the buffer, and reads until there is at least one. They are valid until the
// next call. If the client isn't trusted, it returns one command at a time and applies tighter limits.
//
// The error is a ProtocolError, ErrCrossProtocol, or an error of the source. The commands that precede an error are
// returned first.
func (r *Reader) Next(trusted bool) ([]redcon.Command, error) {
	r.recycle()
	for {
		for r.err == nil {
			whole, err := r.parse(trusted)
			if err != nil {
				r.err = err
			}
			r.capped = whole && (len(r.words) >= batchArgs || (!trusted && len(r.cmds) > 0))
			if !whole || r.capped {
				break
			}
		}
		if len(r.cmds) > 0 {
			return r.cmds, nil
		}
		if r.err != nil {
			return nil, r.err
		}
		if err := r.fill(); err != nil {
			return nil, err
		}
	}
}

// recycle drops the commands that Next returned last, and frees their slices if those have grown large.
func (r *Reader) recycle() {
	if cap(r.words) > keepArgs {
		r.words = nil
	}
	if cap(r.cmds) > keepArgs {
		r.cmds = nil
	}
	r.cmds, r.words = r.cmds[:0], r.words[:0]
}

// fill reads from the source once. It may move the buffer, so no returned command may still be in use.
func (r *Reader) fill() error {
	room, err := r.readBuffer()
	if err != nil {
		return err
	}
	n, err := r.src.Read(room)
	if r.advance(n); n > 0 {
		return nil
	}
	if err == nil {
		err = io.ErrNoProgress
	}
	return err
}

// needsInput reports whether Next would have to start with a read. If so, the caller may do that read itself, by
// calling readBuffer and then advance.
func (r *Reader) needsInput() bool { return !r.capped && r.err == nil }

// markUnparsed records that the data just read won't be parsed right away. needsInput is false until that data has been
// parsed.
func (r *Reader) markUnparsed() { r.capped = true }

// unparsed returns the buffered bytes that aren't part of a returned command.
func (r *Reader) unparsed() []byte { return r.buf[r.start:r.end] }

// advance records that n bytes were read into the slice from readBuffer.
func (r *Reader) advance(n int) {
	r.end += n
	r.filled = r.end == len(r.buf)
}

// readBuffer returns the free part of the buffer, after growing, shrinking or compacting the buffer as needed. It
// invalidates the commands that Next returned.
func (r *Reader) readBuffer() ([]byte, error) {
	pending := r.end - r.start
	switch {
	case len(r.buf) > keepBytes && pending < startBytes && r.argumentEnd() <= keepBytes:
		r.recent = min(r.end, wideBytes/growMost)
		r.resize(max(startBytes, r.argumentEnd()))
	case r.filled && !r.frugal && len(r.buf) < keepBytes && r.argumentEnd() <= keepBytes:
		r.resize(2 * len(r.buf)) // The client sends more than the buffer takes in one read.
	case r.start > 0:
		r.end, r.start = copy(r.buf, r.buf[r.start:r.end]), 0
	}
	if r.end == len(r.buf) {
		if r.end >= r.limits.QueryBytes {
			return nil, ProtocolError("too big query")
		}
		size := min(r.nextBufferSize(), r.limits.QueryBytes)
		if err := r.reportBufferSize(bufferpool.Capacity(size) - cap(r.buf)); err != nil {
			return nil, err
		}
		r.resize(size)
	}
	if err := r.reportBufferSize(0); err != nil {
		return nil, err
	}
	return r.buf[r.end:], nil
}

// reportBufferSize reports the size of the buffers to the grown callback, plus n bytes that are about to be allocated.
func (r *Reader) reportBufferSize(n int) error {
	if r.grown == nil {
		return nil
	}
	r.coming = n
	err := r.grown()
	r.coming = 0
	return err
}

// nextBufferSize returns the next size for a full buffer. If the current argument doesn't fit, the buffer grows toward that
// argument's size in big steps, to copy little. A step is at most a factor of growMost, so that announcing a huge
// length doesn't allocate anything before the data arrives. The factor also applies to the last large command, so a client
// that keeps sending such commands needs only one step for each.
func (r *Reader) nextBufferSize() int {
	size := 2 * len(r.buf)
	if len(r.buf) >= largeBytes {
		size = len(r.buf) + len(r.buf)/4
	}
	if w := r.argumentEnd(); w > len(r.buf) {
		if w >= wideBytes {
			w += keepBytes
		}
		size = min(bufferpool.Capacity(w), growMost*max(len(r.buf), r.recent))
	}
	return size
}

// mayHaveMore reports whether Next may have something to return even if no new epoll event arrives.
func (r *Reader) mayHaveMore() bool { return r.filled || r.capped || r.err != nil }

// isOversized reports whether the buffer has grown beyond keepBytes.
func (r *Reader) isOversized() bool { return len(r.buf) > keepBytes }

// bufferBytes returns the size of the buffers, in bytes.
func (r *Reader) bufferBytes() int {
	return r.coming + cap(r.buf) + cap(r.marks)*int(unsafe.Sizeof(0)) + cap(r.words)*int(unsafe.Sizeof([]byte{})) + cap(r.cmds)*int(unsafe.Sizeof(redcon.Command{}))
}

// freeBuffers frees the buffers for good, and returns how many bytes of the current argument have not arrived yet.
func (r *Reader) freeBuffers() int {
	rest := max(0, r.argumentEnd()-(r.end-r.start))
	bufferpool.Put(r.buf)
	r.buf, r.start, r.end, r.cmds, r.words, r.marks = nil, 0, 0, nil, nil, nil
	return rest
}

// shrink frees unused buffer space. It invalidates the commands that Next returned.
func (r *Reader) shrink() {
	r.cmds, r.words, r.filled, r.recent = nil, nil, false, 0
	if r.args == 0 {
		r.marks = nil
	}
	if r.end-r.start < startBytes && len(r.buf) > startBytes {
		r.resize(startBytes)
	}
}

// resize moves the unparsed bytes to a new buffer and frees the old one, which must no longer be referenced.
func (r *Reader) resize(size int) {
	old, b := r.buf, bufferpool.Get(max(size, r.end-r.start))
	r.end, r.start, r.buf = copyPieces(b, old[r.start:r.end], r.yield), 0, b
	r.cmds, r.words = nil, nil // Their arguments would keep the old buffer alive.
	bufferpool.Put(old)
}

// argumentEnd returns the offset, relative to start, at which the current argument ends. It is 0 between arguments.
func (r *Reader) argumentEnd() int {
	if r.bulk < 0 {
		return 0
	}
	return r.pos + r.bulk + 2
}

// remaining returns the buffered bytes from the parser's position on.
func (r *Reader) remaining() []byte { return r.buf[r.start+r.pos : r.end] }

// parse continues to parse the current command, and reports whether it has reached the end. A complete command is
// appended to r.cmds, unless it is empty.
func (r *Reader) parse(trusted bool) (whole bool, err error) {
	if r.args == 0 {
		b := r.remaining()
		if len(b) == 0 {
			return false, nil
		}
		if b[0] != '*' {
			return r.parseInline(trusted)
		}
		line, ok, err := r.readLine("too big mbulk count string")
		if !ok {
			return false, err
		}
		n, ok := length(line[1:])
		switch {
		case !ok || n > r.limits.Args:
			return false, ProtocolError("invalid multibulk length")
		case n > anonymousArgs && !trusted:
			return false, ProtocolError("unauthenticated multibulk length")
		case n <= 0:
			r.consume()
			return true, nil
		}
		r.args = n
	}
	if r.args+len(r.marks)/2 > ordinaryArgsMax {
		return r.parseManyArguments(trusted)
	}
	return r.parseMultibulk(trusted)
}

// parseManyArguments is parseMultibulk for a command whose parsing costs far more than that of a SET of the same size.
func (r *Reader) parseManyArguments(trusted bool) (whole bool, err error) {
	defer r.chargeSince(time.Now())
	return r.parseMultibulk(trusted)
}

func (r *Reader) chargeSince(began time.Time) {
	if r.charge != nil {
		r.charge(time.Since(began))
	}
}

// parseMultibulk parses the remaining arguments of the current command.
func (r *Reader) parseMultibulk(trusted bool) (whole bool, err error) {
	for r.args > 0 {
		if r.bulk < 0 {
			line, ok, err := r.readLine("too big bulk count string")
			if !ok {
				return false, err
			}
			if len(line) == 0 || line[0] != '$' {
				return false, ProtocolError(fmt.Sprintf("expected '$', got '%c'", first(line)))
			}
			n, ok := length(line[1:])
			switch {
			case !ok || n < 0 || n > r.limits.BulkBytes:
				return false, ProtocolError("invalid bulk length")
			case n > anonymousBulkBytes && !trusted:
				return false, ProtocolError("unauthenticated bulk length")
			}
			r.bulk = n
		}
		if len(r.remaining()) < r.bulk+2 {
			return false, nil
		}
		r.marks = append(r.marks, r.pos, r.pos+r.bulk)
		r.pos += r.bulk + 2 // Like Redis, skip the trailing CRLF without checking it.
		r.scan, r.bulk = r.pos, -1
		r.args--
	}
	return true, r.finishCommand()
}

// finishCommand builds a command from r.marks, and appends it to r.cmds.
func (r *Reader) finishCommand() error {
	from := len(r.words)
	if n := len(r.marks) / 2; n > keepArgs {
		if err := r.reportBufferSize(n * int(unsafe.Sizeof([]byte{}))); err != nil {
			return err
		}
	}
	r.words = slices.Grow(r.words, len(r.marks)/2)
	for i := 0; i < len(r.marks); i += 2 {
		r.words = append(r.words, r.buf[r.start+r.marks[i]:r.start+r.marks[i+1]:r.start+r.marks[i+1]])
	}
	args := r.words[from:len(r.words):len(r.words)]
	raw := r.buf[r.start : r.start+r.pos]
	r.consume()
	if len(args) == 0 {
		return nil
	}
	if isHTTP(args[0]) {
		return ErrCrossProtocol
	}
	r.cmds = append(r.cmds, redcon.Command{Raw: raw, Args: args})
	return nil
}

// consume advances past the current command and resets the parser.
func (r *Reader) consume() {
	r.start += r.pos
	r.pos, r.scan, r.args, r.bulk = 0, 0, 0, -1
	if cap(r.marks) > 2*keepArgs {
		r.marks = nil
	}
	r.marks = r.marks[:0]
}

// readLine returns the line at pos without its CRLF, and advances past it. ok is false if the line is incomplete.
func (r *Reader) readLine(tooBig ProtocolError) (line []byte, ok bool, err error) {
	b := r.buf[r.start:r.end]
	i := bytes.IndexByte(b[r.scan:], '\r')
	if i < 0 || r.scan+i+1 >= len(b) {
		if i < 0 {
			r.scan = len(b)
		} else {
			r.scan += i
		}
		if len(b)-r.pos > r.limits.InlineBytes {
			return nil, false, tooBig
		}
		return nil, false, nil
	}
	end := r.scan + i
	line = b[r.pos:end]
	r.pos, r.scan = end+2, end+2
	return line, true, nil
}

// parseInline parses an inline command, which is one line of arguments separated by spaces.
func (r *Reader) parseInline(trusted bool) (whole bool, err error) {
	limit := 2 * r.limits.InlineBytes
	if !trusted {
		limit = min(limit, anonymousBulkBytes)
	}
	b := r.buf[r.start:r.end]
	i := bytes.IndexByte(b[r.scan:], '\n')
	if i < 0 {
		r.scan = len(b)
		if len(b) > limit {
			return false, ProtocolError("too big inline request")
		}
		return false, nil
	}
	end := r.scan + i
	if end > limit {
		return false, ProtocolError("too big inline request")
	}
	r.pos = end + 1
	line := bytes.TrimSuffix(b[:end], []byte{'\r'})
	if isProxyHeader(line) {
		return false, errProxyHeader
	}
	var began time.Time
	if len(line) > 2*ordinaryArgsMax { // A shorter line can't have that many arguments.
		began = time.Now()
	}
	var ok bool
	r.marks, ok = splitInline(line, r.marks[:0])
	if len(r.marks) > 2*ordinaryArgsMax {
		defer r.chargeSince(began)
	}
	if !ok {
		return false, errQuotes
	}
	if !trusted && len(r.marks) > 2*anonymousArgs {
		return false, ProtocolError("unauthenticated multibulk length")
	}
	return true, r.finishCommand()
}

// isHTTP reports whether a command name shows that the client is sending an HTTP request.
func isHTTP(name []byte) bool {
	return bytes.EqualFold(name, []byte("post")) || bytes.EqualFold(name, []byte("host:"))
}

func first(line []byte) byte {
	if len(line) == 0 {
		return '\r'
	}
	return line[0]
}

// length parses a decimal length as strictly as Redis does.
func length(b []byte) (n int, ok bool) {
	negative := len(b) > 0 && b[0] == '-'
	if negative {
		b = b[1:]
	}
	if len(b) == 0 || len(b) > 18 || (b[0] == '0' && (len(b) > 1 || negative)) {
		return 0, false
	}
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int(c-'0')
	}
	if negative {
		n = -n
	}
	return n, true
}
