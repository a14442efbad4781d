package command_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// newRoutedSession returns a routed session on a node that has the key a, and can't reach the home primary.
func newRoutedSession(t *testing.T, format uint64) (*commandtest.Bench, *command.Session) {
	b := commandtest.New(t)
	grant := *b.Session(t, commandtest.AWriteSecret).Grant()
	frame, _ := commandtest.ShardedView(b.Node.Views.Revision()+1, 2, 1)
	frame.Cluster.FormatVersion = format
	v := b.InstallView(t, frame)
	b.Executor.SetOpenRoute(func(context.Context, *tenant.View, string, *atollpb.HandoffSession) (*multiplex.Stream, error) {
		return nil, errors.New("connection refused")
	})
	s := b.Session(t, "")
	state := &atollpb.HandoffSession{TokenId: grant.TokenID, TokenHash: grant.SecretHash(), Name: "app", Routed: new(atollpb.RouteOrigin)}
	if err := b.Executor.ResumeAfterHandoff(s, v, state); err != nil {
		t.Fatal(err)
	}
	return b, s
}

func TestRoutedSessionRefusals(t *testing.T) {
	newest := feature.SubscriberQuery.Format()
	type list = []string
	refusal := string(route.EncodeNotice(&atollpb.RouteNotice{Refused: true}))
	script := list{"EVAL", "redis.call('SET', 'a', 1) return redis.pcall('PUBLISH', 'news', 'm')", "1", "a"}
	write := list{"SET", "{a}other", "1"}
	settings := func(minRevision uint64) list {
		encoded, _ := proto.Marshal(&atollpb.RouteSettings{Protocol: 2, MinRevision: minRevision})
		return list{"route-settings", string(encoded)}
	}
	for name, tt := range map[string]struct {
		format   uint64
		pipeline []list
		want     string
		keys     int64
	}{
		"a script that can't count subscribers is undone": {newest, []list{write, script, write}, "+OK\r\n" + refusal, 1},
		"so is its transaction":                           {newest, []list{{"MULTI"}, write, script, {"EXEC"}}, "+OK\r\n" + strings.Repeat("+QUEUED\r\n", 2) + refusal, 0},
		"an older cluster is not asked":                   {newest - 1, []list{script}, ":0\r\n", 1},
		"the view lacks the token's new rules":            {newest, []list{settings(1000), write}, refusal, 0},
		"an older Router sends no name":                   {newest, []list{settings(0), {"CLIENT", "GETNAME"}}, "$3\r\napp\r\n", 0},
	} {
		t.Run(name, func(t *testing.T) {
			b, s := newRoutedSession(t, tt.format)
			got := b.Pipeline(t, s, tt.pipeline...)
			if keys := keysInShards(b)[1]; got != tt.want || keys != tt.keys {
				t.Errorf("got %q and %d keys, want %q and %d", got, keys, tt.want, tt.keys)
			}
		})
	}
}

// connectToFakeNode returns a connection to a node that calls serve for every stream.
func connectToFakeNode(t *testing.T, serve func(*multiplex.Stream)) *multiplex.Conn {
	var running sync.WaitGroup
	dialed, accepted := net.Pipe()
	config := multiplex.Config{Heartbeat: time.Hour, Held: new(atomic.Int64)}
	conn := multiplex.New(dialed, config)
	config.Accept = func(stream *multiplex.Stream) {
		running.Go(func() { serve(stream) })
	}
	running.Go(func() { _ = conn.Run() })
	running.Go(func() { _ = multiplex.New(accepted, config).Run() })
	t.Cleanup(func() {
		_ = dialed.Close()
		running.Wait()
	})
	return conn
}

func TestRoutedScriptsShareOneQueryPerBatch(t *testing.T) {
	b, s := newRoutedSession(t, feature.SubscriberQuery.Format())
	report, _ := proto.Marshal(&atollpb.SubscriberReport{Complete: true, Patterns: 3})
	home := connectToFakeNode(t, func(stream *multiplex.Stream) { _, _ = fmt.Fprintf(stream, "$%d\r\n%s\r\n", len(report), report) })
	queries := 0
	b.Executor.SetOpenRoute(func(context.Context, *tenant.View, string, *atollpb.HandoffSession) (*multiplex.Stream, error) {
		queries++
		return home.Open()
	})
	pipeline := slices.Repeat([][]string{{"EVAL", "return redis.call('PUBSUB', 'NUMPAT')", "1", "a"}}, 10)
	for batches := 1; batches <= 2; batches++ {
		got := b.Pipeline(t, s, pipeline...)
		if got != strings.Repeat(":3\r\n", len(pipeline)) || queries != batches {
			t.Fatalf("got %q, and %d queries for %d batches", got, queries, batches)
		}
	}
}

func TestRoutedScriptStopsWaitingForRoleChange(t *testing.T) {
	b, s := newRoutedSession(t, feature.SubscriberQuery.Format())
	var switchover sync.WaitGroup
	b.Executor.SetOpenRoute(func(ctx context.Context, _ *tenant.View, _ string, _ *atollpb.HandoffSession) (*multiplex.Stream, error) {
		switchover.Go(func() { b.Node.Data.StopWrites(store.Quiesced) })
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
			t.Error("the script holds up the role change")
		}
		return nil, errors.New("no answer")
	})
	got := b.Pipeline(t, s, []string{"EVAL", "redis.call('SET', 'a', 1) redis.call('PUBLISH', 'news', 'm')", "1", "a"})
	switchover.Wait()
	keys := keysInShards(b)[1]
	if got != string(route.EncodeNotice(&atollpb.RouteNotice{Refused: true})) || keys != 0 {
		t.Errorf("got %q and %d keys, want a refusal and none", got, keys)
	}
}

func TestRoutedScriptMustDeclarePatternTag(t *testing.T) {
	b, s := newRoutedSession(t, feature.SubscriberQuery.Format())
	const script = "return redis.call('KEYS', '{a}:*')"
	got := b.Pipeline(t, s, []string{"EVAL", script, "0"}, []string{"EVAL", script, "1", "{a}"})
	if !strings.Contains(got, "Declare a key with the hash tag") || !strings.HasSuffix(got, "\r\n*0\r\n") {
		t.Errorf("got %q", got)
	}
}
