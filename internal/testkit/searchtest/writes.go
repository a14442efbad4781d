// Package searchtest checks search indexes against a naive scan. It makes random writes of every kind and random queries, and computes
// each query's answer from the documents as ordinary commands read them. It shares no code with the indexes.
package searchtest

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

// The names of the two indexes, which have the same fields and cover the same keys.
const (
	HashIndex = "hashes"
	JSONIndex = "documents"
)

// ShortTTL is the longest time to live, in milliseconds, of what an expiring write lets expire.
const ShortTTL = 3

// dimensions is the most for which vector search reranks so widely that it is exact. Above it, tests measure recall instead.
const dimensions = 32

// Workload sends commands to one namespace.
type Workload struct {
	TB   testing.TB
	Rand *rand.Rand
	Keys int // The number of keys that the writes choose from.
	// Do sends a command in RESP2, and returns the flattened reply. An error begins with "-".
	Do func(args ...string) []string
	// Matches counts the documents that the checked queries have found.
	Matches int
}

func pick[T any](w *Workload, list ...T) T { return list[w.Rand.IntN(len(list))] }

// Must is like Do, but fails the test on an error.
func (w *Workload) Must(args ...string) []string {
	w.TB.Helper()
	reply := w.Do(args...)
	if len(reply) > 0 && strings.HasPrefix(reply[0], "-") {
		w.TB.Fatalf("%.200q: %s", args, reply[0])
	}
	return reply
}

// Definition returns the commands that create an index. FT.ALTER adds some of its fields.
func (w *Workload) Definition(index string) [][]string {
	on, path := "HASH", ""
	if index == JSONIndex {
		on, path = "JSON", "$."
	}
	create := "FT.CREATE %[1]s ON %[2]s PREFIX 3 doc: doc:1 item: SCHEMA %[3]stitle AS title TEXT %[3]stags AS tags TAG INDEXMISSING %[3]sn AS n NUMERIC"
	alter := "FT.ALTER %[1]s SCHEMA ADD %[3]sbody AS body TEXT NOSTEM %[3]sat AS at GEO %[3]sv AS v VECTOR %[2]s 6 TYPE FLOAT32 DIM %[4]d DISTANCE_METRIC L2"
	return [][]string{strings.Fields(fmt.Sprintf(create, index, on, path)), strings.Fields(fmt.Sprintf(alter, index, pick(w, "FLAT", "HNSW"), path, dimensions))}
}

// CreateIndexes creates the indexes that the database lacks.
func (w *Workload) CreateIndexes() {
	for _, index := range []string{HashIndex, JSONIndex} {
		if commands := w.Definition(index); w.Do(commands[0]...)[0] != "-Index already exists" {
			w.Must(commands[1]...)
		}
	}
}

func (w *Workload) key() string {
	n := w.Rand.IntN(w.Keys)
	return []string{"doc:", "doc:", "doc:", "item:", "other:"}[n%5] + strconv.Itoa(n)
}

func (w *Workload) titleWord() string {
	return pick(w, "jump", "jumps", "jumping", "walk", "walked", "river", "rivers")
}
func (w *Workload) bodyWord() string {
	return pick(w, "apple", "apply", "maple", "berry", "cherry", "melon", "lemon")
}
func (w *Workload) tag() string     { return pick(w, "red", "redder", "green", "blue", "black") }
func (w *Workload) number() float64 { return float64(w.Rand.IntN(41)-20) / 2 }
func (w *Workload) field() string {
	return pick(w, "title", "body", "tags", "n", "at", "v", "v", "padding")
}

func (w *Workload) several(one func() string) []string {
	list := make([]string, 1+w.Rand.IntN(4))
	for i := range list {
		if list[i] = one(); w.Rand.IntN(5) == 0 {
			list[i] = strings.ToUpper(list[i])
		}
	}
	return list
}

func (w *Workload) vector() (elements []float32, blob string) {
	var b []byte
	for range dimensions {
		x := float32(w.Rand.IntN(200) - 100) // Whole numbers make the distances exact.
		elements, b = append(elements, x), binary.LittleEndian.AppendUint32(b, math.Float32bits(x))
	}
	return elements, string(b)
}

func jsonText[T any](value T) string {
	b, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return string(b)
}

// value returns a value of the field for a hash and for a JSON document.
func (w *Workload) value(field string) (hash, document string) {
	switch {
	case (field == "n" || field == "v") && w.Rand.IntN(15) == 0:
		hash = "invalid"
	case field == "title":
		hash = strings.Join(w.several(w.titleWord), " the ")
	case field == "body":
		hash = strings.Join(w.several(w.bodyWord), pick(w, " ", ", "))
	case field == "at":
		hash = strconv.Itoa(w.Rand.IntN(9)-4) + ",0"
	case field == "tags":
		tags := w.several(w.tag)
		return strings.Join(tags, ","), jsonText(tags)
	case field == "n":
		hash = fmt.Sprint(w.number())
		return hash, hash
	case field == "v":
		elements, blob := w.vector()
		return blob, jsonText(elements)
	default: // A large value is stored in several rows. Replacing its vector then doesn't change its key row.
		hash = strings.Repeat("x", pick(w, 1, 1, 9000, 9000, 70_000))
	}
	return hash, jsonText(hash)
}

// NewDocument returns a command that sets most fields of a hash or a JSON document.
func (w *Workload) NewDocument() []string {
	hset, members := []string{"HSET", w.key()}, []string(nil)
	for _, field := range []string{"title", "body", "tags", "n", "at", "v"} {
		if hash, document := w.value(field); w.Rand.IntN(8) > 0 || members == nil {
			hset, members = append(hset, field, hash), append(members, jsonText(field)+":"+document)
		}
	}
	return pick(w, hset, []string{"JSON.SET", w.key(), "$", "{" + strings.Join(members, ",") + "}"})
}

// Write returns a write that lets nothing expire soon. It may fail, for example on a key of another type.
func (w *Workload) Write() []string {
	key, field := w.key(), w.field()
	hash, document := w.value(field)
	switch w.Rand.IntN(5) {
	case 0:
		return w.NewDocument()
	case 1:
		return []string{"HSET", key, field, hash}
	case 2:
		return []string{"JSON.SET", key, "$." + field, document}
	}
	return pick(w, [][]string{
		{"DEL", key}, {"UNLINK", key}, {"EXPIRE", key, "-1"}, {"EXPIRE", key, "100000"}, {"PERSIST", key},
		{"RENAME", key, w.key()}, {"COPY", key, w.key(), "REPLACE"}, {"MOVE", key, "1"}, {"SET", key, "a string"},
		{"SUNIONSTORE", key, "no such key"},
		{"HDEL", key, field}, {"HSETNX", key, field, hash}, {"HINCRBYFLOAT", key, "n", "0.5"}, {"HGETDEL", key, "FIELDS", "1", field},
		{"HSETEX", key, "EX", "100000", "FIELDS", "1", field, hash}, {"HEXPIRE", key, "0", "FIELDS", "1", field},
		{"JSON.DEL", key, "$." + field}, {"JSON.NUMINCRBY", key, "$.n", "1"}, {"JSON.ARRAPPEND", key, "$.tags", jsonText(w.tag())},
		{"JSON.ARRPOP", key, "$.tags"}, {"JSON.STRAPPEND", key, "$.body", `" melon"`}, {"JSON.SET", key, "$.v[3]", "42"},
		{"JSON.MERGE", key, "$", "{" + jsonText(field) + ":" + document + "}"},
		{"EVAL", "redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]), 'REPLACE')", "2", key, w.key()},
		{"EVAL", "for i = 1, 3 do redis.call('DEL', ARGV[1]) redis.call('HSET', ARGV[1], ARGV[2], ARGV[3]) end", "0", key, field, hash},
	}...)
}

// ExpiringWrite returns a write that lets a key or a field expire within ShortTTL.
func (w *Workload) ExpiringWrite() []string {
	ms := strconv.Itoa(1 + w.Rand.IntN(ShortTTL))
	// Only the fields that are always valid expire, because a document with an invalid one stays out of the index until it is swept.
	return pick(w, []string{"PEXPIRE", w.key(), ms}, []string{"HPEXPIRE", w.key(), ms, "FIELDS", "1", pick(w, "title", "body", "tags", "at")})
}
