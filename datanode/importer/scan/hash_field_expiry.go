package scan

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/rdb"
)

// expirySupport says whether the fields of a source's hashes can expire. HGETALL doesn't return their expiries.
type expirySupport int

const (
	unaskedExpiries expirySupport = iota
	noExpiries
	readableExpiries
	hiddenExpiries // Fields can expire, but HPEXPIRETIME is renamed.
)

// fieldExpiriesLeft is the text in the import's report for a hash whose fields arrive without their expiries.
const fieldExpiriesLeft = "any expiries of a hash's fields, since the source refuses HPEXPIRETIME"

// probeFieldExpiries finds out once whether the source has field expiries.
func (r *Reader) probeFieldExpiries(ctx context.Context) error {
	if r.fieldExpiries != unaskedExpiries {
		return nil
	}
	has, err := importer.HasFieldExpiries(ctx, r.Conn)
	readable := false
	if has {
		readable, err = importer.HasCommand(ctx, r.Conn, "HPEXPIRETIME")
	}
	switch {
	case err != nil:
	case readable:
		r.fieldExpiries = readableExpiries
	case has:
		r.fieldExpiries = hiddenExpiries
	default:
		r.fieldExpiries = noExpiries
	}
	return err
}

// hash is a hash whose fields have been read.
type hash struct {
	key    string
	items  []string // fields and values
	expiry any      // the reply to expiryCommand
	times  []int64  // The expiry of each field in Unix milliseconds, or 0 for none.
	err    error    // the first error reply to HPEXPIRETIME
}

// copyHashes reads the expiries of the hashes' fields, and sends the hashes to the target. It returns the keys that are no
// longer hashes.
func (r *Reader) copyHashes(ctx context.Context, hashes []*hash) (changed []string, err error) {
	if err := r.readFieldExpiries(ctx, hashes); err != nil {
		return nil, err
	}
	for _, h := range hashes {
		switch text := fmt.Sprint(h.err); {
		case h.err == nil:
		case strings.Contains(text, "legacy hash encoding"): // Kvrocks can't store expiries in such a hash.
			h.err = nil
		case importer.UnknownCommand(h.err), strings.HasPrefix(text, "NOPERM"):
			h.err = r.reportLeftOut(Left{Key: h.key, Type: fieldExpiriesLeft})
		case wrongType(h.err):
			changed = append(changed, h.key)
			continue
		default:
			h.err = fmt.Errorf("HPEXPIRETIME: %w", h.err)
		}
		if h.err == nil {
			h.err = r.sendHash(ctx, h)
		}
		if err := r.handleKeyError(ctx, h.key, h.err); err != nil {
			return nil, err
		}
	}
	return changed, nil
}

// readFieldExpiries sets times or err in each hash. A pipeline covers many small hashes, or a part of a large one.
func (r *Reader) readFieldExpiries(ctx context.Context, hashes []*hash) error {
	var commands [][]string
	var owners []*hash
	bytes := 0
	send := func() error {
		err := r.pipelineKeys(ctx, commands, func(i int, v any) error {
			owners[i].addExpiries(v, len(commands[i])-4)
			return nil
		})
		commands, owners, bytes = nil, nil, 0
		return err
	}
	for _, h := range hashes {
		for page := range slices.Chunk(h.items, 2*pageSize) {
			words := []string{"HPEXPIRETIME", h.key, "FIELDS", strconv.Itoa(len(page) / 2)}
			for pair := range slices.Chunk(page, 2) {
				words, bytes = append(words, pair[0]), bytes+len(pair[0])
			}
			if commands, owners, bytes = append(commands, words), append(owners, h), bytes+len(h.key); bytes < askBytes {
				continue
			}
			if err := send(); err != nil {
				return err
			}
		}
	}
	return send()
}

// addExpiries records a reply to HPEXPIRETIME for the given number of fields.
func (h *hash) addExpiries(reply any, fields int) {
	times, _ := reply.([]any)
	if len(times) != fields {
		h.err = cmp.Or(h.err, unexpected(reply))
	}
	for _, one := range times {
		at, ok := one.(int64)
		if !ok {
			h.err = cmp.Or(h.err, unexpected(one))
		}
		if at == -2 { // The field was just deleted. An expiry in the past makes the target drop it.
			at = 1
		}
		h.times = append(h.times, max(at, 0))
	}
}

func (r *Reader) sendHash(ctx context.Context, h *hash) error {
	k := typed{h.key, "hash"}
	if 2*len(h.times) != len(h.items) || slices.Max(h.times) == 0 {
		v, err := r.encode(rdb.TypeHash, h.items)
		if err != nil {
			return err
		}
		return r.sendToTarget(ctx, k, "", v, h.expiry)
	}
	order := make([]int, len(h.times))
	for i := range order {
		order[i] = i
	}
	if r.canonical {
		slices.SortFunc(order, func(a, b int) int { return strings.Compare(h.items[2*a], h.items[2*b]) })
	}
	// RDB stores each field's expiry as its distance from a base time, plus 1. With the base 1, that equals Unix
	// milliseconds. 0 means no expiry.
	body := rdb.AppendLength(binary.LittleEndian.AppendUint64(nil, 1), uint64(len(order)))
	for _, i := range order {
		body = appendText(appendText(rdb.AppendLength(body, uint64(h.times[i])), h.items[2*i]), h.items[2*i+1])
	}
	return r.sendToTarget(ctx, k, "", importer.Value{Form: rdb.TypeHashTTL, Body: body}, h.expiry)
}
