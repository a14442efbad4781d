package workload

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
)

const dialTimeout = time.Second

// Endpoint is a RESP port of a data node.
type Endpoint struct {
	Node     string
	Addr     string
	Balancer bool // It is the node's listener for balancers.
}

func (e Endpoint) String() string {
	if e.Balancer {
		return e.Node + "'s balancer port"
	}
	return e.Node
}

type command []string

// errorReply is an error that a server has sent.
type errorReply string

func (e errorReply) Error() string { return string(e) }

// errorCode returns the first word of an error reply. It is empty for any other error.
func errorCode(err error) string {
	reply, _ := errors.AsType[errorReply](err)
	code, _, _ := strings.Cut(string(reply), " ")
	return code
}

// firstError returns the first error among the replies and their elements.
func firstError(replies ...compare.Value) error {
	for _, reply := range replies {
		if reply.Kind == '-' {
			return errorReply(reply.Text)
		}
		if err := firstError(reply.List...); err != nil {
			return err
		}
	}
	return nil
}

// conn is a connection that never retries, unlike those of client libraries, because every attempt must be recorded.
type conn struct {
	socket  net.Conn
	reader  *bufio.Reader
	timeout time.Duration // For each pipeline.
	broken  bool
}

func connect(e Endpoint, token string, timeout time.Duration) (*conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	socket, err := cluster.Dial(ctx, "tcp", e.Addr)
	if err != nil {
		return nil, err
	}
	c := &conn{socket: socket, reader: bufio.NewReader(socket), timeout: timeout}
	if _, err := c.do(command{"AUTH", token}); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *conn) close() { _ = c.socket.Close() } // No reply is awaited.

// pipeline returns one reply for each command. It fails only if the connection breaks.
func (c *conn) pipeline(commands ...command) ([]compare.Value, error) {
	var request []byte
	for _, args := range commands {
		request = fmt.Appendf(request, "*%d\r\n", len(args))
		for _, arg := range args {
			request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
		}
	}
	err := c.socket.SetDeadline(time.Now().Add(c.timeout))
	if err == nil {
		_, err = c.socket.Write(request)
	}
	replies := make([]compare.Value, len(commands))
	for i := 0; i < len(replies) && err == nil; i++ {
		replies[i], err = compare.Read(c.reader)
	}
	c.broken = err != nil
	return replies, err
}

// doAll is like pipeline, and also fails if any command does.
func (c *conn) doAll(commands ...command) ([]compare.Value, error) {
	replies, err := c.pipeline(commands...)
	if err != nil {
		return replies, err
	}
	return replies, firstError(replies...)
}

// do returns the result of the last command.
func (c *conn) do(commands ...command) (compare.Value, error) {
	replies, err := c.pipeline(commands...)
	last := replies[len(replies)-1]
	if err == nil {
		err = firstError(last)
	}
	if err != nil {
		return compare.Value{}, err
	}
	return last, nil
}

// transact returns the result of EXEC.
func (c *conn) transact(commands ...command) (compare.Value, error) {
	return c.do(slices.Concat([]command{{"MULTI"}}, commands, []command{{"EXEC"}})...)
}

// doOnce runs commands on a new connection.
func doOnce(e Endpoint, token string, timeout time.Duration, commands ...command) ([]compare.Value, error) {
	c, err := connect(e, token, timeout)
	if err != nil {
		return nil, err
	}
	defer c.close()
	return c.doAll(commands...)
}

// number returns 0 for a null.
func number(reply compare.Value) int {
	n, _ := strconv.Atoi(reply.Text)
	return n
}

func texts(reply compare.Value) (list []string) {
	for _, element := range reply.List {
		list = append(list, element.Text)
	}
	return list
}
