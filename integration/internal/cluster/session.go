package cluster

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Session is a connection whose failures end the test.
type Session struct {
	*RawClient
	T *testing.T
}

// ReadWithin is Next with a new deadline. It returns the text of an error instead of ending the test.
func (s Session) ReadWithin() string {
	_ = s.Conn.SetDeadline(time.Now().Add(ReadyWait))
	words, err := s.Reply()
	if err != nil {
		return err.Error()
	}
	return strings.Join(words, " ")
}

// SendInline writes inline commands, and expects no reply yet.
func (s Session) SendInline(text string) {
	s.T.Helper()
	_ = s.Conn.SetDeadline(time.Now().Add(2 * ReadyWait))
	_, err := io.WriteString(s.Conn, text)
	Must(s.T, err)
}

// Next returns the next reply, with its elements separated by spaces.
func (s Session) Next() string {
	s.T.Helper()
	words, err := s.Reply()
	Must(s.T, err)
	return strings.Join(words, " ")
}

// RequireNext reads one reply or message for each of the texts, which it must equal.
func (s Session) RequireNext(texts ...string) {
	s.T.Helper()
	for _, want := range texts {
		if got := s.Next(); got != want {
			s.T.Fatalf("got %.500q, want %.500q", got, want)
		}
	}
}

// Ask sends an inline command, and returns its reply.
func (s Session) Ask(line string) string {
	s.T.Helper()
	s.SendInline(line + "\r\n")
	return s.Next()
}

// Expect takes pairs of a command and a text that its reply must contain.
func (s Session) Expect(pairs ...string) {
	s.T.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if got := s.Ask(pairs[i]); !strings.Contains(got, pairs[i+1]) {
			s.T.Errorf("%s: got %.500q, want %q", pairs[i], got, pairs[i+1])
		}
	}
}

// Await repeats a command until its reply contains want.
func (s Session) Await(line, want string) {
	s.T.Helper()
	WaitFor(s.T, func() bool { return strings.Contains(s.Ask(line), want) })
}

// ExpectClosed checks that the server closes the connection without a further reply.
func (s Session) ExpectClosed() {
	s.T.Helper()
	_ = s.Conn.SetDeadline(time.Now().Add(2 * ReadyWait))
	if words, err := s.Reply(); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		s.T.Errorf("the connection is not closed: %q, %v", words, err)
	}
}

// OpenSession connects to a node, and authenticates unless token is empty.
func OpenSession(t *testing.T, p *Process, token string) Session {
	t.Helper()
	c, err := DialRaw(p.RESPAddr)
	Must(t, err)
	t.Cleanup(c.Close)
	if _, ok := tolerant.Load(t); ok {
		c.Timeout = 10 * time.Minute // On a busy machine, a command on many keys takes more than the usual minute.
	}
	s := Session{c, t}
	if token != "" {
		s.Expect("AUTH "+token, "OK")
	}
	return s
}

// DialMonitor runs MONITOR, and returns a function that reads its next line. token may be empty.
func DialMonitor(t *testing.T, network, addr, token string) (nextLine func() string) {
	conn, err := Dial(t.Context(), network, addr)
	Must(t, err)
	c := &RawClient{Conn: conn, Reader: bufio.NewReader(conn)}
	t.Cleanup(c.Close)
	commands := [][]string{{"AUTH", token}, {"MONITOR"}}
	if token == "" {
		commands = commands[1:]
	}
	for _, args := range commands {
		if reply, err := c.Do(args...); err != nil || reply[0] != "OK" {
			t.Fatalf("%s answered %q, %v", args[0], reply, err)
		}
	}
	return func() string {
		Must(t, conn.SetDeadline(time.Now().Add(ReadyWait)))
		line, err := c.Reader.ReadString('\n')
		Must(t, err)
		return line
	}
}
