package command_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// A command that would add an overlong name is refused, and the error states the limit. The pipeline or transaction around it behaves as
// after any error in Redis. The limit doesn't apply to values.
func TestLongNames(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	long, longest := strings.Repeat("n", datatype.NameMax+1), strings.Repeat("n", datatype.NameMax)
	b.Pipeline(t, s, strings.Fields("SET k v"), strings.Fields("XADD stream 1-1 f v"), strings.Fields("XGROUP CREATE stream g 0"), strings.Fields("SADD set a"), strings.Fields("HSET hash f v"))
	for _, line := range []string{
		"SET % v", "MSET a b % v", "SADD s a %", "ZADD z 1 %", "ZINCRBY z 1 %", "GEOADD g 1 1 %", "HSET h f v % v", "HSETNX h % v", "HSETEXPIRE h 100 f v % v", "HINCRBY h % 1", "LPUSH % v", "XADD % * f v",
		"XGROUP CREATE stream % 0", "XGROUP CREATECONSUMER stream g %", "XREADGROUP GROUP g % STREAMS stream >", "XCLAIM stream g % 0 1-1", "XAUTOCLAIM stream g % 0 0",
		"RENAME k %", "COPY k %", "SMOVE set other %", "SUNIONSTORE % set", "BITOP NOT % k", "SORT set ALPHA STORE %", "PFADD % a", "SETBIT % 1 1", "GEOSEARCHSTORE % g FROMLONLAT 1 1 BYRADIUS 1 m",
	} {
		words := strings.Fields(line)
		for i := range words {
			words[i] = strings.ReplaceAll(words[i], "%", long)
		}
		got := b.Pipeline(t, s, []string{"INCR", "n"}, words, []string{"DECR", "n"})
		if want := ":1\r\n-ERR a name is too long, nothing was written: keys, members, fields, groups and consumers may be at most 1048576 bytes long\r\n:0\r\n"; got != want {
			t.Errorf("%s: %.300q", line, got)
		}
	}
	for _, line := range []string{"SET % v", "SADD s %", "HSET h % v", "DEL %", "SREM s %", "HDEL h %", "GET %"} {
		if got := b.Do(t, s, strings.Fields(strings.ReplaceAll(line, "%", longest))...); got[0] == '-' {
			t.Errorf("%s of the longest name: %.200q", line, got)
		}
	}
	for _, line := range []string{"SET a %", "RPUSH l %", "HSET h f %", "XADD x * % %", "PFADD p %", "GET %", "DEL %", "SREM set %", "HDEL hash %", "EXISTS %"} {
		if got := b.Do(t, s, strings.Fields(strings.ReplaceAll(line, "%", long))...); got[0] == '-' {
			t.Errorf("%s of a long value, or of what is only looked for: %.200q", line, got)
		}
	}
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET "+long+" v", "-ERR a name is too long", "EXEC", "-EXECABORT ")
}

// Overlong names that already exist can be read, renamed and deleted.
func TestLongNamesOfBefore(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	long := strings.Repeat("n", datatype.NameMax+1)
	var tx store.Tx
	b.Node.Data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Exclusive: true})
	space := datatype.Space{Tx: &tx, DB: tx.DB(0), Limits: &datatype.DefaultLimits, Buf: new(datatype.Buffers)}
	for _, key := range []string{long, "set"} {
		set := space.NewSet([]byte(key))
		set.AddNew([]byte(long))
		set.AddNew([]byte("a"))
		set.Save()
	}
	if err := tx.Commit(store.Async); err != nil {
		t.Fatal(err)
	}
	tx.End()
	exectest.Expect(t, b, s, "SCARD "+long, ":2", "SISMEMBER set "+long, ":1", "SMOVE set other "+long, "-ERR a name is too long", "COPY set copy", ":1", "SREM copy "+long, ":1", "EXPIRE "+long+" 100", ":1",
		"RENAME "+long+" short", "+OK", "SISMEMBER short "+long, ":1", "DEL short set copy", ":3", "DBSIZE", ":0")
}
