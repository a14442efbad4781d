package command_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/tidwall/redcon"
)

const exemptSecret = "exempt-secret"

// addExemptToken gives namespace A an exempt token with exemptSecret.
func addExemptToken(t *testing.T, b *commandtest.Bench, role atollpb.Role) {
	token := commandtest.Token("t-exempt", commandtest.AID, exemptSecret, role)
	token.Exempt = true
	v := b.Node.Views.Current()
	b.InstallView(t, &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true, Tokens: []*atollpb.Token{token}})
}

func TestExemptReadsSpendNoRates(t *testing.T) {
	for name, limits := range map[string]*atollpb.Limits{
		"commands": {CommandsPerSecond: exectest.HardLimit(1)}, "requests": {InBytesPerSecond: exectest.HardLimit(1)}, "replies": {OutBytesPerSecond: exectest.HardLimit(1)},
	} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.NewFrozen(t)
			addExemptToken(t, b, atollpb.Role_ROLE_READ_ONLY)
			tool, app := b.Session(t, exemptSecret), b.Session(t, commandtest.AWriteSecret)
			exectest.Expect(t, b, app, "SET k v", "+OK")
			exectest.SetLimits(t, b, limits)
			exectest.Expect(t, b, tool, "GET k", "$1", "EVAL_RO return(redis.call('GET','k')) 0", "$1", "MULTI", "+OK", "GET k", "+QUEUED", "EXEC", "*1", "SET k w", "-NOPERM")
			exectest.Expect(t, b, app, "GET k", "$1", "GET k", "-LIMIT")
			exectest.Expect(t, b, tool, "GET k", "$1", "AUTH "+commandtest.AReadSecret, "+OK", "GET k", "-LIMIT", "AUTH "+exemptSecret, "+OK", "GET k", "$1")
		})
	}
}

func TestWritesAreNeverExempt(t *testing.T) {
	b := commandtest.NewFrozen(t)
	addExemptToken(t, b, atollpb.Role_ROLE_READ_ONLY)
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(1)})
	app := b.Session(t, commandtest.AWriteSecret)
	got := b.Pipeline(t, app, exectest.Words("MULTI", "SET a 1", "AUTH "+exemptSecret, "EXEC")...)
	if !strings.Contains(got, "can't switch") {
		t.Errorf("a transaction that becomes exempt gets %q", got)
	}
	exectest.Expect(t, b, app, "SET b 1", "-LIMIT keys")
	addExemptToken(t, b, atollpb.Role_ROLE_READ_WRITE) // The metadata service refuses such a token.
	exectest.Expect(t, b, b.Session(t, exemptSecret), "SET b 1", "-LIMIT keys")
}

func TestExemptConnectionsTakeNoSlot(t *testing.T) {
	b := commandtest.New(t)
	addExemptToken(t, b, atollpb.Role_ROLE_READ_ONLY)
	exectest.SetLimits(t, b, &atollpb.Limits{Connections: exectest.HardLimit(1)})
	first, app, second := b.Session(t, ""), b.Session(t, ""), b.Session(t, "")
	exectest.Expect(t, b, first, "AUTH "+exemptSecret, "+OK")
	exectest.Expect(t, b, app, "AUTH "+commandtest.AWriteSecret, "+OK")
	exectest.Expect(t, b, second, "AUTH "+exemptSecret, "+OK", "AUTH "+commandtest.AWriteSecret, "-LIMIT connections")
	exectest.Expect(t, b, app, "AUTH "+exemptSecret, "+OK")
	exectest.Expect(t, b, second, "AUTH "+commandtest.AWriteSecret, "+OK")
}

func TestExemptReadsAreNotCounted(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := exectest.NewKeysBench(t)
		addExemptToken(t, b.Bench, atollpb.Role_ROLE_READ_ONLY)
		b.Do("MSET", "a", "1", "b", "2")
		answer := make(chan *atollpb.AccessResponse)
		go func() {
			answer <- b.Serve(atollpb.AccessOp_ACCESS_OP_HOT_KEYS, &atollpb.AccessRequest{DurationMs: 100})
		}()
		bubbletest.Wait()
		// In one iteration of an event loop, whichever session comes first.
		tool, app := b.Bench.Session(t, exemptSecret), b.Bench.Session(t, commandtest.AWriteSecret)
		reads := pipelineOf("GET a", "GET missing")
		executeShared(t, b.Bench.Executor.NewBatcher(), []*command.Session{tool, app}, [][]redcon.Command{reads, pipelineOf("GET b")})
		executeShared(t, b.Bench.Executor.NewBatcher(), []*command.Session{app, tool}, [][]redcon.Command{pipelineOf("GET b"), reads})
		exectest.Expect(t, b.Bench, tool, "EVAL_RO return(redis.call('GET','a')) 0", "$1", "SCAN 0 TYPE string", "*2", "DUMP a", "$")
		b.Serve(atollpb.AccessOp_ACCESS_OP_GET_KEY, &atollpb.AccessRequest{Subject: []byte("a")})

		var hot adminapi.HotKeys
		if err := json.Unmarshal((<-answer).Result, &hot); err != nil || describeHotKeys(hot) != "0:b=2/0" {
			t.Errorf("the hot keys are %s: %v", describeHotKeys(hot), err)
		}
		if info := b.Do("INFO", "stats"); !strings.Contains(info, "keyspace_hits:2\r") || !strings.Contains(info, "keyspace_misses:0\r") {
			t.Errorf("got %s", info)
		}
	})
}

func TestKeyBrowserIsExemptForAdmins(t *testing.T) {
	b := exectest.NewKeysBench(t)
	b.Do("SET", "k", "v")
	exectest.SetLimits(t, b.Bench, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(1)})
	list := func(r *atollpb.AccessRequest) string {
		return b.Serve(atollpb.AccessOp_ACCESS_OP_LIST_KEYS, r).ProblemCode
	}
	if codes := list(&atollpb.AccessRequest{}) + list(&atollpb.AccessRequest{}) + list(&atollpb.AccessRequest{SignedIn: true}); codes != "" {
		t.Errorf("an admin gets %s", codes)
	}
	b.Do("GET", "k")
	if code := list(&atollpb.AccessRequest{SignedIn: true, Tenant: true}); code != adminapi.CodeTooMuch {
		t.Errorf("a signed-in tenant gets %q", code)
	}
	b.Token = b.Bench.Session(t, commandtest.AWriteSecret).Grant().TokenID
	if code := list(&atollpb.AccessRequest{}); code != adminapi.CodeTooMuch {
		t.Errorf("a tenant's token gets %q", code)
	}
}

// Sixteen exempt connections get as much as another tenant's one. They leave the namespace's own limit on execution time to its application.
func TestP9ExemptReadsTakeAFairShare(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newSharedNode(t, 2)
		addExemptToken(t, n.Bench, atollpb.Role_ROLE_READ_ONLY)
		exectest.SetLimits(t, n.Bench, &atollpb.Limits{ExecutionMsPerSecond: exectest.HardLimit(100)})
		lines := exectest.Words("HEAVY k 50")
		rounds := measureRounds(n.repeat(t, exemptSecret, 16, lines), n.repeat(t, commandtest.BWriteSecret, 1, lines), n.repeat(t, commandtest.AWriteSecret, 1, lines))
		if ratio := rounds[0] / rounds[1]; ratio < 0.8 || ratio > 1.2 {
			t.Errorf("the tool and the other tenant complete %v requests", rounds[:2])
		}
		if own := rounds[2]; own < 36 || own > 44 {
			t.Errorf("the namespace's application completes %v requests, want the 40 that its limit allows", own)
		}
	})
}
