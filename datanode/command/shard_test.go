package command_test

import (
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

// Of four shards, the first has the keys b and f, the second c, the third d, and the fourth a.
const firstShard = commandtest.FirstShardID

func keysInShards(b *commandtest.Bench) (keys [4]int64) {
	for i := range keys {
		keys[i] = b.Node.Data.Usage(firstShard + uint64(i)).Keys
	}
	return keys
}

func TestShardsNeedOneSlot(t *testing.T) {
	b := commandtest.New(t)
	b.InstallShards(t, nil, 1, 1, 1, 2)
	s := b.Session(t, commandtest.AWriteSecret)
	const cross, elsewhere = "-CROSSSLOT ", "this node doesn't store shard 33 of the namespace, which is in group 2"
	expect(t, b, s, "MSET b 1 f 2", "+OK", "RPUSH c x", ":1", "SET {c}x y", "+OK", "SET a 1", "-ERR "+elsewhere, "MGET b c", cross)
	expect(t, b, s, "RENAME b f", cross, "MSETNX b 1 f 2", cross, "BLMOVE c d LEFT LEFT 0", cross)
	expect(t, b, s, "SORT c BY nosort GET {c}* GET #", "*2\r\n$1\r\ny", "SORT c BY c*", cross, "SORT c GET {c*}", cross, "SORT c GET {d}*", cross, "SORT c STORE d", cross)
	expect(t, b, s, "MULTI", "+OK", "GET b", "+QUEUED", "GET f", "+QUEUED", "EXEC", cross)
	expect(t, b, s, "MULTI", "+OK", "DEL b f", cross, "EXEC", "-EXECABORT")
	expect(t, b, s, "MULTI", "+OK", "GET a", "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: "+elsewhere)
	expect(t, b, s, "WATCH b", "+OK", "WATCH f", cross, "MULTI", "+OK", "GET f", "+QUEUED", "EXEC", cross)
	expect(t, b, s, "WATCH d", "+OK", "GET b", "$1", "MULTI", "+OK", "AUTH "+commandtest.AWriteSecret, "+QUEUED", "INCR d", "+QUEUED", "EXEC", "*2\r\n+OK\r\n:1")
	expect(t, b, s, "EVAL return(redis.call('incr','{d}n')) 1 d", ":1", "EVAL return(1) 0", ":1", "EVAL return(1) 2 b f", cross)
	expect(t, b, s, "EVAL redis.call('del','b');redis.pcall('del','f') 1 b", cross, "EVAL redis.call('del','b') 0", cross)
	expect(t, b, s, "DBSIZE", "-ERR DBSIZE ", "EVAL redis.call('flushall') 0", "-ERR FLUSHALL ", "SWAPDB 0 1", "-ERR SWAPDB ", "FUNCTION LIST", "*0")
	expect(t, b, s, "MULTI", "+OK", "KEYS *", "-ERR KEYS ", "DISCARD", "+OK", "SPUBLISH a m", ":0")
	if got := keysInShards(b); got != [4]int64{2, 2, 2, 0} || b.Node.Data.Usage(commandtest.AID).Keys != 0 {
		t.Errorf("the shards have %v keys", got)
	}

	s.SetPinnedShard(firstShard)
	expect(t, b, s, "RENAME b f", "+OK", "DBSIZE", ":1", "GET c", cross, "SWAPDB 0 1", "-ERR SWAPDB ", "EVAL redis.call('del','c') 0", cross)
	s.SetPinnedShard(firstShard + 1)
	expect(t, b, s, "FLUSHALL", "+OK")
	s.SetPinnedShard(firstShard + 3)
	expect(t, b, s, "DBSIZE", "-TRYAGAIN the shard ", "PING", "+PONG")
	s.SetPinnedShard(commandtest.AID)
	expect(t, b, s, "GET b", "-TRYAGAIN the shard ")
	if got := keysInShards(b); got != [4]int64{1, 0, 2, 0} {
		t.Errorf("the shards have %v keys", got)
	}
}
