package command_test

import (
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// These tests try to get what a token's rules deny by another port, another command or a change of the token.

func TestRulesAndSentinelEvents(t *testing.T) {
	for _, c := range []struct {
		rules, line string
		ownPort     bool
	}{
		{"&events.*", "PSUBSCRIBE *", true}, {"-@all", "PSUBSCRIBE *", true}, {"-@pubsub", "SUBSCRIBE +switch-master private", true},
		{"&events.*", "SUBSCRIBE +switch-master", false}, {"&events.*", "PSUBSCRIBE [-+]switch-master", false},
	} {
		b, _, free := exectest.WithRules(t, c.rules)
		setPrimary := func(revision uint64, nodes ...string) {
			f := exectest.GroupOf(revision, nodeA, nodes...)
			f.Tokens = append(f.Tokens, exectest.AppToken("t-app", commandtest.AID, exectest.AppSecret, c.rules))
			b.Executor.HandleTopologyChanges(b.InstallView(t, f))
		}
		setPrimary(200, nodeA, nodeB)
		s := exectest.ConnectFrom(t, b, "192.0.2.9:1", c.ownPort).Session
		exectest.Expect(t, b, s, "AUTH "+exectest.AppSecret, "+OK", c.line, "*3")
		exectest.Expect(t, b, free, "PUBLISH private secret", ":0", "PUBLISH +switch-master secret", ":0")
		setPrimary(201, nodeB, nodeA)
		if got := heard(s); strings.Contains(got, "secret") || !strings.Contains(got, "mymaster 10.0.0.1 6379 10.0.0.2 6380") {
			t.Errorf("%+v: the subscriber gets %q", c, got)
		}
		if !s.CredentialsValid(b.Node.Views.Current(), 0) {
			t.Errorf("%+v: the subscriber would be closed", c)
		}
	}
}

func TestRulesOnSentinelPort(t *testing.T) {
	b, onDataPort, _ := exectest.WithRules(t, "&a")
	exectest.Expect(t, b, onDataPort, "PSUBSCRIBE *", exectest.DeniedChannel, "SUBSCRIBE +sdown b", exectest.DeniedChannel, "PUBLISH +sdown m", exectest.DeniedChannel)
	exectest.SetRules(t, b, "")
	s, earlier := exectest.ConnectFrom(t, b, "192.0.2.9:1", true).Session, exectest.ConnectFrom(t, b, "192.0.2.9:2", true).Session
	exectest.Expect(t, b, earlier, "AUTH "+exectest.AppSecret, "+OK", "PSUBSCRIBE *", "*3")
	exectest.SetRules(t, b, "-@all &a")
	if earlier.CredentialsValid(b.Node.Views.Current(), 0) {
		t.Error("a subscriber from before the rules stays")
	}
	exectest.Expect(t, b, s, "AUTH "+exectest.AppSecret, "+OK", "PING", "+PONG", "ROLE", "*2", "CLIENT SETNAME x", "+OK", "CLIENT LIST", exectest.DeniedCommand,
		"CLIENT KILL ID 1", exectest.DeniedCommand, "CLIENT TRACKING ON BCAST", exectest.DeniedCommand, "CLIENT TRACKING ON OPTIN", "+OK")
}

func TestRulesAndAuthWhileListening(t *testing.T) {
	b, _, free := exectest.WithRules(t, "-monitor &a")
	monitor, subscriber := b.Session(t, commandtest.BWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, monitor, "MONITOR", "+OK", "AUTH "+exectest.AppSecret, "-NOPERM")
	if exectest.Expect(t, b, free, "SET k secret", "+OK"); strings.Contains(heard(monitor), "secret") {
		t.Error("the monitor sees the token's namespace")
	}
	exectest.Expect(t, b, subscriber, "HELLO 3", "%7", "SUBSCRIBE b", ">3", "AUTH "+exectest.AppSecret, "-NOPERM", "UNSUBSCRIBE b", ">3", "SUBSCRIBE a", ">3", "AUTH "+exectest.AppSecret, "+OK")
	// Subscriptions in another namespace end anyway.
	exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), "HELLO 3", "%7", "SUBSCRIBE b", ">3", "AUTH "+exectest.AppSecret, ">3\r\n$11\r\nunsubscribe")
}

func TestRulesAndAuthInTransaction(t *testing.T) {
	b, _, free := exectest.WithRules(t, "~a &a")
	exectest.Expect(t, b, free, "MULTI", "+OK", "AUTH "+exectest.AppSecret, exectest.Queued, "SET b v", exectest.Queued, "EXEC", "*2\r\n-ERR the token has rules", "GET b", "$1")
}

func TestRulesAndDatabases(t *testing.T) {
	b, s, _ := exectest.WithRules(t, "-select")
	for _, op := range []atollpb.AccessOp{atollpb.AccessOp_ACCESS_OP_RUN_COMMAND, atollpb.AccessOp_ACCESS_OP_LIST_KEYS} {
		for db, want := range []string{"", adminapi.CodeForbidden} {
			r := &atollpb.AccessRequest{Op: op, NamespaceId: commandtest.AID, TokenId: "t-app", Db: uint32(db)}
			if got := b.Executor.ServeAPIRequest(t.Context(), r, func([]byte) ([]string, bool) { return []string{"DBSIZE"}, true }); got.ProblemCode != want {
				t.Errorf("%v in database %d: %v", op, db, got)
			}
		}
	}
	b.Do(t, s, "IMPORT", "BEGIN", "x", "", "1")
	exectest.Expect(t, b, s, "IMPORT APPLY x 1 2 STRICT 0 3 SET k v", ":1", "IMPORT APPLY x 2 3 STRICT 1 3 SET k v", "-IMPORTAT 0 "+exectest.DeniedCommand[1:]+"select")
}

func TestRulesAndImportThatFlushes(t *testing.T) {
	for rules, denied := range map[string]string{"-flushall": "flushall", "-function|flush": "function|flush"} {
		b, s, free := exectest.WithRules(t, rules)
		exectest.Expect(t, b, free, "SET k v", "+OK")
		if got := b.Do(t, s, "IMPORT", "BEGIN", "x", "", "1", "HOLD", "REPLACE"); !strings.HasPrefix(got, exectest.DeniedCommand+denied) {
			t.Errorf("under %s: %q", rules, got)
		}
		exectest.Expect(t, b, free, "EXISTS k", ":1")
	}
	b, s, _ := exectest.WithRules(t, "-flushall")
	b.Do(t, s, "IMPORT", "BEGIN", "x", "", "1", "HOLD")
	exectest.Expect(t, b, s, "IMPORT APPLY x 1 2 STRICT 0 3 SET k v", ":1", "IMPORT BEGIN x 2 3 HOLD", exectest.DeniedCommand+"flushall")
}

func TestRulesAndImportedScriptOnReplica(t *testing.T) {
	primary, replica := exectest.NewReplicaAndPrimary(t)
	exectest.SetRules(t, primary, "-eval")
	exectest.SetRules(t, replica, "-eval")
	s := replica.Session(t, exectest.AppSecret)
	sha := strings.Fields(primary.Do(t, primary.Session(t, exectest.AppSecret), "SCRIPT", "LOAD", "return 1"))[1]
	replica.Do(t, s, "IMPORT", "BEGIN", "x", "", "1")
	exectest.Expect(t, replica, s, "IMPORT APPLY x 1 1 STRICT 0 3 EVAL return(1) 0", "-IMPORTAT 0 NOPERM",
		"IMPORT APPLY x 1 1 STRICT 0 3 EVALSHA "+sha+" 0 0 3 EVAL return(1) 0", "-IMPORTAT 1 NOPERM")
}

// Each key takes 40 steps for each of its bytes, which is allowed until the call has used its budget.
func TestRulesBoundTheMatchingOfACall(t *testing.T) {
	sizetest.MediumOrLong(t)
	b, s, free := exectest.WithRules(t, "~*"+strings.Repeat("a", 38)+"b")
	key := strings.Repeat("a", 4000) + "b"
	exectest.Expect(t, b, s, "EXISTS "+key, ":0")
	for _, keys := range [][]string{slices.Repeat([]string{key}, 150), {strings.Repeat("a", 600_000) + "b"}} {
		if got := b.Do(t, s, append([]string{"EXISTS"}, keys...)...); !strings.HasPrefix(got, exectest.DeniedKey) {
			t.Errorf("%d keys: %q", len(keys), got)
		}
	}
	for i := range 150 {
		b.Do(t, free, "SET", strings.Repeat("a", i)+key, "v")
	}
	r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_COUNT_KEYS, NamespaceId: commandtest.AID, TokenId: "t-app"}
	if got := string(b.Executor.ServeAPIRequest(t.Context(), r, nil).Result); !strings.Contains(got, `"next":"`) || strings.Contains(got, `"count":150`) {
		t.Errorf("one step of the API's scan: %.100s", got)
	}
}

func TestRulesAndOtherClientsArguments(t *testing.T) {
	const deniedAllChannels = "-NOPERM this user has no permissions to access all channels"
	b, s, free := exectest.WithRules(t, "&a")
	r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_SLOWLOG_ARGUMENTS, NamespaceId: commandtest.AID, TokenId: "t-app"}
	if got := b.Executor.ServeAPIRequest(t.Context(), r, nil); got.ProblemCode != adminapi.CodeForbidden {
		t.Errorf("the slow log's arguments: %v", got)
	}
	exectest.Expect(t, b, b.Session(t, exectest.AppSecret), "SLOWLOG GET", deniedAllChannels, "MONITOR", deniedAllChannels)

	load(t, b, free, library("l", "endless", "while true do end", ""))
	ended, caller := make(chan string), b.Session(t, commandtest.AWriteSecret)
	go func() { ended <- b.Do(t, caller, "FCALL", "endless", "1", "k", "secret") }()
	for !strings.Contains(b.Do(t, free, "FUNCTION", "STATS"), "secret") {
		time.Sleep(time.Millisecond)
	}
	for rules, shown := range map[string]bool{"&a": false, "~a": false, "%R~* -flushall": true} {
		exectest.SetRules(t, b, rules)
		if got := b.Do(t, s, "FUNCTION", "STATS"); strings.Contains(got, "secret") != shown || !strings.Contains(got, "endless") {
			t.Errorf("under %q: %q", rules, got)
		}
	}
	exectest.Expect(t, b, free, "FUNCTION KILL", "+OK")
	<-ended
}

// The quota check must not reveal the size of the keys that a denied pattern would read.
func TestRulesAndSortAtQuota(t *testing.T) {
	b, s, free := exectest.WithRules(t, "~a*")
	exectest.Expect(t, b, free, "SET private:1 "+strings.Repeat("v", 60_000), "+OK", "RPUSH a 1 1 1 1", ":4")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(100_000)})
	const line, denied = "SORT a GET private:* STORE a2", "-ERR GET option of SORT denied"
	exectest.Expect(t, b, free, line, "-LIMIT")
	exectest.Expect(t, b, s, line, denied, "MULTI", "+OK", line, exectest.Queued, "EXEC", "*1\r\n"+denied,
		"EVAL return(redis.pcall('sort','a','get','private:*','store','a2')) 0", denied)
}

func TestRulesChangeDuringExport(t *testing.T) {
	for rules, stays := range map[string]bool{"%R~* -psync &a": true, "~a": false, "-sync": false} {
		b, _, _ := exectest.WithRules(t, "")
		closed := false
		s := b.Registry.Open(command.Peer{}, 0, time.Now(), func() { closed = true })
		exectest.Expect(t, b, s, "AUTH "+exectest.AppSecret, "+OK")
		_ = b.Executor.Execute(t.Context(), s, []redcon.Command{{Args: [][]byte{[]byte("SYNC")}}}, func() error {
			if strings.Contains(string(s.Out.Bytes()), "$") {
				exectest.SetRules(t, b, rules)
			}
			s.Out.Reset(0)
			return nil
		})
		if closed == stays {
			t.Errorf("under %q: closed is %v", rules, closed)
		}
		b.Registry.Remove(s)
	}
}

func TestRulesAreWordedLikeRoles(t *testing.T) {
	b, s, free := exectest.WithRules(t, "-set ~a &a")
	for _, session := range []*command.Session{s, b.Session(t, commandtest.AReadSecret)} {
		exectest.Expect(t, b, session, "EVAL return(redis.pcall('set','a','v')) 0", exectest.DeniedInScript+"run the 'set' command")
	}
	for call, want := range map[string]string{
		"t-a-ro set a v": "User t-a-ro has no permissions to run the 'set' command", "app set a v": "User app has no permissions to run the 'set' command",
		"app get b": "User app has no permissions to access the 'b' key", "app publish b m": "User app has no permissions to access the 'b' channel",
	} {
		if got := b.Do(t, free, strings.Fields("ACL DRYRUN "+call)...); !strings.HasSuffix(got, "\n"+want+"\r\n") {
			t.Errorf("%s: %q", call, got)
		}
	}
}

func TestRulesForClusterSubcommands(t *testing.T) {
	const allowed = "-ERR This instance has cluster support disabled"
	b, s, _ := exectest.WithRules(t, "+cluster|slots +cluster|shards +eval")
	exectest.Expect(t, b, s, "CLUSTER Slots", allowed, "CLUSTER SHARDS", allowed, "CLUSTER NODES", exectest.DeniedCommand+"cluster|nodes'", "CLUSTER RESET", exectest.DeniedCommand+"cluster'",
		"EVAL return{redis.acl_check_cmd('cluster','slots'),redis.acl_check_cmd('cluster','nodes')} 0", "*2\r\n:1\r\n$-1")
	exectest.SetRules(t, b, "-cluster|nodes")
	exectest.Expect(t, b, s, "CLUSTER SLOTS", allowed, "CLUSTER NODES", exectest.DeniedCommand)
	exectest.SetRules(t, b, "-cluster")
	exectest.Expect(t, b, s, "CLUSTER SLOTS", exectest.DeniedCommand)
}

// The script's undeclared key restarts the batch.
func TestACLLogCountsOnceAfterRestart(t *testing.T) {
	b, s, free := exectest.WithRules(t, "~a")
	b.Pipeline(t, s, []string{"GET", "b"}, []string{"EVAL", "redis.pcall('get', 'c') return redis.call('get', 'a')", "0"})
	if got := exectest.ACLLogOf(t, &exectest.MemoryServer{TB: t, Bench: b, Session: free}, "count", "object"); !slices.Equal(got, []string{"1 c", "1 b"}) {
		t.Errorf("the log is %q", got)
	}
}

func TestRulesThatDontParseAreLogged(t *testing.T) {
	b := commandtest.New(t)
	var log strings.Builder
	b.Registry = command.NewRegistry()
	b.Executor = command.NewExecutor(command.Config{
		Node: b.Node, Sessions: b.Registry, Specs: command.All(), Env: b.Env, Yield: runtime.Gosched, Log: slog.New(slog.NewTextHandler(&log, nil)),
	})
	exectest.SetRules(t, b, "-later")
	b.Session(t, exectest.AppSecret)
	b.Session(t, exectest.AppSecret)
	if got := log.String(); strings.Count(got, "level=WARN") != 1 || !strings.Contains(got, "t-app") || !strings.Contains(got, "unknown command") {
		t.Errorf("the log is %q", got)
	}
}
