package command_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/tidwall/redcon"
)

// setPlacement installs a view with a second group, in which one namespace has the given placement.
func setPlacement(t *testing.T, b *commandtest.Bench, namespace uint64, p *atollpb.Placement) {
	t.Helper()
	f := commandtest.FullView(b.Node.Views.Revision() + 1)
	f.Nodes = append(f.Nodes, &atollpb.Node{Id: "node-2", RespAddr: "127.0.0.2:6379"})
	f.Groups = append(f.Groups, &atollpb.Group{Id: 2, Primary: "node-2", Epoch: 1})
	for _, ns := range f.Namespaces {
		if ns.GetId() == namespace {
			ns.Placement = p
		}
	}
	b.Executor.HandleNamespaceMoves(b.InstallView(t, f), nil, true)
}

const inGroup2 = "-ERR this node doesn't store the namespace, which is in group 2: connect to 127.0.0.2:6379\r\n"

// Sessions that stay on a node outside their namespace's group reach neither its data nor its channels.
func TestOtherGroupsCommandsAreRefused(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AdminSecret)
	s.AllowHandoff()
	exectest.Expect(t, b, s, "SET k v", "+OK")
	setPlacement(t, b, commandtest.DefaultID, &atollpb.Placement{Owner: 2})
	written := b.Node.Data.Applied().Index
	for _, line := range []string{
		"GET k", "SET k w", "DBSIZE", "SCAN 0", "FLUSHALL", "WATCH k", "BLPOP l 0", "EVAL return(1) 0", "FCALL f 0", "FUNCTION LIST", "MEMORY USAGE k",
		"PUBLISH c m", "SUBSCRIBE c", "PUBSUB CHANNELS", "SYNC", "WAIT 0 0",
	} {
		exectest.Expect(t, b, s, line, inGroup2)
	}
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET k w", inGroup2, "EXEC", "-EXECABORT ")
	exectest.Expect(t, b, s, "PING", "+PONG", "SAVE", "+OK", "WRITABLE", "+OK", "NAMESPACE GET a", "", "INFO server", "$")
	if s.TakeHandoff() != nil {
		t.Error("an admin's session was handed off")
	}

	batcher := b.Executor.NewBatcher()
	batcher.Begin()
	if batcher.Offer(s, []redcon.Command{{Args: [][]byte{[]byte("PING")}}}) == command.Added {
		t.Error("the session has joined a cross-connection batch, which opens a transaction")
	}
	batcher.End()

	from := command.ForwardOrigin{NamespaceID: commandtest.DefaultID, TokenID: "t-default", Proto: 2}
	set := [][]byte{[]byte("SET"), []byte("k"), []byte("w")}
	guest := b.Executor.OpenForwardedSession()
	defer guest.Close()
	for _, r := range []command.ForwardReply{
		command.NewForwarder(b.Executor).Execute(from, set),
		guest.Execute(t.Context(), from, [][][]byte{set}, command.PrimaryCallOptions{}),
	} {
		if !strings.Contains(r.Refused, "another group") {
			t.Errorf("a forwarded write got %+v", r)
		}
	}
	if refused := b.Executor.Unflush(t.Context(), commandtest.DefaultID, 1); !strings.Contains(refused, "in group 2") {
		t.Errorf("an operator's request got %q", refused)
	}
	if now := b.Node.Data.Applied().Index; now != written {
		t.Errorf("the log has grown from %d to %d", written, now)
	}
}

// A pipeline that meets a seal waits, and goes on when the move is aborted or switched.
func TestCommandsAreHeldAtASeal(t *testing.T) {
	for _, outcome := range []string{"abort", "switch", "timeout"} {
		t.Run(outcome, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: 10 * time.Second})
				s := b.Session(t, commandtest.AWriteSecret)
				s.AllowHandoff()
				setPlacement(t, b, commandtest.AID, &atollpb.Placement{Move: &atollpb.Move{Id: 101, Target: 2}})
				if err := b.Node.Data.SetCopyState(commandtest.AID, 101, placement.Copy{}, placement.Copy{SealedBy: 101, History: "h"}); err != nil {
					t.Fatal(err)
				}
				done := make(chan string, 1)
				go func() {
					done <- b.Pipeline(t, s, []string{"MULTI"}, []string{"GET", "k"}, []string{"EXEC"}, []string{"DBSIZE"})
				}()
				time.Sleep(time.Second) // The clock is fake.
				want := "+OK\r\n+QUEUED\r\n"
				switch outcome {
				case "abort":
					setPlacement(t, b, commandtest.AID, nil)
					if err := b.Node.Data.SetCopyState(commandtest.AID, 101, placement.Copy{SealedBy: 101, History: "h"}, placement.Copy{History: "h"}); err != nil {
						t.Fatal(err)
					}
					want += "*1\r\n$-1\r\n:0\r\n"
				case "switch":
					setPlacement(t, b, commandtest.AID, &atollpb.Placement{Owner: 2, PlacedBy: 101})
				default:
					const refusal = "TRYAGAIN the namespace is being moved to another group, nothing was executed\r\n"
					want += "-EXECABORT Transaction discarded because of: " + refusal + "-" + refusal
				}
				if got := <-done; got != want {
					t.Errorf("got %q, want %q", got, want)
				}
				if h := s.TakeHandoff(); (h != nil) != (outcome == "switch") || h != nil && (len(h.Commands) != 3 || h.Session.GetQueued() != 1) {
					t.Errorf("the handoff is %+v", h)
				}
			})
		})
	}
}

// No command shows a namespace as empty because its data has not arrived (P1).
func TestMissingDataIsNotServed(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	setPlacement(t, b, commandtest.AID, &atollpb.Placement{Owner: 1, PlacedBy: 101})
	for _, line := range []string{"GET k", "SET k v", "DBSIZE", "INFO keyspace", "MEMORY STATS", "SYNC"} {
		exectest.Expect(t, b, s, line, "-LOADING the namespace's data has not arrived")
	}
	exectest.Expect(t, b, s, "PING", "+PONG")
}

// One tenant can't fill a node with proxies beyond its limit on connections (P9).
func TestProxiesCountAgainstTheConnectionLimit(t *testing.T) {
	b := commandtest.New(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) {
		a.Placement, a.Limits = &atollpb.Placement{Owner: 2}, &atollpb.Limits{Connections: &atollpb.Limit{Hard: 1}}
	})
	first, second := b.Session(t, ""), b.Session(t, "")
	first.AllowHandoff()
	second.AllowHandoff()
	b.Do(t, first, "AUTH", commandtest.AWriteSecret)
	exectest.Expect(t, b, second, "AUTH "+commandtest.AWriteSecret, "-LIMIT")
	first.TakeHandoff().Release()
	if got := b.Do(t, second, "AUTH", commandtest.AWriteSecret); got != "" || second.TakeHandoff() == nil {
		t.Errorf("AUTH got %q, and no handoff", got)
	}
}
