package command_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// scriptCallers lists the ways to run a script body that uses the key k.
var scriptCallers = map[string]func(body string) (prepare, call [][]string){
	"EVAL": func(body string) (_, call [][]string) { return nil, [][]string{{"EVAL", body, "1", "k"}} },
	"EVAL with an undeclared key": func(body string) (_, call [][]string) {
		return nil, [][]string{{"EVAL", body + " redis.call('exists','undeclared')", "1", "k"}}
	},
	"EVAL that raises an error": func(body string) (_, call [][]string) {
		return nil, [][]string{{"EVAL", body + " error('x')", "1", "k"}}
	},
	"EVAL in MULTI": func(body string) (_, call [][]string) {
		return nil, [][]string{{"MULTI"}, {"EVAL", body, "1", "k"}, {"EXEC"}}
	},
	"FCALL": func(body string) (prepare, call [][]string) {
		return [][]string{{"FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() " + body + " end)"}}, [][]string{{"FCALL", "f", "1", "k"}}
	},
}

// Each script uses five seconds' worth of one rate limit. With a burst of one second, commands are then refused for four seconds.
func TestScriptsPayForTheirCommands(t *testing.T) {
	for _, tt := range []struct {
		refusal, body string
		limits        *atollpb.Limits
	}{
		{"-LIMIT commands per second", "for i=1,500 do redis.call('strlen','k') end", &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(100)}},
		{"-LIMIT request bytes per second", "for i=1,5 do redis.call('set','k',string.rep('v',1e4)) end", &atollpb.Limits{InBytesPerSecond: exectest.HardLimit(10_000)}},
		{"-LIMIT reply bytes per second", "for i=1,5 do redis.call('get','k') end", &atollpb.Limits{OutBytesPerSecond: exectest.HardLimit(10_000)}},
	} {
		for mode, caller := range scriptCallers {
			t.Run(tt.refusal[len("-LIMIT "):]+"/"+mode, func(t *testing.T) {
				b := commandtest.New(t)
				now := clock(b)
				s, second := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret)
				prepare, call := caller(tt.body)
				b.Pipeline(t, s, append(prepare, []string{"SET", "k", strings.Repeat("v", 10_000)})...)
				exectest.SetLimits(t, b, tt.limits)
				if got := b.Pipeline(t, s, call...); strings.Contains(got, "LIMIT") {
					t.Fatalf("the script answered %q", got)
				}
				exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), "EXISTS k", ":0")
				*now = now.Add(3500 * time.Millisecond)
				exectest.Expect(t, b, second, "EXISTS k", tt.refusal)
				exectest.Expect(t, b, s, "SCRIPT KILL", "-NOTBUSY", "FUNCTION KILL", "-NOTBUSY") // a tenant in debt can still end its scripts
				*now = now.Add(time.Second)
				exectest.Expect(t, b, second, "EXISTS k", ":1")
			})
		}
	}
}

// A script's debt already applies to the next script in the same pipeline. An aborted script is charged too.
func TestScriptDebtHoldsAtOnce(t *testing.T) {
	b := commandtest.New(t)
	now := clock(b)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(10), Keys: exectest.HardLimit(1)})
	call := []string{"EVAL", "for i=1,30 do redis.call('incr','k') end", "1", "k"}
	if got := b.Pipeline(t, s, call, call, call); strings.Count(got, "-LIMIT commands per second") != 2 {
		t.Errorf("three scripts answered %q", got)
	}
	*now = now.Add(time.Minute)
	if got := b.Do(t, s, "EVAL", call[1]+" redis.call('set','other',1)", "2", "k", "other"); !strings.HasPrefix(got, "-LIMIT keys") {
		t.Errorf("the script answered %q", got)
	}
	exectest.Expect(t, b, s, "GET k", "-LIMIT commands per second")
	*now = now.Add(time.Minute)
	exectest.Expect(t, b, s, "GET k", "$2\r\n30")
}

// Bytes that a script only passes through are charged once.
func TestScriptsPayBytesOnce(t *testing.T) {
	b := commandtest.New(t)
	clock(b)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{InBytesPerSecond: exectest.HardLimit(10_000), OutBytesPerSecond: exectest.HardLimit(10_000)})
	b.Do(t, s, "EVAL", "redis.call('set','k',ARGV[1]) return redis.call('get','k')", "1", "k", strings.Repeat("v", 8000))
	exectest.Expect(t, b, s, "STRLEN k", ":8000")
}

// Rate limits apply on the client's node, so a forwarded script is charged on the replica.
func TestForwardedScriptsPayAtTheReplica(t *testing.T) {
	primary, replica, _ := exectest.NewForwardingPair(t)
	for _, b := range []*commandtest.Bench{primary, replica} {
		clock(b)
		exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(10)})
	}
	s := replica.Session(t, commandtest.AWriteSecret)
	if got := replica.Do(t, s, "EVAL", "for i=1,30 do redis.call('incr','k') end return 1", "1", "k"); got != ":1\r\n" {
		t.Fatalf("the script answered %q", got)
	}
	exectest.Expect(t, replica, s, "GET k", "-LIMIT commands per second")
	exectest.Expect(t, primary, primary.Session(t, commandtest.AWriteSecret), "GET k", "$2\r\n30")
}
