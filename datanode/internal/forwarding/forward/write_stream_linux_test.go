package forward

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/peer/writestream"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/mtls"
)

const (
	noPrimary = "-READONLY "
	maybe     = "-MAYBE "
	absent    = "$-1\r\n"
)

func unchanged(*atollpb.ViewFrame) {}

func revokeWriteToken(f *atollpb.ViewFrame) {
	f.Tokens = slices.DeleteFunc(f.Tokens, func(t *atollpb.Token) bool { return t.Id == "t-a-rw" })
}

func bulk(size int) string { return fmt.Sprintf("$%d\r\n%s", size, strings.Repeat("v", size)) }

// setCommand returns a SET of a value of the given size, in RESP and without its last line break.
func setCommand(key string, size int) string {
	return fmt.Sprintf("*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n%s", len(key), key, bulk(size))
}

func TestWriteStreamReplies(t *testing.T) {
	for _, c := range []struct {
		name, send string
		replies    []string
	}{
		{"pipeline", "SET k v\r\nINCR k\r\nRPUSH l a b\r\nLPOP l 2\r\nGETDEL k", []string{"+OK", "-ERR value", ":2", "*2\r\n$1\r\na\r\n$1\r\nb\r\n", "$1\r\nv\r\n"}},
		{"database", "SET k 0\r\nSELECT 1\r\nGETDEL k\r\nSELECT 0\r\nGETDEL k", []string{"+OK", "+OK", absent, "+OK", "$1\r\n0"}},
		{"protocol", "GETDEL k\r\nHELLO 3\r\nGETDEL k", []string{absent, "%", "_\r\n"}},
		{"namespace", "SET k a\r\nAUTH " + commandtest.BWriteSecret + "\r\nGETDEL k", []string{"+OK", "+OK", absent}},
		{"long pipeline", strings.Repeat("INCR n\r\n", 999) + "INCR n", append(slices.Repeat([]string{":"}, 999), ":1000\r\n")},
		{"more than a window", setCommand("k", 1<<20) + "\r\nGETDEL k\r\nINCR n", []string{"+OK", bulk(1<<20) + "\r\n", ":1\r\n"}},
		{"script", "EVAL \"return redis.call('incr', KEYS[1])\" 1 n\r\nINCR n", []string{":1\r\n", ":2\r\n"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			forEachStage(t, pairOptions{}, func(p *pair, client *pairClient) {
				client.expect(c.send, c.replies...)
				if n := p.singleCalls.Load(); n != 0 {
					p.t.Errorf("%d commands didn't use the write stream", n)
				}
			})
		})
	}
}

func TestStreamedWritesShareBatches(t *testing.T) {
	forEachStage(t, pairOptions{}, func(p *pair, c *pairClient) {
		before := p.primary.Node.Data.Applied().Index
		c.expect(strings.Repeat("INCR n\r\n", 19)+"INCR n", slices.Repeat([]string{":"}, 20)...)
		if entries := p.primary.Node.Data.Applied().Index - before; entries != 1 {
			p.t.Errorf("a pipeline has taken %d log entries", entries)
		}
	})
}

// A write that changes nothing counts too, because the client may next read what the write has seen.
func TestReadsWaitForStreamedWrites(t *testing.T) {
	for _, write := range []string{"SET k w", "SETNX k w"} {
		t.Run(write, func(t *testing.T) {
			forEachStage(t, pairOptions{}, func(p *pair, c *pairClient) {
				p.dial(p.primary).expect("SET k v", "+OK")
				c.expect(write+"\r\nGET k", "", absent) // Nothing is replicated, and the fake wait ends at once.
				if waited, want := p.replica.Node.WaitedFor, p.primary.Node.Data.Applied().Index; !slices.Contains(waited, want) {
					p.t.Errorf("the read has waited for the entries %v, want %d", waited, want)
				}
			})
		})
	}
}

// TestWriteStreamRefusals checks that a write has no effect, and that the client is told so, however old the stream is.
func TestWriteStreamRefusals(t *testing.T) {
	for _, c := range []struct {
		name  string
		begin func(*pair)
		want  string
	}{
		{"not the primary", func(p *pair) { p.primary.Node.SetReplica(true) }, "-TRYAGAIN the group's primary is being moved, nothing was written"},
		{"loading", func(p *pair) { p.primary.Node.SetLoading(true) }, "-TRYAGAIN the primary is loading"},
		{"pause", func(p *pair) { p.dial(p.primary).expect("CLIENT PAUSE 60000 WRITE", "+OK") }, "-TRYAGAIN the primary's clients are paused"},
		{"move", func(p *pair) {
			p.changeViews(func(f *atollpb.ViewFrame) {
				f.Groups = append(f.Groups, &atollpb.Group{Id: 2})
				f.Namespaces[1].Placement = &atollpb.Placement{Owner: 2}
			}, p.primary)
		}, "-TRYAGAIN the namespace is being moved"},
		{"token revoked on the primary", func(p *pair) { p.changeViews(revokeWriteToken, p.primary) }, "-NOAUTH "},
		{"primary with an older view", func(p *pair) { p.changeViews(unchanged, p.replica) }, "-TRYAGAIN the primary has not received the newest metadata yet"},
		{"silent primary", func(p *pair) { p.silent.Store(true) }, noPrimary},
		{"stopped primary", func(p *pair) { p.primary.stop() }, noPrimary},
		{"removed replica", func(p *pair) {
			p.primary.peerRemoved.Store(true)
			p.changeViews(unchanged, p.primary)
		}, noPrimary},
		{"primary on another line of the metadata", func(p *pair) {
			p.primary.setLineage("a1-5 b6-20")
			p.changeViews(unchanged, p.primary)
		}, noPrimary},
		{"replica on another line of the metadata", func(p *pair) {
			p.replica.setLineage("a1-5 b6-20")
			p.changeViews(unchanged, p.primary, p.replica)
		}, noPrimary},
	} {
		t.Run(c.name, func(t *testing.T) {
			forEachStage(t, pairOptions{}, func(p *pair, client *pairClient) {
				before := p.primary.Node.Data.Applied().Index
				c.begin(p)
				client.expect("INCR n\r\nINCR n", c.want, c.want)
				if p.primary.Node.Data.Applied().Index != before {
					p.t.Error("the primary has written")
				}
			})
		})
	}
}

func TestWriteStreamNeedsADataNode(t *testing.T) {
	runPair(t, pairOptions{replicaRole: mtls.Meta}, func(p *pair) { p.dial(p.replica).expect("INCR n", noPrimary) })
}

// The commands behind a refused one must not overtake it.
func TestRefusedWritesAreRetriedInOrder(t *testing.T) {
	forEachStage(t, pairOptions{}, func(p *pair, c *pairClient) {
		p.dial(p.primary).expect("CLIENT PAUSE 1000 WRITE", "+OK")
		c.expect("INCR n\r\nINCR n\r\nINCR n", ":1\r\n", ":2\r\n", ":3\r\n")
	})
}

// TestUnansweredStreamedWrites checks that a write which may have been executed is reported as such, and isn't sent again (P8).
func TestUnansweredStreamedWrites(t *testing.T) {
	for name, fail := range map[string]func(*pair){
		"closed session": func(p *pair) { p.primary.server.CloseClients() },
		"frozen primary": func(p *pair) {
			p.primary.process.Signal(syscall.SIGSTOP)
			time.AfterFunc(8*time.Second, func() { p.primary.process.Signal(syscall.SIGCONT) })
		},
		"replica on another line of the metadata": func(p *pair) {
			p.replica.setLineage("a1-5 b6-20")
			p.changeViews(unchanged, p.replica)
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachStage(t, pairOptions{}, func(p *pair, c *pairClient) {
				p.primary.beforeNextBatch(func() { fail(p) })
				c.expect("INCR n", maybe)
				time.Sleep(10 * time.Second)
				if got := p.stored("GET", "n"); got != absent && got != "$1\r\n1\r\n" {
					p.t.Errorf("the primary has %q", got)
				}
			})
		})
	}
}

// The call must not last until the connection's heartbeats are missed.
func TestStreamedWritesEndWithTheirPrimary(t *testing.T) {
	forEachStage(t, pairOptions{}, func(p *pair, c *pairClient) {
		defer p.primary.process.Signal(syscall.SIGCONT)
		p.primary.beforeNextBatch(func() {
			p.primary.process.Signal(syscall.SIGSTOP)
			p.changeViews(func(f *atollpb.ViewFrame) { f.Groups[0].Primary = "next" }, p.replica)
		})
		began := time.Now()
		c.expect("INCR n", maybe)
		if took := time.Since(began); took > 2*lateReply {
			p.t.Errorf("the client has waited for %v", took)
		}
	})
}

// A write that finds its stream closed has not been sent.
func TestClosedWriteStreamIsReplaced(t *testing.T) {
	forEachStage(t, pairOptions{}, func(p *pair, c *pairClient) {
		p.primary.server.CloseClients()
		time.Sleep(time.Second)
		c.expect("INCR n", ":1\r\n")
	})
}

func TestLargeStreamedReplies(t *testing.T) {
	const outputBytes = 256 << 10
	forEachStage(t, pairOptions{replica: resp.Limits{OutputBytes: outputBytes}}, func(p *pair, c *pairClient) {
		direct := p.dial(p.primary)
		direct.expect(setCommand("large", outputBytes), "+OK")
		const tooLarge = "-LIMIT reply: the reply exceeds the node's output-max or client-memory limit\r\n"
		c.expect("INCR n\r\nGETDEL large\r\nINCR n", ":1\r\n", tooLarge, ":2\r\n")
		direct.expect("EXISTS large", ":1")

		c.warmUp()
		direct.expect(setCommand("k", outputBytes/2), "+OK")
		c.expect(strings.Repeat("GETEX k\r\n", 5)+"INCR n", append(slices.Repeat([]string{bulk(outputBytes / 2)}, 5), ":3\r\n")...)
	})
}

func TestWriteStreamsCountAsClientMemory(t *testing.T) {
	forEachStage(t, pairOptions{primary: resp.Limits{MemoryBytes: 1 << 20}}, func(p *pair, c *pairClient) {
		const refused = "-LIMIT client-memory: the buffers of all clients hold too much, nothing of the command was executed\r\n"
		c.expect(setCommand("k", 2<<20)+"\r\nINCR n", refused, ":1\r\n")
		if got := p.stored("GET", "k"); got != absent {
			p.t.Errorf("the primary has %.20q", got)
		}
	})
}

// Beyond the limit, writes still succeed without a session. A stream's place is free again when its client has gone.
func TestWriteStreamsAreLimited(t *testing.T) {
	runPair(t, pairOptions{primary: resp.Limits{MaxClients: 1}}, func(p *pair) {
		first, second, third := p.dial(p.replica), p.dial(p.replica), p.dial(p.replica)
		for _, c := range []*pairClient{first, second, third} {
			c.expect("INCR n", ":")
		}
		p.must(first.Close())
		time.Sleep(time.Second)
		third.expect("INCR n", ":4\r\n")
		if n := p.singleCalls.Load(); n != 1 {
			p.t.Errorf("%d writes have had no stream, want 1", n)
		}
	})
}

func TestWriteStreamsWaitForTheirFormat(t *testing.T) {
	runPair(t, pairOptions{}, func(p *pair) {
		p.changeViews(func(f *atollpb.ViewFrame) { f.Cluster.FormatVersion = feature.WriteStreams.Format() - 1 }, p.primary, p.replica)
		c := p.dial(p.replica)
		c.expect("INCR n", ":1\r\n")
		p.changeViews(unchanged, p.primary, p.replica)
		c.expect("INCR n", ":2\r\n")
		if n := p.singleCalls.Load(); n != 1 {
			p.t.Errorf("%d writes have had no stream, want 1", n)
		}
	})
}

// The replica charges the rates, also for the commands of a script. The primary would refuse the third command if it did so too.
func TestStreamedWritesAreChargedOnce(t *testing.T) {
	forEachStage(t, pairOptions{}, func(p *pair, c *pairClient) {
		limit := func(commands uint64) func(*atollpb.ViewFrame) {
			return func(f *atollpb.ViewFrame) {
				f.Namespaces[1].Limits = &atollpb.Limits{CommandsPerSecond: &atollpb.Limit{Hard: commands}}
			}
		}
		p.changeViews(limit(1), p.primary)
		p.changeViews(limit(200), p.replica)
		c.warmUp()
		time.Sleep(time.Minute)
		c.expect(strings.Repeat("INCR n\r\n", 119)+"INCR n", slices.Repeat([]string{":"}, 120)...)
		c.expect("INCR n", ":121\r\n")
		c.expect("EVAL \"for i = 1, 1000 do redis.call('incr', KEYS[1]) end\" 1 n", absent)
		c.expect("INCR n", "-LIMIT commands per second")
	})
}

func TestWriteStreamsAreNoClients(t *testing.T) {
	forEachStage(t, pairOptions{}, func(p *pair, c *pairClient) {
		c.expect("INCR n", ":1")
		if r := p.primary.Registry; r.Len() != 0 || r.TotalOpened() != 0 {
			p.t.Errorf("the primary has %d clients, and has counted %d", r.Len(), r.TotalOpened())
		}
	})
}

// The log is sent without pacing while writes are forwarded, but not for as long as a stream is open.
func TestOnlyStreamedWritesCountAsForwarding(t *testing.T) {
	forEachStage(t, pairOptions{}, func(p *pair, c *pairClient) {
		before := p.primary.batches.Load()
		c.expect("INCR n", ":1")
		bubbletest.Wait()
		after := p.primary.batches.Load()
		time.Sleep(time.Minute)
		if idle := p.primary.batches.Load(); after == before || idle != after {
			p.t.Errorf("forwarding was noted %d times before the write, %d after it, and %d a minute later", before, after, idle)
		}
	})
}

func TestFrozenPrimaryDelaysNoOtherClient(t *testing.T) {
	runPair(t, pairOptions{}, func(p *pair) {
		writer, reader := p.dial(p.replica), p.dial(p.replica)
		writer.warmUp()
		p.primary.process.Signal(syscall.SIGSTOP)
		defer p.primary.process.Signal(syscall.SIGCONT)
		writer.send("INCR n")
		for range 3 {
			bubbletest.Wait()
			began := time.Now()
			reader.expect("PING", "+PONG")
			if took := time.Since(began); took > 5*time.Millisecond {
				p.t.Errorf("another client has waited for %v", took)
			}
			time.Sleep(time.Millisecond)
		}
	})
}

// A replica sends only writes. If another command arrives, nothing behind it is executed either.
func TestStreamEndsAtARefusal(t *testing.T) {
	runPair(t, pairOptions{}, func(p *pair) {
		from := command.ForwardOrigin{NamespaceID: commandtest.AID, TokenID: "t-a-rw"}
		incr := [][]byte{[]byte("INCR"), []byte("n")}
		for _, other := range []string{"GET n", "PING", "SELECT 1", "MULTI", "SUBSCRIBE c"} {
			stream, err := p.replica.client.OpenWriteStream(p.t.Context(), from)
			p.must(err)
			var replies replyList
			call := func(calls ...[][]byte) error {
				ctx, cancel := context.WithTimeout(p.t.Context(), time.Second)
				defer cancel()
				return stream.Call(ctx, 0, writestream.Settings{Proto: 2}, calls, &replies)
			}
			p.must(call(incr)) // The session then moves to an event loop.
			err = call(incr, bytes.Fields([]byte(other)), incr)
			if ended, ok := errors.AsType[*writestream.Ended](err); !ok || ended.Refused != "only writes are forwarded" || len(replies) != 2 {
				p.t.Errorf("%s: got %q and %v", other, replies, err)
			}
			stream.Close()
		}
		if got := p.stored("GET", "n"); got != "$2\r\n10\r\n" {
			p.t.Errorf("the primary has written %q", got)
		}
	})
}

// replyList implements writestream.Receiver.
type replyList []string

func (l *replyList) ReplyBuffer(n int) []byte { return make([]byte, n) }

func (l *replyList) Reply(reply []byte, _ *writestream.Header, _ *atollpb.KeyReport) {
	*l = append(*l, string(reply))
}
