package importer

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// needsUpgrade ends a message about a value whose type the target can't store yet.
const needsUpgrade = "until every node of the cluster runs this version of Atoll"

// FormatVersion returns the format version of the cluster of the Atoll node at c, or 0 if the node is too old to show it.
func FormatVersion(ctx context.Context, c *Conn) (uint64, error) {
	info, err := infoOf(ctx, c, "server")
	format, _ := strconv.ParseUint(info["atoll_format_version"], 10, 64)
	return format, err
}

// Stores reports whether the namespace can store values of a type. The answer is that of the first Open, so that one run
// treats all values alike.
func (t *Target) Stores(kind keytype.Type) bool { return t.format >= kind.MinFormatVersion() }

// JSONValue returns the value of a JSON document with the given text.
func JSONValue(text []byte) Value {
	return Value{Form: rdb.TypeModule, Body: datatype.EncodeJSON(text)}
}

// SortedIntsValue returns the value of sorted integers, which must be in strictly ascending order.
func SortedIntsValue(ints []uint64) Value {
	return Value{Form: rdb.TypeModule, Body: datatype.EncodeSortedInts(ints)}
}

// FitsDocument reports whether the JSON text is within Atoll's limits for a document.
func FitsDocument(text []byte) bool {
	_, err := jsondoc.Compact(nil, text)
	return err == nil
}

// ErrBloom means that a Bloom filter is beyond Atoll's limits, or has a format that isn't known.
var ErrBloom = errors.New("the Bloom filter can't be imported")

// ReadBloom reads a Bloom filter with BF.SCANDUMP. Items that are added meanwhile may be missing in the result. The
// errors are ErrBloom, a ReplyError, and those of the connection. complete is false if the filter was replaced while it
// was read.
func ReadBloom(ctx context.Context, c *Conn, key string) (v Value, complete bool, err error) {
	var header datatype.BloomHeader
	var arrays []byte
	for iterator := int64(0); iterator == 0 || int64(len(arrays)) < header.BitArrayBytes(); {
		reply, err := c.Do(ctx, "BF.SCANDUMP", key, strconv.FormatInt(iterator, 10))
		if err != nil {
			return v, false, err
		}
		next, chunk := bloomChunk(reply)
		if iterator == 0 {
			if header = chunk; header.Check() != nil {
				return v, false, fmt.Errorf("%w: %w", ErrBloom, header.Check())
			}
			chunk = nil
		}
		if arrays = append(arrays, chunk...); next != 1+int64(len(arrays)) || next == iterator {
			return v, false, nil
		}
		iterator = next
	}
	return Value{Form: rdb.TypeModule, Body: datatype.EncodeBloom(header, arrays)}, true, nil
}

// bloomChunk parses a reply of BF.SCANDUMP. The iterator is 0 after the last chunk, and for any other reply.
func bloomChunk(reply any) (iterator int64, chunk []byte) {
	if pair := listOf(reply); len(pair) == 2 {
		iterator, _ = pair[0].(int64)
		return iterator, textOf(pair[1])
	}
	return 0, nil
}
