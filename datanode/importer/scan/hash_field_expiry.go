package scan

import (
	"context"
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/rdb"
)

// fieldExpiries reports whether hash field expiries (Redis 7.4 and later) must be read, which HGETALL doesn't return.
// Kvrocks has no field expiries. Neither does a comparison (canonical), which is only used with Kvrocks.
func (r *Reader) fieldExpiries() bool { return !r.kvrocks && !r.canonical && !r.noFieldExpiries }

// timedHash reads a hash with the expiries of its fields.
func (r *Reader) timedHash(ctx context.Context, key string) (v importer.Value, err error) {
	var items []string
	err = pipeline(ctx, r.Conn, [][]string{{"HGETALL", key}}, func(int) (err error) {
		items, err = readItems(r.Conn)
		return err
	})
	if wrongType(err) || err == nil && len(items) == 0 {
		return v, errChanged
	}
	if err != nil {
		return v, err
	}
	// RDB stores each field's expiry as its distance from a base time, plus 1. With the base 1, that equals Unix
	// milliseconds. 0 means no expiry.
	body, timed := rdb.AppendLength(binary.LittleEndian.AppendUint64(nil, 1), uint64(len(items)/2)), false
	for page := range slices.Chunk(items, 2*pageSize) {
		words := []string{"HPEXPIRETIME", key, "FIELDS", strconv.Itoa(len(page) / 2)}
		for pair := range slices.Chunk(page, 2) {
			words = append(words, pair[0])
		}
		reply, err := r.ask(ctx, words...)
		if r.noFieldExpiries = noCommand(err); r.noFieldExpiries {
			break
		}
		if err != nil {
			return v, err
		}
		times, _ := reply.([]any)
		if 2*len(times) != len(page) {
			return v, unexpected(reply)
		}
		for i, one := range times {
			at, ok := one.(int64)
			switch {
			case !ok:
				return v, unexpected(one)
			case at == -2: // The field was just deleted. An expiry in the past makes the target drop it.
				at = 1
			}
			timed = timed || at > 0
			body = appendText(appendText(rdb.AppendLength(body, uint64(max(at, 0))), page[2*i]), page[2*i+1])
		}
	}
	if !timed {
		return r.encode(rdb.TypeHash, items)
	}
	return importer.Value{Form: rdb.TypeHashTTL, Body: body}, nil
}
