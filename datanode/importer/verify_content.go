package importer

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/internal/verify"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// inspector reads the fingerprints of keys from one server. It reads values in pages, since a server bounds the size of a reply, and
// pipelines the pages of many keys.
type inspector struct {
	conn *Conn
	name string // How errors refer to the server, such as "the source".
	seed maphash.Seed
	// Whether the server supports PEXPIRETIME (Redis 7.0) and hash field expiries (Redis 7.4).
	expireTime, fieldTimes bool

	queue     []request
	documents int // Number of JSON documents requested so far.
}

// request is a command, and what to do with its reply.
type request struct {
	args  []string
	take  func(reply any)
	large bool // The reply may have many MiB, so the request ends its pipeline.
}

func newInspector(ctx context.Context, c *Conn, name string, seed maphash.Seed) (*inspector, error) {
	_, err := c.Do(ctx, "PEXPIRETIME", "")
	if _, answered := errors.AsType[ReplyError](err); err != nil && !answered {
		return nil, err
	}
	in := &inspector{conn: c, name: name, seed: seed, expireTime: !isReply(err, "ERR", "NOPERM")}
	// If the server then refuses HPEXPIRETIME, the comparison fails at the first hash.
	in.fieldTimes, err = HasFieldExpiries(ctx, c)
	return in, err
}

func (in *inspector) queueRequest(take func(reply any), args ...string) {
	in.queue = append(in.queue, request{args: args, take: take})
}

// sendQueued sends the queued requests, including any follow-up requests that the reply handlers add.
func (in *inspector) sendQueued(ctx context.Context) error {
	// Small enough that a write never blocks on a server that is waiting for its replies to be read.
	const pipelineBytes = 64 << 10
	read := func(int) (any, error) { return in.conn.ReadReply() }
	for len(in.queue) > 0 {
		var commands [][]string
		size := 0
		for _, r := range in.queue {
			commands = append(commands, r.args)
			size += commandBytes(r.args)
			if r.large || size >= pipelineBytes {
				break
			}
		}
		sent := in.queue[:len(commands)]
		in.queue = in.queue[len(commands):]
		err := in.conn.Pipeline(ctx, commands, read, func(i int, reply any, err error) error { return sent[i].handleReply(reply, err) })
		if err != nil {
			return err
		}
	}
	return nil
}

// commandBytes estimates the size of a command in RESP.
func commandBytes(args []string) int {
	const framingBytes = 8
	size := framingBytes
	for _, arg := range args {
		size += framingBytes + len(arg)
	}
	return size
}

func (r request) handleReply(reply any, err error) error {
	// These errors mean that the key changed while it was read. The key then differs, and is compared again.
	if err != nil && !isReply(err, "WRONGTYPE", "NOGROUP", "ERR no such key", "ERR not found", "Existing key has wrong Redis type",
		"ERR WRONGTYPE", "ERR TSDB: the key", "ERR T-Digest: key") {
		return fmt.Errorf("%.100q: %w", r.args[:min(len(r.args), 3)], err)
	}
	r.take(reply)
	return nil
}

// absent returns the keys that don't exist.
func (in *inspector) absent(ctx context.Context, keys []string) (absent []string, err error) {
	for _, key := range keys {
		in.queueRequest(func(name any) {
			if name == "none" {
				absent = append(absent, key)
			}
		}, "TYPE", key)
	}
	err = in.sendQueued(ctx)
	return absent, err
}

func (in *inspector) digestKeys(ctx context.Context, keys []string) ([]verify.Fingerprint, error) {
	list := make([]verify.Fingerprint, len(keys))
	for i, key := range keys {
		f := &list[i]
		in.queueRequest(func(v any) {
			f.Type = fingerprintType(v)
			in.readValue(f, key)
		}, "TYPE", key)
		command, base := "PEXPIRETIME", int64(0)
		if !in.expireTime {
			command, base = "PTTL", time.Now().UnixMilli()
		}
		in.queueRequest(func(v any) {
			if ms, _ := v.(int64); ms >= 0 {
				f.ExpireMS = base + ms
			}
		}, command, key)
	}
	return list, in.sendQueued(ctx)
}

// fingerprintType converts a reply to TYPE.
func fingerprintType(reply any) string {
	switch reply {
	case "none":
		return ""
	case "timeseries": // The name in Kvrocks.
		return keytype.TimeSeries.Name()
	}
	return fmt.Sprint(reply)
}

// contentReaders has the functions that read values in pages, or bring them into a form that all servers share. The
// other types are read by the commands in their keytype.Info.Verify.
var contentReaders = [keytype.End]func(in *inspector, f *verify.Fingerprint, key string){
	keytype.String: func(in *inspector, f *verify.Fingerprint, key string) { in.readString(f, key, 0) },
	keytype.List:   (*inspector).readAllOrdered,
	keytype.ZSet:   (*inspector).readAllOrdered,
	keytype.Set:    (*inspector).readAllUnordered,
	keytype.Hash:   (*inspector).readAllUnordered,
	keytype.Stream: (*inspector).readStream,
	keytype.JSON:   (*inspector).readJSON,
	keytype.Bloom:  (*inspector).readBloom,

	keytype.TimeSeries: (*inspector).readTimeSeries,
	keytype.TDigest:    (*inspector).readTDigest,
}

// readValue reads the value at key. It reads nothing if Atoll doesn't have the type, since the types then differ already.
func (in *inspector) readValue(f *verify.Fingerprint, key string) {
	t := keytype.Named(f.Type)
	if read := contentReaders[t]; read != nil {
		read(in, f, key)
	}
	for _, command := range t.Info().Verify {
		in.queueRequest(func(v any) {
			if t == keytype.SortedInt {
				f.Value = in.digestAsSet(listOf(v))
			} else {
				f.Value = in.digest(f.Value, v)
			}
		}, slices.Concat(command[:1], []string{key}, command[1:])...)
	}
}

func (in *inspector) readAllOrdered(f *verify.Fingerprint, key string) {
	in.readOrdered(f, key, 0, firstPage)
}

func (in *inspector) readAllUnordered(f *verify.Fingerprint, key string) {
	in.readUnordered(f, key, "0", firstPage, make(map[uint64]bool))
}

func (in *inspector) readStream(f *verify.Fingerprint, key string) {
	in.readStreamEntries(f, key, "-", firstPage)
	in.readGroups(f, key)
}

const (
	pageBytes = 1 << 20
	firstPage = 32 // elements
)

// nextPage returns the number of elements to request, given the reply to a request for count.
func nextPage(count int, reply any) int {
	return min(max(count*pageBytes/(replyBytes(reply)+1), 1), 8*count, 4096)
}

func replyBytes(v any) int {
	n := len(textOf(v))
	for _, part := range listOf(v) {
		n += replyBytes(part)
	}
	return n
}

// fieldsOf reads a reply of names and values.
func fieldsOf(v any) map[string]any {
	list, fields := listOf(v), make(map[string]any)
	for i := 0; i+1 < len(list); i += 2 {
		fields[string(textOf(list[i]))] = list[i+1]
	}
	return fields
}

// digest adds reply values to the running hash sum. Their order matters.
func (in *inspector) digest(sum uint64, parts ...any) uint64 {
	for _, part := range parts {
		var h uint64
		switch v := part.(type) {
		case []byte:
			h = maphash.Bytes(in.seed, v)
		case []any:
			h = in.digest(1, v...)
		default:
			h = maphash.Comparable(in.seed, v)
		}
		sum = maphash.Comparable(in.seed, [2]uint64{sum, h})
	}
	return sum
}

// digestAsSet returns the digest that readUnordered computes for a set of these members.
func (in *inspector) digestAsSet(members []any) (sum uint64) {
	for _, member := range members {
		sum += in.digest(0, member)
	}
	return sum
}

func (in *inspector) readString(f *verify.Fingerprint, key string, from int) {
	in.queueRequest(func(v any) {
		f.Value = in.digest(f.Value, textOf(v)) // Kvrocks answers an empty range with a null.
		if len(textOf(v)) == pageBytes {
			in.readString(f, key, from+pageBytes)
		}
	}, "GETRANGE", key, strconv.Itoa(from), strconv.Itoa(from+pageBytes-1))
}

// readOrdered reads a list or a sorted set.
func (in *inspector) readOrdered(f *verify.Fingerprint, key string, from, count int) {
	args, each := []string{"LRANGE", key, strconv.Itoa(from), strconv.Itoa(from + count - 1)}, 1
	if f.Type == "zset" {
		args, each = append(args, "WITHSCORES"), 2
		args[0] = "ZRANGE"
	}
	in.queueRequest(func(v any) {
		list := listOf(v)
		for i, part := range list {
			if i%each == 1 { // versions print the same score with different digits
				part, _ = strconv.ParseFloat(string(textOf(part)), 64)
			}
			f.Value = in.digest(f.Value, part)
		}
		if len(list) == count*each {
			in.readOrdered(f, key, from+count, nextPage(count, v))
		}
	}, args...)
}

// readUnordered reads a set or a hash, whose elements come in any order, and possibly twice.
func (in *inspector) readUnordered(f *verify.Fingerprint, key, cursor string, count int, seen map[uint64]bool) {
	command, each := "SSCAN", 1
	if f.Type == "hash" {
		command, each = "HSCAN", 2
	}
	in.queueRequest(func(v any) {
		page := listOf(v)
		if len(page) != 2 {
			return
		}
		var fields []string
		for list := listOf(page[1]); len(list) >= each; list = list[each:] {
			if h := in.digest(0, list[:each]...); !seen[h] {
				seen[h] = true
				f.Value += h
				fields = append(fields, string(textOf(list[0])))
			}
		}
		if f.Type == "hash" && in.fieldTimes && len(fields) > 0 {
			in.readFieldExpiries(f, key, fields)
		}
		if next := string(textOf(page[0])); next != "0" {
			in.readUnordered(f, key, next, nextPage(count, v), seen)
		}
	}, command, key, cursor, "COUNT", strconv.Itoa(count))
}

func (in *inspector) readFieldExpiries(f *verify.Fingerprint, key string, fields []string) {
	in.queueRequest(func(v any) {
		for i, at := range listOf(v) {
			if ms, _ := at.(int64); ms >= 0 && i < len(fields) {
				f.FieldExpiries += in.digest(0, fields[i], ms)
			}
		}
	}, append([]string{"HPEXPIRETIME", key, "FIELDS", strconv.Itoa(len(fields))}, fields...)...)
}

func (in *inspector) readStreamEntries(f *verify.Fingerprint, key, from string, count int) {
	in.queueRequest(func(v any) {
		f.Value = in.digest(f.Value, listOf(v)...)
		if next, more := nextID(v, count); more {
			in.readStreamEntries(f, key, next, nextPage(count, v))
		}
	}, "XRANGE", key, from, "+", "COUNT", strconv.Itoa(count))
}

// nextID returns the id that follows a full page of stream entries. Redis before 6.2 has no exclusive ranges.
func nextID(page any, count int) (id string, more bool) {
	list := listOf(page)
	if len(list) < count || len(listOf(list[count-1])) == 0 {
		return "", false
	}
	var ms, seq uint64
	if _, err := fmt.Sscanf(string(textOf(listOf(list[count-1])[0])), "%d-%d", &ms, &seq); err != nil {
		return "", false
	}
	if seq == math.MaxUint64 {
		return fmt.Sprint(ms+1, "-0"), ms < math.MaxUint64
	}
	return fmt.Sprint(ms, "-", seq+1), true
}

// readGroups hashes the parts of a stream's consumer groups that Redis replicates. It ignores delivery counts, idle times
// and consumers without pending entries, which differ even between a Redis primary and its replicas.
func (in *inspector) readGroups(f *verify.Fingerprint, key string) {
	in.queueRequest(func(v any) { f.Groups += in.digest(0, fieldsOf(v)["last-generated-id"]) }, "XINFO", "STREAM", key)
	in.queueRequest(func(v any) {
		for _, group := range listOf(v) {
			fields := fieldsOf(group)
			f.Groups += in.digest(0, fields["name"], fields["last-delivered-id"])
			in.readPending(f, key, string(textOf(fields["name"])), "-")
		}
	}, "XINFO", "GROUPS", key)
}

func (in *inspector) readPending(f *verify.Fingerprint, key, group, from string) {
	const count = 1000
	in.queueRequest(func(v any) {
		for _, entry := range listOf(v) {
			if parts := listOf(entry); len(parts) >= 2 { // the id and the consumer
				f.Groups += in.digest(0, group, parts[0], parts[1])
			}
		}
		if next, more := nextID(v, count); more {
			in.readPending(f, key, group, next)
		}
	}, "XPENDING", key, group, from, "+", strconv.Itoa(count))
}
