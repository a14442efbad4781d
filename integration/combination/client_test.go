package combination

import (
	"errors"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/tidwall/redcon"
)

// client sends a cell's requests over one connection. Between two requests it connects again if the connection has ended, and
// follows MOVED.
type client struct {
	cell   *cell
	addr   string
	conn   *cluster.RawClient
	broken string // If it isn't empty, every read fails with this, until the next request.
	hungUp bool   // The client has closed the connection on purpose.
	sha    string // Of the script that was loaded on this connection, or empty.
}

func (c *cell) newClient() *client {
	client := &client{cell: c, addr: c.route.addr(c.run.site)}
	c.run.t.Cleanup(client.close)
	return client
}

// request sends one request of the cell's form.
func (c *client) request(when string, p *pause) *request {
	q := c.cell.newRequest(c, when, p)
	c.hungUp = false
	if c.conn == nil && !c.cell.route.api {
		if q.expect(c.connect(), "OK") != "" {
			c.close()
			return q
		}
	}
	c.cell.form.send(q)
	for _, failure := range q.failures {
		if words := strings.Fields(failure); words[0] == "-MOVED" {
			c.addr = words[2]
			c.close()
		}
	}
	return q
}

// connect connects and authenticates, and returns the reply to AUTH. If the node is dead, the next attempt goes to a replica.
func (c *client) connect() []string {
	var err error
	if c.conn, err = cluster.DialRaw(c.addr); err != nil {
		c.addr = c.cell.run.site.replicas[0].RESPAddr
		return []string{closed}
	}
	c.broken = ""
	c.sha = ""
	return c.do([]string{"AUTH", c.cell.token.Load().Secret})
}

func (c *client) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn, c.broken = nil, closed
	}
}

// retryUntilSuccess sends requests until one succeeds.
func (c *client) retryUntilSuccess() {
	for until := time.Now().Add(cluster.ReadyWait); ; time.Sleep(racePause) {
		q := c.request("after the condition", nil)
		if q.succeeded() {
			return
		}
		if time.Now().After(until) {
			q.errorf("the request doesn't work again")
			return
		}
	}
}

// race sends requests until stop is closed.
func (c *client) race(stop <-chan struct{}) {
	for range raceRequests {
		c.request("at some time", nil)
		select {
		case <-stop:
			return
		case <-time.After(racePause):
		}
	}
}

func encode(commands ...[]string) string {
	var b []byte
	for _, args := range commands {
		b = redcon.AppendArray(b, len(args))
		for _, a := range args {
			b = redcon.AppendBulkString(b, a)
		}
	}
	return string(b)
}

// write sends text. If that fails, the next read fails too.
func (c *client) write(text string) {
	if c.conn != nil {
		_ = c.conn.Conn.SetWriteDeadline(time.Now().Add(cluster.ReadyWait))
		_, _ = io.WriteString(c.conn.Conn, text)
	}
}

// read returns the next reply, flattened, or a failure.
func (c *client) read() []string {
	switch {
	case c.hungUp:
		return []string{hungUp}
	case c.conn == nil:
		return []string{c.broken}
	}
	_ = c.conn.Conn.SetReadDeadline(time.Now().Add(cluster.ReadyWait))
	reply, err := c.conn.Reply()
	if err == nil {
		return reply
	}
	if c.close(); errors.Is(err, os.ErrDeadlineExceeded) {
		c.broken = "-no reply"
	}
	return []string{c.broken}
}

// do sends one command and returns its reply.
func (c *client) do(args []string) []string {
	if c.cell.route.api && !c.hungUp {
		return c.callAPI(args)
	}
	c.write(encode(args))
	return c.read()
}

func (c *client) callAPI(args []string) []string {
	api, err := cluster.NewAdminClient(c.addr, c.cell.token.Load().Secret)
	if err != nil {
		return []string{"-" + err.Error()}
	}
	defer api.Close()
	var line strings.Builder
	for _, a := range args {
		line.WriteString(strconv.Quote(a) + " ")
	}
	reply, err := api.RunCommand(c.cell.run.t.Context(), c.cell.name, adminapi.RunCommand{Command: line.String()})
	for err != nil && strings.Contains(err.Error(), "API requests a second") { // The API's own rate limit is no condition.
		time.Sleep(racePause)
		reply, err = api.RunCommand(c.cell.run.t.Context(), c.cell.name, adminapi.RunCommand{Command: line.String()})
	}
	switch problem, ok := errors.AsType[*adminapi.Problem](err); {
	case ok && problem.Code() == adminapi.CodeIndeterminate:
		return []string{"-MAYBE " + err.Error()}
	case ok:
		return []string{"-API " + problem.Code() + ": " + err.Error()}
	case errors.Is(err, adminapi.ErrMaybe): // The connection broke after the request was sent.
		return []string{closed}
	case err != nil:
		return []string{"-" + err.Error()}
	}
	return flatten(nil, reply)
}

// flatten appends an API reply in the form of cluster.RawClient.Reply.
func flatten(words []string, r adminapi.Reply) []string {
	switch r.Kind {
	case "null":
		return append(words, "(nil)")
	case "error":
		return append(words, "-"+r.Value.Text)
	case "array":
		for _, item := range r.Items {
			words = flatten(words, item)
		}
		return words
	}
	return append(words, r.Value.Text)
}
