package compare

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
)

// Conversations runs a transcript of the commands and replies of several connections to one server:
//
//	talk
//	a: SUBSCRIBE news
//	b: PUBLISH news hello; PING
//	----
//	a: SUBSCRIBE news
//	  a array of 3
//	  ...
//
// A connection is dialled when its name first appears. Commands separated by semicolons are sent as one pipeline. After
// each line, every connection sends a PING, starting with the line's own connection. All values that a connection
// receives before the PING's reply are shown, prefixed with its name. If a line starts with quit, its connection reads
// until it is closed instead. The word id-of-a stands for the id of connection a, in commands and in integer replies.
func Conversations(t *testing.T, path string, dial func() net.Conn) {
	p := &clients{by: make(map[string]*netConn), ids: make(map[string]string), dial: dial}
	t.Cleanup(func() {
		for _, name := range p.names {
			_ = p.by[name].Close()
		}
	})
	datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
		if d.Cmd != "talk" {
			d.Fatalf(t, "unknown verb %s", d.Cmd)
		}
		var b strings.Builder
		for line := range strings.Lines(d.Input) {
			line = strings.TrimSpace(line)
			fmt.Fprintln(&b, line)
			if err := p.runLine(&b, line); err != nil {
				d.Fatalf(t, "%s: %v", line, err)
			}
		}
		return b.String()
	})
}

type clients struct {
	dial  func() net.Conn
	names []string
	by    map[string]*netConn
	ids   map[string]string // Client ids by connection name, fetched on first use.
	pings int
}

// idOf is the prefix of the placeholder for a connection's id.
const idOf = "id-of-"

// conn returns the connection with the given name, and dials it on first use.
func (p *clients) conn(name string) *netConn {
	c := p.by[name]
	if c == nil {
		nc := p.dial()
		c = &netConn{nc, bufio.NewReader(nc)}
		p.by[name] = c
		p.names = append(p.names, name)
	}
	return c
}

// substituteClientIDs replaces the id-of- placeholders in words with client ids.
func (p *clients) substituteClientIDs(words []string) error {
	for i, w := range words {
		name, ok := strings.CutPrefix(w, idOf)
		if !ok {
			continue
		}
		if p.ids[name] == "" {
			replies, err := p.conn(name).Do([]string{"CLIENT", "ID"})
			if err != nil {
				return err
			}
			p.ids[name] = replies[0].Text
		}
		words[i] = p.ids[name]
	}
	return nil
}

func (p *clients) runLine(b *strings.Builder, line string) error {
	name, text, ok := strings.Cut(line, ": ")
	if !ok {
		return errors.New("the line does not begin with the name of a connection")
	}
	c := p.conn(name)
	var commands [][]string
	for part := range strings.SplitSeq(text, ";") {
		words, err := Split(strings.TrimSpace(part))
		if err == nil {
			err = p.substituteClientIDs(words)
		}
		if err != nil {
			return err
		}
		commands = append(commands, words)
	}
	if _, err := c.Write(Encode(commands...)); err != nil {
		return err
	}
	order := append([]string{name}, slices.DeleteFunc(slices.Clone(p.names), func(n string) bool { return n == name })...)
	for _, n := range order {
		if err := p.receive(b, n, n == name && strings.EqualFold(commands[0][0], "quit")); err != nil {
			return fmt.Errorf("%s: %w", n, err)
		}
	}
	return nil
}

// receive writes to b the values that a connection has received: up to the reply to a new PING or, if end is true, until
// the connection closes.
func (p *clients) receive(b *strings.Builder, name string, end bool) error {
	c := p.by[name]
	p.pings++
	mark := fmt.Sprintf("ping-%d", p.pings)
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return err
	}
	if !end {
		if _, err := c.Write(Encode([]string{"PING", mark})); err != nil {
			return err
		}
	}
	for {
		v, err := Read(c.r)
		if end && err != nil {
			p.names = slices.DeleteFunc(p.names, func(n string) bool { return n == name })
			delete(p.by, name)
			return errors.Join(c.Close(), p.awaitServerDisconnect(name))
		}
		if err != nil {
			return err
		}
		if v.Text == mark || len(v.List) == 2 && v.List[0].Text == "pong" && v.List[1].Text == mark {
			return nil
		}
		if len(v.List) > 0 && v.List[0].Text == "server" {
			v.List = v.List[:1] // The contents of HELLO's reply differ between servers.
		}
		for line := range strings.Lines(v.String()) {
			for n, id := range p.ids {
				if before, ok := strings.CutSuffix(strings.TrimRight(line, "\n"), "(integer) "+id); ok {
					line = before + idOf + n
				}
			}
			fmt.Fprintf(b, "  %s %s\n", name, strings.TrimRight(line, "\n"))
		}
	}
}

// awaitServerDisconnect waits until the server has removed a connection that has quit, if the transcript uses its id. The client
// sees the connection close before the server removes it.
func (p *clients) awaitServerDisconnect(name string) error {
	id := p.ids[name]
	if id == "" {
		return nil
	}
	nc := p.dial()
	defer func() { _ = nc.Close() }()
	c := NewConn(nc)
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if list, err := c.Do([]string{"CLIENT", "LIST", "ID", id}); err != nil || list[0].Text == "" {
			return err
		}
	}
	return fmt.Errorf("connection %s is still listed", id)
}
