package compare

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// ErrStale means that a client has read a newer value of a key while it still cached an older value.
var ErrStale = errors.New("a stale copy")

// Cacher is a client that caches the values that it reads, using CLIENT TRACKING. It sends every read to the server
// anyway, and checks that a cached value is invalidated before any reply shows a different value.
type Cacher struct {
	net.Conn
	// Copies holds the cached values by key, including the absence of a key.
	Copies map[string]string
	// Invalidated counts the cached values that were dropped.
	Invalidated int
	// Keeps selects the keys to cache. If it is nil, all are cached. A client in BCAST mode must cache only the keys
	// with its prefixes.
	Keeps func(key string) bool
	// Forgets makes the client drop the keys that it writes itself, which it must do with NOLOOP.
	Forgets bool
	reader  *bufio.Reader
}

// NewCacher switches a connection to RESP3, and sends CLIENT TRACKING ON with the given options.
func NewCacher(c net.Conn, options ...string) (*Cacher, error) {
	k := &Cacher{Conn: c, Copies: make(map[string]string), reader: bufio.NewReader(c)}
	for _, words := range [][]string{{"HELLO", "3"}, append([]string{"CLIENT", "TRACKING", "ON"}, options...)} {
		replies, err := k.Do(words)
		if err != nil {
			return nil, err
		}
		if replies[0].Kind == '-' {
			return nil, errors.New(replies[0].Text)
		}
	}
	return k, nil
}

// Do sends a pipeline and returns its replies. The result of each GET is compared with the cached value, and then
// cached.
func (k *Cacher) Do(commands ...[]string) ([]Value, error) {
	if _, err := k.Write(Encode(commands...)); err != nil {
		return nil, err
	}
	replies := make([]Value, 0, len(commands))
	for len(replies) < len(commands) {
		v, err := Read(k.reader)
		if err != nil {
			return nil, err
		}
		if v.Kind == '>' {
			k.invalidate(v)
			continue
		}
		switch words := commands[len(replies)]; {
		case words[0] == "GET" && v.Kind != '-':
			if err := k.cache(words[1], v); err != nil {
				return nil, err
			}
		case k.Forgets:
			for _, w := range words[1:] {
				delete(k.Copies, w)
			}
		}
		replies = append(replies, v)
	}
	return replies, nil
}

// ReadInvalidations processes the invalidations that arrive within the given time.
func (k *Cacher) ReadInvalidations(within time.Duration) error {
	if err := k.SetReadDeadline(time.Now().Add(within)); err != nil {
		return err
	}
	defer func() { _ = k.SetReadDeadline(time.Time{}) }()
	for {
		_, err := k.reader.Peek(1) // Only peek: a timeout in the middle of a value would lose its start.
		if late, ok := errors.AsType[net.Error](err); ok && late.Timeout() {
			return nil
		}
		if err != nil {
			return err
		}
		if err := k.SetReadDeadline(time.Time{}); err != nil {
			return err
		}
		v, err := Read(k.reader)
		if err != nil {
			return err
		}
		if v.Kind != '>' {
			return fmt.Errorf("%w: %s came unasked", io.ErrUnexpectedEOF, v)
		}
		k.invalidate(v)
		if err := k.SetReadDeadline(time.Now().Add(within)); err != nil {
			return err
		}
	}
}

func (k *Cacher) cache(key string, v Value) error {
	if k.Keeps != nil && !k.Keeps(key) {
		return nil
	}
	text := string(v.Kind) + v.Text
	if old, ok := k.Copies[key]; ok && old != text {
		return fmt.Errorf("%w: %s is %q, and the copy %q was never invalidated", ErrStale, key, text, old)
	}
	k.Copies[key] = text
	return nil
}

// AwaitConsistent waits until every cached value equals the value that GET returns on another connection, ask. It fails if that
// takes longer than within.
func (k *Cacher) AwaitConsistent(ask Conn, within time.Duration) error {
	for end := time.Now().Add(within); ; {
		if err := k.ReadInvalidations(10 * time.Millisecond); err != nil {
			return err
		}
		wrong := ""
		for key, copied := range k.Copies {
			now, err := ask.Do([]string{"GET", key})
			if err != nil {
				return err
			}
			if text := string(now[0].Kind) + now[0].Text; text != copied {
				wrong = fmt.Sprintf("%s is %q, and the copy is %q", key, text, copied)
			}
		}
		if wrong == "" {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("%w: %s", ErrStale, wrong)
		}
	}
}

func (k *Cacher) invalidate(v Value) {
	if len(v.List) != 2 || v.List[0].Text != "invalidate" {
		return
	}
	if v.List[1].Kind == '_' {
		k.Invalidated += len(k.Copies)
		clear(k.Copies)
		return
	}
	for _, key := range v.List[1].List {
		if _, ok := k.Copies[key.Text]; ok {
			k.Invalidated++
			delete(k.Copies, key.Text)
		}
	}
}
