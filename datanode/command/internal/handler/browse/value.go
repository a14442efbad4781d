package browse

import (
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	pageItems    = 100      // The items in a page of a collection.
	pageBytesMax = 64 << 10 // A page ends once its text has this size.
	expiredMax   = 10_000   // A page of a hash ends once it has skipped this many expired fields.
	fieldsMax    = 32       // The fields that are shown of a stream entry.
	groupsMax    = 50       // The consumer groups that are shown of a stream.
)

// ErrNoKey means that the key doesn't exist.
var ErrNoKey = errors.New("the key was not found: it may have expired or been deleted")

// readCommands has, for each type, the command that a token's rules must allow for a value to be shown.
var readCommands = [keytype.End]string{
	keytype.String: "get", keytype.Hash: "hgetall", keytype.ZSet: "zrange", keytype.List: "lrange", keytype.Set: "smembers",
	keytype.Stream: "xrange", keytype.JSON: "json.get", keytype.Bloom: "bf.info",
	keytype.TimeSeries: "ts.range", keytype.TDigest: "tdigest.quantile", keytype.SortedInt: "sirange",
}

// Value returns a page of a key's value. The transaction must have locked the key. The error is ErrNoKey, ErrCursor or ErrRules.
func (r *Reader) Value(key []byte) (out adminapi.KeyValue, err error) {
	if !r.Rules.AllowsKey(key, acl.Read) {
		return out, fmt.Errorf("%w reading this key", ErrRules)
	}
	row, ok := r.Space.Row(key)
	if !ok {
		return out, ErrNoKey
	}
	if command := readCommands[row.Type]; !r.Rules.AllowsCommand(acl.Lookup(command)) {
		return out, fmt.Errorf("%w %s, which is needed to show this key", ErrRules, strings.ToUpper(command))
	}
	out.Key, out.ReadOnly = r.describe(key, &row), !r.Rules.AllowsKey(key, acl.Write)
	at, err := r.decodeCursor(row.Type)
	if err != nil {
		return out, err
	}
	p := page{whole: !row.Spread && !r.Space.Limits.IsLargePacked(&row), nowMS: r.Space.Tx.Now()}
	if len(row.Type.Info().Columns) == 0 {
		p.next, err = r.readTextPage(&out, key, &row, at)
	} else if !r.Space.Browse(key, row.Type, at, p.add) {
		err = ErrCursor
	}
	out.Entries, out.Next = p.entries, r.encodeCursor(row.Type, p.next)
	if err == nil && row.Type == store.TypeStream && at == nil && r.Rules.AllowsCommand(acl.Lookup("xinfo|groups")) {
		err = r.readGroups(&out, key)
	}
	if row.Type == keytype.TimeSeries && at == nil {
		out.Series = r.readSeries(key)
	}
	return out, err
}

// readGroups fills in the first consumer groups of a stream.
func (r *Reader) readGroups(out *adminapi.KeyValue, key []byte) error {
	stream, err := r.Space.Stream(key)
	if err != nil {
		return err
	}
	read := 0
	stream.EachGroup(func(g *datatype.Group) bool {
		group := adminapi.ConsumerGroup{Name: Name(g.Name()), Consumers: g.Consumers, Pending: g.GroupInfo.Pending, LastDeliveredID: string(g.Last.AppendText(nil))}
		if lag, known := g.Lag(); known {
			group.Lag = new(uint64(max(lag, 0))) // XGROUP SETID can claim that more entries were read than exist.
		}
		out.Groups, read = append(out.Groups, group), read+len(g.Name())
		return len(out.Groups) < groupsMax && read < readBytesMax
	})
	out.MoreGroups = stream.Groups - uint64(len(out.Groups))
	return nil
}

// page collects the items of a value. A position identifies the last item of the previous page.
type page struct {
	whole       bool   // The value is small, and has only one page.
	next        []byte // The position of the next page, or nil.
	last        []byte // The position after the last entry.
	nowMS       int64
	entries     []adminapi.Entry
	shown, read int // Bytes.
	expired     int // The number of expired items that were skipped.
}

// add appends an item. If the page is full, it returns false instead.
func (p *page) add(item datatype.Item) bool {
	read := len(item.Name) + len(item.Value)
	if item.Expired {
		if p.expired, p.read = p.expired+1, p.read+read; p.expired == expiredMax || p.read >= readBytesMax {
			p.next = append([]byte{}, item.Position...)
		}
		return p.next == nil
	}
	if !p.whole && (len(p.entries) == pageItems || p.shown >= pageBytesMax || p.read >= readBytesMax) {
		p.next = append([]byte{}, p.last...)
		return false
	}
	e := adminapi.Entry{Name: Name(item.Name), TTLMs: timeToLive(item.ExpireMS, p.nowMS)}
	if item.HasValue {
		e.Value = value(item.Value, itemBytesMax)
	}
	for item.Fields.Len() > 0 {
		field, v := item.Fields.Next(), item.Fields.Next()
		if read += len(field) + len(v) + 2; len(e.Fields) < fieldsMax {
			e.Fields = append(e.Fields, adminapi.Entry{Name: Name(field), Value: value(v, itemBytesMax)})
		} else {
			e.More++
		}
	}
	p.entries, p.last = append(p.entries, e), append(p.last[:0], item.Position...)
	p.shown, p.read = p.shown+textBytes(e), p.read+read
	return true
}

func textBytes(e adminapi.Entry) int {
	n := len(e.Name.Text)
	if e.Value != nil {
		n += len(e.Value.Text)
	}
	for _, f := range e.Fields {
		n += textBytes(f)
	}
	return n
}
