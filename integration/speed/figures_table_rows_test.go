package speed

import (
	"slices"
	"strings"
)

// fixture is a kind of value, with the steps that are measured on it.
//
// Steps are in the syntax of loadgen.Template, with these abbreviations: "@" is the key, "$n" is its number of elements, "#" is the
// number of a random element, and "!" marks the command that the step measures.
type fixture struct {
	fill    string // The command that adds elements, without them.
	element string // The arguments of element number "#". If it is empty, fill is sent for each element.
	finish  string // Commands that follow the last element.
	length  string // The command that returns the number of elements; empty if there is none.

	private bool // The steps of different connections would disturb each other, so each connection has its own value.
	shared  bool // There is only one value for all connections.

	change string   // The writes that precede each of reads. They don't change the size.
	reads  []string // Single commands that leave the value as it is.
	writes []string // Whole steps, which restore the size.
}

func fixtures() []fixture {
	return slices.Concat(stringFixtures(), keyFixtures(), hashAndSetFixtures(), listFixtures(), sortedSetFixtures(), streamFixtures())
}

// unmeasured returns the commands that redis-server 7.0 has and that have no step, each with the reason.
func unmeasured() map[string]string {
	return map[string]string{
		"flushall":    "removes the values of the other connections",
		"flushdb":     "removes the values of the other connections",
		"swapdb":      "removes the values of the other connections",
		"object freq": "needs an LFU eviction policy",
		"pfdebug":     "is for the tests of Redis",
		"pfselftest":  "is for the tests of Redis",
	}
}

// redisLacks reports whether redis-server 7.0 without modules lacks a command.
func redisLacks(group, name string) bool {
	groups := []string{"bloom", "json", "timeseries", "tdigest", "sortedint"}
	names := strings.Fields(`cad cas delex delifeq digest msetex movex unflush xackdel xdelex xnack hrangebylex hexpire hexpireat
		hexpiretime hpersist hpexpire hpexpireat hpexpiretime hpttl httl hgetdel hgetex hsetex hsetexpire`)
	return slices.Contains(groups, group) || slices.Contains(names, name) || name == "dbsize scan"
}

// The elements of a string or a bitmap are its bytes, and "$v" is a string of that size. Counters are one element each.
func stringFixtures() []fixture {
	return []fixture{
		{
			finish: "SET @ $v; SET @:other abcdefghij", length: "STRLEN @",
			change: "SETRANGE @ # <random:7>",
			reads: []string{
				"GET @", "MGET @ @:other", "STRLEN @", "GETRANGE @ # -1", "SUBSTR @ # -1", "LCS @ @:other LEN",
				"GETBIT @ #", "BITCOUNT @", "BITPOS @ 1 #", "BITFIELD_RO @ GET u8 %23#", "BITOP XOR @:result @ @:other",
			},
			writes: []string{
				"!SET @ $v", "!SETEX @ 3600 $v", "!PSETEX @ 3600000 $v", "!GETSET @ $v", "!MSET @ $v @:other $v", "!GETEX @ EX 3600",
				"!SETRANGE @ # <random:7>", "!SETBIT @ # <random:2> | BITFIELD @ INCRBY u1 # 1", "!BITFIELD @ INCRBY u8 %23# 1",
			},
		},
		{
			finish: "SET @ $v", length: "STRLEN @", private: true,
			writes: []string{"!APPEND @ more | SET @ $v", "!GETDEL @ | SET @ $v", "DEL @ | !SETNX @ $v", "DEL @ @:other | !MSETNX @ $v @:other $v"},
		},
		{
			fill: "MSET", element: "@:# 1", shared: true,
			change: "DEL @:# | SET @:# 1",
			reads:  []string{"DBSIZE", "KEYS @:#", "RANDOMKEY", "SCAN 0"},
			writes: []string{"!INCR @:#", "!DECR @:#", "!INCRBY @:# 5", "!DECRBY @:# 5", "!INCRBYFLOAT @:# 0.5"},
		},
		{ // A HyperLogLog can't shrink, so the steps add members from a bounded range.
			fill: "PFADD @", element: "m#",
			change: "PFADD @ new#",
			reads:  []string{"PFCOUNT @", "PFMERGE @:result @"},
			writes: []string{"!PFADD @ new#"},
		},
	}
}

// The commands for keys of any type work on hashes.
func keyFixtures() []fixture {
	return []fixture{
		{
			fill: "HSET @", element: "m# value#", finish: "EXPIRE @ 3600", length: "HLEN @",
			change: "HSET @ m# value<count>",
			reads: []string{
				"EXISTS @", "TYPE @", "TOUCH @", "TTL @", "PTTL @", "EXPIRETIME @", "PEXPIRETIME @", "DUMP @", "COPY @ @:result REPLACE",
				"OBJECT ENCODING @", "OBJECT IDLETIME @", "OBJECT REFCOUNT @",
			},
			writes: []string{
				"!EXPIRE @ <count:3600>", "!PEXPIRE @ <count:3600000>", "!EXPIREAT @ 4<count:100000000>", "!PEXPIREAT @ 4<count:100000000>000",
				"!PERSIST @ | EXPIRE @ 3600", "DUMP @ | !RESTORE @ 0 <reply> REPLACE",
				"COPY @ @:<own> | !DEL @:<own>", "COPY @ @:<own> | !UNLINK @:<own>",
			},
		},
		{
			fill: "HSET @", element: "m# value#", length: "HLEN @", private: true,
			writes: []string{
				"!RENAME @ @:other | RENAME @:other @", "!RENAMENX @ @:other | RENAMENX @:other @", "!MOVE @ 1 | SELECT 1 | MOVE @ 0 | SELECT 0",
			},
		},
	}
}

func hashAndSetFixtures() []fixture {
	return []fixture{
		{
			fill: "HSET @", element: "m# #", length: "HLEN @",
			change: "HSET @ m# <count>",
			reads: []string{
				"HGET @ m#", "HMGET @ m# m1 m2", "HEXISTS @ m#", "HSTRLEN @ m#", "HLEN @", "HGETALL @", "HKEYS @", "HVALS @", "HRANDFIELD @", "HSCAN @ 0",
			},
			writes: []string{
				"!HSET @ m# <count>", "!HMSET @ m# <count> m1 <count>", "!HINCRBY @ m# 1", "!HINCRBYFLOAT @ m# 0.5",
				"!HDEL @ m# | HSET @ m# 1", "HDEL @ m# | !HSETNX @ m# 1",
			},
		},
		{
			fill: "SADD @", element: "m#", length: "SCARD @",
			change: "SREM @ m# | SADD @ m#",
			reads:  []string{"SCARD @", "SISMEMBER @ m#", "SMISMEMBER @ m# m1 absent", "SMEMBERS @", "SRANDMEMBER @", "SSCAN @ 0"},
			writes: []string{
				"!SADD @ new<count> | SREM @ new<count>", "!SREM @ m# | SADD @ m#", "!SPOP @ | SADD @ <reply>", "!SMOVE @ @:other m# | SMOVE @:other @ m#",
			},
		},
		{
			fill: "SADD @", element: "m#", finish: "COPY @ @:other; SREM @:other m1 m2 m3", length: "SCARD @",
			change: "SREM @ m# | SADD @ m#",
			reads: []string{
				"SDIFF @ @:other", "SINTER @ @:other", "SUNION @ @:other", "SINTERCARD 2 @ @:other",
				"SDIFFSTORE @:result @ @:other", "SINTERSTORE @:result @ @:other", "SUNIONSTORE @:result @ @:other",
			},
		},
	}
}

func listFixtures() []fixture {
	return []fixture{{
		fill: "RPUSH @", element: "m#", length: "LLEN @",
		change: "RPOPLPUSH @ @",
		reads:  []string{"LLEN @", "LINDEX @ #", "LPOS @ m#", "LRANGE @ 0 99", "SORT @ ALPHA LIMIT 0 10", "SORT_RO @ ALPHA LIMIT 0 10"},
		writes: []string{
			"!LPUSH @ m# | RPOP @", "!LPUSHX @ m# | RPOP @", "!RPUSH @ m# | LPOP @", "!RPUSHX @ m# | LPOP @",
			"!LPOP @ | RPUSH @ m#", "!RPOP @ | LPUSH @ m#", "!BLPOP @ 1 | RPUSH @ m#", "!BRPOP @ 1 | LPUSH @ m#",
			"!LMPOP 1 @ LEFT | RPUSH @ m#", "!BLMPOP 1 1 @ LEFT | RPUSH @ m#",
			"!LMOVE @ @ LEFT RIGHT", "!BLMOVE @ @ LEFT RIGHT 1", "!RPOPLPUSH @ @", "!BRPOPLPUSH @ @ 1",
			"!LSET @ # m<count>", "RPUSH @ m# | !LTRIM @ -$n -1", "RPUSH @ m# | !LREM @ 1 m#", "!LINSERT @ BEFORE m# new | LREM @ 1 new",
		},
	}}
}

func sortedSetFixtures() []fixture {
	const move = "ZADD @ #.<count> m#"
	return []fixture{
		{
			fill: "ZADD @", element: "# m#", length: "ZCARD @",
			change: move,
			reads: []string{
				"ZCARD @", "ZSCORE @ m#", "ZMSCORE @ m# m1 absent", "ZRANK @ m#", "ZREVRANK @ m#", "ZCOUNT @ # +inf", "ZRANDMEMBER @", "ZSCAN @ 0",
				"ZRANGE @ 0 99 WITHSCORES", "ZREVRANGE @ 0 9 WITHSCORES", "ZRANGESTORE @:result @ 0 99",
				"ZRANGEBYSCORE @ # +inf LIMIT 0 10", "ZREVRANGEBYSCORE @ # -inf LIMIT 0 10",
			},
			writes: []string{
				"!" + move, "!ZINCRBY @ 1 m#", "!ZREM @ m# | ZADD @ # m#",
				"!ZPOPMIN @ | ZADD @ <now> <reply:1>", "!ZPOPMAX @ | ZADD @ -<now> <reply:1>",
				"!BZPOPMIN @ 1 | ZADD @ <now> <reply:2>", "!BZPOPMAX @ 1 | ZADD @ -<now> <reply:2>",
				"!ZMPOP 1 @ MIN | ZADD @ <now> <reply:4>", "!BZMPOP 1 1 @ MIN | ZADD @ <now> <reply:4>",
				"!ZREMRANGEBYSCORE @ # # | ZADD @ # m#", "ZADD @ <now> <now>:<count> | !ZREMRANGEBYRANK @ 0 0",
			},
		},
		{
			fill: "ZADD @", element: "# m#", finish: "COPY @ @:other; ZREM @:other m1 m2 m3", length: "ZCARD @",
			change: move,
			reads: []string{
				"ZDIFF 2 @ @:other", "ZINTER 2 @ @:other", "ZUNION 2 @ @:other", "ZINTERCARD 2 @ @:other",
				"ZDIFFSTORE @:result 2 @ @:other", "ZINTERSTORE @:result 2 @ @:other", "ZUNIONSTORE @:result 2 @ @:other",
			},
		},
		{
			fill: "ZADD @", element: "0 m#", length: "ZCARD @",
			change: "ZREM @ m# | ZADD @ 0 m#",
			reads:  []string{"ZLEXCOUNT @ [m# +", "ZRANGEBYLEX @ [m# + LIMIT 0 10", "ZREVRANGEBYLEX @ [m# - LIMIT 0 10"},
			writes: []string{"!ZREMRANGEBYLEX @ [m# [m# | ZADD @ 0 m#"},
		},
		{ // The members lie along a line of 130 km, so a search finds about a hundredth of them.
			fill: "GEOADD @", element: "13.# 52.# m#", length: "ZCARD @",
			change: "GEOADD @ 13.# 52.#<random:97> m#",
			reads: []string{
				"GEOPOS @ m#", "GEOHASH @ m#", "GEODIST @ m# m1", "GEORADIUS @ 13.# 52.# 1 km COUNT 10", "GEORADIUS_RO @ 13.# 52.# 1 km COUNT 10",
				"GEORADIUSBYMEMBER @ m# 1 km COUNT 10", "GEORADIUSBYMEMBER_RO @ m# 1 km COUNT 10",
				"GEOSEARCH @ FROMMEMBER m# BYRADIUS 1 km COUNT 10", "GEOSEARCHSTORE @:result @ FROMMEMBER m# BYRADIUS 1 km COUNT 10",
			},
			writes: []string{"!GEOADD @ 13.# 52.#<random:97> m#"},
		},
	}
}

func streamFixtures() []fixture {
	const add = "XADD @ MAXLEN $n * field value"
	return []fixture{
		{
			fill: "XADD @ 1-# field value", finish: "XGROUP CREATE @ group $", length: "XLEN @",
			change: add,
			reads: []string{
				"XLEN @", "XRANGE @ - + COUNT 10", "XREVRANGE @ + - COUNT 10", "XREAD COUNT 10 STREAMS @ 0", "XINFO STREAM @", "XINFO GROUPS @",
				"XREADGROUP GROUP group worker COUNT 1 NOACK STREAMS @ >", "XGROUP SETID @ group $",
			},
			writes: []string{
				"!" + add, "XADD @ * field value | !XDEL @ <reply>", "XADD @ * field value | !XTRIM @ MAXLEN $n", "!XSETID @ 2-<count>",
				"!XGROUP CREATE @ g<own> $ | XGROUP DESTROY @ g<own>", "XGROUP CREATE @ g<own> 0 | !XGROUP DESTROY @ g<own>",
				"!XGROUP CREATECONSUMER @ group c<own> | XGROUP DELCONSUMER @ group c<own>",
				"XGROUP CREATECONSUMER @ group c<own> | !XGROUP DELCONSUMER @ group c<own>",
			},
		},
		{ // In a shared stream, other connections could trim an entry before it is read, and leave nothing to acknowledge.
			fill: "XADD @ 1-# field value", finish: "XGROUP CREATE @ group $", length: "XLEN @", private: true,
			writes: []string{add + " | XREADGROUP GROUP group worker COUNT 1 STREAMS @ > | !XACK @ group <reply:5>"},
		},
		{ // Every entry is pending.
			fill: "XADD @ 1-# field value", finish: "XGROUP CREATE @ group 0; XREADGROUP GROUP group worker STREAMS @ >", length: "XLEN @",
			change: "XCLAIM @ group c<random:3> 0 1-#",
			reads:  []string{"XPENDING @ group - + 10", "XINFO CONSUMERS @ group"},
			writes: []string{"!XCLAIM @ group c<random:3> 0 1-#", "!XAUTOCLAIM @ group c<random:3> 0 1-# COUNT 10"},
		},
	}
}
