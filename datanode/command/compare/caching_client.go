package compare

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// ErrStale says that a client has seen a newer value of a key while it still had a copy of an older one.
var ErrStale = errors.New("a stale copy")

// Cacher is a client that keeps copies of the values that it reads, as CLIENT TRACKING allows. It reads them all the same, and compares: a copy
// must be invalidated before a reply that shows another value.
type Cacher struct {
	net.Conn
	// Copies are the values by key; of a key that isn't there too.
	Copies map[string]string
	// Invalidated is how often a copy was given up.
	Invalidated int
	// Keeps says which keys are kept; nil: all. Of who tracks by prefixes these are those.
	Keeps func(key string) bool
	// Forgets says that the client forgets what it sets itself, since it has asked not to be told.
	Forgets bool
	reader  *bufio.Reader
}

// NewCacher has a connection speak RESP3 and track, with options of CLIENT TRACKING ON.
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

// Do sends a pipeline, and returns its replies. What a GET in it has read is kept, and compared with what was kept.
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
			k.hear(v)
			continue
		}
		switch words := commands[len(replies)]; {
		case words[0] == "GET" && v.Kind != '-':
			if err := k.keep(words[1], v); err != nil {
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

// Listen hears what comes within some time.
func (k *Cacher) Listen(within time.Duration) error {
	if err := k.SetReadDeadline(time.Now().Add(within)); err != nil {
		return err
	}
	defer func() { _ = k.SetReadDeadline(time.Time{}) }()
	for {
		_, err := k.reader.Peek(1) // a deadline amid a value would lose its start
		var late net.Error
		if errors.As(err, &late) && late.Timeout() {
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
		k.hear(v)
		if err := k.SetReadDeadline(time.Now().Add(within)); err != nil {
			return err
		}
	}
}

func (k *Cacher) keep(key string, v Value) error {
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

// Settle waits until each copy is what the server answers to ask, but for no longer than within.
func (k *Cacher) Settle(ask Conn, within time.Duration) error {
	for end := time.Now().Add(within); ; {
		if err := k.Listen(10 * time.Millisecond); err != nil {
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

func (k *Cacher) hear(v Value) {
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
