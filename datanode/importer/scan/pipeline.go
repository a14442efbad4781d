package scan

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
)

// Pipeline sends all commands in one batch, and calls fn with each reply. An error reply is passed to fn as a value. If
// Pipeline returns an error, the connection must be closed.
func Pipeline(ctx context.Context, c *importer.Conn, commands [][]string, fn func(i int, v any) error) error {
	return pipeline(ctx, c, commands, func(i int) error {
		v, err := reply(c)
		if err != nil {
			return err
		}
		return fn(i, v)
	})
}

// reply reads a reply. An error reply is returned as a value.
func reply(c *importer.Conn) (any, error) {
	v, err := c.ReadReply()
	if e, ok := errors.AsType[importer.ReplyError](err); ok {
		return e, nil
	}
	return v, err
}

// pipeline sends commands at once, and calls read to take each reply from the connection.
func pipeline(ctx context.Context, c *importer.Conn, commands [][]string, read func(i int) error) error {
	ended := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	defer ended()
	for _, words := range commands {
		if err := c.Send(words...); err != nil {
			return err
		}
	}
	if err := c.W.Flush(); err != nil {
		return err
	}
	for i := range commands {
		if err := read(i); err != nil {
			return err
		}
	}
	return nil
}
