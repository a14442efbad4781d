package oracle

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// rulesGenerator makes random rules, and random calls that follow the syntax in redis-server's COMMAND DOCS.
type rulesGenerator struct {
	*rand.Rand
	commands, categories []string
	syntax               map[string]compare.Value
}

func (g *rulesGenerator) pick(list ...string) string { return list[g.IntN(len(list))] }

func fieldOf(m compare.Value, name string) compare.Value {
	for pair := range slices.Chunk(m.List, 2) {
		if pair[0].Text == name {
			return pair[1]
		}
	}
	return compare.Value{}
}

// rules returns a token's rules, and the rules that give a new Redis user the same permissions.
func (g *rulesGenerator) rules() (token, redis []string) {
	pattern := func() string {
		return g.pick("a*", "a:*", "a:1", "b:?", "*:1", "[ab]:*", "[^a]*", `a\:2`, "c*", "**", "?*2")
	}
	commands, keys, channels := "+@all", "allkeys", "allchannels"
	for i := range g.IntN(7) {
		sign := g.pick("+", "-")
		rule := g.pick(sign+"@"+g.pick(g.categories...), sign+"@"+g.pick(g.categories...), sign+g.pick(g.commands...),
			sign+g.pick("client", "CONFIG|get", "xinfo", "object|freq", "command", "@all"))
		if g.IntN(20) == 0 {
			rule = g.pick("allcommands", "nocommands")
		}
		if token = append(token, rule); i == 0 && rule[0] == '+' {
			commands = "-@all"
		}
	}
	for range g.IntN(5) {
		token, keys = append(token, g.pick("~", "~", "%R~", "%W~", "%RW~", "%r~")+pattern()), "resetkeys"
		if g.IntN(8) == 0 {
			token = append(token, g.pick("resetkeys", "%R~*", "%W~*"))
		}
	}
	for range g.IntN(3) {
		token, channels = append(token, g.pick("&"+pattern(), "&"+pattern(), "resetchannels")), "resetchannels"
	}
	if g.IntN(10) == 0 {
		token = append(token, g.pick("allkeys", "~*", "allchannels", "&*"))
	}
	return token, slices.Concat([]string{commands, keys, channels}, token)
}

// arguments appends values for a list of arguments. Each repeated argument occurs n times, so that counts agree.
func (g *rulesGenerator) arguments(words []string, list []compare.Value, n int) []string {
	for _, arg := range list {
		has := func(flag string) bool {
			return slices.ContainsFunc(fieldOf(arg, "flags").List, func(v compare.Value) bool { return v.Text == flag })
		}
		if counted := fieldOf(arg, "type").Text == "key" && has("multiple"); has("optional") && !counted && g.IntN(2) == 0 {
			continue
		}
		for i := 0; i == 0 || i < n && has("multiple"); i++ {
			if token := fieldOf(arg, "token").Text; token != "" && (i == 0 || has("multiple_token")) {
				words = append(words, token)
			}
			switch parts := fieldOf(arg, "arguments").List; fieldOf(arg, "type").Text {
			case "pure-token":
			case "block":
				words = g.arguments(words, parts, n)
			case "oneof":
				words = g.arguments(words, parts[g.IntN(len(parts)):][:1], n)
			case "integer", "double", "unix-time":
				words = append(words, strconv.Itoa(n))
			default:
				if fieldOf(arg, "name").Text == "encoding" {
					words = append(words, "u8")
				} else {
					words = append(words, g.pick("a:1", "a:1", "a:2", "b:1", "b:22", "c", "a*", "a:*"))
				}
			}
		}
	}
	return words
}

func (g *rulesGenerator) call(name string) []string {
	words := g.arguments(strings.Split(name, "|"), g.syntax[name].List, 1+g.IntN(3))
	if slices.Contains(words, "STORE") && slices.Contains(words, "STOREDIST") { // Only the last is written, but Redis checks both.
		return g.call(name)
	}
	return words
}

func setRedisUser(t *testing.T, redis compare.Conn, name string, rules ...string) {
	t.Helper()
	if got := exectest.Answer(t, redis, slices.Concat([]string{"ACL", "SETUSER", name, "reset", "on", ">" + exectest.AppSecret}, rules)...); got.Text != "OK" {
		t.Fatalf("redis-server refuses %q: %s", rules, got)
	}
}

// sameDenial drops the part of an explanation of ACL DRYRUN that differs between the versions of Redis.
func sameDenial(v compare.Value) string {
	if _, why, ok := strings.Cut(v.Text, " has no permissions "); ok {
		return why
	}
	return v.Text
}

// TestRulesAsRedis compares ACL DRYRUN with redis-server's, for random rules and a random call of every command that both
// have and that the role allows. redis-server also gets the rules as ACL LIST shows them, and must answer the same again.
func TestRulesAsRedis(t *testing.T) {
	sizetest.MediumOrLong(t)
	redis := compare.Redis(t)()
	b, _, free := exectest.WithRules(t, "")
	atoll := &exectest.MemoryServer{TB: t, Bench: b, Session: free}
	g := &rulesGenerator{Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), syntax: map[string]compare.Value{}}
	for _, category := range exectest.Answer(t, redis, "ACL", "CAT").List[:21] { // Those of Redis 7.
		g.categories = append(g.categories, category.Text)
	}
	exectest.EveryCommand(t, redis, atoll, func(name string, want, _ []compare.Value) {
		g.syntax[name] = fieldOf(exectest.Answer(t, redis, "COMMAND", "DOCS", name).List[1], "arguments")
		// Redis 7.2 has moved WAIT to @blocking, and the role denies the commands for admins.
		if len(want[9].List) == 0 && name != "wait" && exectest.Answer(t, atoll, append([]string{"ACL", "DRYRUN", "app"}, g.call(name)...)...).Text == "OK" {
			g.commands = append(g.commands, name)
		}
	})
	slices.Sort(g.commands)
	outcomes := map[string]int{}
	for range sizetest.Pick(t, 60, 600) {
		token, same := g.rules()
		exectest.SetRules(t, b, strings.Join(token, " "))
		setRedisUser(t, redis, "app", same...)
		shown := strings.Fields(exectest.Answer(t, atoll, "ACL", "LIST").List[0].Text)[2:]
		if len(token) == 0 {
			shown = same // A token without rules is shown by the categories that are closest to its role.
		}
		setRedisUser(t, redis, "shown", shown...)
		var calls, again [][]string
		for _, name := range g.commands {
			call := g.call(name)
			calls, again = append(calls, append([]string{"ACL", "DRYRUN", "app"}, call...)), append(again, append([]string{"ACL", "DRYRUN", "shown"}, call...))
		}
		want, err := redis.Do(slices.Concat(calls, again)...)
		if err != nil {
			t.Fatal(err)
		}
		got, err := atoll.Do(calls...)
		if err != nil {
			t.Fatal(err)
		}
		for i, name := range g.commands {
			stricter := slices.Contains([]string{"monitor", "sync", "psync", "slowlog|get"}, name) && want[i].Text == "OK" && strings.Contains(got[i].Text, "access all ")
			if why := sameDenial(want[i]); why != sameDenial(got[i]) && !stricter || why != sameDenial(want[len(calls)+i]) {
				t.Fatalf("%q under %q:\nAtoll: %s\nRedis: %s\nRedis under %q: %s", calls[i][3:], token, got[i], want[i], shown, want[len(calls)+i])
			}
			outcomes[got[i].Text[strings.LastIndexByte(got[i].Text, ' ')+1:]]++
		}
	}
	if t.Logf("%d commands: %v", len(g.commands), outcomes); len(g.commands) < 280 || min(outcomes["OK"], outcomes["command"], outcomes["key"], outcomes["channel"]) == 0 {
		t.Error("the comparison has missed commands or outcomes")
	}
}

// TestDenialsAsRedis compares the replies to denied commands, ACL GETUSER and ACL LOG with those of Redis 7.0. Atoll has its
// wording, except in scripts and ACL DRYRUN.
func TestDenialsAsRedis(t *testing.T) {
	const rules = "+@all -flushall ~cache:* %R~config:* %W~log:* &events.*"
	dial := compare.Redis(t)
	redis, redisAdmin := dial(), dial()
	setRedisUser(t, redisAdmin, "app", strings.Fields(rules)...)
	b, _, free := exectest.WithRules(t, rules)
	atoll, atollAdmin := &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}, &exectest.MemoryServer{TB: t, Bench: b, Session: free}
	sameWording := strings.Contains(exectest.Answer(t, redis, "INFO", "server").Text, "redis_version:7.0.")
	inScript := exectest.DeniedInScript[1:]
	reword := strings.NewReplacer("This user has", "User app has",
		"ERR The user executing the script can't run this command or subcommand", inScript+"run the 'flushall' command",
		"ERR The user executing the script can't access at least one of the keys mentioned in the command arguments", inScript+"access one of the keys used as arguments",
		"ERR The user executing the script can't publish to the channel mentioned in the command", inScript+"access one of the channels used as arguments")
	const library = "#!lua name=lib\nredis.register_function('call', function(_, args) return redis.pcall(unpack(args)) end)"
	exectest.Answer(t, redisAdmin, "FUNCTION", "LOAD", library)
	exectest.Answer(t, atollAdmin, "FUNCTION", "LOAD", library)
	for _, line := range []string{
		"AUTH app " + exectest.AppSecret, "ACL WHOAMI", "FLUSHALL", "FLUSHALL", "GET other", "SET config:1 v", "SET log:1 v", "SET log:1 v GET", "STRLEN log:1",
		"PUBLISH other m", "SPUBLISH other m", "SUBSCRIBE events.a other", "PSUBSCRIBE events.a*", "WATCH other", "BLPOP other 0",
		"ACL DRYRUN app flushall", "ACL DRYRUN app copy cache:1 other", "ACL DRYRUN app publish other m",
		"MULTI", "SET cache:1 v", "DEL other", "EXEC", "EXISTS cache:1",
		"RPUSH cache:l 2 1", "SORT cache:l", "SORT cache:l BY nosort", "SORT cache:l BY cache:*", "SORT_RO cache:l GET #", "SORT cache:l STORE other",
		"MULTI", "SORT cache:l GET other*", "EXEC", "EVAL return(redis.pcall('sort','cache:l','get','other*')) 0",
		"EVAL return(1) 1 config:1", "EVAL_RO return(1) 1 config:1", "EVAL return(redis.pcall('get','other')) 0", "EVAL return(redis.call('flushall')) 0",
		"FCALL call 0 publish other m", "FCALL call 0 set config:2 v", "FCALL call 0 get config:2", "FCALL call 1 other get config:2",
		"EVAL return{redis.acl_check_cmd('get','config:1'),redis.acl_check_cmd('set','config:1','v'),redis.acl_check_cmd('flushall')} 0",
		"ACL LOG 0", "ACL LOG -1", "ACL LOG x", "ACL LOG 1 2", "AUTH app wrong",
	} {
		want, got := exectest.Answer(t, redis, strings.Fields(line)...), exectest.Answer(t, atoll, strings.Fields(line)...)
		if want.Kind != got.Kind || sameWording && reword.Replace(want.String()) != got.String() && !strings.HasPrefix(got.Text, "WRONGPASS") {
			t.Errorf("%s: redis-server says\n%s\nand Atoll\n%s", line, want, got)
		}
	}
	fields := []string{"count", "reason", "context", "object", "username"}
	if want, got := exectest.ACLLogOf(t, redisAdmin, fields...), exectest.ACLLogOf(t, atollAdmin, fields...); !slices.Equal(got, want) {
		t.Errorf("ACL LOG of redis-server is\n%q\nand that of Atoll\n%q", want, got)
	}
	want, got := exectest.Answer(t, redisAdmin, "ACL", "GETUSER", "app"), exectest.Answer(t, atollAdmin, "ACL", "GETUSER", "app")
	for _, name := range []string{"commands", "keys", "channels", "selectors"} {
		if a, b := fieldOf(want, name), fieldOf(got, name); a.String() != b.String() {
			t.Errorf("%s of ACL GETUSER: redis-server says %s, and Atoll %s", name, a, b)
		}
	}
}
