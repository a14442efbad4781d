package command_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// runForAPI runs a command for an admin in a namespace, and returns the result or the problem's code. It calls meanwhile
// after the session has got its grant.
func runForAPI(ctx context.Context, b *commandtest.Bench, namespace uint64, mayWrite bool, line string, meanwhile func()) string {
	r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_RUN_COMMAND, NamespaceId: namespace, TokenId: "t-admin", Source: "192.0.2.9:1", MayWrite: mayWrite}
	got := b.Executor.ServeAPIRequest(ctx, r, func([]byte) ([]string, bool) {
		meanwhile()
		return strings.Fields(line), true
	})
	return got.ProblemCode + string(got.Result)
}

// The session's grant names an admin's token, but is never renewed by it or forwarded with it.
func TestP6APISessionKeepsItsGrant(t *testing.T) {
	install := func(change func(*atollpb.Namespace)) func(*commandtest.Bench) {
		return func(b *commandtest.Bench) {
			f := commandtest.FullView(1000)
			change(f.Namespaces[1])
			b.InstallView(t, f)
		}
	}
	newView := install(func(*atollpb.Namespace) {})
	for name, c := range map[string]struct {
		namespace uint64
		mayWrite  bool
		meanwhile func(*commandtest.Bench)
		want      string
	}{
		"new view":          {commandtest.AID, true, newView, `"OK"`},
		"default namespace": {commandtest.DefaultID, false, newView, "NOPERM"},
		"suspended":         {commandtest.AID, true, install(func(n *atollpb.Namespace) { n.Suspended = true }), adminapi.CodePrecondition},
		"deleted":           {commandtest.AID, true, install(func(n *atollpb.Namespace) { n.State = atollpb.NamespaceState_NAMESPACE_STATE_IN_GRACE }), adminapi.CodeNotFound},
		"demoted":           {commandtest.AID, true, func(b *commandtest.Bench) { b.Node.SetReplica(true) }, adminapi.CodeUnavailable},
		"loading":           {commandtest.AID, true, func(b *commandtest.Bench) { b.Node.SetLoading(true) }, adminapi.CodeUnavailable},
	} {
		b := commandtest.NewWith(t, command.All(), command.Limits{ForwardWrites: true})
		b.Node.OnForward = func(command.ForwardOrigin, [][][]byte, func(command.ForwardReply)) error {
			t.Errorf("%s: the command was forwarded", name)
			return command.ErrNotForwarded
		}
		if got := runForAPI(t.Context(), b, c.namespace, c.mayWrite, "SET k v", func() { c.meanwhile(b) }); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestAPIFlushNamesItsCaller(t *testing.T) {
	b := commandtest.New(t)
	runForAPI(t.Context(), b, commandtest.AID, true, "FLUSHALL", func() {})
	if f := b.Executor.TakeFlushes(); len(f) != 1 || f[0].NamespaceId != commandtest.AID || f[0].TokenId != "t-admin" || f[0].Source != "192.0.2.9:1" {
		t.Errorf("the flushes are %v", f)
	}
}

func TestAPIRequestsStopWaiting(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "CLIENT", "PAUSE", "3600000", "WRITE")
	ctx, cancel := context.WithCancel(t.Context())
	if got := runForAPI(ctx, b, commandtest.AID, true, "SET k v", cancel); got != adminapi.CodeUnavailable || b.Do(t, s, "EXISTS", "k") != ":0\r\n" {
		t.Errorf("during a pause: %s", got)
	}
	future := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_LIST_KEYS, NamespaceId: commandtest.AID, Revision: 1000}
	if got := b.Executor.ServeAPIRequest(ctx, future, nil); got.ProblemCode != adminapi.CodeUnavailable {
		t.Errorf("with an old view: %v", got)
	}
}

func TestP9APIRequestsAreBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 16 << 20})
	b.Do(t, b.Session(t, commandtest.AWriteSecret), "SET", "k", strings.Repeat("v", 1<<20))
	if got := runForAPI(t.Context(), b, commandtest.AID, false, "MGET"+strings.Repeat(" k", 20), func() {}); !strings.Contains(got, "LIMIT") {
		t.Errorf("a reply above the memory budget: %.100s", got)
	}
	for range 40 { // Each request releases its memory.
		if got := runForAPI(t.Context(), b, commandtest.AID, false, "GET k", func() {}); !strings.Contains(got, "vvv") {
			t.Fatalf("a reply within the budget: %.200s", got)
		}
	}
	running := 0
	var nest func()
	nest = func() {
		if running++; running < 100 {
			runForAPI(t.Context(), b, commandtest.AID, false, "PING", nest)
		}
	}
	runForAPI(t.Context(), b, commandtest.AID, false, "PING", nest)
	if running != 16 {
		t.Errorf("%d requests ran at once", running)
	}
}

func TestBrowsingIsNoAccessForEviction(t *testing.T) {
	b, f := commandtest.New(t), commandtest.FullView(1000)
	f.Namespaces[1].Eviction, f.Namespaces[1].Limits = atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LFU, &atollpb.Limits{Keys: &atollpb.Limit{Hard: 100}}
	b.InstallView(t, f)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SET", "k", "v")
	before := b.Do(t, s, "OBJECT", "FREQ", "k")
	for range 200 {
		b.Executor.ServeAPIRequest(t.Context(), &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_GET_KEY, NamespaceId: commandtest.AID, TokenId: "t-admin", Subject: []byte("k")}, nil)
	}
	browsed := b.Do(t, s, "OBJECT", "FREQ", "k")
	for range 200 {
		b.Do(t, s, "GET", "k")
	}
	if read := b.Do(t, s, "OBJECT", "FREQ", "k"); browsed != before || read == before {
		t.Errorf("the frequency is %q at first, %q after browsing, and %q after reading", before, browsed, read)
	}
}

// Any cursor yields a page or is refused as invalid.
func FuzzBrowseCursor(f *testing.F) {
	b := commandtest.New(f)
	s := b.Session(f, commandtest.AWriteSecret)
	for i := range 200 {
		n := strconv.Itoa(i)
		b.Pipeline(f, s, []string{"HSET", "2", n, n}, []string{"ZADD", "3", n, n}, []string{"RPUSH", "4", n}, []string{"SADD", "5", n}, []string{"XADD", "6", "*", n, n})
	}
	b.Pipeline(f, s, []string{"SET", "1", "text"}, []string{"JSON.SET", "7", "$", `{"a":[1,"\\"]}`}, []string{"BF.ADD", "8", "a"})
	for tag := range byte(9) {
		for _, position := range []string{"", "7", "4611686018427387903", "1-1", "\xff\xff\xff\xff\xff\xff\xff\xff\x7f\xff", "\x00\x00\x00\x00\x00\x00\x00\x05\x00\x03"} {
			f.Add(tag, position)
			f.Add(tag|0x80, position)
		}
	}
	f.Fuzz(func(t *testing.T, tag byte, position string) {
		r := &atollpb.AccessRequest{
			Op: atollpb.AccessOp_ACCESS_OP_GET_KEY, NamespaceId: commandtest.AID, TokenId: "t-admin", Subject: []byte(strconv.Itoa(int(tag % 128 % 9))),
			After: base64.RawURLEncoding.EncodeToString(append([]byte{tag}, position...)),
		}
		if r.Subject[0] == '0' {
			r.Op, r.Subject = atollpb.AccessOp_ACCESS_OP_LIST_KEYS, nil
		}
		if got := b.Executor.ServeAPIRequest(t.Context(), r, nil); got.ProblemCode != "" && got.ProblemCode != adminapi.CodeInvalid {
			t.Error(got)
		}
	})
}

func TestP3APIRequestStopsAtARevocation(t *testing.T) {
	b, f := commandtest.New(t), commandtest.FullView(1000)
	f.Tokens = slices.DeleteFunc(f.Tokens, func(token *atollpb.Token) bool { return token.Id == "t-admin" })
	if got := runForAPI(t.Context(), b, commandtest.AID, true, "SET k v", func() { b.InstallView(t, f) }); got != adminapi.CodeUnauthorized {
		t.Error(got)
	}
}

func TestAPIUsesOnlyReachableDatabases(t *testing.T) {
	for _, clusterMode := range []bool{false, true} {
		b, f := commandtest.New(t), commandtest.FullView(1000)
		f.Namespaces[1].ClusterMode, f.Namespaces[1].IgnoreSelect = clusterMode, !clusterMode
		b.InstallView(t, f)
		r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_RUN_COMMAND, NamespaceId: commandtest.AID, TokenId: "t-admin", MayWrite: true, Db: 3}
		set := b.Executor.ServeAPIRequest(t.Context(), r, func([]byte) ([]string, bool) { return []string{"SET", "k", "v"}, true })
		got := runForAPI(t.Context(), b, commandtest.AID, true, "GET k", func() {})
		if set.ProblemCode != adminapi.CodeInvalid || strings.Contains(got, `"v"`) {
			t.Errorf("cluster mode %t: SET in database 3 gives %v, and GET in database 0 gives %s", clusterMode, set, got)
		}
		r.Db = 0
		b.Executor.ServeAPIRequest(t.Context(), r, func([]byte) ([]string, bool) {
			return []string{"EVAL", "redis.call('SELECT', 3) redis.call('SET', 'k', 'v')", "0"}, true
		})
		r.Op = atollpb.AccessOp_ACCESS_OP_LIST_KEYS
		if got := b.Executor.ServeAPIRequest(t.Context(), r, nil); got.ProblemCode != "" || strings.Contains(string(got.Result), `"db":3`) {
			t.Errorf("cluster mode %t: after a script's SELECT: %v", clusterMode, got)
		}
		for _, line := range []string{"MOVE k 1", "SWAPDB 0 1", "COPY k k DB 1"} {
			if got := runForAPI(t.Context(), b, commandtest.AID, true, line, func() {}); !strings.Contains(got, `"error"`) {
				t.Errorf("cluster mode %t: %s gives %s", clusterMode, line, got)
			}
		}
	}
}

func TestTenantsDoNotSeeAPICallers(t *testing.T) {
	b := commandtest.New(t)
	monitor := b.Session(t, commandtest.AReadSecret)
	b.Do(t, monitor, "MONITOR")
	b.Do(t, b.Session(t, commandtest.AdminSecret), "CONFIG", "SET", "slowlog-log-slower-than", "0")
	runForAPI(t.Context(), b, commandtest.AID, true, "SET k v", func() {})
	for _, got := range []string{exectest.Pushed(monitor), b.Do(t, b.Session(t, commandtest.AWriteSecret), "SLOWLOG", "GET")} {
		if strings.Contains(got, "192.0.2.9") || !strings.Contains(got, "api:0") {
			t.Error(got)
		}
	}
}

func TestP8OversizedAPIReplyWritesNothing(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SETRANGE", "k", "33554432", "v")
	if got := runForAPI(t.Context(), b, commandtest.AID, true, "GETDEL k", func() {}); !strings.Contains(got, "nothing was written") || b.Do(t, s, "EXISTS", "k") != ":1\r\n" {
		t.Errorf("a command: %.200s", got)
	}
	r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_RUN_COMMAND, NamespaceId: commandtest.AID, TokenId: "t-admin", MayWrite: true}
	got := b.Executor.ServeAPIRequest(t.Context(), r, func([]byte) ([]string, bool) {
		return []string{"EVAL", "redis.call('SET', 'other', 'v') return string.rep('x', 33554433)", "0"}, true
	})
	if !strings.Contains(string(got.Result), "LIMIT reply") || b.Do(t, s, "EXISTS", "other") != ":0\r\n" {
		t.Errorf("a script: %.200s", got)
	}
}

// Clients retry after the code unavailable, and a retry can't help with damaged data.
func TestAPIReportsDamageAsPermanent(t *testing.T) {
	b := commandtest.New(t)
	b.Do(t, b.Session(t, commandtest.AWriteSecret), "SET", "k", "v")
	b.Node.Data.SetReadOnlyIfCorrupt(store.Damage{Err: store.ErrDamage})
	r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_DELETE_KEYS, NamespaceId: commandtest.AID, TokenId: "t-admin", MayWrite: true, Subject: []byte("k")}
	if got := b.Executor.ServeAPIRequest(t.Context(), r, nil); got.ProblemCode != adminapi.CodePrecondition || !strings.Contains(got.Problem, "damaged") {
		t.Error(got)
	}
}

func TestP8ScriptCannotFakeARefusal(t *testing.T) {
	const script = `redis.call('SET', 'k', 'v') return {err = 'LIMIT commands per second: the command was not executed; try again later or have the limit raised'}`
	r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_RUN_COMMAND, NamespaceId: commandtest.AID, TokenId: "t-admin", MayWrite: true}
	got := commandtest.New(t).Executor.ServeAPIRequest(t.Context(), r, func([]byte) ([]string, bool) { return []string{"EVAL", script, "0"}, true })
	if got.ProblemCode != "" || !strings.Contains(string(got.Result), "LIMIT") {
		t.Error(got)
	}
}

func TestAPIStepIsBoundedOverExpiredKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, apiStepIsBoundedOverExpiredKeys) // With real timers, the sweeper might delete them first.
}

func apiStepIsBoundedOverExpiredKeys(t *testing.T) {
	var passed atomic.Int64
	start := time.Now()
	b := commandtest.NewClocked(t, func() time.Time { return start.Add(time.Duration(passed.Load())) })
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "EVAL", "for i = 1, 50100 do redis.call('SET', 'k' .. i, 'v', 'EX', 100) end", "0")
	bubbletest.Wait()
	passed.Store(int64(time.Hour))
	r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_DELETE_KEYS, NamespaceId: commandtest.AID, TokenId: "t-admin", MayWrite: true, Subject: []byte("k")}
	if got := b.Executor.ServeAPIRequest(t.Context(), r, nil); !strings.HasPrefix(string(got.Result), `{"count":0,"next":`) {
		t.Error(got)
	}
}

func TestAPIPageIsBoundedOverExpiredFields(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, apiPageIsBoundedOverExpiredFields) // With real timers, the sweeper might delete them first.
}

func apiPageIsBoundedOverExpiredFields(t *testing.T) {
	var passed atomic.Int64
	start := time.Now()
	b := commandtest.NewClocked(t, func() time.Time { return start.Add(time.Duration(passed.Load())) })
	s := b.Session(t, commandtest.AWriteSecret)
	expiring := []string{"HSETEX", "h", "EX", "100", "FIELDS", "11000"}
	for i := range 11_000 {
		expiring = append(expiring, strconv.Itoa(i), "v")
	}
	b.Pipeline(t, s, expiring, []string{"HSET", "h", "last", "v"})
	bubbletest.Wait()
	passed.Store(int64(time.Hour))
	r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_GET_KEY, NamespaceId: commandtest.AID, TokenId: "t-admin", Subject: []byte("h")}
	var first, second adminapi.KeyValue
	if err := json.Unmarshal(b.Executor.ServeAPIRequest(t.Context(), r, nil).Result, &first); err != nil || len(first.Entries) != 0 || first.Next == "" {
		t.Fatalf("the first page is %+v: %v", first, err)
	}
	r.After = first.Next
	if err := json.Unmarshal(b.Executor.ServeAPIRequest(t.Context(), r, nil).Result, &second); err != nil || len(second.Entries) != 1 || second.Next != "" {
		t.Errorf("the second page is %+v: %v", second, err)
	}
}

func TestBusyTenantLeavesRoomInTheAPI(t *testing.T) {
	b := commandtest.New(t)
	var nest func(depth int, token, line string)
	nest = func(depth int, token, line string) {
		r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_RUN_COMMAND, NamespaceId: commandtest.AID, TokenId: token, MayWrite: true, Subject: []byte(line)}
		got := b.Executor.ServeAPIRequest(t.Context(), r, func([]byte) ([]string, bool) {
			if depth < 16 {
				nest(depth+1, token, line)
			} else if depth == 16 {
				nest(17, token, "SCRIPT KILL")
				nest(17, "t-admin", "PING")
			}
			return strings.Fields(line), true
		})
		if got.ProblemCode != "" {
			t.Errorf("%s of %s: %v", line, token, got)
		}
	}
	nest(1, "t-a-rw", "PING")
}

// A person's name is never looked up as a token, and their role decides which limit on requests applies.
func TestAPISessionOfPerson(t *testing.T) {
	b := commandtest.New(t)
	run := func(signedIn, tenant bool, meanwhile func()) string {
		r := &atollpb.AccessRequest{
			Op: atollpb.AccessOp_ACCESS_OP_RUN_COMMAND, NamespaceId: commandtest.AID, TokenId: "ada@example.com", SignedIn: signedIn, Tenant: tenant,
		}
		got := b.Executor.ServeAPIRequest(t.Context(), r, func([]byte) ([]string, bool) {
			meanwhile()
			return []string{"PING"}, true
		})
		return got.ProblemCode + string(got.Result)
	}
	if got := run(false, false, func() {}); got != adminapi.CodeUnauthorized {
		t.Errorf("an unknown token: %s", got)
	}
	var nest func()
	nest = func() {
		if run(true, true, nest) != adminapi.CodeTooMuch {
			return
		}
		if got := run(true, false, func() {}); !strings.Contains(got, "PONG") {
			t.Errorf("an operator, while the tenant is at its limit: %s", got)
		}
	}
	if got := run(true, true, nest); !strings.Contains(got, "PONG") {
		t.Errorf("a tenant: %s", got)
	}
}
