package scan

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer"
)

// Page parses a reply to SCAN into the next cursor and the keys.
func Page(v any) (next string, keys []string, err error) {
	parts, _ := v.([]any)
	if len(parts) != 2 {
		return "", nil, unexpected(v)
	}
	cursor, ok := parts[0].([]byte)
	if !ok {
		return "", nil, unexpected(v)
	}
	keys, err = texts(parts[1])
	return string(cursor), keys, err
}

// Cursor is a position in a scan over all keys of a database. The zero value is the beginning.
//
// A Redis cursor names a hash bucket, and needs no special handling. A Kvrocks cursor names the last key of the
// previous page: the server seeks to that key and skips one row. If the key has been deleted or compacted away
// meanwhile, the skipped row is a key that the scan has not returned. That key wasn't written, so the log doesn't name
// it either, and it would be lost.
//
// Pages from Kvrocks therefore overlap. Each step sends two SCANs with the same cursor: one to get the next cursor, and
// one for a slightly longer page, whose last keys lie beyond that next cursor. A page is a contiguous run of keys, so
// if the next page contains one of these last keys, there is no gap between the pages. If it contains none, the scan
// goes back one step. This also handles a cursor that the server has forgotten, and works for any key order, including
// that of a cluster.
type Cursor struct {
	Done  bool   // all keys have been visited
	steps []step // The recent SCAN steps, oldest first. Empty at the start of the scan.
}

type step struct {
	cursor  string
	overlap []string // The last keys of the previous page.
}

// stepsMax is how many steps a scan can go back before it has to restart from the beginning.
const stepsMax = 64

// VisitNextPage calls visit with the next page of about count keys, and advances the cursor if that succeeds. Every key that exists during the whole walk is
// visited at least once.
func (r *Reader) VisitNextPage(ctx context.Context, c *Cursor, count int, visit func(keys []string) error) error {
	if err := r.detectServerKind(ctx); err != nil {
		return err
	}
	from := step{cursor: "0"}
	if len(c.steps) > 0 {
		from = c.steps[len(c.steps)-1]
	}
	count = max(count, 2) // Kvrocks mistakes a page that ends with the empty key for the last page.
	overlap := 0
	commands := [][]string{{"SCAN", from.cursor, "COUNT", strconv.Itoa(count)}}
	if r.kvrocks {
		overlap = 8 + count/16
		commands = append(commands, []string{"SCAN", from.cursor, "COUNT", strconv.Itoa(count + overlap)})
	}
	var cursors, keys []string
	err := Pipeline(ctx, r.Conn, commands, func(_ int, v any) error {
		cursor, page, err := Page(v)
		cursors, keys = append(cursors, cursor), page
		return err
	})
	if err != nil {
		return fmt.Errorf("SCAN: %w", err)
	}
	next := step{cursors[0], slices.Clone(keys[max(len(keys)-overlap, 0):])}
	if len(from.overlap) > 0 {
		i := slices.IndexFunc(keys, func(key string) bool { return slices.Contains(from.overlap, key) })
		if i < 0 {
			c.steps = c.steps[:len(c.steps)-1]
			return nil
		}
		for i < len(keys) && slices.Contains(from.overlap, keys[i]) {
			i++
		}
		keys = keys[i:]
	}
	if err := visit(keys); err != nil {
		return err
	}
	if c.Done = cursors[len(cursors)-1] == "0"; next.cursor != "0" {
		c.steps = append(c.steps[max(len(c.steps)-stepsMax, 0):], next)
	}
	return nil
}

// walk visits all keys on the reader's connection.
func (r *Reader) walk(ctx context.Context, visit func(keys []string) error) error {
	for c := (Cursor{}); !c.Done; {
		if err := r.VisitNextPage(ctx, &c, batchKeys, visit); err != nil {
			return err
		}
	}
	return nil
}

// HasKeys reports whether the connection's database has any key.
func HasKeys(ctx context.Context, c *importer.Conn) (bool, error) {
	for cursor := "0"; ; {
		v, err := c.Do(ctx, "SCAN", cursor, "COUNT", "1")
		if err != nil {
			return false, fmt.Errorf("SCAN: %w", err)
		}
		next, keys, err := Page(v)
		if cursor = next; err != nil || len(keys) > 0 || next == "0" {
			return len(keys) > 0, err
		}
	}
}
