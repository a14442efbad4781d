package scan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// unreadableKey is the Left.Type of a key for which the source fails.
const unreadableKey = "unreadable key"

var (
	// errUnexpected means that a reply doesn't have the form that its command should return.
	errUnexpected = errors.New("the source sent an unexpected reply")
	// errReconnect makes Link.DoWithRetry repeat its function at once, on a new connection.
	errReconnect = errors.New("the connection is unusable after a malformed reply")
)

// handleKeyError handles an error from reading a key. It returns nil if the reader can go on with the next key.
//
// If the error concerns only this key, the key is left out. After a malformed reply, the following replies can't be trusted
// either. The key is then recorded in r.garbled, and is left out when the read is repeated on a new connection.
func (r *Reader) handleKeyError(ctx context.Context, key string, err error) error {
	_, fromTarget := errors.AsType[*TargetError](err)
	switch {
	case err == nil, fromTarget, errors.Is(err, errReconnect):
		return err
	case elsewhere(err):
		return nil
	case r.strict:
	case errors.Is(err, errUnexpected), errors.Is(err, respclient.ErrProtocol):
		if r.garbled == nil {
			r.garbled = map[dbKey]string{}
		}
		r.garbled[dbKey{r.DB, key}] = err.Error()
		return fmt.Errorf("key %.100q: %w: %w", key, errReconnect, err)
	case errors.Is(err, errChanged), importer.Refused(err) && !wholeServer(err):
		return r.skipKey(ctx, Left{Key: key, Type: unreadableKey, Reason: err.Error()})
	}
	return fmt.Errorf("key %.100q: %w", key, err)
}

// handleCommandError is like handleKeyError, for an error of the named command. A nil error is not allowed.
func (r *Reader) handleCommandError(ctx context.Context, command, key string, err error) error {
	return r.handleKeyError(ctx, key, fmt.Errorf("%s: %w", command, err))
}

// wholeServer reports whether an error reply concerns the server or the connection rather than a key.
func wholeServer(err error) bool {
	return slices.ContainsFunc([]string{"NOAUTH", "CLUSTERDOWN"}, func(code string) bool { return strings.Contains(err.Error(), code) })
}

// dropMalformed leaves out the keys that the source has sent a malformed reply for, and returns the others.
func (r *Reader) dropMalformed(ctx context.Context, keys []string) (others []string, err error) {
	if len(r.garbled) == 0 {
		return keys, nil
	}
	for _, key := range keys {
		if reason, garbled := r.garbled[dbKey{r.DB, key}]; !garbled {
			others = append(others, key)
		} else if err := r.skipKey(ctx, Left{Key: key, Type: unreadableKey, Reason: reason}); err != nil {
			return nil, err
		}
	}
	return others, nil
}

// pipelineKeys is like Pipeline, for commands whose first argument is a key. An error from reading a reply is attributed to that key.
func (r *Reader) pipelineKeys(ctx context.Context, commands [][]string, fn func(i int, v any) error) error {
	read := func(int) (any, error) { return r.Conn.ReadReply() }
	return r.Conn.Pipeline(ctx, commands, read, func(i int, v any, err error) error {
		v, err = refusalAsValue(v, err)
		if err != nil {
			return r.handleCommandError(ctx, commands[i][0], commands[i][1], err)
		}
		return fn(i, v)
	})
}
