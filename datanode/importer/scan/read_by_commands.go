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
	"github.com/atolldb/atoll/internal/redis/keytype"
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

// kvrocksSeries is the TYPE of a time series in Kvrocks.
const kvrocksSeries = "timeseries"

// errChanged says that a key was deleted, or got another type, while it was read.
var errChanged = errors.New("the key was deleted or changed its type at the source during each attempt to read it")

// errEmpty says that a collection has no elements. Either it was just deleted, or it is a key that Kvrocks still lists because its
// count of elements is wrong: SIADD and SIREM count a repeated argument twice.
var errEmpty = errors.New("the collection is empty")

// changedMost limits the immediate retries for a key that fails with errChanged.
const changedMost = 100

// typed is a key with its type, as TYPE returns it.
type typed struct{ key, kind string }

// copyByType reads keys by the commands of their types.
func (r *Reader) copyByType(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	if err := r.probeFieldExpiries(ctx); err != nil {
		return err
	}
	for try := 0; len(keys) > 0 && try < changedMost; try++ {
		plain, others, err := r.readTypes(ctx, keys)
		if err != nil {
			return err
		}
		changed, large, err := r.copySimpleValues(ctx, plain)
		if err != nil {
			return err
		}
		for _, k := range append(others, large...) {
			if err := r.copyComplexValue(ctx, k); errors.Is(err, errChanged) {
				changed = append(changed, k.key)
			} else if err := r.handleKeyError(ctx, k.key, err); err != nil {
				return err
			}
		}
		keys = changed
	}
	for _, key := range keys {
		if err := r.handleKeyError(ctx, key, errChanged); err != nil {
			return err
		}
	}
	return nil
}

// readTypes looks up the type of each key, and separates the keys that one command can read (plain) from the others. Keys
// that don't exist are deleted in the target.
func (r *Reader) readTypes(ctx context.Context, keys []string) (plain, others []typed, err error) {
	commands := make([][]string, len(keys))
	for i, key := range keys {
		commands[i] = []string{"TYPE", key}
	}
	err = r.pipelineKeys(ctx, commands, func(i int, v any) error {
		kind, ok := v.(string)
		switch _, isPlain := plainTypes[kind]; {
		case !ok:
			return r.handleCommandError(ctx, "TYPE", keys[i], unexpected(v))
		case kind == "none":
			return r.deleteFromTarget(ctx, keys[i])
		case r.surveying && r.alwaysImportable(kind):
		case isPlain:
			plain = append(plain, typed{keys[i], kind})
		default:
			others = append(others, typed{keys[i], kind})
		}
		return nil
	})
	return plain, others, err
}

// copySimpleValues reads values and expiries in one pipeline. It returns the keys whose type has changed, and the
// values that must be read one by one: bitmaps that GET refuses, and hashes that don't fit into the batch.
func (r *Reader) copySimpleValues(ctx context.Context, keys []typed) (changed []string, large []typed, err error) {
	commands := make([][]string, 0, 2*len(keys))
	for _, k := range keys {
		t := plainTypes[k.kind]
		commands = append(commands, append([]string{t.command, k.key}, t.args...), []string{r.expiryCommand(), k.key})
	}
	var items []string
	var refusal error
	var hashes []*hash // They wait for the expiries of their fields.
	held := 0          // bytes of hashes
	read := func(i int) (any, error) {
		if i%2 == 0 {
			return readItems(r.Conn)
		}
		return r.Conn.ReadReply()
	}
	err = r.Conn.Pipeline(ctx, commands, read, func(i int, reply any, err error) error {
		k, t := keys[i/2], plainTypes[keys[i/2].kind]
		if i%2 == 0 {
			items, _ = reply.([]string)
			refusal = err
			if refusal != nil && !importer.Refused(refusal) {
				return r.handleCommandError(ctx, t.command, k.key, refusal)
			}
			return nil
		}
		expiry, err := refusalAsValue(reply, err)
		switch {
		case err != nil:
			return r.handleCommandError(ctx, r.expiryCommand(), k.key, err)
		case wrongType(refusal):
			changed = append(changed, k.key)
		case bitmapTooLarge(refusal):
			large = append(large, typed{k.key, "bitmap"})
		case refusal != nil:
			return r.handleCommandError(ctx, t.command, k.key, refusal)
		case len(items) == 0: // See errEmpty.
			return r.deleteFromTarget(ctx, k.key)
		case k.kind == rdb.ModuleJSON && r.Modules && importer.FitsDocument([]byte(items[0])):
			return r.sendToTarget(ctx, k, "", r.jsonValue([]byte(items[0])), expiry)
		case k.kind == "hash" && r.fieldExpiries != noExpiries && held > 2*batchBytes:
			large = append(large, k)
		case k.kind == "hash" && r.fieldExpiries != noExpiries:
			hashes = append(hashes, &hash{key: k.key, items: items, expiry: expiry})
			for _, item := range items {
				held += len(item)
			}
		default:
			v, err := r.encode(t.form, items)
			if err != nil {
				return r.handleCommandError(ctx, t.command, k.key, err)
			}
			return r.sendToTarget(ctx, k, t.as, v, expiry)
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	replaced, err := r.copyHashes(ctx, hashes)
	return append(changed, replaced...), large, err
}

// readItems reads a reply that is a string, nil, or an array of strings. Unlike Conn.ReadReply, it takes an array of any length.
func readItems(c *importer.Conn) (items []string, err error) {
	n, array := 1, false
	if first, err := c.R.Peek(1); err != nil {
		return nil, err
	} else if first[0] == '*' {
		line, err := c.ReadLine()
		if err != nil {
			return nil, err
		}
		array = true
		if n, err = strconv.Atoi(line[1:]); err != nil {
			return nil, unexpected(line)
		}
	}
	for range n {
		v, err := c.ReadReply()
		if e, replied := errors.AsType[importer.ReplyError](err); replied && array { // The rest of the array stays unread.
			return nil, unexpected(string(e))
		}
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

// copyComplexValue reads a value that takes several commands, or reports that it can't be read.
func (r *Reader) copyComplexValue(ctx context.Context, k typed) error {
	v, as, err := importer.Value{}, "", errUnreadable
	switch k.kind {
	case "stream":
		v, err = r.readStream(ctx, k.key)
	case "hash":
		changed, _, err := r.copySimpleValues(ctx, []typed{k})
		if len(changed) > 0 {
			return errChanged
		}
		return err
	case rdb.ModuleBloom:
		v, err = r.readBloom(ctx, k.key)
	case kvrocksSeries, keytype.TimeSeries.Name():
		if r.Series {
			v, err = r.readSeries(ctx, k.key)
		}
	case keytype.TDigest.Name(): // Only the DUMP of Redis shows the centroids.
		if r.canonical && !r.kvrocks {
			v, err = r.summarizeTDigest(ctx, k.key)
		}
	case keytype.SortedInt.Name():
		if !r.SortedInts {
			as = "set"
		}
		v, err = r.readSortedInts(ctx, k.key)
	case "bitmap":
		var b []byte
		b, err = r.readLargeBitmap(ctx, k.key)
		v = importer.Value{Form: rdb.TypeString, Body: append(rdb.AppendLength(nil, uint64(len(b))), b...)}
	}
	if errors.Is(err, errEmpty) {
		return r.deleteFromTarget(ctx, k.key)
	}
	if errors.Is(err, errUnreadable) {
		return r.skipKey(ctx, Left{Key: k.key, Type: k.kind})
	}
	if err != nil {
		return err
	}
	expiry, err := r.call(ctx, r.expiryCommand(), k.key)
	if err != nil {
		return err
	}
	return r.sendToTarget(ctx, k, as, v, expiry)
}

func (r *Reader) jsonValue(text []byte) importer.Value {
	if r.canonical {
		text = importer.CanonicalJSON(text)
	}
	return importer.JSONValue(text)
}

// readBloom reads a Bloom filter. Those of Kvrocks can't be imported: no command shows their bits, and they use another hash
// function and layout than Redis and Atoll.
func (r *Reader) readBloom(ctx context.Context, key string) (importer.Value, error) {
	if r.kvrocks || !r.Modules {
		return importer.Value{}, errUnreadable
	}
	v, complete, err := importer.ReadBloom(ctx, r.Conn, key)
	switch {
	case wrongType(err), err == nil && !complete:
		return v, errChanged
	case errors.Is(err, importer.ErrBloom), importer.Refused(err) && !elsewhere(err):
		return v, errUnreadable
	}
	return v, err
}

// texts parses an array of strings. A nil stands for the empty string, as in the stream entries of Kvrocks 2.10.
func texts(v any) ([]string, error) {
	list, ok := v.([]any)
	if !ok {
		return nil, unexpected(v)
	}
	items := make([]string, len(list))
	for i, one := range list {
		b, ok := one.([]byte)
		if !ok && one != nil {
			return nil, unexpected(one)
		}
		items[i] = string(b)
	}
	return items, nil
}

// pageSize is the number of elements that one command reads from a large collection.
const pageSize = 1000

// readSortedInts reads Kvrocks' sorted integers, as a set unless r.SortedInts is set.
func (r *Reader) readSortedInts(ctx context.Context, key string) (importer.Value, error) {
	var items []string
	for from := "-inf"; ; from = "(" + items[len(items)-1] {
		reply, err := r.call(ctx, "SIRANGEBYVALUE", key, from, "+inf", "LIMIT", "0", strconv.Itoa(pageSize))
		if err != nil {
			return importer.Value{}, err
		}
		page, err := texts(reply)
		if err != nil {
			return importer.Value{}, err
		}
		items = append(items, page...)
		if len(items) == 0 {
			return importer.Value{}, errEmpty
		}
		if len(page) < pageSize {
			break
		}
	}
	if !r.SortedInts {
		return r.encode(rdb.TypeSet, items)
	}
	ints := make([]uint64, len(items))
	for i, item := range items {
		var err error
		if ints[i], err = strconv.ParseUint(item, 10, 64); err != nil {
			return importer.Value{}, unexpected(item)
		}
	}
	return importer.SortedIntsValue(ints), nil
}

// encode converts the reply for a plainType to the value's RDB encoding. It never uses the integer encoding for
// strings.
func (r *Reader) encode(form byte, items []string) (importer.Value, error) {
	v, width := importer.Value{Form: form}, 1
	if form == rdb.TypeHash || form == rdb.TypeZSet {
		width = 2
	}
	if len(items)%width != 0 {
		return v, fmt.Errorf("%w: an odd number of items", errUnexpected)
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
				return v, unexpected(e[1])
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
