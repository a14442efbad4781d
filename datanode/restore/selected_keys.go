package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// dumpMax is the size up to which a value is written as a DUMP payload, which is first compared with the current
	// value. Larger values are copied row by row.
	dumpMax = 1 << 20
	// namesMax is the number of keys that one transaction scans.
	namesMax = 1000

	// ruleDropped is reported like a refused key, so that the restore counts as incomplete.
	ruleDropped = "the series was restored, but without its compaction rules for keys in other slots, which a namespace with several shards " +
		"can't have: create them again with destinations that have the series' {hash tag}"
)

// KeyWriter overwrites single keys, as a client of the namespace would. A refused write returns a *job.Refusal.
// command.Executor implements it.
type KeyWriter interface {
	// RestoreLostWrite writes a key from its dump. It doesn't call changed if v.Overwrite is set.
	RestoreLostWrite(ctx context.Context, v *atollpb.LostValue, changed func() (bool, error)) (atollpb.PutBackResult, error)
	// CopyKeyFromStore writes a key row by row.
	CopyKeyFromStore(ctx context.Context, shard uint64, from datatype.Space, key []byte) error
}

// writeKeys overwrites the target's keys that match the pattern with their restored values. It doesn't delete keys that
// were created later. Progress counts the scanned keys, which are those that start with the pattern's literal prefix.
func (o *restoreJob) writeKeys(ctx context.Context, rows *store.Store) error {
	n, pattern := rows.Shard(o.source), []byte(o.request.GetOnly())
	prefix, _ := datatype.GlobPrefix(pattern)
	total, err := countKeys(ctx, n, prefix)
	if err != nil {
		return err
	}
	o.status.update(func(r *atollpb.RestoreResponse) { r.Most = total })
	for db, keys := range keyPages(n, prefix) {
		if err := o.checkStillAllowed(); err != nil {
			return err
		}
		for _, key := range keys {
			if err := ctx.Err(); err != nil {
				return err
			}
			if !o.selects(pattern, key) {
				continue
			}
			if err := o.writeKey(ctx, n, db, key); err != nil {
				return err
			}
		}
		o.status.update(func(r *atollpb.RestoreResponse) { r.Done += uint64(len(keys)) })
	}
	return nil
}

func matches(pattern, key []byte) bool {
	steps := math.MaxInt
	match, _ := datatype.Glob(pattern, key, &steps)
	return match
}

// countKeys returns how many keys of a namespace begin with a prefix.
func countKeys(ctx context.Context, n *store.Namespace, prefix []byte) (count uint64, err error) {
	if len(prefix) == 0 {
		return uint64(n.Counters().Keys), nil
	}
	for _, keys := range keyPages(n, prefix) {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		count += uint64(len(keys))
	}
	return count, nil
}

// keyPages yields the keys that begin with a prefix, at most namesMax at a time, with their database.
func keyPages(n *store.Namespace, prefix []byte) iter.Seq2[int, [][]byte] {
	return func(yield func(int, [][]byte) bool) {
		for db := range store.Databases {
			for from := []byte{}; from != nil; {
				var keys [][]byte
				if keys, from = keysFrom(n, db, store.KeyBounds{Prefix: prefix, From: from}); !yield(db, keys) {
					return
				}
			}
		}
	}
}

// keysFrom returns the next page of a database's keys, and the key to continue from, or nil at the end.
func keysFrom(n *store.Namespace, db int, bounds store.KeyBounds) (list [][]byte, next []byte) {
	var tx store.Tx
	n.Begin(&tx, store.TxOptions{})
	defer tx.End()
	for key := range tx.Keys(tx.DB(db), bounds) {
		if len(list) == namesMax {
			return list, bytes.Clone(key)
		}
		list = append(list, bytes.Clone(key))
	}
	return list, nil
}

// writeKey restores one key, unless it has expired. If the write is refused for a reason that only concerns this key,
// the key is counted as refused and the restore continues. Any other reason, such as a switchover or a full disk, is an
// error, because it would hit the remaining keys too.
func (o *restoreJob) writeKey(ctx context.Context, n *store.Namespace, db int, key []byte) error {
	var tx store.Tx
	n.Begin(&tx, store.TxOptions{})
	defer tx.End()
	from := datatype.Space{Tx: &tx, DB: tx.DB(db), Buf: new(datatype.Buffers)}
	row, ok := from.Row(key)
	if !ok {
		return nil
	}
	err := o.overwriteKey(ctx, from, key, &row)
	if refused, ok := errors.AsType[*job.Refusal](err); err != nil && (!ok || !refused.KeyOnly) {
		return fmt.Errorf("write %s: %w", quoteKey(key), err)
	}
	o.status.update(func(r *atollpb.RestoreResponse) {
		if err == nil {
			r.Keys++
		} else if r.Refused++; r.GetWhy() == "" {
			r.Why = fmt.Sprintf("%s: %v", quoteKey(key), err)
		}
	})
	return nil
}

// quoteKey returns the start of a key's name for a message. The admin API hides quoted text from viewers.
func quoteKey(key []byte) string {
	const bytesMax = 128
	if len(key) > bytesMax {
		return fmt.Sprintf("%q...", key[:bytesMax])
	}
	return fmt.Sprintf("%q", key)
}

// overwriteKey replaces the target's key with the source's.
func (o *restoreJob) overwriteKey(ctx context.Context, from datatype.Space, key []byte, row *store.Row) error {
	shard := uint64(o.shardOfKey(key).ID)
	switch size := max(int64(row.Bytes), datatype.StringLen(row)); {
	case size > store.MaxSpillBytes:
		reason := fmt.Sprintf("the write is too large: the value has %d bytes, and the limit for restoring single keys is %d; to get this key back, restore the whole namespace into a new namespace (--into, without --only)", size, store.MaxSpillBytes)
		return &job.Refusal{Reason: reason, KeyOnly: true}
	case size > dumpMax || datatype.MayReferToKeys(row.Type) || row.Type.MinFormatVersion() > o.view.FormatVersion():
		if err := o.checkFormat(row); err != nil {
			return &job.Refusal{Reason: err.Error(), KeyOnly: true}
		}
		err := o.jobs.cfg.Keys.CopyKeyFromStore(ctx, shard, from, key)
		if err == nil && o.target.Sharded() && from.HasCrossSlotRule(key) {
			return &job.Refusal{Reason: ruleDropped, KeyOnly: true}
		}
		return err
	}
	dump, _ := from.Dump(nil, key, func(int) bool { return true })
	v := &atollpb.LostValue{NamespaceId: shard, Db: uint32(from.DB.Index()), Key: key, Dump: dump, ExpireMs: row.ExpireMS, Overwrite: true, Changed: true}
	switch result, err := o.jobs.cfg.Keys.RestoreLostWrite(ctx, v, nil); result {
	case atollpb.PutBackResult_PUT_BACK_RESULT_DONE, atollpb.PutBackResult_PUT_BACK_RESULT_SAME:
		return nil
	case atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED:
		return &job.Refusal{Reason: "clients changed the key during each attempt to restore it", KeyOnly: true}
	default:
		return cmp.Or(err, errors.New("the write got no reply"))
	}
}
