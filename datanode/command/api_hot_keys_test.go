package command_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// hotKeys counts while a new session sends a pipeline, and another tenant is busy too.
func hotKeys(b *exectest.KeysBench, pipeline ...[]string) (hot adminapi.HotKeys, replies string) {
	b.Helper()
	answer := make(chan *atollpb.AccessResponse)
	go func() {
		answer <- b.Serve(atollpb.AccessOp_ACCESS_OP_HOT_KEYS, &atollpb.AccessRequest{DurationMs: 100})
	}()
	bubbletest.Wait()
	b.Bench.Do(b, b.Bench.Session(b, commandtest.BWriteSecret), "GET", "foreign")
	replies = b.Bench.Pipeline(b, b.Bench.Session(b, commandtest.AWriteSecret), pipeline...)
	got := <-answer
	if err := json.Unmarshal(got.Result, &hot); err != nil {
		b.Fatal(got)
	}
	return hot, replies
}

// describeHotKeys lists each key as database:name=reads/writes.
func describeHotKeys(hot adminapi.HotKeys) string {
	var keys []string
	for _, key := range hot.Keys {
		keys = append(keys, fmt.Sprintf("%d:%.20s=%d/%d", key.DB, key.Name.Text, key.Reads, key.Writes))
	}
	return strings.Join(keys, " ")
}

func TestHotKeys(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := exectest.NewKeysBench(t)
		restarted := []string{"EVAL", "redis.call('INCR', KEYS[1]) redis.call('SELECT', 2) redis.call('GET', 'other')", "2", "n", "unused"}
		asOwn, asOther := "AUTH "+commandtest.AWriteSecret, "AUTH "+commandtest.BWriteSecret
		for _, c := range []struct {
			pipeline [][]string
			want     string
		}{
			{exectest.Words("SET a 1", "GET a", "MGET a b", "SELECT 3", "GET a"), "0:a=2/1 0:b=1/0 3:a=1/0"},
			{exectest.Words("WATCH w", "MULTI", "GET a", "SELECT 1", "DEL a", "SELECT 2", "EXEC"), "0:a=1/0 1:a=0/1"},
			{exectest.Words("MULTI", "GET a", "DISCARD", "GET a b", "SPUBLISH channel m", "KEYS *"), ""},
			{exectest.Words("WATCH a", "SET a 2", "MULTI", "GET b", "EXEC"), "0:a=0/1"},
			{exectest.Words("COPY a b DB 4", "MOVE c 5"), "0:a=1/0 0:c=0/1 4:b=0/1 5:c=0/1"},
			{exectest.Words("SELECT 1", "COPY a b", "RENAME c d"), "1:a=1/0 1:b=0/1 1:c=0/1 1:d=0/1"},
			{exectest.Words("ZUNIONSTORE d 2 x y", "SORT l STORE m", "PFCOUNT p"), "0:d=0/1 0:l=1/0 0:m=0/1 0:p=1/0 0:x=1/0 0:y=1/0"},
			{exectest.Words("GET a", asOther, "GET foreign", asOwn, "GET b", "RESET"), "0:a=1/0 0:b=1/0"},
			{exectest.Words(asOther, "MULTI", "GET foreign", asOwn, "EXEC"), ""},
			{exectest.Words("BLPOP q 0.01", "XREAD STREAMS s 0"), "0:q=0/1 0:s=1/0"},
			{[][]string{{"SET", "a", "1"}, restarted}, "0:a=0/1 0:n=0/1 2:other=1/0"},
			{[][]string{{"GET", "\xff\x00<b>"}, {"GET", ""}}, `0:=1/0 0:\xff\x00<b>=1/0`},
		} {
			if hot, _ := hotKeys(b, c.pipeline...); describeHotKeys(hot) != c.want {
				t.Errorf("%q: got %s, want %s", c.pipeline, describeHotKeys(hot), c.want)
			}
		}

		b.UseRules("+@all -select ~app:* ~*x %W~log:*")
		long := strings.Repeat("x", 2000)
		hot, _ := hotKeys(b, exectest.Words("MGET app:1 log:1 secret app:"+long+" "+long+"secret", "SELECT 1", "GET app:2")...)
		if got := describeHotKeys(hot); got != "0:app:1=1/0 0:app:xxxxxxxxxxxxxxxx=1/0" || !hot.Restricted || hot.Total != 0 {
			t.Errorf("with rules: %s of %d", got, hot.Total)
		}
		b.UseRules("+get ~*")
		if got := b.Serve(atollpb.AccessOp_ACCESS_OP_HOT_KEYS, &atollpb.AccessRequest{}); got.ProblemCode != adminapi.CodeForbidden {
			t.Errorf("without SCAN: %v", got)
		}
	})
}

// Every command on data counts the keys that COMMAND GETKEYS names: by itself, in a transaction and in a script.
func TestHotKeysOfEveryCommand(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) { checkHotKeysOf(exectest.NewKeysBench(t), command.All()) })
}

func checkHotKeysOf(b *exectest.KeysBench, specs []family.Spec, prefix ...string) {
	for _, spec := range specs {
		args := append(slices.Clone(prefix), spec.Name)
		checkHotKeysOf(b, spec.Subs, args...)
		if !spec.Keys.MayHaveKeys() || spec.Keys.NotKey || spec.Flags&(family.FlagScript|family.FlagWatch) != 0 {
			continue
		}
		for len(args) < max(spec.Arity, 1-spec.Arity) {
			args = append(args, "1")
		}
		keys := b.Bench.Do(b, b.Bench.Session(b, commandtest.AWriteSecret), append([]string{"COMMAND", "GETKEYS"}, args...)...)
		want := uint64(strings.Count(keys, "$"))
		if spec.Name == "move" { // It uses its key in two databases.
			want++
		}
		forms := [][][]string{{args}, {{"MULTI"}, args, {"EXEC"}}}
		if spec.Flags&family.FlagNoScript == 0 {
			forms = append(forms, [][]string{append([]string{"EVAL", "return redis.pcall(unpack(ARGV))", "0"}, args...)})
		}
		for _, form := range forms {
			if hot, replies := hotKeys(b, form...); hot.Total != want {
				b.Errorf("%q: counted %q, want %d uses; the replies are %q", form, describeHotKeys(hot), want, replies)
			}
		}
	}
}
