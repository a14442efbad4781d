package speed

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/redis/keytype/keytypetest"
)

// This file generates amplifying calls, which are small requests that can make the server use much memory, from the syntax in the command
// table. Every placeholder needs a value in amplifyValues, so a command with a new kind of argument fails TestAmplify until it has one.

// largeArg is a placeholder that amplifyScript replaces with amplifyElement bytes. Outside scripts it is sent as it is, and names a small
// member, or a field with a large value.
const largeArg = "m"

// amplifyElement is the size of the large elements of the keys that the calls work on.
const amplifyElement = 512 << 10

// amplifyValues returns the values of the syntax placeholders. "command/name" takes precedence over "group/name", which takes precedence
// over the plain name.
func amplifyValues() map[string]string {
	values := map[string]string{}
	for value, names := range map[string]string{
		"k":     "key key1 key2 source src sourcekey",
		"other": "destination destkey dst newkey target",
		largeArg: "value member member1 member2 field element pivot comparison-value message arg word channel shardchannel consumer prefix name username " +
			"rule section event parameter option category sha1 library-name version token serialized-value replicationid module-name ip:port host type " +
			"function-code flush position item bloom/data indent newline space capability alias label",
		"*":           "pattern library-name-pattern query",
		"i":           "index-name",
		"g":           "group",
		"command":     "command",
		"amplify":     "function",
		"return ARGV": "script",
		"0": "start cursor ttl min-idle-time ms index offset numreplicas numlocal from to database bitmap/start stream/threshold eval/numkeys " +
			"eval_ro/numkeys evalsha/numkeys evalsha_ro/numkeys fcall/numkeys fcall_ro/numkeys id zrange/min zrangestore/min",
		"1": "bit db destination-db index1 index2 increment decrement score longitude latitude weight rank frequency client-id port entries_read " +
			"entries_added shard-id iterator words wait/timeout waitaof/timeout client/timeout setbit/value bitfield/value xread/milliseconds xreadgroup/milliseconds",
		"$[*]":          "json/path",
		`"m"`:           "json/value",
		"2":             "json.numincrby/value json.nummultby/value json.numpowby/value",
		"-1":            "stop end zrangestore/max",
		"-inf":          "min",
		"+inf":          "max",
		"-":             "stream/start hrangebylex/min zrangebylex/min zrevrangebylex/min zlexcount/min zremrangebylex/min",
		"+":             "stream/end hrangebylex/max zrangebylex/max zrevrangebylex/max zlexcount/max zremrangebylex/max",
		"1-1":           "xack/id xackdel/id xclaim/id xdel/id xdelex/id xnack/id",
		"9-9":           "last-id max_deleted_entry_id",
		"3":             "protover integer tdigest/value timeseries/value amount duration",
		"0.9":           "quantile high_cut_quantile",
		"0.1":           "low_cut_quantile",
		"l=v":           "filter",
		"avg":           "aggregator",
		"4096":          "bits",
		"0.001":         "timeout error_rate",
		"i64":           "encoding",
		"100000":        "seconds milliseconds radius width height compression",
		"100000000":     "count limit len num-matches capacity",
		"-100000000":    "srandmember/count hrandfield/count zrandmember/count",
		"500000000":     "setrange/offset",
		"4000000000":    "bitmap/offset unix-time-seconds",
		"4000000000000": "unix-time-milliseconds timestamp timeseries/to",
	} {
		for name := range strings.FieldsSeq(names) {
			values[name] = value
		}
	}
	return values
}

// amplifySyntax replaces the syntax of commands whose options exclude each other, or whose arguments must be known to the server.
func amplifySyntax() map[string]string {
	return map[string]string{
		"auth":                    "default password",
		"cluster":                 "KEYSLOT key",
		"hello":                   "protover SETNAME name",
		"sort":                    "key GET # GET # ALPHA STORE destination",
		"sort_ro":                 "key [GET # ...] ALPHA",
		"zrange":                  "key start stop WITHSCORES",
		"zrangestore":             "dst src min max",
		"zunion":                  "numkeys key [key ...] WITHSCORES",
		"zinter":                  "numkeys key [key ...] WITHSCORES",
		"zunionstore":             "destination numkeys key [key ...]",
		"zinterstore":             "destination numkeys key [key ...]",
		"georadius":               "key longitude latitude radius KM STORE destination",
		"georadiusbymember":       "key member radius KM STORE destination",
		"xtrim":                   "key MAXLEN threshold",
		"xadd":                    "key * field value [field value ...]",
		"ft.create":               "NEW SCHEMA field TEXT field AS T TAG",
		"ft.alter":                "index-name SCHEMA ADD field AS U TEXT",
		"ft.dropindex":            "index-name DD",
		"ft.search":               "index-name query SORTBY T WITHSORTKEYS WITHSCORES LIMIT 0 1000000 INKEYS numkeys key [key ...]",
		"ft.aggregate":            "index-name query LOAD * [APPLY @T AS U ...] WITHCURSOR",
		"ft.add":                  "index-name key 1 REPLACE PARTIAL FIELDS field value [field value ...]",
		"ft.get":                  "index-name key",
		"ft.mget":                 "index-name key [key ...]",
		"ft.hybrid":               "index-name SEARCH query VSIM @V 1 LOAD * [APPLY @T AS U ...]",
		"ft.tagvals":              "index-name T",
		"ft.explain":              "index-name word",
		"ft.explaincli":           "index-name word",
		"tdigest.create":          "destination COMPRESSION compression",
		"ts.create":               "destination LABELS label word [label word ...]",
		"ts.read":                 "key 0",
		"ts.range":                "key - + AGGREGATION MIN,MAX,TWA 1 EMPTY",
		"ts.revrange":             "key - + AGGREGATION LAST 1 EMPTY",
		"ts.nrange":               "numkeys key [key ...] - +",
		"ts.nrevrange":            "numkeys key [key ...] - +",
		"ts.mrange":               "- + AGGREGATION SUM 1 EMPTY FILTER filter [filter ...] GROUPBY label REDUCE SUM",
		"ts.mrevrange":            "- + SELECTED_LABELS label [label ...] FILTER filter",
		"client|kill":             "ID client-id",
		"client|list":             "ID client-id [client-id ...]",
		"client|tracking":         "ON BCAST [PREFIX prefix ...]",
		"command|list":            "FILTERBY PATTERN pattern",
		"command|getkeys":         "MGET key [key ...]",
		"command|getkeysandflags": "MGET key [key ...]",
	}
}

// amplifier expands the syntax of one command. It chooses the first of each set of alternatives, and includes the options that can enlarge
// the reply or the write.
type amplifier struct {
	command, group string
	values         map[string]string
	repeats        int // repetitions of each "[x ...]"
}

// expand returns the arguments for a piece of syntax.
func (a *amplifier) expand(syntax string) (args []string, err error) {
	for syntax = strings.TrimSpace(syntax); syntax != ""; syntax = strings.TrimSpace(syntax) {
		var item string
		item, syntax = cutSyntax(syntax, ' ')
		more, err := a.item(item)
		if err != nil {
			return nil, err
		}
		args = append(args, more...)
	}
	return args, nil
}

func (a *amplifier) item(item string) ([]string, error) {
	if item[0] != '[' && item[0] != '(' {
		return a.word(item)
	}
	inner, repeated := strings.CutSuffix(item[1:len(item)-1], "...")
	first, _ := cutSyntax(inner, '|')
	amplifies := func(word string) bool { return strings.Contains(first, word) }
	if item[0] == '[' && !repeated && !slices.ContainsFunc([]string{"...", "count", "WITH", "GET", "FULL", "REPLACE", "message", "path"}, amplifies) {
		return nil, nil
	}
	args, err := a.expand(first)
	if repeated {
		args = slices.Repeat(args, a.repeats)
	}
	return args, err
}

func (a *amplifier) word(word string) ([]string, error) {
	if word == strings.ToUpper(word) || word == "default" {
		return []string{word}, nil
	}
	for _, name := range []string{a.command + "/" + word, a.group + "/" + word, word} {
		if value, ok := a.values[name]; ok {
			return []string{value}, nil
		}
	}
	if word == "numkeys" || word == "numfields" || word == "numids" {
		return []string{strconv.Itoa(1 + a.repeats)}, nil
	}
	return nil, fmt.Errorf("amplifyValues has no value for the argument %q", word)
}

// cutSyntax cuts text at the first separator outside of brackets.
func cutSyntax(text string, separator byte) (before, after string) {
	depth := 0
	for i := range len(text) {
		switch c := text[i]; {
		case c == '[' || c == '(':
			depth++
		case c == ']' || c == ')':
			depth--
		case c == separator && depth == 0:
			return text[:i], text[i+1:]
		}
	}
	return text, ""
}

// amplifyFixture returns the commands that create the key k for a command. A group without a case here gets the large
// sample of the type with its name. It returns false if there is none.
func amplifyFixture(t *testing.T, command, group string) ([][]string, bool) {
	if strings.HasPrefix(command, "incr") || strings.HasPrefix(command, "decr") {
		return nil, true
	}
	a, b := strings.Repeat("a", amplifyElement), strings.Repeat("b", amplifyElement)
	if strings.HasPrefix(command, "sort") {
		group = "list"
	}
	switch group {
	case "string", "bitmap", "generic", "transactions", "scripting":
		return [][]string{{"SET", "k", a + b}}, true
	case "hash":
		return [][]string{{"HSET", "k", largeArg, a, b, "1"}}, true
	case "list":
		return [][]string{{"RPUSH", "k", a, largeArg, b}}, true
	case "set":
		return [][]string{{"SADD", "k", a, largeArg, b}}, true
	case "sorted-set":
		return [][]string{{"ZADD", "k", "1", a, "1", largeArg, "1", b}}, true
	case "geo":
		return [][]string{{"GEOADD", "k", "1", "1", a, "1", "1", largeArg, "1", "1", b}}, true
	case "bloom":
		if command == "bf.reserve" {
			return nil, true
		}
		return [][]string{{"BF.RESERVE", "k", "0.001", "100000000"}, {"BF.ADD", "k", largeArg}}, true
	case "json":
		return [][]string{{"JSON.SET", "k", "$", `[["` + a + `"],"` + b + `",{"` + a + `":1},1,true]`}}, true
	case "search":
		var words strings.Builder
		for i := 0; words.Len() < amplifyElement; i++ {
			fmt.Fprintf(&words, "w%0500d,", i)
		}
		return [][]string{{"FT.CREATE", "i", "SCHEMA", largeArg, "TEXT", largeArg, "AS", "T", "TAG",
			"V", "VECTOR", "FLAT", "6", "TYPE", "UINT8", "DIM", "1", "DISTANCE_METRIC", "L2"}, {"HSET", "k", largeArg, words.String(), b, "1"}}, true
	case "timeseries":
		add := []string{"TS.MADD"}
		for i := range 5000 {
			add = append(add, "k", strconv.Itoa(i*1000), "0.12345")
		}
		return [][]string{{"TS.CREATE", "k", "DUPLICATE_POLICY", "LAST", "LABELS", "l", "v", largeArg, a[:60<<10]}, {"TS.CREATE", "other"}, add}, true
	case "hyperloglog":
		return [][]string{{"PFADD", "k", largeArg}, {"PFDEBUG", "TODENSE", "k"}}, true
	case "stream":
		return [][]string{
			{"XADD", "k", "1-1", largeArg, a}, {"XADD", "k", "1-2", largeArg, b}, {"XGROUP", "CREATE", "k", "g", "0"},
			{"XREADGROUP", "GROUP", "g", largeArg, "STREAMS", "k", ">"},
		}, true
	case "connection", "server", "pubsub", "cluster", "sentinel":
		return nil, true
	}
	for _, s := range keytypetest.Samples(t) {
		if s.Large && s.Type.Info().APIName == group {
			return s.WriteCommands("k"), true
		}
	}
	return nil, false
}
