package follow

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// Dialer connects to any node, and logs in to a namespace.
type Dialer = func(context.Context) (*importer.Conn, error)

// uidField is the field of INFO that identifies a namespace among those of all clusters.
const uidField = "namespace_uid"

// Identify returns a text that distinguishes a namespace from all others, also from those of other clusters. It is empty if the
// server isn't an Atoll, is an earlier release, or refuses INFO.
func Identify(ctx context.Context, dial Dialer) (string, error) {
	info, err := readInfo(ctx, dial)
	return info[uidField], err
}

// readInfo returns no fields if the server refuses INFO.
func readInfo(ctx context.Context, dial Dialer) (scan.Info, error) {
	c, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	info, err := scan.ReadInfo(ctx, c)
	if importer.Refused(err) {
		return scan.Info{}, nil
	}
	return info, err
}

// DialPrimary connects to the primary of the namespace's first shard, whose functions and index definitions are always current.
func DialPrimary(ctx context.Context, dial Dialer) (*importer.Conn, error) {
	c, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	shards, err := importer.PinnedShards(ctx, c, dial)
	_ = c.Close()
	if err != nil {
		return nil, err
	}
	return shards[0].Dial(ctx)
}

// Probe returns an error that wraps ErrNoFeed if the source is too old to be followed, or if the token's rules forbid that.
func Probe(ctx context.Context, dial Dialer) error {
	id, err := Identify(ctx, dial)
	if err != nil {
		return err
	}
	if id == "" {
		return fmt.Errorf("%w: it runs a release before 0.4.0, or refuses INFO", ErrNoFeed)
	}
	err = tryFeed(ctx, dial)
	if hasCode(err, "NOPERM") || importer.UnknownCommand(err) {
		return fmt.Errorf("%w: %w", ErrNoFeed, err)
	}
	return nil // Run handles the other errors, most of which are temporary.
}

func tryFeed(ctx context.Context, dial Dialer) error {
	c, err := DialPrimary(ctx, dial)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	head, _, err := readHead(ctx, c)
	if err != nil {
		return err
	}
	_, err = readChanges(ctx, c, head, 1)
	return err
}

// hasCode reports whether err is an error reply that begins with the given words.
func hasCode(err error, code string) bool {
	reply, ok := errors.AsType[importer.ReplyError](err)
	return ok && strings.HasPrefix(string(reply), code)
}

func malformed(command string) error {
	return fmt.Errorf("%w: unexpected reply to %s", respclient.ErrProtocol, command)
}

func readHead(ctx context.Context, c *importer.Conn) (cursor, epoch string, err error) {
	reply, err := c.Do(ctx, "CHANGES", "HEAD")
	if err != nil {
		return "", "", fmt.Errorf("CHANGES HEAD: %w", err)
	}
	fields, _ := reply.([]any)
	if len(fields) < 2 || textOf(fields[0]) == "" || textOf(fields[1]) == "" {
		return "", "", malformed("CHANGES HEAD")
	}
	return textOf(fields[0]), textOf(fields[1]), nil
}

func textOf(reply any) string {
	text, _ := reply.([]byte)
	return string(text)
}

// changes is a reply to CHANGES READ.
type changes struct {
	next  string
	atEnd bool // All changes from before the call have been named.
	keys  [databases][]string
	whole dbSet // The databases in which any key may have changed.
}

// readChanges returns an error that wraps errResync if the cursor can't be continued.
func readChanges(ctx context.Context, c *importer.Conn, cursor string, count int) (changes, error) {
	reply, err := c.Do(ctx, "CHANGES", "READ", cursor, "COUNT", fmt.Sprint(count))
	if hasCode(err, "RESYNC") || hasCode(err, codeInvalidCursor) {
		return changes{}, fmt.Errorf("%w: %w", errResync, err)
	}
	if err != nil {
		return changes{}, fmt.Errorf("CHANGES READ: %w", err)
	}
	fields, _ := reply.([]any)
	if len(fields) < 3 {
		return changes{}, malformed("CHANGES READ")
	}
	page := changes{next: textOf(fields[0]), atEnd: fields[1] == int64(1)}
	rows, isList := fields[2].([]any)
	if !isList || page.next == "" {
		return changes{}, malformed("CHANGES READ")
	}
	for _, row := range rows {
		if !page.add(row) {
			return changes{}, malformed("CHANGES READ")
		}
	}
	return page, nil
}

func (c *changes) add(row any) (valid bool) {
	pair, _ := row.([]any)
	if len(pair) < 2 {
		return false
	}
	db, isNumber := pair[0].(int64)
	if !isNumber || db < 0 || db >= databases {
		return false
	}
	switch key := pair[1].(type) {
	case nil:
		c.whole.add(int(db))
	case []byte:
		c.keys[db] = append(c.keys[db], string(key))
	default:
		return false
	}
	return true
}
