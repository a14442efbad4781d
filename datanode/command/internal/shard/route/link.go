package route

import (
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/tidwall/redcon"
)

const (
	// A link's input buffer begins with bufferBytesMin. It keeps no buffer of more than bufferBytesKept between rounds.
	bufferBytesMin  = 1 << 10
	bufferBytesKept = 32 << 10
	// linkBytes estimates the memory of a link and its stream, without buffers.
	linkBytes = 2 << 10
	// scriptsMax limits the scripts that a link remembers having sent.
	scriptsMax = 64
)

// outBuffers lets all sessions encode their commands in memory that is in the processor's cache.
var outBuffers = sync.Pool{New: func() any { return new([bufferBytesKept]byte) }}

// Why a link has ended.
var (
	errRefused = errors.New("the node no longer serves the shard")
	errBroken  = errors.New("the connection was lost")
)

// link is a Router's stream to its routed session in one group.
type link struct {
	router *Router
	node   string
	stream *multiplex.Stream
	ready  chan struct{} // Signals input while the link is busy.

	// Only the session's goroutine uses these fields.
	out         []byte   // From outBuffers while an attempt writes, and otherwise nil.
	settings    Settings // As the routed session has them.
	scripts     map[script.SHA]bool
	attempt     uint64 // The last attempt that has used the link.
	lastWrite   int    // The index of the last request in that attempt that may write, or -1.
	expected    int    // The number of parts in that attempt.
	unsent      []byte // What an event loop could not send without waiting.
	unwatch     bool   // The routed session watches keys that the client no longer does.
	interrupted bool

	// The fields below belong to the session's goroutine while busy is true, and otherwise to the holder of mu.
	mu     sync.Mutex
	busy   bool
	tracks bool // The routed session has had tracking on.
	in     input
	err    error
	// blockedArgs are the arguments with which a blocking command must be repeated after errRefused, or nil.
	blockedArgs [][]byte
}

func newLink(r *Router, node string, stream *multiplex.Stream) *link {
	l := &link{router: r, node: node, stream: stream, ready: make(chan struct{}, 1), busy: true}
	r.buffered.Add(linkBytes)
	stream.OnInput(l.onInput)
	return l
}

// onInput runs on the goroutine that reads the connection between the nodes.
func (l *link) onInput() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.busy {
		l.readPushes()
		return
	}
	select {
	case l.ready <- struct{}{}:
	default:
	}
	l.router.notifier.signal()
}

// acquire reserves the link's input for the session's goroutine.
func (l *link) acquire() {
	l.mu.Lock()
	l.busy = true
	l.mu.Unlock()
}

// release ends a round's use of the link.
func (l *link) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busy = false
	l.readPushes()
}

// readPushes handles the input of a link that awaits no reply.
func (l *link) readPushes() {
	if l.nextReply() != nil { // It is the error with which the other node closes the session.
		l.close(errBroken)
	}
	if l.in.start == len(l.in.buf) && cap(l.in.buf) > bufferBytesKept {
		l.resize(0)
	}
}

// close ends the link, unless it has already ended.
func (l *link) close(why error) {
	if l.err != nil {
		return
	}
	l.err = why
	_ = l.stream.Close()
	l.discardInput()
	l.router.buffered.Add(-linkBytes)
	if l.tracks {
		l.router.noteInvalidation()
		l.router.client.InvalidationsLost()
	}
}

// discard ends the link between two rounds, and leaves the client's cache to the caller.
func (l *link) discard() (tracked bool) {
	l.acquire()
	tracked = l.tracks && l.err == nil
	l.tracks = false
	l.close(errBroken)
	return tracked
}

// broadcasts reports whether the routed session was last put in BCAST mode.
func (l *link) broadcasts() bool { return l.settings.Tracking != nil && l.settings.Tracking.Broadcast }

// interrupt asks the routed session to refuse the commands that it has not executed yet, including a blocked one.
func (l *link) interrupt() {
	l.interrupted = true
	l.stream.Interrupt()
}

// configure sends the settings for the next request, unless the routed session has them.
func (l *link) configure(s Settings) {
	s.Unwatch, l.unwatch = l.unwatch, false
	if s != l.settings {
		l.writeCommand(s.command())
		s.Caching, s.Blocked, s.Unwatch = false, 0, false
		l.settings, l.tracks = s, l.tracks || s.Tracking != nil
	}
}

// knowsScript reports whether the link has sent a script before, and assumes that the caller sends it otherwise.
func (l *link) knowsScript(sha script.SHA) bool {
	if l.scripts[sha] {
		return true
	}
	if l.scripts == nil || len(l.scripts) >= scriptsMax {
		l.scripts = make(map[script.SHA]bool)
	}
	l.scripts[sha] = true
	return false
}

func (l *link) writeCommand(args [][]byte) {
	l.out = redcon.AppendArray(l.out, len(args))
	l.writeArguments(args)
}

// writeKeys writes a command with only the keys at the given positions. step is the number of arguments that belong to each key.
func (l *link) writeKeys(args [][]byte, keys []int32, step int) {
	l.out = redcon.AppendArray(l.out, 1+len(keys)*step)
	l.writeArguments(args[:1])
	for _, at := range keys {
		l.writeArguments(args[at:][:step])
	}
}

func (l *link) writeArguments(args [][]byte) {
	for _, arg := range args {
		l.out = append(strconv.AppendInt(append(l.out, '$'), int64(len(arg)), 10), '\r', '\n')
		l.write(arg)
		l.out = append(l.out, '\r', '\n')
	}
}

// write buffers or sends bytes. If the stream has failed, the next read finds out why.
func (l *link) write(b []byte) {
	if len(l.out)+len(b) <= bufferBytesKept/2 {
		l.out = append(l.out, b...)
		return
	}
	l.flush()
	l.transmit(b)
}

// transmit sends bytes. While the stream has no room, it buffers the replies, because the routed session may read nothing more
// until those are sent.
func (l *link) transmit(b []byte) {
	inEventLoop := l.router.round.inEventLoop
	if inEventLoop && l.unsent != nil {
		l.sendLater(b)
		return
	}
	n, err := l.stream.TryWrite(b)
	if n == len(b) || err != nil {
		return
	}
	if inEventLoop {
		l.sendLater(b[n:])
		return
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_, _ = l.stream.Write(b[n:])
	}()
	for {
		l.readAhead()
		select {
		case <-sent:
			return
		case <-l.ready:
		case <-time.After(slowReply):
			if l.router.client.Gone() || l.router.round.ctx.Err() != nil {
				l.close(errBroken)
			}
		}
	}
}

// sendLater leaves bytes for Router.Finish to send.
func (l *link) sendLater(b []byte) {
	l.unsent = append(l.unsent, b...)
	l.router.round.heldBytes += len(b)
}

// beginWriting takes a buffer. It never grows, since write fills only half of it.
func (l *link) beginWriting() { l.out = outBuffers.Get().(*[bufferBytesKept]byte)[:0] }

// endWriting sends what is buffered, and returns the buffer if the link has one.
func (l *link) endWriting() {
	if l.flush(); l.out != nil {
		outBuffers.Put((*[bufferBytesKept]byte)(l.out[:bufferBytesKept]))
		l.out = nil
	}
}

func (l *link) flush() {
	if len(l.out) > 0 {
		l.transmit(l.out)
		l.out = l.out[:0]
	}
}

// nextReply handles the push messages that have arrived, and returns the next reply, which is valid until the next call.
// It returns nil if the reply is not complete yet, or if l.err is set.
func (l *link) nextReply() []byte {
	for l.err == nil {
		switch value := l.nextValue(); {
		case value == nil:
			if l.err != nil || !l.fill() {
				return nil
			}
		case value[0] != '>':
			return value
		default:
			l.handlePush(value)
		}
	}
	return nil
}

func (l *link) handlePush(message []byte) {
	switch notice, keys, err := parsePush(message); {
	case err != nil:
		l.close(err)
	case notice == nil:
		l.router.noteInvalidation()
		l.router.client.Invalidate(keys)
	case notice.Refused:
		l.blockedArgs = notice.BlockedArgs
		l.close(errRefused)
	default:
		l.router.client.ChargeScript(notice)
	}
}
