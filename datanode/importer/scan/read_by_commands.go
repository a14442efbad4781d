package scan

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/rdb"
)

// plainType is a type whose whole value one command returns.
type plainType struct {
	command string
	args    []string // after the key
	form    byte
	as      string // The type in the target, if clients see it as a different type.
}

var plainTypes = map[string]plainType{
	"string":       {"GET", nil, rdb.TypeString, ""},
	"bitmap":       {"GET", nil, rdb.TypeString, ""},
	rdb.ModuleJSON: {"JSON.GET", nil, rdb.TypeString, "string"}, // If the target can't store the document, whatever the source is.
	"list":         {"LRANGE", []string{"0", "-1"}, rdb.TypeList, ""},
	"set":          {"SMEMBERS", nil, rdb.TypeSet, ""},
	"hash":         {"HGETALL", nil, rdb.TypeHash, ""},
	"zset":         {"ZRANGE", []string{"0", "-1", "WITHSCORES"}, rdb.TypeZSet, ""},
}

// errChanged says that a key was deleted, or got another type, while it was read.
var errChanged = errors.New("the key changes while it is read")

// changedMost limits the immediate retries for a key that fails with errChanged.
const changedMost = 100

// typed is a key with its type, as TYPE returns it.
type typed struct{ key, kind string }

// byType reads keys by the commands of their types.
func (r *Reader) byType(ctx context.Context, keys []string) error {
	for try := 0; len(keys) > 0; try++ {
		if try == changedMost {
			return fmt.Errorf("key %.100q: %w", keys[0], errChanged)
		}
		plain, others, err := r.types(ctx, keys)
		if err != nil {
			return err
		}
		changed, large, err := r.readPlain(ctx, plain)
		if err != nil {
			return err
		}
		for _, k := range append(others, large...) {
			switch err := r.readOther(ctx, k); {
			case errors.Is(err, errChanged):
				changed = append(changed, k.key)
			case err != nil && !elsewhere(err):
				return fmt.Errorf("key %.100q: %w", k.key, err)
			}
		}
		keys = changed
	}
	return nil
}

// types looks up the type of each key, and separates the keys that one command can read (plain) from the others. Keys
// that don't exist are deleted in the target.
func (r *Reader) types(ctx context.Context, keys []string) (plain, others []typed, err error) {
	commands := make([][]string, len(keys))
	for i, key := range keys {
		commands[i] = []string{"TYPE", key}
	}
	err = Pipeline(ctx, r.Conn, commands, func(i int, v any) error {
		kind, ok := v.(string)
		switch _, isPlain := plainTypes[kind]; {
		case !ok && elsewhere(unexpected(v)):
		case !ok:
			return fmt.Errorf("TYPE %.100q: %w", keys[i], unexpected(v))
		case kind == "none":
			return r.gone(ctx, keys[i])
		case isPlain && (kind != "hash" || !r.fieldExpiries()):
			plain = append(plain, typed{keys[i], kind})
		default:
			others = append(others, typed{keys[i], kind})
		}
		return nil
	})
	return plain, others, err
}

// readPlain reads values and expiries in one pipeline. It returns the keys whose type has changed, and the bitmaps that GET refuses.
func (r *Reader) readPlain(ctx context.Context, keys []typed) (changed []string, large []typed, err error) {
	commands := make([][]string, 0, 2*len(keys))
	for _, k := range keys {
		t := plainTypes[k.kind]
		commands = append(commands, append([]string{t.command, k.key}, t.args...), []string{r.expiryCommand(), k.key})
	}
	var items []string
	var refusal error
	err = pipeline(ctx, r.Conn, commands, func(i int) (err error) {
		k := keys[i/2]
		if i%2 == 0 {
			if items, refusal = readItems(r.Conn); !forbidden(refusal) {
				return refusal
			}
			return nil
		}
		expiry, err := reply(r.Conn)
		switch t := plainTypes[k.kind]; {
		case err != nil, elsewhere(refusal):
			return err
		case wrongType(refusal):
			changed = append(changed, k.key)
		case bitmapTooLarge(refusal):
			large = append(large, typed{k.key, "bitmap"})
		case refusal != nil:
			return fmt.Errorf("%s %.100q: %w", t.command, k.key, refusal)
		case len(items) == 0: // A collection can't be empty, so the key was just deleted.
			return r.gone(ctx, k.key)
		case k.kind == rdb.ModuleJSON && r.Modules && importer.FitsDocument([]byte(items[0])):
			return r.load(ctx, k, "", r.document([]byte(items[0])), expiry)
		default:
			v, err := r.encode(t.form, items)
			if err != nil {
				return fmt.Errorf("%s %.100q: %w", t.command, k.key, err)
			}
			return r.load(ctx, k, t.as, v, expiry)
		}
		return nil
	})
	return changed, large, err
}

// readItems reads a reply that is a string, nil, or an array of strings. Unlike Conn.Reply, it takes an array of any length.
func readItems(c *importer.Conn) (items []string, err error) {
	n := 1
	if first, err := c.R.Peek(1); err != nil {
		return nil, err
	} else if first[0] == '*' {
		line, err := c.Line()
		if err != nil {
			return nil, err
		}
		if n, err = strconv.Atoi(line[1:]); err != nil {
			return nil, unexpected(line)
		}
	}
	for range n {
		v, err := c.Reply()
		if err != nil || v == nil && n == 1 {
			return nil, err
		}
		b, ok := v.([]byte)
		if !ok {
			return nil, unexpected(v)
		}
		items = append(items, string(b))
	}
	return items, nil
}

// readOther reads a value that takes several commands, or reports that it can't be read.
func (r *Reader) readOther(ctx context.Context, k typed) error {
	v, as, err := importer.Value{}, "", errUnreadable
	switch k.kind {
	case "stream":
		v, err = r.stream(ctx, k.key)
	case "hash":
		v, err = r.timedHash(ctx, k.key)
	case rdb.ModuleBloom:
		v, err = r.bloom(ctx, k.key)
	case "sortedint":
		as = "set"
		v, err = r.sortedInts(ctx, k.key)
	case "bitmap":
		var b []byte
		b, err = r.largeBitmap(ctx, k.key)
		v = importer.Value{Form: rdb.TypeString, Body: append(rdb.AppendLength(nil, uint64(len(b))), b...)}
	}
	if errors.Is(err, errUnreadable) {
		return r.leaveOut(ctx, k)
	}
	if err != nil {
		return err
	}
	expiry, err := r.ask(ctx, r.expiryCommand(), k.key)
	if err != nil {
		return err
	}
	return r.load(ctx, k, as, v, expiry)
}

func (r *Reader) document(text []byte) importer.Value {
	if r.canonical {
		text = importer.CanonicalJSON(text)
	}
	return importer.JSONValue(text)
}

// bloom reads a Bloom filter. Those of Kvrocks can't be imported: no command shows their bits, and they use another hash
// function and layout than Redis and Atoll.
func (r *Reader) bloom(ctx context.Context, key string) (importer.Value, error) {
	if r.kvrocks || !r.Modules {
		return importer.Value{}, errUnreadable
	}
	v, complete, err := importer.ReadBloom(ctx, r.Conn, key)
	switch {
	case wrongType(err), err == nil && !complete:
		return v, errChanged
	case errors.Is(err, importer.ErrBloom), forbidden(err) && !elsewhere(err):
		return v, errUnreadable
	}
	return v, err
}

func texts(v any) ([]string, error) {
	list, ok := v.([]any)
	if !ok {
		return nil, unexpected(v)
	}
	items := make([]string, len(list))
	for i, one := range list {
		b, ok := one.([]byte)
		if !ok {
			return nil, unexpected(one)
		}
		items[i] = string(b)
	}
	return items, nil
}

// pageSize is the number of elements that one command reads from a large collection.
const pageSize = 1000

// sortedInts reads Kvrocks' sorted integers as a set.
func (r *Reader) sortedInts(ctx context.Context, key string) (importer.Value, error) {
	var items []string
	for from := "-inf"; ; from = "(" + items[len(items)-1] {
		reply, err := r.ask(ctx, "SIRANGEBYVALUE", key, from, "+inf", "LIMIT", "0", strconv.Itoa(pageSize))
		if err != nil {
			return importer.Value{}, err
		}
		page, err := texts(reply)
		if err != nil {
			return importer.Value{}, err
		}
		if items = append(items, page...); len(items) == 0 {
			return importer.Value{}, errChanged
		}
		if len(page) < pageSize {
			return r.encode(rdb.TypeSet, items)
		}
	}
}

// encode converts the reply for a plainType to the value's RDB encoding. It never uses the integer encoding for
// strings.
func (r *Reader) encode(form byte, items []string) (importer.Value, error) {
	v, width := importer.Value{Form: form}, 1
	if form == rdb.TypeHash || form == rdb.TypeZSet {
		width = 2
	}
	if len(items)%width != 0 {
		return v, errors.New("the source answers an odd number of items")
	}
	if form != rdb.TypeString {
		v.Body = rdb.AppendLength(nil, uint64(len(items)/width))
	}
	elements := slices.Chunk(items, width)
	if r.canonical && form != rdb.TypeList {
		elements = slices.Values(slices.SortedFunc(elements, func(a, b []string) int { return strings.Compare(a[0], b[0]) }))
	}
	for e := range elements {
		switch v.Body = appendText(v.Body, e[0]); form {
		case rdb.TypeHash:
			v.Body = appendText(v.Body, e[1])
		case rdb.TypeZSet:
			score, err := strconv.ParseFloat(e[1], 64)
			if err != nil {
				return v, err
			}
			if r.canonical && score == 0 {
				score = 0 // -0 is the same score
			}
			v.Body = binary.LittleEndian.AppendUint64(v.Body, math.Float64bits(score))
		}
	}
	return v, nil
}

func appendText(b []byte, s string) []byte { return append(rdb.AppendLength(b, uint64(len(s))), s...) }
