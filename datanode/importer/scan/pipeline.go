package scan

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/importer"
)

// Pipeline sends independent commands in one batch, and calls fn with each reply. An error reply is passed to fn as a value, except
// that the refusal of a rate limit is waited for. If Pipeline returns an error, the connection must be closed.
func Pipeline(ctx context.Context, c *importer.Conn, commands [][]string, fn func(i int, v any) error) error {
	read := func(int) (any, error) { return c.ReadReply() }
	return c.Pipeline(ctx, commands, read, func(i int, v any, err error) error {
		v, err = refusalAsValue(v, err)
		if err != nil {
			return err
		}
		return fn(i, v)
	})
}

// refusalAsValue returns an error reply as the value.
func refusalAsValue(v any, err error) (any, error) {
	if e, ok := errors.AsType[importer.ReplyError](err); ok {
		return e, nil
	}
	return v, err
}
