package browse

import (
	"bytes"
	"errors"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/access/acl"
)

// ErrPattern means that matching a pattern has used up its budget of steps.
var ErrPattern = errors.New("matching takes too long: use a simpler pattern")

// Selection says which keys to list, count or delete. A key must meet all conditions, and an empty one holds for every key.
type Selection struct {
	Prefix  []byte
	Pattern []byte // As in SCAN MATCH. It applies to the whole name.
	Type    string // A type's name in the admin API.
}

// A visitor receives a selected key, which is valid only during the call. It returns whether it wants more keys. If skipTo
// is not nil, the scan leaves out the keys below it, and it must be greater than key.
type visitor func(key []byte, row *store.Row) (skipTo []byte, more bool)

// scan visits, in order, the selected keys that the rules allow reading. It stops when visit wants no more, or it has
// examined keysMax keys or bytesMax bytes, whether it has visited them or not, or matching the rules has taken acl.StepsMax
// steps. It returns the first key that it has neither examined nor skipped, or nil at the end. The error is ErrPattern.
func (r *Reader) scan(s Selection, from []byte, keysMax, bytesMax int, visit visitor) (next []byte, err error) {
	pattern := datatype.NewPattern(s.Pattern)
	bounds := store.KeyBounds{From: from, Prefix: s.Prefix, Loose: true, Expired: true}
	if len(pattern.Prefix) > len(s.Prefix) {
		bounds.Prefix = pattern.Prefix
	}
	ruleSteps := 0
	mayRead := func(key []byte) bool { // Each key has a full budget, so that its place in the scan doesn't decide.
		left := acl.StepsMax
		allowed := r.Rules.AllowsKeyWithin(key, acl.Read, &left)
		ruleSteps += acl.StepsMax - left
		return allowed
	}
	selected := func(key []byte, row *store.Row) bool {
		return !r.Space.Tx.Expired(row) && bytes.HasPrefix(key, s.Prefix) && (s.Type == "" || s.Type == row.Type.Info().APIName) &&
			mayRead(key) && (len(s.Pattern) == 0 || pattern.Match(key))
	}
	for more := true; ; {
		var skipTo []byte
		for key, row := range r.Space.Tx.Keys(r.Space.DB, bounds) {
			// Each of these seeks passes a pattern of the rules, which bounds their number.
			if readable, ok := r.Rules.SeekKey(key, acl.Read); !ok || !bytes.Equal(readable, key) {
				skipTo = readable
				break
			}
			if !more || keysMax <= 0 || bytesMax <= 0 || ruleSteps >= acl.StepsMax {
				return bytes.Clone(key), nil
			}
			keysMax, bytesMax = keysMax-1, bytesMax-len(key)-len(row.Data)
			if selected(key, &row) {
				skipTo, more = visit(key, &row)
			}
			if pattern.Tired {
				return nil, ErrPattern
			}
			if skipTo != nil {
				break
			}
		}
		if skipTo == nil {
			return nil, nil
		}
		bounds.From = skipTo
	}
}

// scanFromCursor is like scan, but takes and returns cursors.
func (r *Reader) scanFromCursor(s Selection, keysMax int, visit visitor) (next string, err error) {
	from, err := r.decodeCursor(store.TypeNone)
	if err != nil {
		return "", err
	}
	position, err := r.scan(s, from, keysMax, readBytesMax, visit)
	return r.encodeCursor(store.TypeNone, position), err
}
