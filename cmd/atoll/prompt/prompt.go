// Package prompt is the client behind `atoll cli`: it sends the commands that a person types, or a script gives, to a
// RESP server, and shows the replies as redis-cli does.
package prompt

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/term"

	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// ErrReplies means that some commands got error replies, which have been printed.
var ErrReplies = errors.New("the server answered with an error")

// Client is a connection to a server. It connects on first use, and reconnects after the connection breaks.
type Client struct {
	Name string // The server's name, shown in the prompt.
	// Namespace is the name of Token's namespace, if known. The prompt shows it until AUTH or RESET replaces the token.
	Namespace string
	// Dial opens a connection to the server.
	Dial func(context.Context) (net.Conn, error)
	// Token, if any, is sent to authenticate each connection.
	Token  string
	Pretty bool // Format replies as redis-cli does on a terminal.
	Out    io.Writer

	conn   net.Conn
	stop   func() bool // Unregisters the function that closes conn when its context ends.
	in     *bufio.Reader
	db     int
	failed int // commands answered with an error
}

// Close ends the connection.
func (c *Client) Close() error {
	if c.conn == nil {
		return nil
	}
	c.stop()
	err := c.conn.Close()
	c.conn = nil
	if errors.Is(err, net.ErrClosed) { // The connection was already closed when its context ended.
		return nil
	}
	return err
}

// connect dials, authenticates and selects the database, unless the client is already connected.
func (c *Client) connect(ctx context.Context) error {
	if c.conn != nil {
		return nil
	}
	conn, err := c.Dial(ctx)
	if err != nil {
		return fmt.Errorf("connect to %s: %w", c.Name, err)
	}
	c.conn, c.in = conn, bufio.NewReaderSize(conn, respclient.LineBytesMax)
	// Closing the connection interrupts the wait for a reply.
	c.stop = context.AfterFunc(ctx, func() { _ = conn.Close() })
	var greeting [][]string
	if c.Token != "" {
		greeting = append(greeting, []string{"AUTH", c.Token})
	}
	if c.db != 0 {
		greeting = append(greeting, []string{"SELECT", strconv.Itoa(c.db)})
	}
	for _, words := range greeting {
		v, err := c.call(words)
		if err == nil && v.isError() {
			err = fmt.Errorf("%s: %s", words[0], v.text)
		}
		if err != nil {
			return errors.Join(err, c.Close())
		}
	}
	return nil
}

// call sends one command and reads its reply.
func (c *Client) call(words []string) (reply, error) {
	if _, err := c.conn.Write(respclient.AppendCommand(nil, words...)); err != nil {
		return reply{}, err
	}
	return readReply(c.in)
}

// streams are the commands after which the server keeps sending messages.
var streams = []string{"monitor", "subscribe", "psubscribe", "ssubscribe"}

// Do sends one command and prints its reply. MONITOR, SUBSCRIBE and the like print until the context or the connection ends.
func (c *Client) Do(ctx context.Context, words []string) error {
	if err := c.connect(ctx); err != nil {
		return err
	}
	v, err := c.call(words)
	more := slices.Contains(streams, strings.ToLower(words[0]))
	for first := true; ; first = false {
		if err != nil {
			err = errors.Join(fmt.Errorf("%s: the connection broke: %w", strings.ToUpper(words[0]), err), c.Close())
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return err
		}
		if err := c.print(&v); err != nil {
			return err
		}
		if first {
			c.observeReply(words, &v)
		}
		if !more || v.isError() || v.kind == '+' && v.text == "QUEUED" {
			return nil
		}
		v, err = readReply(c.in)
	}
}

// observeReply counts error replies, and records the token and database that a reconnection must restore.
func (c *Client) observeReply(words []string, v *reply) {
	switch {
	case v.isError():
		c.failed++
	case strings.EqualFold(words[0], "select") && len(words) == 2:
		if n, err := strconv.Atoi(words[1]); err == nil {
			c.db = n
		}
	case strings.EqualFold(words[0], "auth"):
		c.Token, c.Namespace, c.db = words[len(words)-1], "", 0
	case strings.EqualFold(words[0], "reset"):
		c.Token, c.Namespace, c.db = "", "", 0
	}
}

func (c *Client) print(v *reply) error {
	var b strings.Builder
	if c.Pretty {
		v.formatPretty(&b, "")
	} else {
		v.formatRaw(&b)
	}
	_, err := io.WriteString(c.Out, b.String())
	return err
}

// RunScript runs one command per input line, until the input ends or the connection fails. Lines that begin with # are
// comments.
func (c *Client) RunScript(ctx context.Context, in io.Reader) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, bulkBytesMax)
	for n := 1; lines.Scan(); n++ {
		// Skip a comment before parsing, since its quotes may be unbalanced.
		if bytes.HasPrefix(bytes.TrimSpace(lines.Bytes()), []byte("#")) {
			continue
		}
		words, ok := datanode.SplitInline(lines.Bytes())
		if !ok {
			return fmt.Errorf("line %d: unbalanced quotes", n)
		}
		if len(words) == 0 {
			continue
		}
		if err := c.Do(ctx, words); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("read commands: %w", err)
	}
	return c.Err()
}

// Err returns ErrReplies if a command was answered with an error.
func (c *Client) Err() error {
	if c.failed == 0 {
		return nil
	}
	return fmt.Errorf("%w: %d of the commands failed", ErrReplies, c.failed)
}

// Interact reads and runs commands from a terminal until EOF or quit. historyPath names the history file, and may be
// empty.
func (c *Client) Interact(ctx context.Context, terminal io.ReadWriter, raw func() (restore func(), err error), historyPath string) error {
	h, comp := openHistory(historyPath), &completer{commands: datanode.Commands()}
	t := term.NewTerminal(terminal, "")
	t.History, t.AutoCompleteCallback = h, comp.complete
	if c.Namespace != "" { // Connect now, so that an error such as a suspended namespace appears before the first prompt.
		if err := c.connect(ctx); err != nil {
			return err
		}
	}
	for ctx.Err() == nil {
		t.SetPrompt(c.promptText())
		line, err := readTyped(t, raw)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return errors.Join(fmt.Errorf("read the terminal: %w", err), h.save())
		}
		if leave := c.runLine(ctx, comp, line); leave {
			break
		}
	}
	return h.save()
}

// readTyped reads one line in raw mode, and then restores the terminal's mode, so that Ctrl-C can interrupt a slow
// command.
func readTyped(t *term.Terminal, raw func() (func(), error)) (string, error) {
	restore, err := raw()
	if err != nil {
		return "", err
	}
	defer restore()
	line, err := t.ReadLine()
	if errors.Is(err, term.ErrPasteIndicator) { // Treat a pasted line like a typed one.
		err = nil
	}
	return line, err
}

// promptText returns the prompt text.
func (c *Client) promptText() string {
	name := c.Name
	if c.Namespace != "" {
		name = c.Namespace + "@" + name
	}
	switch {
	case c.conn == nil:
		return "not connected to " + name + "> "
	case c.db != 0:
		return fmt.Sprintf("%s[%d]> ", name, c.db)
	}
	return name + "> "
}

// runLine runs one interactive line. leave reports whether the user asked to quit.
func (c *Client) runLine(ctx context.Context, comp *completer, line string) (leave bool) {
	words, ok := datanode.SplitInline([]byte(line))
	switch {
	case !ok:
		fmt.Fprintln(c.Out, "Invalid argument(s)")
	case len(words) == 0:
	case strings.EqualFold(words[0], "quit"), strings.EqualFold(words[0], "exit"):
		return true
	case strings.EqualFold(words[0], "help"), words[0] == "?":
		fmt.Fprint(c.Out, comp.help(words[1:]))
	default:
		if err := c.Do(ctx, words); err != nil {
			fmt.Fprintln(c.Out, err)
		}
	}
	return false
}
