package command_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/command/internal/handler/reference"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

func TestRulesNarrowTheRole(t *testing.T) {
	b, s, free := exectest.WithRules(t, exectest.ExampleRules)
	exectest.Expect(t, b, s, "SET cache:1 v", "+OK", "GET config:1", "$-1", "PUBLISH events.a m", ":0", "SET config:1 v", exectest.DeniedKey, "MSET cache:2 v other v", exectest.DeniedKey,
		"FLUSHALL", exectest.DeniedCommand, "UNFLUSH", exectest.DeniedCommand, "IMPORT END x", exectest.DeniedCommand, "PUBLISH other m", exectest.DeniedChannel, "ACL WHOAMI", "$3\r\napp")
	exectest.Expect(t, b, free, "DBSIZE", ":1")
	exectest.SetRules(t, b, "+@read")
	exectest.Expect(t, b, s, "GET other", "$-1", "SET cache:1 v", exectest.DeniedCommand, "HELLO 2", "*14")
	exectest.SetRules(t, b, "")
	exectest.Expect(t, b, s, "SET other v", "+OK")

	reader := exectest.AppToken("t-reader", commandtest.AID, "reader", "+@all ~a")
	reader.Role = atollpb.Role_ROLE_READ_ONLY
	exectest.SetRules(t, b, "+@all", reader)
	exectest.Expect(t, b, s, "SHUTDOWN", "-ERR admin")
	exectest.Expect(t, b, b.Session(t, "reader"), "GET a", "$-1", "SET a v", exectest.DeniedCommand, "ACL LOG RESET", "-NOPERM")
	if got := b.Do(t, free, "ACL", "GETUSER", "t-reader"); !strings.Contains(got, "\n+@all -@write -publish -spublish\r") {
		t.Errorf("a read-only token is shown as %q", got)
	}
}

func TestRulesThatDontParseAllowNothing(t *testing.T) {
	b, s, _ := exectest.WithRules(t, "-command-of-a-later-release")
	exectest.Expect(t, b, s, "GET a", exectest.DeniedCommand, "PING", exectest.DeniedCommand, "AUTH "+commandtest.AWriteSecret, "+OK", "GET a", "$-1")
}

func TestRulesAndCommandsOnAllKeys(t *testing.T) {
	b, s, free := exectest.WithRules(t, "~a*")
	exectest.Expect(t, b, s, "MONITOR", exectest.DeniedAllKeys, "SYNC", exectest.DeniedAllKeys, "PSYNC ? -1", exectest.DeniedAllKeys, "SLOWLOG GET", exectest.DeniedAllKeys, "SLOWLOG LEN", ":",
		"IMPORT APPLY x 1 2 STRICT", exectest.DeniedAllKeys, "EVAL return(redis.call('slowlog','get')) 0", exectest.DeniedInScript+"access all keys")
	exectest.SetRules(t, b, "%R~* ~a*")
	exectest.Expect(t, b, s, "SLOWLOG GET", "*", "SORT a BY b* GET c*", "*0", "IMPORT APPLY x 1 2 STRICT", exectest.DeniedAllKeys)

	exectest.SetRules(t, b, "-flushall")
	b.Do(t, s, "IMPORT", "BEGIN", "x", "", "1")
	exectest.Expect(t, b, s, "IMPORT APPLY x 1 2 STRICT 0 3 SET k v", ":1")
	if got := b.Do(t, s, strings.Fields("IMPORT APPLY x 2 3 LENIENT 0 1 FLUSHALL")...); !strings.Contains(got, exectest.DeniedCommand[1:]+"flushall") {
		t.Errorf("an imported FLUSHALL answered %q", got)
	}
	exectest.Expect(t, b, free, "EXISTS k", ":1")
}

func TestRulesChangeBeforeExec(t *testing.T) {
	b, s, free := exectest.WithRules(t, "~a ~b")
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET a v", "+QUEUED", "SET b v", "+QUEUED")
	exectest.SetRules(t, b, "~a")
	exectest.Expect(t, b, s, "EXEC", "-EXECABORT Transaction discarded because of: "+exectest.DeniedKey[1:])
	exectest.Expect(t, b, free, "DBSIZE", ":0")
	if got := exectest.ACLLogOf(t, &exectest.MemoryServer{TB: t, Bench: b, Session: free}, "reason", "context", "object"); !slices.Equal(got, []string{"key multi b"}) {
		t.Errorf("the log is %q", got)
	}
}

func TestRulesChangeWhileBlocked(t *testing.T) {
	b, _, free := exectest.WithRules(t, "~jobs ~done")
	w := &exectest.Waiters{T: t, Bench: b}
	w.Wait(exectest.AppSecret, "BLMOVE jobs done LEFT LEFT 0")
	w.Wait(exectest.AppSecret, "BLPOP jobs 0")
	exectest.SetRules(t, b, "~jobs")
	exectest.Expect(t, b, free, "RPUSH jobs a", ":1")
	w.Answered(0, exectest.DeniedKey+" used as arguments\r\n")
	w.Answered(1, keyed("jobs", "a"))
	exectest.Expect(t, b, free, "DBSIZE", ":0")
}

func TestRulesChangeWhileListening(t *testing.T) {
	long := strings.Repeat("a", 1000) + "b"
	for _, c := range []struct {
		line, rules string
		stays       bool
	}{
		{"SUBSCRIBE a b", "&a &b*", true}, {"SUBSCRIBE a b", "&a", false}, {"SSUBSCRIBE a", "resetchannels", false},
		{"PSUBSCRIBE a*", "&a*", true}, {"PSUBSCRIBE ab*", "&a*", false}, {"MONITOR", "%R~*", true}, {"MONITOR", "~a", false}, {"MONITOR", "-monitor", false},
		{"SUBSCRIBE " + long, "&*b", true}, {"SUBSCRIBE " + long, "&*aaaaaaaab", false}, // The second pattern matches, but takes too long.
	} {
		b, _, _ := exectest.WithRules(t, "")
		closed := false
		s := b.Registry.Open(command.Peer{}, 0, time.Now(), func() { closed = true })
		b.Pipeline(t, s, []string{"AUTH", exectest.AppSecret}, strings.Fields(c.line))
		if exectest.SetRules(t, b, c.rules); closed == c.stays {
			t.Errorf("%.20s under %q: closed is %v", c.line, c.rules, closed)
		}
		b.Registry.Remove(s)
	}
}

// A subscription that is made with the old view, after the scan for the new view, is found by the next periodic check.
func TestRulesChangeDuringSubscribe(t *testing.T) {
	b, s, _ := exectest.WithRules(t, "&a &b")
	f := commandtest.FullView(1000)
	f.Tokens = append(f.Tokens, exectest.AppToken("t-app", commandtest.AID, exectest.AppSecret, "&a"))
	narrower := commandtest.New(t).InstallView(t, f)
	for _, channel := range []string{"a", "b"} {
		if b.Do(t, s, "SUBSCRIBE", channel); s.CredentialsValid(narrower, 0) != (channel == "a") {
			t.Errorf("the check after subscribing to %s is wrong", channel)
		}
	}
}

// Only a change of the rules is a reason to match a subscriber's channels again.
func TestRulesKeepCostlySubscriber(t *testing.T) {
	b, s, _ := exectest.WithRules(t, "&*aaaaaaaab")
	exectest.Expect(t, b, s, "SUBSCRIBE b"+strings.Repeat("a", 1000)+"b", "*3", "SUBSCRIBE c"+strings.Repeat("a", 1000)+"b", "*3")
	if !s.CredentialsValid(b.Node.Views.Current(), 0) {
		t.Error("the subscriber would be closed")
	}
}

func TestRulesChangeDuringHandoff(t *testing.T) {
	for rules, allowed := range map[string]bool{"&c &p*": true, "&p*": false, "&c &p?": false} {
		b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: time.Hour})
		b.Executor.ConnLimits().MemoryBytes.Store(1 << 30)
		list := &atollpb.HandoffSubscriptions{Channels: [][]byte{[]byte("c")}, Patterns: [][]byte{[]byte("p*")}, PlacedBy: moveHere(t, b)}
		revision := b.Node.Views.Revision()
		v := b.InstallView(t, &atollpb.ViewFrame{
			Last: true, FromRevision: revision, Revision: revision + 1, Tokens: []*atollpb.Token{exectest.AppToken("t-app", commandtest.AID, exectest.AppSecret, rules)},
		})
		state := &atollpb.HandoffSession{TokenId: "t-app", TokenHash: commandtest.Hash(exectest.AppSecret), Protocol: 2, Subscriptions: list}
		if err := b.Executor.ResumeAfterHandoff(b.Session(t, ""), v, state); (err == nil) != allowed {
			t.Errorf("a subscriber arrives under %q: %v", rules, err)
		}
	}
}

func TestRulesOnReplica(t *testing.T) {
	const rules = "-eval ~a*"
	primary, replica := exectest.NewReplicaAndPrimary(t)
	exectest.SetRules(t, primary, rules)
	exectest.SetRules(t, replica, rules)
	s := replica.Session(t, exectest.AppSecret)
	sha := strings.Fields(replica.Do(t, s, "SCRIPT", "LOAD", "return redis.call('set', ARGV[1], 'v')"))[1]
	exectest.Expect(t, replica, s, "SET a v", "+OK", "SET b v", exectest.DeniedKey, "EVAL return(1) 0", exectest.DeniedCommand,
		"EVALSHA "+sha+" 0 a1", "+OK", "EVALSHA "+sha+" 0 b", exectest.DeniedInScript+"access one of the keys",
		"MULTI", "+OK", "EVALSHA "+sha+" 0 a2", "+QUEUED", "EXEC", "*1\r\n+OK")
	exectest.SetRules(t, primary, "~other") // The replica hasn't heard of it yet.
	exectest.Expect(t, replica, s, "SET a3 v", exectest.DeniedKey, "BLPOP a4 0", exectest.DeniedKey, "MULTI", "+OK", "SET a5 v", "+QUEUED", "EXEC", "-EXECABORT")
	exectest.SetRules(t, primary, "-@transaction")
	exectest.Expect(t, replica, s, "MULTI", "+OK", "SET a6 v", "+QUEUED", "EXEC", "-EXECABORT")
	expectKeys(t, primary, primary.Session(t, commandtest.AWriteSecret), "a a1 a2")
}

func TestRulesInSharedBatch(t *testing.T) {
	b, s, free := exectest.WithRules(t, "~a")
	j := b.Executor.NewBatcher()
	const script = "EVAL return(redis.call('set',KEYS[1],'v')) 1 "
	got := executeShared(t, j, []*command.Session{free, s}, [][]redcon.Command{pipelineOf("SET b v"), pipelineOf("SET a v", script+"a")})
	if !slices.Equal(got, []string{"+OK\r\n", "+OK\r\n+OK\r\n"}) {
		t.Errorf("the replies are %q", got)
	}
	exectest.SetRules(t, b, "~c")
	if !j.Begin() {
		t.Fatal("no lease")
	}
	s.Out.Reset(1 << 20)
	if added(j, s, pipelineOf("DEL a")) {
		j.Execute(new(command.BatchScratch), nil, func(command.BatchResult) {})
	}
	j.End()
	exectest.Expect(t, b, free, "EXISTS a", ":1")
}

func TestRulesInAPI(t *testing.T) {
	b, _, free := exectest.WithRules(t, "-flushall ~cache:* %R~config:*")
	exectest.Expect(t, b, free, "MSET cache:1 v config:1 v", "+OK")
	serve := func(op atollpb.AccessOp, subject string, meanwhile func()) string {
		r := &atollpb.AccessRequest{Op: op, NamespaceId: commandtest.AID, TokenId: "t-app", MayWrite: true, Subject: []byte(subject)}
		got := b.Executor.ServeAPIRequest(t.Context(), r, func(line []byte) ([]string, bool) {
			meanwhile()
			return strings.Fields(string(line)), true
		})
		return got.ProblemCode + string(got.Result)
	}
	const run, remove = atollpb.AccessOp_ACCESS_OP_RUN_COMMAND, atollpb.AccessOp_ACCESS_OP_DELETE_KEYS
	for _, c := range []struct {
		op            atollpb.AccessOp
		subject, want string
	}{
		{run, "SET cache:2 v", `"OK"`}, {run, "SET config:1 w", "NOPERM"}, {run, "FLUSHALL", "NOPERM"},
		{remove, "config:", adminapi.CodeForbidden}, {remove, "c", `"count":2,"skipped":1`},
		{atollpb.AccessOp_ACCESS_OP_SLOWLOG, "", `"entries"`}, {atollpb.AccessOp_ACCESS_OP_SLOWLOG_ARGUMENTS, "", adminapi.CodeForbidden},
	} {
		if got := serve(c.op, c.subject, func() {}); !strings.Contains(got, c.want) {
			t.Errorf("%v %s: got %s, want %s", c.op, c.subject, got, c.want)
		}
	}
	if list := serve(atollpb.AccessOp_ACCESS_OP_LIST_COMMANDS, "", nil); strings.Contains(list, `"FLUSHALL"`) || !strings.Contains(list, `"FLUSHDB"`) {
		t.Errorf("the commands are %.200s", list)
	}
	if got := serve(run, "SET cache:3 v", func() { exectest.SetRules(t, b, "+@read") }); !strings.Contains(got, "NOPERM") {
		t.Errorf("after a change of the rules: %s", got)
	}
	if got := serve(atollpb.AccessOp_ACCESS_OP_SLOWLOG, "", nil); got != adminapi.CodeForbidden {
		t.Errorf("the slow log without SLOWLOG GET: %s", got)
	}
	expectKeys(t, b, free, "config:1")
}

func TestUserNames(t *testing.T) {
	b, s, free := exectest.WithRules(t, "~old")
	newer := exectest.AppToken("t-newer", commandtest.AID, "newer", "~new")
	newer.CreatedMs = 1
	exectest.SetRules(t, b, "~old", newer, exectest.AppToken("t-b-app", commandtest.BID, "other", "~b"))
	exectest.Expect(t, b, b.Session(t, ""), "AUTH app "+exectest.AppSecret, "+OK", "AUTH a "+exectest.AppSecret, "+OK", "AUTH default "+exectest.AppSecret, "+OK", "HELLO 2 AUTH app newer", "*14",
		"AUTH app other", "+OK", "GET b", "$-1", "AUTH app "+commandtest.AWriteSecret, "-WRONGPASS")
	exectest.Expect(t, b, free, "ACL USERS", "*3\r\n$3\r\napp\r\n", "ACL DRYRUN app get new", "+OK", "ACL DRYRUN t-app get old", "+OK", "ACL GETUSER t-b-app", "$-1")
	exectest.Expect(t, b, s, "ACL DRYRUN app get old", "+OK")
	if got := b.Do(t, s, "CLIENT", "INFO"); !strings.Contains(got, " user=app ") {
		t.Errorf("CLIENT INFO is %q", got)
	}
	b.Session(t, "newer")
	exectest.Expect(t, b, b.Session(t, commandtest.AdminSecret), "CLIENT KILL USER app", "-ERR No such user")
	exectest.Expect(t, b, free, "CLIENT KILL USER app", ":2")
}

func TestP6ACLLogIsPerNamespace(t *testing.T) {
	b, s, _ := exectest.WithRules(t, "~a")
	exectest.Expect(t, b, s, "GET private", exectest.DeniedKey)
	secret := "atoll_" + strings.Repeat("x", 40)
	for i, line := range []string{"AUTH a wrong", "AUTH typo " + exectest.AppSecret, "AUTH b wrong", "AUTH app wrong", "AUTH typo " + commandtest.AdminSecret, "AUTH " + secret + " a"} {
		client := b.Registry.Open(command.Peer{Remote: fmt.Sprintf("192.0.2.%d:1", 10+i)}, 0, time.Now(), nil)
		exectest.Expect(t, b, client, line, "-WRONGPASS")
		b.Registry.Remove(client)
	}
	runForAPI(t.Context(), b, commandtest.AID, false, "SET k v", func() {})
	logOf := func(secret string) string {
		lines := exectest.ACLLogOf(t, &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, secret)}, "object", "username")
		return strings.Join(slices.Sorted(slices.Values(lines)), ", ")
	}
	for secret, want := range map[string]string{
		commandtest.AReadSecret:   "AUTH a, AUTH typo, private app",
		commandtest.BWriteSecret:  "AUTH b",
		commandtest.DefaultSecret: "",
		commandtest.AdminSecret:   "AUTH (redacted), AUTH a, AUTH app, AUTH b, AUTH typo, AUTH typo, private app",
	} {
		if got := logOf(secret); got != want {
			t.Errorf("%s sees %q, want %q", secret, got, want)
		}
	}
	exectest.Expect(t, b, s, "ACL LOG RESET", "+OK", "ACL LOG", "*0")
	if got := logOf(commandtest.BWriteSecret); got != "AUTH b" {
		t.Errorf("after another namespace's reset: %q", got)
	}
}

// Package permission gives a call's first key the access of the first key specification, and all others that of the last.
func TestKeySpecificationsSuitRules(t *testing.T) {
	var check func([]family.Spec)
	check = func(specs []family.Spec) {
		for i := range specs {
			s := &specs[i]
			check(s.Subs)
			uses := s.Keys.Uses
			if len(uses) > 1 && (uses[0].Last != 0 || uses[0].Number || uses[0].Word != "" || s.UsesOf != nil) {
				t.Errorf("%s: the first key specification must be a single key", s.Name)
			}
			if len(uses) > 2 && !uses[1].Unknown && !slices.Equal(uses[1].Flags, uses[len(uses)-1].Flags) {
				t.Errorf("%s: the keys after the first need different access", s.Name)
			}
			if s.Group == "search" && slices.Contains([]string{"ft.create", "ft.alter", "ft.aliasadd", "ft.aliasupdate", "ft.aliasdel", "set"}, s.Name) {
				continue // They are exclusive, but change no keys.
			}
			categories := reference.CategoriesOf(reference.Command{Spec: s, FullName: s.Name})
			if s.Scope == family.ScopeTenant && s.Flags&family.FlagExclusive != 0 && s.Group != "" && !s.Keys.MayHaveKeys() && !slices.Contains(categories, "dangerous") {
				t.Errorf("%s changes keys that it doesn't name, but isn't in @dangerous", s.Name)
			}
		}
	}
	check(command.All())
}

// pipelineUnder returns a function that executes a pipeline of 16 times the same command, with a token that has the rules.
func pipelineUnder(tb testing.TB, rules, line string) func() {
	b, s, free := exectest.WithRules(tb, rules)
	b.Do(tb, free, "MSET", "cache:user:1", "value", "config:limit", "value")
	cmds, flush := pipelineOf(slices.Repeat([]string{line}, 16)...), func() error { return nil }
	return func() {
		s.Out.Reset(1 << 20)
		if err := b.Executor.Execute(tb.Context(), s, cmds, flush); err != nil || s.Out.Bytes()[0] == '-' {
			tb.Fatalf("%s answered %s (%v)", line, s.Out.Bytes(), err)
		}
	}
}

var linesUnderRules = []string{"GET cache:user:1", "GET config:limit", "SET cache:user:1 value", "MGET cache:user:1 cache:user:2 config:limit"}

func TestRulesAllocateNothing(t *testing.T) {
	for _, line := range linesUnderRules {
		without, with := testing.AllocsPerRun(100, pipelineUnder(t, "", line)), testing.AllocsPerRun(100, pipelineUnder(t, exectest.ExampleRules, line))
		if with >= without+16 {
			t.Errorf("16 times %s: %v allocations with rules, and %v without", line, with, without)
		}
	}
}

// BenchmarkRules shows the cost of rules in the executor alone, without the network that usually takes most of the time.
func BenchmarkRules(b *testing.B) {
	for _, line := range linesUnderRules {
		for _, c := range []struct{ name, rules string }{{"without", ""}, {"with", exectest.ExampleRules}} {
			b.Run(strings.ReplaceAll(line, " ", "_")+"/"+c.name, func(b *testing.B) {
				run := pipelineUnder(b, c.rules, line)
				b.ReportAllocs()
				for b.Loop() {
					run()
				}
			})
		}
	}
}
