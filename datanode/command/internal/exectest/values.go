package exectest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/datatype"
)

// WholeType has the commands of a type whose values stay packed when they are written as a whole. "k" is the key.
type WholeType struct {
	Name, Encoding string
	add, element   string   // "#" is the element's number.
	Read           string   // It reads element 7.
	Stores         []string // They write a result of the same size to the key "result".
	Edits          []string // Small edits that add data.
	Move           string   // It moves an element to another key.
	Removals       []string // Small edits that only remove.
}

// FillLine returns the command that adds the elements from to to-1.
func (w *WholeType) FillLine(key string, from, to int) string {
	words := []string{w.add, key}
	for i := from; i < to; i++ {
		words = append(words, strings.ReplaceAll(w.element, "#", fmt.Sprint(i)))
	}
	return strings.Join(words, " ")
}

var WholeTypeTable = []WholeType{
	{
		Name: "hash", Encoding: "hashtable", add: "HSET", element: "m# v#", Read: "HGET k m7",
		Edits:    []string{"HSET k m1 x", "HSETNX k new x", "HINCRBY k new 1", "HINCRBYFLOAT k new 1", "HEXPIRE k 100 FIELDS 1 m1", "HGETEX k EX 100 FIELDS 1 m1"},
		Removals: []string{"HDEL k m1", "HGETDEL k FIELDS 1 m1"},
	},
	{
		Name: "set", Encoding: "hashtable", add: "SADD", element: "m#", Read: "SISMEMBER k m7",
		Stores:   []string{"SUNIONSTORE result k k", "SINTERSTORE result k k", "SDIFFSTORE result k none"},
		Edits:    []string{"SADD k new"},
		Move:     "SMOVE k other m1",
		Removals: []string{"SREM k m1", "SPOP k", "SPOP k 2"},
	},
	{
		Name: "zset", Encoding: "skiplist", add: "ZADD", element: "# m#", Read: "ZSCORE k m7",
		Stores:   []string{"ZUNIONSTORE result 2 k k", "ZINTERSTORE result 2 k k", "ZDIFFSTORE result 2 k none", "ZRANGESTORE result k 0 -1"},
		Edits:    []string{"ZADD k 0.5 m1", "ZINCRBY k 1 new", "GEOADD k 1 1 new"},
		Removals: []string{"ZREM k m1", "ZPOPMIN k", "ZPOPMAX k 2", "BZPOPMIN k 0", "ZMPOP 1 k MAX", "ZREMRANGEBYRANK k 0 1", "ZREMRANGEBYSCORE k 1 2"},
	},
	{
		Name: "list", Encoding: "quicklist", add: "RPUSH", element: "m#", Read: "LINDEX k 7",
		Stores:   []string{"SORT k ALPHA STORE result"},
		Edits:    []string{"RPUSH k new", "LPUSHX k new", "LSET k 5 new", "LMOVE k k LEFT RIGHT"},
		Move:     "LMOVE k other LEFT RIGHT",
		Removals: []string{"LPOP k", "RPOP k 2", "BLPOP k 0", "LMPOP 1 k LEFT", "LTRIM k 1 -1"},
	},
}

func ForEachWholeType(t *testing.T, test func(t *testing.T, w *WholeType)) {
	for _, w := range WholeTypeTable {
		t.Run(w.Name, func(t *testing.T) { test(t, &w) })
	}
}

// TDigestAdd returns a command that adds the numbers from 1 to n.
func TDigestAdd(key string, n int) string {
	words := []string{"TDIGEST.ADD", key}
	for i := range n {
		words = append(words, fmt.Sprint(i+1))
	}
	return strings.Join(words, " ")
}

// BloomLayouts are limits under which small filters stay in their key rows, and under which nearly all are spread.
var BloomLayouts = map[string]datatype.Limits{"inline": datatype.DefaultLimits, "spread": datatype.LimitsOf(1, 10)}

// ScanDump returns the cursor and the data of each chunk of a filter, or nil if the key holds none.
func ScanDump(t *testing.T, c compare.Conn, key string) (chunks [][2]string) {
	t.Helper()
	for cursor := "0"; ; {
		reply := Answer(t, c, "BF.SCANDUMP", key, cursor)
		if reply.Kind == '-' || reply.List[0].Text == "0" {
			return chunks
		}
		cursor = reply.List[0].Text
		chunks = append(chunks, [2]string{cursor, reply.List[1].Text})
	}
}

// LoadChunks returns the commands that replace key by a dumped filter.
func LoadChunks(key string, chunks [][2]string) [][]string {
	commands := [][]string{{"DEL", key}}
	for _, chunk := range chunks {
		commands = append(commands, []string{"BF.LOADCHUNK", key, chunk[0], chunk[1]})
	}
	return commands
}

// LoadTwoLibraries loads the function libraries one and two.
func LoadTwoLibraries(t *testing.T, c compare.Conn) {
	for name, functions := range map[string]string{"one": "put Get_b", "two": "get_a"} {
		var code strings.Builder
		code.WriteString("#!lua name=" + name)
		for f := range strings.FieldsSeq(functions) {
			code.WriteString("\nredis.register_function('" + f + "', function() end)")
		}
		Answer(t, c, "FUNCTION", "LOAD", code.String())
	}
}
