package scan

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/internal/seriesinfo"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Target receives the values and deletions that a Reader produces.
type Target interface {
	Load(context.Context, *importer.Value) error
	Apply(ctx context.Context, lenient bool, commands ...importer.Command) error
}

// TargetError marks an error as coming from the target. Unmarked errors come from the source.
type TargetError struct{ Err error }

func (e *TargetError) Error() string { return e.Err.Error() }
func (e *TargetError) Unwrap() error { return e.Err }

// targetError wraps a non-nil error in a TargetError.
func targetError(err error) error {
	if err == nil {
		return nil
	}
	return &TargetError{err}
}

// Reader reads keys of one database, and gives them to a target.
//
// It uses DUMP if it can, and otherwise the commands of each type. It never uses Kvrocks' DUMP, which writes "007" as the integer 7, fails on a
// collection that is emptied while it runs, and knows only some of the types.
type Reader struct {
	Conn   *importer.Conn
	Target Target
	DB     int
	// Relative means that the source lacks PEXPIRETIME (before Redis 7 and Kvrocks 2.8), so PTTL is used. The first
	// read detects this.
	Relative bool
	// Modules means that the target stores JSON documents and Bloom filters. Otherwise they are left out, except that a
	// document that is read with JSON.GET becomes a string.
	Modules bool
	// Series means that the target stores time series, and the other types of their format version. Otherwise they are left out.
	Series bool
	// SortedInts means that Kvrocks' sorted integers keep their type. Otherwise they become sets.
	SortedInts bool
	// Left, if set, is called each time a key is left out or converted. Its error ends the read.
	Left func(Left) error
	Now  func() time.Time

	probed  bool
	kvrocks bool
	atoll   bool
	// The source is a Kvrocks server whose clients may have used BITFIELD. This is always assumed for a replica.
	bitfields     bool
	noPending     bool // the source has no XPENDING
	fieldExpiries expirySupport
	defaults      *seriesinfo.Defaults // Nil until the first time series is read.
	// Encode equal values as equal bytes, for comparisons: elements are sorted, and idle times in streams are dropped.
	canonical bool
	large     int // the recent average size of a value, in bytes
	bytes     int // total size of the values in the current batch

	surveying bool                // See FindUnsupportedKeys.
	strict    bool                // A key that can't be read is an error, instead of being left out.
	garbled   map[dbKey]string    // Keys for which the source has sent a malformed reply, with the error.
	largeKeys map[string]largeKey // The large keys that were read recently.
}

// NewAtollReader returns a Reader of all types for a server that is known to be an Atoll. Its connection may be pinned to a shard.
func NewAtollReader(db int, now func() time.Time) *Reader {
	return &Reader{DB: db, Now: now, Modules: true, Series: true, SortedInts: true, probed: true, atoll: true, defaults: &seriesinfo.Defaults{Known: true}}
}

const (
	// batchKeys and batchBytes limit the size of a pipeline, because the source buffers all of its replies in memory.
	batchKeys  = 1000
	batchBytes = 4 << 20
	// askBytes limits the total size of the key names in a pipeline, because the source may stop reading commands until
	// its replies have been read.
	askBytes = 32 << 10
)

// batchSize returns how many of the keys to read in the next pipeline.
func (r *Reader) batchSize(keys []string) int {
	most := min(len(keys), batchKeys)
	if r.large > 0 {
		most = min(most, max(1, batchBytes/r.large))
	}
	names := 0
	for i, key := range keys[:most] {
		if names += len(key); names > askBytes && i > 0 {
			return i
		}
	}
	return most
}

// detectServerKind finds out once what kind of server the source is.
func (r *Reader) detectServerKind(ctx context.Context) error {
	if r.probed {
		return nil
	}
	info, err := ReadInfo(ctx, r.Conn)
	if err != nil { // Without INFO, a Kvrocks would pass for a Redis, and its SCAN and DUMP would be trusted.
		return err
	}
	if _, err = r.Conn.Do(ctx, "PEXPIRETIME", ""); err != nil && !importer.Refused(err) {
		return err
	}
	r.probed, r.kvrocks, r.Relative = true, info.IsKvrocks(), r.Relative || err != nil && !elsewhere(err)
	r.atoll = info.IsAtoll()
	r.bitfields = r.kvrocks && (info.callCount("bitfield") > 0 || info.IsReplica())
	return nil
}

// CopyKeys copies the current values of keys to the target, and deletes from the target the keys that don't exist in the
// source. It ignores keys that another node of a cluster serves, and those of an export.
func (r *Reader) CopyKeys(ctx context.Context, keys []string) error {
	if err := r.detectServerKind(ctx); err != nil {
		return err
	}
	if r.atoll {
		if err := r.Conn.StopTouching(ctx); err != nil {
			return err
		}
	}
	keys, err := r.dropMalformed(ctx, slices.DeleteFunc(slices.Clone(keys), importer.IsExportKey))
	if err != nil {
		return err
	}
	r.forgetExpiredDelays()
	read := r.copyByDump
	if r.kvrocks || r.canonical || r.surveying {
		read = r.copyByType
	}
	for len(keys) > 0 {
		n := r.batchSize(keys)
		if err := read(ctx, keys[:n]); err != nil {
			return err
		}
		keys, r.large, r.bytes = keys[n:], (r.large+r.bytes/n)/2, 0
	}
	return nil
}

// copyByDump reads keys with DUMP. If the source rejects DUMP for a key, or its reply is damaged, the key is read with the
// commands of its type.
func (r *Reader) copyByDump(ctx context.Context, keys []string) error {
	commands := make([][]string, 0, 2*len(keys))
	for _, key := range keys {
		commands = append(commands, []string{"DUMP", key}, []string{r.expiryCommand(), key})
	}
	var refused []string
	var series []dumpedSeries
	var dump any
	err := r.pipelineKeys(ctx, commands, func(i int, v any) error {
		if i%2 == 0 {
			dump = v
			return nil
		}
		key := keys[i/2]
		switch dump := dump.(type) {
		case nil:
			return r.deleteFromTarget(ctx, key)
		case []byte:
			value, err := openDump(key, dump)
			if err != nil {
				break
			}
			if value.Form == rdb.TypeModule {
				switch id := rdb.ModuleOf(value.Body); {
				case id.DataType() == 0 || !r.Modules, id.DataType().KeyType().MinFormatVersion() > keytype.JSON.MinFormatVersion() && !r.Series:
					return r.skipKey(ctx, Left{Key: key, Type: id.String()})
				case id.DataType().KeyType() == keytype.TimeSeries:
					series = append(series, dumpedSeries{value: value, expiry: v})
					return nil
				case datatype.HasLostObservation(value.Body):
					if err := r.reportLeftOut(Left{Key: key, Type: seriesinfo.LostObservation, Estimated: true}); err != nil {
						return err
					}
				}
			}
			return r.sendToTarget(ctx, typed{key: key}, "", value, v)
		case importer.ReplyError:
			if !importer.Refused(dump) {
				return r.handleCommandError(ctx, "DUMP", key, dump)
			}
		}
		refused = append(refused, key)
		return nil
	})
	if err != nil {
		return err
	}
	failed, err := r.copyDumpedSeries(ctx, series)
	if err != nil {
		return err
	}
	return r.copyByType(ctx, append(refused, failed...))
}

// footer is the size of the version and checksum at the end of a DUMP payload.
const footer = 2 + 8

var errDump = errors.New("the source returned a corrupt DUMP payload")

// openDump checks and parses a DUMP payload.
func openDump(key string, b []byte) (importer.Value, error) {
	end := len(b) - footer
	if end < 1 {
		return importer.Value{}, errDump
	}
	if sum := binary.LittleEndian.Uint64(b[end+2:]); sum != 0 && sum != rdb.Sum(0, b[:end+2]) {
		return importer.Value{}, errDump
	}
	flavour, _ := rdb.DumpFlavour(int(binary.LittleEndian.Uint16(b[end:])))
	return importer.Value{Key: []byte(key), Valkey: flavour == rdb.Valkey, Form: b[0], Body: b[1:end]}, nil
}

// sendToTarget sends a value to the target. expiry is the reply to expiryCommand, which was sent after the value was read. If
// the value was converted, the argument as names its new type.
func (r *Reader) sendToTarget(ctx context.Context, k typed, as string, v importer.Value, expiry any) error {
	if k.kind == "bitmap" && r.bitfields {
		k.kind, as = mirrored, "string"
	}
	at, gone, err := r.parseExpiry(expiry)
	switch {
	case err != nil:
		return r.handleCommandError(ctx, r.expiryCommand(), k.key, err)
	case gone:
		return r.deleteFromTarget(ctx, k.key)
	case as != "":
		if err := r.reportLeftOut(Left{Key: k.key, Type: k.kind, As: as}); err != nil {
			return err
		}
	}
	r.bytes += len(v.Body)
	r.delayRereadIfLarge(k.key, len(v.Body))
	v.DB, v.Key, v.ExpireMS = r.DB, []byte(k.key), at
	return targetError(r.Target.Load(ctx, &v))
}

// skipKey reports a key as left out. It also deletes the key from the target, which may have an earlier value.
func (r *Reader) skipKey(ctx context.Context, l Left) error {
	if err := r.deleteFromTarget(ctx, l.Key); err != nil {
		return err
	}
	return r.reportLeftOut(l)
}

func (r *Reader) reportLeftOut(l Left) error {
	if l.DB = r.DB; r.Left == nil {
		return nil
	}
	return targetError(r.Left(l))
}

func (r *Reader) expiryCommand() string {
	if r.Relative {
		return "PTTL"
	}
	return "PEXPIRETIME"
}

// parseExpiry reads the answer to PEXPIRETIME or PTTL.
func (r *Reader) parseExpiry(v any) (at int64, gone bool, err error) {
	n, ok := v.(int64)
	switch {
	case !ok:
		return 0, false, unexpected(v)
	case n == -2:
		return 0, true, nil
	case n < 0:
		return 0, false, nil
	case r.Relative:
		return r.Now().UnixMilli() + n, false, nil
	}
	return max(n, 1), false, nil
}

// unexpected returns the error for an error reply or a reply of the wrong type.
func unexpected(v any) error {
	if e, ok := v.(importer.ReplyError); ok {
		return e
	}
	return fmt.Errorf("%w: %.100q", errUnexpected, fmt.Sprint(v))
}

func (r *Reader) deleteFromTarget(ctx context.Context, key string) error {
	r.delayRereadIfLarge(key, 0)
	return targetError(r.Target.Apply(ctx, false, importer.Command{DB: r.DB, Args: [][]byte{[]byte("DEL"), []byte(key)}}))
}

// elsewhere reports whether an error says that another node of a cluster serves the key.
func elsewhere(err error) bool {
	e, _ := errors.AsType[importer.ReplyError](err)
	code, _, _ := strings.Cut(string(e), " ")
	return code == "MOVED" || code == "ASK"
}

// wrongType reports whether an error means that a key is gone or has another type. It searches the whole message,
// because Kvrocks prefixes these errors with "ERR".
func wrongType(err error) bool {
	e, ok := errors.AsType[importer.ReplyError](err)
	texts := []string{"WRONGTYPE", "no such key", "NOGROUP", "NotFound", "ERR not found", "wrong Redis type", "key does not exist", "not a TSDB key"}
	return ok && slices.ContainsFunc(texts, func(words string) bool { return strings.Contains(string(e), words) })
}

// call sends one command about a key. It returns errChanged if the key is gone or has another type.
func (r *Reader) call(ctx context.Context, words ...string) (any, error) {
	v, err := r.Conn.Do(ctx, words...)
	switch {
	case wrongType(err):
		return nil, errChanged
	case err != nil:
		return nil, fmt.Errorf("%s: %w", words[0], err)
	}
	return v, nil
}

// callArray is like call, for a command whose reply must be an array.
func (r *Reader) callArray(ctx context.Context, words ...string) ([]any, error) {
	v, err := r.call(ctx, words...)
	list, ok := v.([]any)
	if err == nil && !ok {
		err = unexpected(v)
	}
	return list, err
}
