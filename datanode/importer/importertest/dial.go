// Package importertest connects importers to an in-memory data node, for tests.
package importertest

import (
	"io"
	"net"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/importer"
)

// conn is the importer's end of a connection, and owns the goroutine that serves the other end.
type conn struct {
	net.Conn
	serving sync.WaitGroup
}

// Close closes the connection, and waits until the node has stopped executing its commands.
func (c *conn) Close() error {
	defer c.serving.Wait()
	return c.Conn.Close()
}

// Dial connects to a new session that is authenticated with secret. cut is called before and after each command, and
// breaks the connection by returning true. Closing the connection waits for its last command, so that command can't
// overlap the next importer or the test's cleanup.
func Dial(tb testing.TB, b *commandtest.Bench, secret string, cut func(words []string) bool) (*importer.Conn, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer func() { _ = l.Close() }()
	ours, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return nil, err
	}
	theirs, err := l.Accept()
	if err != nil {
		return nil, err
	}
	s, c := b.Session(tb, secret), &conn{Conn: ours}
	tb.Cleanup(func() { _ = c.Close() }) // runs before the session's cleanup
	c.serving.Go(func() {
		defer func() { _ = theirs.Close() }()
		in := importer.NewConn(theirs)
		for {
			v, err := in.ReadReply() // A command is a RESP array, so the reply parser can read it.
			if err != nil {
				return
			}
			var words []string
			for _, word := range v.([]any) {
				words = append(words, string(word.([]byte)))
			}
			if cut(words) {
				return
			}
			if out := b.Do(tb, s, words...); cut(words) {
				return
			} else if _, err := io.WriteString(theirs, out); err != nil {
				return
			}
		}
	})
	return importer.NewConn(c), nil
}
