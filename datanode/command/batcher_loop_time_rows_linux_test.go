package command_test

import (
	"encoding/binary"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
)

// loopFixture is a value at the keys "k" and "same", with the requests that TestLoopTimes measures on it.
//
// Semicolons or line breaks separate requests, and "A,B args" stands for two of them. "$n" is the size, and "«3:text»" repeats the text
// three times, with its number in place of "§". EVAL is followed only by its script.
type loopFixture struct{ name, fill, requests string }

var repetition = regexp.MustCompile(`«(\d+):([^«»]*)»`)

func expandRequest(text string, size int) string {
	text = strings.ReplaceAll(text, "$n", strconv.Itoa(size))
	for repetition.MatchString(text) {
		text = repetition.ReplaceAllStringFunc(text, func(match string) string {
			parts := repetition.FindStringSubmatch(match)
			times, _ := strconv.Atoi(parts[1])
			var repeated strings.Builder
			for i := range times {
				repeated.WriteString(strings.ReplaceAll(parts[2], "§", strconv.Itoa(i+1)))
			}
			return repeated.String()
		})
	}
	return text
}

func (f *loopFixture) eachRequest() (requests []string) {
	rows := strings.ReplaceAll(f.requests, "\n", ";") + ";DUMP,DEL k;COPY,RENAME k new;RESTORE new 0 $dump;MEMORY USAGE k"
	for row := range strings.SplitSeq(rows, ";") {
		names, args, _ := strings.Cut(strings.TrimSpace(row), " ")
		for name := range strings.SplitSeq(names, ",") {
			requests = append(requests, name+" "+args)
		}
	}
	return requests
}

// compressedListDump returns the dump of a list in which each three bytes expand to 132 elements.
func compressedListDump(copies int) []byte {
	const quicklist, packedNode, lzf = 18, 2, 0xc3
	size := 9 + 264*copies
	packed := binary.LittleEndian.AppendUint32([]byte{7}, uint32(size)) // A literal: the listpack's header and first element.
	packed = append(packed, 0xff, 0xff, 1, 1)
	packed = append(packed, slices.Repeat([]byte{0xe0, 0xff, 1}, copies)...)
	packed = append(packed, 0, 0xff)
	dump := rdb.AppendLength([]byte{quicklist, 1, packedNode, lzf}, uint64(len(packed)))
	dump = rdb.AppendLength(dump, uint64(size))
	dump = slices.Concat(dump, packed, []byte{10, 0})
	return datatype.AppendDumpSum(dump, dump)
}

func loopFixtures() []loopFixture {
	return slices.Concat(stringLoopFixtures(), collectionLoopFixtures(), moduleLoopFixtures(), scriptLoopFixtures())
}

func stringLoopFixtures() []loopFixture {
	const requests = `GET,GETDEL,GETEX,STRLEN,BITCOUNT,DIGEST k; SET,SETNX,GETSET,APPEND,MSET,MSETNX,CAD,DELIFEQ k v; SETEX,PSETEX k 99999 v
		CAS k a b; DELEX k IFDEQ 0123456789abcdef; MSETEX 1 k v; MGET «200: k»; GETRANGE,SUBSTR k 0 -1; SETRANGE k $n0000 x; SETRANGE new $n0 x
		SETBIT k $n00000 1; GETBIT,BITPOS k 1; BITOP NOT new k; BITOP ONE new«100: k same»; LCS k same IDX; LCS k new
		BITFIELD k«100: INCRBY u8 §000000 1»; BITFIELD_RO k«100: GET u8 §000»`
	return []loopFixture{
		{"string", "SET k «$n:§abcdefghijklmnopqrstuvwxyzabcdefghijklmnopqrstuvwxyz»", requests},
		{"sparse", "SETRANGE k $n000 x", requests},
		{"keys", "MSET k 1«$n: § 1»", `INCR,DECR,TYPE,TTL,PTTL,EXPIRETIME,PEXPIRETIME,PERSIST k; INCRBY,DECRBY,MOVE k 1; MOVEX k other
			INCRBYFLOAT k 1e4900; INCRBYFLOAT k 1e-4900; INCRBYFLOAT k 0.«5000:7»; EXISTS,TOUCH,UNLINK «200: k»; RENAMENX k new; OBJECT ENCODING k
			EXPIRE,PEXPIRE,EXPIREAT,PEXPIREAT k 99999; DBSIZE,RANDOMKEY; KEYS «50:*?»x; SCAN 0 COUNT $n TYPE list; RESTORE new 0 $compressed`},
		{"hll", "PFADD k«$n: §»", "PFADD k«200: x§»; PFCOUNT,PFMERGE «200: k»; PFDEBUG GETREG k"},
	}
}

func collectionLoopFixtures() []loopFixture {
	const hash = `HGETALL,HKEYS,HVALS,HLEN k; HGET,HEXISTS,HSTRLEN k 1; HMGET,HDEL k«200: §»; HSET,HMSET k«100: § v»; HRANGEBYLEX k - +
		HSETNX,HINCRBY,HINCRBYFLOAT k x 1; HRANDFIELD k -$n0 WITHVALUES; HRANDFIELD k 50; HSCAN k 0 COUNT $n MATCH *x; HSETEXPIRE k 999 a b
		HEXPIRE,HPEXPIRE,HEXPIREAT,HPEXPIREAT k 99999 FIELDS 200«200: §»; HSETEX k EX 999 FIELDS 100«100: § v»
		HTTL,HPTTL,HEXPIRETIME,HPEXPIRETIME,HPERSIST,HGETDEL,HGETEX k FIELDS 200«200: §»`
	const stream = `XLEN k; XRANGE k - +; XREVRANGE k + -; XREAD STREAMS«100: k»«100: 0»; XADD k MAXLEN 1 * f v; XTRIM k MAXLEN 50; XSETID k $n0
		XTRIM k MAXLEN 0 ACKED; XTRIM k MINID $n DELREF; XDEL k«200: §»; XACK k g1«200: §»; XDELEX k ACKED IDS 200«200: §»
		XACKDEL k g1 DELREF IDS 200«200: §»; XNACK k g1 FAIL IDS 200«200: §»; XCLAIM k g1 d 0«200: 1»; XAUTOCLAIM k g1 d 0 0 COUNT $n
		XAUTOCLAIM k g1 d 9999999 0 COUNT $n; XPENDING k g1; XPENDING k g1 IDLE 9999999 - + $n; XREADGROUP GROUP g1 c STREAMS k 0
		XREADGROUP GROUP g1 d CLAIM 0 STREAMS k >; XINFO STREAM k FULL COUNT 0; XINFO GROUPS k; XINFO CONSUMERS k g1
		XGROUP DESTROY k g1; XGROUP DELCONSUMER k g1 c; XGROUP SETID k g1 50`
	const deliver = "XGROUP CREATE k g1 0;XREADGROUP GROUP g1 c STREAMS k >"
	return []loopFixture{
		{"hash", "HSET k«$n: § §»", hash},
		{"expiring", "HSETEX k EX 9999 FIELDS $n«$n: § §»", hash},
		{"set", "SADD k«$n: §»", `SMEMBERS,SCARD,SORT k; SISMEMBER k 1; SADD,SREM,SMISMEMBER k«200: §»; SMOVE k new 1; SPOP,SRANDMEMBER k 90
			SPOP k $n; SRANDMEMBER k -$n0; SSCAN k 0 COUNT $n; SINTER,SUNION,SDIFF «100: k same»; SINTERCARD 200«200: k»
			SINTERSTORE,SUNIONSTORE,SDIFFSTORE new k same; SDIFF k«200: §»; ZUNION,ZINTER 200«200: k»`},
		{"list", "RPUSH k«$n: §»", `LLEN k; LPUSH,RPUSH,LPUSHX,RPUSHX k«200: §»; LPOP,RPOP,LINDEX,LPOS,BLPOP,BRPOP k $n; LRANGE k 0 -1; LTRIM k 40 50
			LSET,LREM k 50 50; LINSERT k BEFORE 500 x; LMPOP 1 k LEFT COUNT $n; BLMPOP 1 1 k LEFT COUNT $n; LMOVE k k LEFT RIGHT
			BLMOVE k k LEFT RIGHT 1; RPOPLPUSH k k; BRPOPLPUSH k k 1; SORT,SORT_RO k ALPHA; SORT k«500: GET #»; SORT k«500: GET x» STORE new
			SORT k BY «5000:w»*; SORT k BY w*->f GET *`},
		{"tiny", "RPUSH k«$n: 4.§e-324»", "SORT k"},
		{"zset", "ZADD k«$n: §.1e-300 §»", `ZCARD k; ZADD k«100: 1 §»; ZINCRBY k 1 1; ZREM,ZMSCORE k«200: §»; ZRANDMEMBER k -$n WITHSCORES
			ZSCORE,ZRANK,ZREVRANK,ZPOPMIN,ZPOPMAX,BZPOPMIN,BZPOPMAX k $n; ZRANGE,ZREVRANGE k 0 -1 WITHSCORES; ZRANGESTORE new k 0 -1
			ZCOUNT,ZRANGEBYSCORE,ZREMRANGEBYSCORE,ZREMRANGEBYRANK k 0 $n; ZREVRANGEBYSCORE k 1 0 LIMIT $n 1; ZSCAN k 0 COUNT $n
			ZLEXCOUNT,ZRANGEBYLEX,ZREMRANGEBYLEX k - +; ZREVRANGEBYLEX k + -; ZMPOP 1 k MIN COUNT $n; BZMPOP 1 1 k MIN COUNT $n
			ZUNION,ZINTER,ZDIFF,ZINTERCARD 200«100: k same»; ZUNIONSTORE,ZINTERSTORE,ZDIFFSTORE new 2 k same; ZDIFF 201 k«200: §»`},
		{"geo", "GEOADD k«$n: 13.§ 52.§ §»", `GEOADD k 1 1 1; GEOPOS,GEOHASH k«200: §»; GEODIST k 1 2; GEORADIUS,GEORADIUS_RO k 13 52 999 km ASC WITHCOORD
			GEORADIUSBYMEMBER,GEORADIUSBYMEMBER_RO k 1 999 km WITHDIST; GEOSEARCH k FROMMEMBER 1 BYBOX 999 999 km
			GEOSEARCHSTORE new k FROMMEMBER 1 BYRADIUS 999 km`},
		{"sortedint", "SIADD k«$n: §»", "SIADD,SIREM,SIEXISTS k«200: §»; SICARD k; SIRANGE,SIREVRANGE,SIRANGEBYVALUE k 0 $n; SIREVRANGEBYVALUE k $n 0"},
		{"stream", "«$n:XADD k § f v;»" + deliver, stream},
		{"fields", "XADD k 1«$n: f v f v f v»;" + deliver, stream},
		{"groups", "«200:XADD k § f v;»«$n:XGROUP CREATE k h§ $;»" + deliver, stream},
	}
}

func moduleLoopFixtures() []loopFixture {
	const bloom = `BF.ADD,BF.EXISTS k x; BF.MADD k«200: x§»; BF.MEXISTS,BF.MADD k«1000: 1»; BF.CARD,BF.INFO,BF.DEBUG k; BF.SCANDUMP k 1
		BF.LOADCHUNK k 2 x; BF.RESERVE new 0.001 $n000; BF.INSERT new CAPACITY 1 EXPANSION 1 ERROR 1e-100 ITEMS«200: §»
		BF.INSERT new CAPACITY 200 ERROR 1e-300 ITEMS«200: §»`
	const digest = `TDIGEST.CREATE new COMPRESSION 100000; TDIGEST.ADD k«200: §»; TDIGEST.INFO,TDIGEST.MIN,TDIGEST.MAX,TDIGEST.RESET k
		TDIGEST.QUANTILE k«200: 0.9§»; TDIGEST.CDF,TDIGEST.RANK,TDIGEST.REVRANK,TDIGEST.BYRANK,TDIGEST.BYREVRANK k«200: §»
		TDIGEST.TRIMMED_MEAN k 0 1; TDIGEST.MERGE new 3 k k k; TDIGEST.MERGE new 50«50: k»`
	const series = `TS.CREATE new CHUNK_SIZE 1048576; TS.GET k; TS.INFO k DEBUG; TS.ADD k 1 2; TS.MADD «100: k §1 2»; TS.INCRBY,TS.DECRBY k 1; TS.DEL k 20 30
		TS.DEL k 20 $n0; TS.ALTER k RETENTION 1; TS.RANGE,TS.REVRANGE k - +; TS.RANGE k - + AGGREGATION twa 1 EMPTY; TS.READ k 0
		TS.NRANGE,TS.NREVRANGE 100«100: k» 11 11; TS.MRANGE,TS.MREVRANGE - + FILTER a=b GROUPBY a REDUCE sum; TS.MGET FILTER a=b
		TS.QUERYINDEX a=b«100: c!=§»; TS.QUERYLABELS LABELS; TS.CREATERULE k same AGGREGATION avg 9999999; TS.DELETERULE k same`
	const json = `JSON.GET,JSON.RESP,JSON.INFO k; JSON.GET k INDENT «999:x»; JSON.GET k«100: $..a§»; JSON.GET k $..*..*; JSON.MGET «100: k» $
		JSON.GET k $..[?(@=~"(a*){200}b")]; JSON.GET k $[?(@==$[*])]; JSON.DEBUG MEMORY k; JSON.SET,JSON.MERGE,JSON.MSET k $[*] {"x":1}
		JSON.ARRLEN,JSON.ARRPOP,JSON.CLEAR,JSON.DEL,JSON.FORGET,JSON.OBJKEYS,JSON.OBJLEN,JSON.STRLEN,JSON.TOGGLE,JSON.TYPE k $..*
		JSON.ARRAPPEND,JSON.ARRINDEX,JSON.NUMINCRBY,JSON.NUMMULTBY,JSON.NUMPOWBY k $..* 2; JSON.ARRINSERT,JSON.ARRTRIM k $ 0 1
		JSON.STRAPPEND k $..* "x"; JSON.SET new $ [«500:4.§e-324,»1]`
	return []loopFixture{
		{"bloom", "BF.INSERT k CAPACITY $n00 ITEMS«$n: §»", bloom},
		{"hashes", "BF.INSERT k CAPACITY 1 ERROR 1e-300 ITEMS 1", bloom},
		{"digest", "TDIGEST.CREATE k;TDIGEST.ADD k«$n: 0.§»", digest},
		{"buffered", "TDIGEST.CREATE k COMPRESSION 10000;TDIGEST.ADD k«$n: 0.§»", digest},
		{"series", "TS.CREATE k DUPLICATE_POLICY LAST LABELS a b;TS.MADD«$n: k §0 0.§»", series},
		{"constant", "TS.CREATE k CHUNK_SIZE 1048576 DUPLICATE_POLICY LAST LABELS a b;TS.MADD«$n: k §0 1 k §5 1»", series},
		{"objects", `JSON.SET k $ [«$n:{"a":[§.5,true],"s":"aaaaaaaa"},»1]`, json},
		{"numbers", "JSON.SET k $ [«$n:1.5,1,1,1,»1]", json},
	}
}

func scriptLoopFixtures() []loopFixture {
	const scripts = `EVAL return #string.rep('x',$n000)
		EVAL local s='x' for i=1,24 do s=s..s end
		EVAL local s=('x'):rep($n0) return #(s«100:..s»)
		EVAL local s=('x'):rep($n0) for i=1,99 do s:upper():reverse() end
		EVAL return ('a'):rep($n):find('.-.-.-b')
		EVAL return ('a'):rep($n0):find(('a'):rep($n)..'b',1,true)
		EVAL return ('a'):rep($n0):find('['..('b'):rep($n)..'a]*c')
		EVAL return ('('):rep($n0):find('%b()')
		EVAL return #('a'):rep($n):gsub('.+',('%0'):rep(500))
		EVAL return #string.format('%q',('\0'):rep($n0))
		EVAL for i=1,$n do string.format('%99.99f',1e308) end
		EVAL for i=1,$n do tonumber('4.1e-324') end
		EVAL for i=1,$n do local s=(i/7)..'' end
		EVAL for i=1,$n do local x=math.sin(i*1e300) end
		EVAL for i=1,$n do local x=1.1^(i/700)+math.exp(i/700)+math.log(i) end
		EVAL for i=1,$n do local x=math.fmod(1e308,3e-300) end
		EVAL for i=1,$n do coroutine.wrap(function() coroutine.yield() end)() end
		EVAL for i=1,$n do collectgarbage('count') end
		EVAL for i=1,$n do pcall(error,'x') end
		EVAL for i=1,$n do redis.sha1hex('') end
		EVAL for i=1,$n do cjson.new() end
		EVAL local t={} for i=1,$n do t[i]=-i end table.sort(t)
		EVAL local s=('x'):rep($n0) return #table.concat({«100:s,»})
		EVAL local s=('x'):rep($n0) return {«100:s,»}
		EVAL local s={ok=('x'):rep($n0)} return {«100:s,»}
		EVAL local s=('x'):rep($n0) return redis.call('ECHO'«100:,s»)
		EVAL local t={double=1/3} for i=1,20 do t={t,t,t} end return t
		EVAL return #cjson.encode(('\0'):rep($n0))
		EVAL return #cjson.decode('['..('4.1e-324,'):rep($n)..'1]')
		EVAL local t={1/3} for i=1,20 do t={t,t} end return cjson.encode(t)
		EVAL local t={1/3} for i=1,12 do t={t,t,t} end return cmsgpack.pack(t)
		EVAL return redis.sha1hex(('x'):rep($n00))
		EVAL loadstring(('a=1 '):rep($n))
		EVAL return redis.call('LRANGE','k',0,-1)`
	return []loopFixture{{"script", "RPUSH k«$n: §»", scripts}}
}
