package oracle

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"pgregory.net/rapid"
)

// TestOracleWithRandomLimits draws other packing limits for each sequence, so that the same commands meet small packed, large packed
// and spread values. Half of the sequences also interrupt requests.
func TestOracleWithRandomLimits(t *testing.T) {
	dial := compare.Redis(t, oneNode...)
	for _, f := range families {
		if !slices.Contains([]string{"geo", "sort", "dump", "key", "hash", "set", "setops", "zset", "zrange", "zsetops", "list", "mixed", "script"}, f.name) {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			setChecks(t, 1, 2*len(families))
			checkWithRandomLimits(t, dial(), 8, f.gen)
		})
	}
	t.Run("whole", func(t *testing.T) {
		setChecks(t, 12, 3)
		checkWithRandomLimits(t, dial(), 128, wholeStep)
	})
}

func checkWithRandomLimits(t *testing.T, redis compare.Conn, membersMax int, gen func(*rapid.T) []step) {
	servers := []*exectest.MemoryServer{exectest.NewMemoryServer(t, datatype.DefaultLimits), exectest.NewMemoryServer(t, datatype.DefaultLimits).InterruptAtRandom(t)}
	rapid.Check(t, func(t *rapid.T) {
		atoll := servers[rapid.IntRange(0, 1).Draw(t, "interrupted")]
		limits := datatype.LimitsOf(rapid.IntRange(1, membersMax).Draw(t, "members"), rapid.IntRange(16, 16*membersMax).Draw(t, "bytes"))
		limits.WholeFactor = rapid.SampledFrom([]int{16, 16, 64, 2}).Draw(t, "factor")
		atoll.Bench.Env.Data.Limits = limits
		(&oracle{redis: redis, atoll: atoll, proto: 2}).check(t, gen)
	})
}

// wholeTypes has the two keys that wholeStep uses for each type.
var wholeTypes = map[string][]string{"hash": keyPool[0:2], "set": keyPool[2:4], "zset": keyPool[3:5], "list": {keyPool[1], keyPool[5]}}

// wholeStep writes or edits up to 300 elements at once, or reads single ones.
func wholeStep(t *rapid.T) []step {
	kind := one(t, "type", "hash", "set", "zset", "zset", "list")
	k, other := one(t, "key", wholeTypes[kind]...), one(t, "other key", wholeTypes[kind]...)
	lines := slices.Concat(wholeLines[kind], wholeLines["any"])
	line := one(t, "line", lines...)
	var steps []step
	if rest, isNew := strings.CutPrefix(line, "new "); isNew {
		line = rest
		steps = append(steps, exact("DEL", k))
	}
	same := exectest.EqualValues
	switch command, _, _ := strings.Cut(line, " "); command {
	case "HGETALL":
		same = unordered(2)
	case "SMEMBERS", "SINTER", "SUNION", "SDIFF":
		same = unordered(1)
	case "HRANDFIELD", "SRANDMEMBER", "ZRANDMEMBER":
		same = shape
	}
	for range rapid.SampledFrom([]int{1, 1, 5}).Draw(t, "repeats") { // Repeated reads make the row cache ask for an index.
		steps = append(steps, step{expandWholeLine(t, line, k, other), same})
	}
	return steps
}

// wholeLines are commands with placeholders: K and L are keys, M is a member, V a value, and N a number. The words after "*" are repeated.
var wholeLines = map[string][]string{
	"any":  {"COPY K L REPLACE", "RENAME K L", "RENAMENX K L", "PEXPIREAT K 33177117420N", "PERSIST K", "TYPE K", "MOVE K 1"},
	"hash": {"new HSET K * M V", "new HSET K * M V", "HSET K * M V", "HDEL K * M", "HMGET K * M", "HSET K M V", "HDEL K M", "HGET K M", "HEXISTS K M", "HGETALL K", "HRANDFIELD K"},
	"set": {
		"new SADD K * M", "new SADD K * M", "SADD K * M", "SREM K * M", "SMISMEMBER K * M", "SREM K M", "SISMEMBER K M", "SMOVE K L M", "SMEMBERS K", "SRANDMEMBER K",
		"SINTER K L", "SUNION K L", "SDIFF K L", "SINTERSTORE K K L", "SUNIONSTORE K K L", "SDIFFSTORE L K L",
	},
	"zset": {
		"new ZADD K * N M", "new ZADD K * N M", "ZADD K CH * N M", "ZADD K GT CH * N M", "ZADD K XX CH * N M", "ZREM K * M", "ZMSCORE K * M", "ZINCRBY K N M",
		"ZSCORE K M", "ZRANK K M", "ZREVRANK K M", "ZRANGE K N N WITHSCORES", "ZREVRANGE K 0 N", "ZCOUNT K N (N", "ZRANGEBYSCORE K (N N LIMIT 3 N", "ZRANDMEMBER K",
		"ZPOPMIN K N", "ZPOPMAX K", "ZREMRANGEBYRANK K N N", "ZREMRANGEBYSCORE K N N", "ZRANGESTORE L K 0 N",
		"ZUNIONSTORE K 2 K L", "ZINTERSTORE K 2 K L AGGREGATE MAX", "ZDIFFSTORE K 2 L K", "ZINTERCARD 2 K L",
	},
	"list": {
		"new RPUSH K * M", "new LPUSH K * M", "RPUSH K * M", "LPOP K", "RPOP K N", "LINDEX K N", "LINDEX K -N", "LRANGE K N N", "LPOS K M RANK -1",
		"LSET K N V", "LINSERT K BEFORE M V", "LREM K -2 M", "LTRIM K N -N", "LMOVE K L RIGHT LEFT", "SORT K ALPHA STORE L",
	},
}

func expandWholeLine(t *rapid.T, line, k, other string) (args []string) {
	fixed, repeated, _ := strings.Cut(line, " * ")
	words := strings.Fields(fixed)
	command := words[0]
	words = words[1:]
	if repeated != "" {
		words = append(words, slices.Repeat(strings.Fields(repeated), rapid.SampledFrom([]int{300, 100, 40, 17, 3}).Draw(t, "elements"))...)
	}
	state := rapid.Uint64().Draw(t, "numbers") // One draw for all elements keeps the shrinking of a failure fast.
	number := func(n uint64) int {
		state = state*6364136223846793005 + 1442695040888963407
		return int(state >> 33 % n)
	}
	args = append(args, command)
	for _, word := range words {
		switch prefix, isNumber := strings.CutSuffix(word, "N"); {
		case word == "K":
			word = k
		case word == "L":
			word = other
		case word == "M":
			word = "m" + strconv.Itoa(number(300))
		case word == "V":
			word = strings.Repeat("v", number(12))
		case isNumber && len(prefix) > 1:
			word = prefix + strconv.Itoa(100+number(900))
		case isNumber:
			word = prefix + strconv.Itoa(number(150))
		}
		args = append(args, word)
	}
	return args
}

// TestOracleOfOtherLimits changes the limits of the packed encodings between pipelines, as restarts with different settings would. The
// replies must not be affected.
func TestOracleOfOtherLimits(t *testing.T) {
	sizetest.MediumOrLong(t)
	dial := compare.Redis(t, oneNode...)
	setChecks(t, 1, len(families))
	for _, f := range families {
		t.Run(f.name, func(t *testing.T) {
			o := &oracle{redis: dial(), atoll: exectest.NewMemoryServer(t, datatype.DefaultLimits), proto: 2}
			o.atollOnly = func(t *rapid.T) [][]string {
				limit := func(kind string) datatype.Limit {
					return datatype.Limit{
						Members: rapid.SampledFrom([]int{1, 2, 4, 8, 128}).Draw(t, kind), Bytes: rapid.SampledFrom([]int{40, 90, 2 << 10}).Draw(t, kind+" size"),
					}
				}
				o.atoll.Bench.Env.Data.Limits = datatype.Limits{Hash: limit("hash"), List: limit("list"), Set: limit("set"), ZSet: limit("zset")}
				return nil
			}
			rapid.Check(t, func(t *rapid.T) { o.check(t, f.gen) })
		})
	}
}
