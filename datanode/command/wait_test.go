package command_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// waitScene is a client of a node, and a primary to which that node can forward.
type waitScene struct {
	*holding
	b *commandtest.Bench // The client's node.
	s *command.Session

	cursor string // Replaces $CURSOR in the case's line.
}

// timedReply is how a wait ends: after which time, and with the beginning of which reply. "" is a closed connection.
type timedReply struct {
	after time.Duration
	reply string
}

// checkInterval is the period of the network layer's check for clients that have gone.
const checkInterval = 400 * time.Millisecond

// waitCases has a row for each reason to wait.
var waitCases = map[string]struct {
	prepare           func(*testing.T, *waitScene)
	line              string
	timeout, shutdown timedReply
	disconnect        time.Duration // How long the session outlives its client.
	running           int           // The other clients' batches that hold a store handle.
	written           bool          // The command has taken effect before the wait.
}{
	"pause": {
		prepare: func(t *testing.T, w *waitScene) { exectest.Expect(t, w.b, w.s, "CLIENT PAUSE 7000 WRITE", "+OK") },
		line:    "SET k v", timeout: timedReply{7 * time.Second, "+OK"}, shutdown: timedReply{0, "+OK"},
	},
	"script": {
		running: 1,
		prepare: runHangingScript,
		line:    "SET k v", timeout: timedReply{4 * time.Second, "-BUSY "}, shutdown: timedReply{0, "-TRYAGAIN "}, disconnect: checkInterval,
	},
	"subscribers": {
		prepare: func(_ *testing.T, w *waitScene) {
			w.s.SetSubscribeBarrier(func() func(context.Context) {
				return func(ctx context.Context) {
					ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // The network layer limits this wait.
					defer cancel()
					<-ctx.Done()
				}
			})
		},
		line: "PUBLISH c m", timeout: timedReply{2 * time.Second, ":0"}, shutdown: timedReply{time.Second, ":0"}, disconnect: 3 * checkInterval,
	},
	"redirect": {
		prepare: func(t *testing.T, w *waitScene) {
			f := withSecondGroup(inClusterMode(commandtest.FullView(101)), 1)
			f.Groups[0].Primary, f.Groups[0].Promotion = "p2", &atollpb.Promotion{Target: commandtest.NodeID}
			w.b.Node.SetReplica(true)
			w.b.InstallView(t, f)
		},
		line: "SET k v", timeout: timedReply{250 * time.Millisecond, "-MOVED "}, shutdown: timedReply{0, "-MOVED "},
	},
	"primary": {
		prepare: func(_ *testing.T, w *waitScene) { w.b.Node.Data.StopWrites(store.Quiesced) },
		line:    "SET k v", timeout: timedReply{10 * time.Second, "-TRYAGAIN "}, shutdown: timedReply{0, "-TRYAGAIN "},
	},
	"seal": {
		prepare: func(t *testing.T, w *waitScene) {
			setPlacement(t, w.b, commandtest.AID, &atollpb.Placement{Move: &atollpb.Move{Id: 101, Target: 2}})
			if err := w.b.Node.Data.SetCopyState(commandtest.AID, 101, placement.Copy{}, placement.Copy{SealedBy: 101, History: "h"}); err != nil {
				t.Fatal(err)
			}
		},
		line: "SET k v", timeout: timedReply{10 * time.Second, "-TRYAGAIN "}, shutdown: timedReply{0, "-TRYAGAIN "}, disconnect: checkInterval,
	},
	"arrival": {
		prepare: func(t *testing.T, w *waitScene) {
			setPlacement(t, w.b, commandtest.AID, &atollpb.Placement{Owner: 1, PlacedBy: 101})
		},
		line: "SET k v", timeout: timedReply{10 * time.Second, "-LOADING "}, shutdown: timedReply{0, "-LOADING "}, disconnect: checkInterval,
	},
	"room": {
		prepare: func(t *testing.T, w *waitScene) { // A tenant's pause stops eviction, but not an admin's write.
			exectest.ChangeNamespace(t, w.b, func(a *atollpb.Namespace) {
				exectest.AsCache(t, "allkeys-lru", 1, 0)(a)
				a.Id, a.Name = commandtest.DefaultID, "__namespace"
			})
			exectest.Expect(t, w.b, w.b.Session(t, commandtest.DefaultSecret), "SET old v", "+OK", "CLIENT PAUSE 3600000 WRITE", "+OK")
			exectest.Expect(t, w.b, w.s, "AUTH "+commandtest.AdminSecret, "+OK")
		},
		line: "SET k v", timeout: timedReply{3 * time.Second, "-OOM "}, shutdown: timedReply{time.Second, "-TRYAGAIN "}, disconnect: 3 * checkInterval,
	},
	"own write": {
		prepare: func(t *testing.T, w *waitScene) {
			w.hand()
			exectest.Expect(t, w.b, w.s, "SET k v", "+OK")
			w.b.Node.Stalled = make(chan struct{}, 1)
		},
		line: "GET k", timeout: timedReply{5 * time.Second, "-ERR this replica"}, shutdown: timedReply{time.Second, "-ERR this replica"}, disconnect: 3 * checkInterval,
	},
	"execution": {
		prepare: func(t *testing.T, w *waitScene) {
			w.b = newHeavyNode(t).Bench
			w.s = w.b.Session(t, commandtest.AWriteSecret)
			exectest.LimitExecution(t, w.b, 100)
			exectest.Expect(t, w.b, w.s, "HEAVY k 1000", "+OK")
		},
		line: "SET k v", timeout: timedReply{8005 * time.Millisecond, "+OK"}, shutdown: timedReply{0, "-TRYAGAIN "}, disconnect: checkInterval,
	},
	"share": {
		running: 2,
		prepare: func(t *testing.T, w *waitScene) {
			n := newSharedNode(t, 2)
			w.b = n.Bench
			w.s = w.b.Session(t, commandtest.AWriteSecret)
			n.repeat(t, commandtest.BWriteSecret, 1, exectest.Words("HEAVY k 100"))
			n.repeat(t, commandtest.AWriteSecret, 4, exectest.Words("HEAVY other 500"))
			time.Sleep(2250 * time.Millisecond)
		},
		line:    "EVAL redis.call('SET',KEYS[1],'v');return(redis.call('HEAVY',KEYS[1],50)) 1 k",
		timeout: timedReply{1800 * time.Millisecond, "+OK"}, shutdown: timedReply{time.Second, "-TRYAGAIN "}, disconnect: 3 * checkInterval,
	},
	"forwarded": {
		prepare: func(t *testing.T, w *waitScene) {
			primary := nodeInDebt(t)
			w.new, w.b = primary.Bench, replicaOf(t, primary).Bench
			w.s = w.b.Session(t, commandtest.AWriteSecret)
			exectest.LimitExecution(t, w.b, 100)
		},
		line: "SET k v", timeout: timedReply{8005 * time.Millisecond, "+OK"}, shutdown: timedReply{time.Second, "-MAYBE "}, disconnect: 3 * checkInterval,
	},
	"shard": {
		prepare: func(t *testing.T, w *waitScene) {
			w.b.InstallShards(t, nil, 1, 2)
			w.b.Executor.SetOpenRoute(func(context.Context, *tenant.View, string, *atollpb.HandoffSession) (*multiplex.Stream, error) {
				return nil, net.ErrClosed
			})
		},
		line: "FLUSHALL", timeout: timedReply{10 * time.Second, "-TRYAGAIN "}, shutdown: timedReply{0, "-TRYAGAIN "}, disconnect: checkInterval,
	},
	"backfill": {
		prepare: func(t *testing.T, w *waitScene) { beginPausedBackfill(t, w.b, w.s) },
		line:    exectest.CountAll, timeout: timedReply{5 * time.Second, "-TRYAGAIN the index"}, shutdown: timedReply{0, "-TRYAGAIN the index"}, disconnect: checkInterval,
	},
	"export": {
		prepare: func(t *testing.T, w *waitScene) { time.AfterFunc(3*time.Second, w.b.Executor.FillExports(t)) },
		line:    "SYNC", timeout: timedReply{3 * time.Second, "$"}, shutdown: timedReply{0, "-TRYAGAIN "},
	},
	"keys": {
		prepare: func(*testing.T, *waitScene) {},
		line:    "BLPOP l 7", timeout: timedReply{7 * time.Second, "*-1"},
	},
	"primary role": {
		prepare: func(t *testing.T, w *waitScene) { // The view names the new primary, but its store never takes that role.
			exectest.Expect(t, w.new, w.new.Session(t, commandtest.AWriteSecret), "RPUSH l a", ":1")
			w.new.Node.Data.StopWrites(store.Replica)
			w.hand()
		},
		line: "BLPOP l 0", timeout: timedReply{12 * time.Second, "-TRYAGAIN "},
	},
	"replicas": {
		prepare: func(*testing.T, *waitScene) {},
		line:    "WAIT 1 7000", timeout: timedReply{7 * time.Second, ":0"}, shutdown: timedReply{0, ":0"},
	},
	"log": {
		prepare: func(_ *testing.T, w *waitScene) { w.b.Node.Data.SetCommitWaiter(new(exectest.LaggingGroup)) },
		line:    "CHANGES HEAD", timeout: timedReply{5 * time.Second, "-TRYAGAIN "}, shutdown: timedReply{time.Second, "-TRYAGAIN "}, disconnect: 3 * checkInterval,
	},
	"changes": {
		prepare: func(t *testing.T, w *waitScene) {
			w.cursor = exectest.NewFeedReader(t, w.b, commandtest.AReadSecret).Cursor
		},
		line: "CHANGES READ $CURSOR BLOCK 7000", timeout: timedReply{7 * time.Second, "*3"}, shutdown: timedReply{0, "*3"},
	},
	"primary call": {
		prepare: func(_ *testing.T, w *waitScene) { w.hand() },
		line:    "BLPOP l 7", timeout: timedReply{7 * time.Second, "*-1"},
	},
	"next epoch": {
		prepare: func(t *testing.T, w *waitScene) { // The view has a new epoch, which the store never begins.
			exectest.ChangeNamespace(t, w.b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
			w.b.Node.Data.SetCommitWaiter(endingEpoch{func() {
				revision := w.b.Node.Views.Current().Revision()
				w.b.InstallView(t, &atollpb.ViewFrame{FromRevision: revision, Revision: revision + 1, Last: true, Groups: []*atollpb.Group{{
					Id: 1, Primary: commandtest.NodeID, Epoch: 2, HistoryId: "history",
					Epochs: []*atollpb.EpochStart{{Epoch: 1, StartIndex: 1}, {Epoch: 2, StartIndex: 100}},
				}}})
			}})
		},
		line: "SET k v", timeout: timedReply{10 * time.Second, "-MAYBE "}, shutdown: timedReply{0, "-MAYBE "}, disconnect: checkInterval, written: true,
	},
}

// runHangingScript replaces the scene's node by one on which a script has held the key k for a second.
func runHangingScript(t *testing.T, w *waitScene) {
	calls, release, done := 0, make(chan struct{}), make(chan struct{})
	hang := family.Spec{Name: "hang", Arity: 1, Scope: family.ScopeTenant, Group: "server", Since: "none", Summary: "Hangs.", Run: func(c *family.Ctx) {
		if calls++; calls == 1 {
			time.Sleep(10 * time.Millisecond)
		} else {
			<-release
		}
		c.Out.OK()
	}}
	w.b = commandtest.NewWith(t, append(command.All(), hang), command.Limits{})
	w.s = w.b.Session(t, commandtest.AWriteSecret)
	scripter := w.b.Session(t, commandtest.AWriteSecret)
	go func() {
		defer close(done)
		w.b.Do(t, scripter, "EVAL", "redis.call('HANG') for i=1,1e6 do end redis.call('HANG')", "1", "k")
	}()
	t.Cleanup(func() {
		close(release)
		<-done
	})
	time.Sleep(time.Second)
}

// connect plays the network layer's part in noticing that the client has gone, which closing gone stands for.
func (w *waitScene) connect(t *testing.T, gone <-chan struct{}) {
	w.s.OnBlockingWait(func() func() {
		stop, done := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(done)
			select {
			case <-gone:
				w.s.Close()
			case <-stop:
			}
		}()
		return func() {
			close(stop)
			<-done
		}
	})
	go func() {
		select {
		case <-gone:
		case <-t.Context().Done():
		}
		for t.Context().Err() == nil {
			select {
			case <-time.After(checkInterval):
				if w.s.Waiting() {
					w.s.Close()
				}
			case <-t.Context().Done():
			}
		}
	}()
}

// written returns the number of log entries on the scene's nodes.
func (w *waitScene) written() uint64 {
	return w.b.Node.Data.Applied().Index + w.new.Node.Data.Applied().Index
}

// TestWaits takes every reason to wait through its timeout, a shutdown and a disconnect. Each time, the client must get the
// reply to an earlier command of the pipeline before the wait, and the session must hold no store handle.
func TestWaits(t *testing.T) {
	if len(waitCases) != command.WaitRules || len(command.WaitReasons) != command.WaitRules {
		t.Fatalf("%d reasons to wait have %d names and %d cases", command.WaitRules, len(command.WaitReasons), len(waitCases))
	}
	for name := range command.WaitReasons {
		for _, end := range []string{"timeout", "shutdown", "disconnect"} {
			t.Run(name+"/"+end, func(t *testing.T) {
				bubbletest.Run(t, func(t *testing.T) { testWait(t, name, end) })
			})
		}
	}
}

func testWait(t *testing.T, name, end string) {
	c, w := waitCases[name], &waitScene{holding: hold(t)}
	w.b, w.s = w.old, w.old.Session(t, commandtest.AWriteSecret)
	c.prepare(t, w)
	gone, done, before, began := make(chan struct{}), make(chan struct{}), w.written(), time.Now()
	w.connect(t, gone)
	sent := make(chan string, 16)
	go func() {
		defer close(done)
		w.s.Out.Reset(0)
		_ = w.b.Executor.Execute(t.Context(), w.s, pipelineOf("SELECT 0", strings.ReplaceAll(c.line, "$CURSOR", w.cursor)), func() error {
			sent <- string(w.s.Out.Bytes())
			w.s.Out.Reset(0)
			return nil
		})
	}()
	bubbletest.Wait()
	if !w.b.Executor.HasWait(name) && !w.new.Executor.HasWait(name) {
		<-done
		t.Fatalf("the command doesn't wait for this reason, and got %q", w.s.Out.Bytes())
	}
	if len(sent) != 1 || <-sent != "+OK\r\n" {
		t.Error("the earlier reply wasn't sent before the wait")
	}
	if held := w.b.Node.OpenHandleCount() + w.new.Node.OpenHandleCount(); held != c.running {
		t.Errorf("%d store handles are held", held)
	}

	want := c.timeout
	switch end {
	case "shutdown":
		want = c.shutdown
		w.s.InterruptWaits()
		if name == "primary role" {
			w.new.Executor.InterruptForwardedSessions()
		}
	case "disconnect":
		want = timedReply{after: c.disconnect}
		close(gone)
	}
	<-done
	got, took := string(w.s.Out.Bytes()), time.Since(began)
	if _, drop := w.s.Closing(); drop || end == "disconnect" && (name == "replicas" || name == "forwarded" || name == "shard" || c.written) { // Nobody reads the reply.
		got = ""
	}
	if name == "export" && len(sent) > 0 { // It sends its reply itself.
		got = <-sent
	}
	if name == "primary role" && end == "timeout" { // The replica's retries have a random backoff.
		took = max(took, want.after)
	}
	if took != want.after || !strings.HasPrefix(got, want.reply) || (got == "") != (want.reply == "") {
		t.Errorf("got %q after %v, want %q after %v", got, took, want.reply, want.after)
	}
	if wrote := w.written() != before; wrote != (c.written || want.reply == "+OK") {
		t.Errorf("the command has taken effect: %t", wrote)
	}
}

// CLIENT CACHING NO applies to one command, also if that command is blocked. Otherwise the client would cache the next
// command's key and get no invalidation for it.
func TestClientCachingEndsWithABlockedCommand(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, b, s, "HELLO 3", "%", "CLIENT TRACKING ON OPTOUT", "+OK", "CLIENT CACHING NO", "+OK", "BLPOP l 1", "_", "GET k", "_")
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SET k v", "+OK")
		if got := exectest.Pushed(s); !strings.HasSuffix(got, exectest.Frame("*", "k")) {
			t.Errorf("the client got %q, want an invalidation", got)
		}
	})
}

// An operator's request that ends while its command waits must not report success.
func TestUnflushThatTimesOutIsRefused(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "CLIENT PAUSE 3600000 WRITE", "+OK")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if refused := b.Executor.Unflush(ctx, commandtest.AID, 1); !strings.HasPrefix(refused, "TRYAGAIN ") {
			t.Errorf("the refusal is %q", refused)
		}
	})
}

// An operator's request has no token, so a new view ends its session. The request must go on in a new one.
func TestUnflushOutlastsANewView(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, b, s, "SET k v", "+OK", "FLUSHALL", "+OK", "CLIENT PAUSE 3600000 WRITE", "+OK")
		flush := b.Node.Data.Namespace(commandtest.AID).UndoableFlushDBs()[0].Flush
		refused := make(chan string)
		go func() { refused <- b.Executor.Unflush(t.Context(), commandtest.AID, flush) }()
		bubbletest.Wait()
		exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
		exectest.Expect(t, b, s, "CLIENT UNPAUSE", "+OK")
		if got := <-refused; got != "" {
			t.Errorf("the request was refused: %s", got)
		}
		exectest.Expect(t, b, s, "EXISTS k", ":1")
	})
}

// slowSession is a session on the primary whose calls take a second to arrive.
type slowSession struct{ command.PrimarySession }

func (s slowSession) Call(ctx context.Context, calls [][][]byte, o command.PrimaryCallOptions) (command.ForwardReply, error) {
	time.Sleep(time.Second)
	return s.PrimarySession.Call(ctx, calls, o)
}

// A shutdown or CLIENT UNBLOCK must also end a blocking command that is still on its way to the primary.
func TestWaitEndsBeforeTheCallReachesThePrimary(t *testing.T) {
	for _, end := range []string{"shutdown", "unblock"} {
		t.Run(end, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				h := hold(t)
				open := h.old.Node.OnVisit
				h.old.Node.OnVisit = func(from command.ForwardOrigin) command.PrimarySession { return slowSession{open(from)} }
				h.hand()
				s, began := h.old.Session(t, commandtest.AWriteSecret), time.Now()
				reply := h.say(s, []string{"BLPOP", "l", "60"})
				if end == "shutdown" {
					s.InterruptWaits()
				} else {
					exectest.Expect(t, h.old, h.old.Session(t, commandtest.AWriteSecret), fmt.Sprint("CLIENT UNBLOCK ", s.ID), ":1")
				}
				if reply(); time.Since(began) > 2*time.Second {
					t.Errorf("the command has ended after %v", time.Since(began))
				}
			})
		})
	}
}

// XREAD without BLOCK is an ordinary read, so a brief wait spares a client that has only closed its sending side.
func TestReadOfAStreamSurvivesAHalfClose(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		h := hold(t)
		h.hand()
		s := h.old.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, h.old, s, "SET k v", "+OK")
		s.OnBlockingWait(func() func() {
			s.Close()
			return func() {}
		})
		h.old.Node.OnWaitApplied = func(uint64) error { return nil }
		exectest.Expect(t, h.old, s, "XREAD STREAMS x 0", "*-1")
	})
}

// A transaction that has had to wait counts as one call of EXEC.
func TestRetriedExecCountsOnce(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		h := hold(t)
		s := h.old.Session(t, commandtest.AWriteSecret)
		h.old.Node.Data.StopWrites(store.Quiesced)
		reply := h.say(s, exectest.Words("MULTI", "SET k v", "EXEC")...)
		h.old.Node.Data.ResumeAsPrimary()
		if got := reply() + h.old.Do(t, s, "INFO", "commandstats"); !strings.Contains(got, "*1\r\n+OK\r\n") || !strings.Contains(got, "cmdstat_exec:calls=1,") {
			t.Errorf("got %q", got)
		}
	})
}
