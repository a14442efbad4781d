package command_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/atolldb/atoll/internal/admin/shardcheck"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func (u *uses) dryRun(namespace uint64) (out adminapi.RefusedCount) {
	u.t.Helper()
	r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_SHARD_REFUSALS, NamespaceId: namespace}
	if err := json.Unmarshal(u.b.Executor.ServeAPIRequest(u.t.Context(), r, nil).Result, &out); err != nil {
		u.t.Fatal(err)
	}
	return out
}

// requestsOfEveryCommand calls each command on data by itself, in a transaction and in a script. Its keys are in different slots.
func requestsOfEveryCommand(specs []family.Spec, prefix ...string) (requests [][][]string) {
	for _, spec := range specs {
		args := append(slices.Clone(prefix), spec.Name)
		if args[0] == "import" { // Only the importer sends it, to each shard.
			continue
		}
		requests = append(requests, requestsOfEveryCommand(spec.Subs, args...)...)
		if !spec.Keys.MayHaveKeys() && spec.Flags&(family.FlagWrite|family.FlagReadOnly|family.FlagStreams) == 0 {
			continue
		}
		divided := route.RuleFor(strings.Join(args, "|")) != nil // The bench has no Router, and would refuse it.
		for len(args) < max(spec.Arity, 1-spec.Arity) {
			args = append(args, fmt.Sprint(len(args)+1))
		}
		if !divided {
			requests = append(requests, [][]string{args})
		}
		script := append([]string{"EVAL", "return redis.pcall(unpack(ARGV))", "1", "2"}, args...)
		requests = append(requests, [][]string{script})
		if spec.Flags&(family.FlagNoMulti|family.FlagInMulti) == 0 {
			requests = append(requests, [][]string{{"MULTI"}, args, {"EXEC"}})
		}
	}
	return requests
}

// The dry run counts exactly the requests that shards refuse, and these appear in the report for status and in INFO.
func TestDryRunPredictsRefusals(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		single, sharded := newUses(t), newUses(t)
		sharded.b.InstallShards(t, nil, 1, 1, 1, 1)
		observer := sharded.b.Session(t, commandtest.AWriteSecret)
		send := func(u *uses, request [][]string) string {
			u.now = u.now.Add(2 * time.Hour) // The earlier requests expire.
			u.collect()
			defer u.collect()
			return u.b.Pipeline(t, u.b.Session(t, commandtest.AWriteSecret), request...)
		}
		for _, request := range append(requestsOfEveryCommand(command.All()), exectest.Words("WATCH a", "WATCH b"), exectest.Words("MULTI", "GET a", "GET b", "EXEC")) {
			exectest.Expect(t, sharded.b, observer, "CONFIG RESETSTAT", "+OK")
			send(single, request)
			reply := send(sharded, request)
			refused := strings.Contains(reply, "CROSSSLOT") || strings.Contains(reply, " shard")
			if predicted := single.spaces[commandtest.AID].UnshardableRequests > 0; predicted != refused {
				t.Errorf("%q: the dry run counts it: %v; shards reply %q", request, predicted, reply)
			}
			if reported := sharded.spaces[commandtest.AID].ShardRefusals; len(reported) > 0 != refused {
				t.Errorf("%q: the report has %v; shards reply %q", request, reported, reply)
			}
			if !refused {
				continue
			}
			_, failure, _ := strings.Cut(reply, "-")
			code, _, _ := strings.Cut(failure, " ")
			if stats := sharded.b.Do(t, observer, "INFO", "errorstats"); !strings.Contains(stats, "errorstat_"+code+":count=1\r") {
				t.Errorf("%q: INFO has %q after %q", request, stats, reply)
			}
		}
	})
}

func TestDryRunNamesCommandsAndClients(t *testing.T) {
	u := newUses(t)
	s := u.b.Session(t, commandtest.AWriteSecret)
	u.b.Do(t, s, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('peek', function() return redis.call('get', 'secret') end)")
	u.b.Pipeline(t, s, exectest.Words("CLIENT SETNAME mailer", "CLIENT SETINFO LIB-NAME redis-rb", "MULTI", "SADD secret 1", "LPUSH q 1", "LPUSH q 2", "EXEC",
		"BRPOP q r 1", "BRPOP q r 1", "FCALL peek 0", "FT._LIST", "MULTI", "GET a", "HELLO 2", "EXEC")...)
	got := strings.Join(shardcheck.Describe(new(u.dryRun(commandtest.AID))), "\n")
	for _, want := range []string{
		"MULTI SADD LPUSH has keys in several slots: 1 from", "BRPOP has keys in several slots: 2 from", `(name "mailer", library "redis-rb", token t-`,
		"FCALL peek runs a script", "FT._LIST uses search", "MULTI GET HELLO contains AUTH or HELLO",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from:\n%s", want, got)
		}
	}
	if strings.Contains(got, "secret") || u.dryRun(commandtest.BID).Commands != 0 {
		t.Errorf("the dry run shows a key, or another namespace's requests:\n%s", got)
	}
}
