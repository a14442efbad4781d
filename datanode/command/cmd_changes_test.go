package command_test

import (
	"bufio"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// feedReader is a client of CHANGES. It shows a key as "db:key", and a whole database as "db".
type feedReader struct {
	t      *testing.T
	b      *commandtest.Bench
	s      *command.Session
	cursor string
}

func newFeedReader(t *testing.T, b *commandtest.Bench, secret string) *feedReader {
	r := &feedReader{t: t, b: b, s: b.Session(t, secret)}
	r.cursor, _ = r.head()
	return r
}

func (r *feedReader) parse(reply string) []compare.Value {
	r.t.Helper()
	v, err := compare.Read(bufio.NewReader(strings.NewReader(reply)))
	if err != nil || v.Kind != '*' {
		r.t.Fatalf("got %q: %v", reply, err)
	}
	return v.List
}

func (r *feedReader) head() (cursor, epoch string) {
	reply := r.parse(r.b.Do(r.t, r.s, "CHANGES", "HEAD"))
	return reply[0].Text, reply[1].Text
}

func (r *feedReader) send(options ...string) string {
	return r.b.Do(r.t, r.s, line("CHANGES READ "+r.cursor, options...)...)
}

// take continues from a reply to CHANGES READ.
func (r *feedReader) take(reply string) (names []string, end bool) {
	r.t.Helper()
	parts := r.parse(reply)
	r.cursor = parts[0].Text
	for _, change := range parts[2].List {
		name := change.List[0].Text
		if change.List[1].Kind != '_' {
			name += ":" + change.List[1].Text
		}
		names = append(names, name)
	}
	return names, parts[1].Text == "1"
}

// drain returns the sorted names up to the end of the log.
func (r *feedReader) drain(options ...string) (all []string) {
	r.t.Helper()
	for {
		names, end := r.take(r.send(options...))
		all = append(all, names...)
		if end {
			slices.Sort(all)
			return all
		}
	}
}

func (r *feedReader) want(names ...string) {
	r.t.Helper()
	if got := slices.Compact(r.drain()); !slices.Equal(got, names) {
		r.t.Errorf("the feed names %q, want %q", got, names)
	}
}

func (r *feedReader) wantError(prefix string) {
	r.t.Helper()
	expect(r.t, r.b, r.s, "CHANGES READ "+r.cursor, prefix)
}

// block starts a call without a timeout. It needs a bubble.
func (r *feedReader) block() <-chan string {
	reply := make(chan string, 1)
	go func() { reply <- r.send("BLOCK", "0") }()
	time.Sleep(1050 * time.Millisecond)
	return reply
}

func TestChangesNamesOnlyOwnKeys(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	expect(t, b, s, "SET before v", "+OK")
	r, neighbour := newFeedReader(t, b, commandtest.AReadSecret), newFeedReader(t, b, commandtest.BWriteSecret)
	for _, step := range []struct{ commands, names string }{
		{"GET before,DEL absent", ""}, {"SET a 1,SET a 2,RENAME a b", "0:a 0:b"}, {"MOVE b 3", "0:b 3:b"},
		{"SWAPDB 0 3", "0 3"}, {"SET c 1,FLUSHDB", "0"}, {"UNFLUSH", "0"}, {createDocIndex, ""},
	} {
		b.Pipeline(t, s, words(strings.Split(step.commands, ",")...)...)
		expect(t, b, other, "SET theirs v", "+OK", "SWAPDB 5 6", "+OK")
		neighbour.want("0:theirs", "5", "6") // Its scan must not make the other reader skip anything.
		r.want(strings.Fields(step.names)...)
	}
	b.Do(t, s, "SET", "", "v")
	b.Do(t, s, "FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() end)")
	expect(t, b, r.s, "HELLO 3", "%")
	r.want("0:")
}

func TestChangesPagesAreBounded(t *testing.T) {
	for _, c := range []struct{ keys, keyBytes, count, perPage int }{{100, 5, 1, 1}, {100, 5, 7, 7}, {300, 4096, 10000, 256}} {
		b := commandtest.New(t)
		r := newFeedReader(t, b, commandtest.AWriteSecret)
		mset := line("MSET")
		var want []string
		for i := range c.keys {
			key := fmt.Sprintf("%0*d", c.keyBytes, i)
			mset = append(mset, key, "v")
			want = append(want, "0:"+key)
		}
		b.Do(t, r.s, mset...)
		got, end := r.take(r.send("COUNT", fmt.Sprint(c.count)))
		if len(got) != c.perPage || end {
			t.Errorf("%+v: the first page has %d keys, and end is %t", c, len(got), end)
		}
		neighbour := newFeedReader(t, b, commandtest.BWriteSecret)
		expect(t, b, neighbour.s, "SET k v", "+OK")
		neighbour.want("0:k")
		got = append(got, r.drain("COUNT", fmt.Sprint(c.count))...)
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%+v: the pages have %d keys", c, len(got))
		}
	}
}

func TestChangesRefusesBadInput(t *testing.T) {
	b := commandtest.New(t)
	r := newFeedReader(t, b, commandtest.AWriteSecret)
	read := "CHANGES READ " + r.cursor
	expect(t, b, r.s, "CHANGES", "-ERR wrong number", "CHANGES READ 0", "-ERR invalid cursor", read+"A", "-ERR invalid cursor",
		read+" COUNT", "-ERR syntax", read+" LIMIT 1", "-ERR syntax", read+" COUNT 0", "-ERR COUNT", read+" COUNT 10001", "-ERR COUNT",
		read+" BLOCK -1", "-ERR BLOCK", read+" BLOCK x", "-ERR BLOCK", "SET k v", "+OK", read+" BLOCK 9223372036854775807", "*3",
		"MULTI", "+OK", read, "-ERR Command not allowed inside a transaction", "EXEC", "-EXECABORT",
		"EVAL return(redis.pcall('changes','head')) 0", "-ERR This Redis command is not allowed from script")
	expect(t, b, b.Session(t, commandtest.BWriteSecret), read, "-RESYNC the cursor was altered, or belongs to another namespace")
	for i := range len(r.cursor) {
		altered := []byte(r.cursor)
		altered[i] ^= 1
		expect(t, b, r.s, "CHANGES READ "+string(altered), "-RESYNC the cursor was altered")
	}
}

// Two nodes with the same key, history and epoch stand for one that has lost the end of its log.
func TestChangesNoticesLostEntries(t *testing.T) {
	before := newFeedReader(t, commandtest.New(t), commandtest.AWriteSecret)
	expect(t, before.b, before.s, "SET lost v", "+OK")
	after := newFeedReader(t, commandtest.New(t), commandtest.AWriteSecret)
	after.cursor, _ = before.head()
	for range 3 { // The log ends before the cursor, at it, and after it.
		after.wantError("-RESYNC writes before this cursor may have been lost")
		expect(t, after.b, after.s, "INCR other", ":")
	}
}

func TestChangesAcrossEpochs(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		r := newFeedReader(t, b, commandtest.AWriteSecret)
		_, first := r.head()
		expect(t, b, r.s, "SET k v", "+OK")
		b.Node.Data.StopWrites(store.Replica)
		expect(t, b, r.s, "CHANGES HEAD", "-TRYAGAIN the group has not confirmed")
		if err := b.Node.Data.BeginEpoch(2, "history", 0); err != nil {
			t.Fatal(err)
		}
		if _, second := r.head(); second == first {
			t.Error("the id of the epoch is unchanged")
		}
		r.want("0:k")

		behind := newFeedReader(t, commandtest.New(t), commandtest.AWriteSecret)
		behind.b.Node.SetReplica(true)
		behind.b.Node.Data.StopWrites(store.Replica)
		behind.cursor = r.cursor
		behind.wantError("-TRYAGAIN this replica has not reached")
	})
}

// laggingGroup is a CommitWaiter whose replicas have the entries up to an index.
type laggingGroup struct{ index atomic.Uint64 }

func (g *laggingGroup) Kept(index uint64, _ store.Durability) bool { return index <= g.index.Load() }
func (*laggingGroup) Takes() (now, soon bool)                      { return true, true }
func (*laggingGroup) Appending(uint64)                             {}
func (*laggingGroup) Keep(uint64, store.Durability) error          { return nil }

func TestChangesWaitsForTheCommit(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, group := commandtest.New(t), new(laggingGroup)
		r := newFeedReader(t, b, commandtest.AWriteSecret)
		b.Node.Data.SetCommitWaiter(group)
		expect(t, b, r.s, "SET k v", "+OK")
		r.wantError("-TRYAGAIN the group has not confirmed")
		time.AfterFunc(time.Second, func() { group.index.Store(b.Node.Data.Applied().Index) })
		r.want("0:k")
	})
}

// A failover may lose a flush or swap that is applied during a call, so the cursor must not pass a key without naming it.
func TestChangesIgnoresUncommittedFlushAndSwap(t *testing.T) {
	for _, uncommitted := range []string{"FLUSHDB", "SWAPDB 0 1"} {
		t.Run(uncommitted, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b, group := commandtest.New(t), new(laggingGroup)
				r, writer := newFeedReader(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
				b.Node.Data.SetCommitWaiter(group)
				expect(t, b, writer, "SET k v", "+OK")
				written := b.Node.Data.Applied().Index
				reply := make(chan string, 1)
				go func() { reply <- r.send() }()
				time.Sleep(time.Second) // The fake clock advances once the call waits for the commit.
				expect(t, b, writer, uncommitted, "+OK")
				group.index.Store(written)
				if names, _ := r.take(<-reply); !slices.Equal(names, []string{"0:k"}) {
					t.Errorf("the feed names %q", names)
				}
			})
		})
	}
}

func TestChangesWaitsForWritesInFlight(t *testing.T) {
	running, release := make(chan struct{}), make(chan struct{})
	markRunning := sync.OnceFunc(func() { close(running) })
	hang := family.Spec{Name: "hang", Arity: 1, Scope: family.ScopeTenant, Run: func(c *family.Ctx) {
		markRunning()
		<-release
		c.Out.OK()
	}}
	b := commandtest.NewWith(t, append(command.All(), hang), command.Limits{ScriptTime: time.Hour})
	r, writer := newFeedReader(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	var script sync.WaitGroup
	defer script.Wait()
	script.Go(func() {
		expect(t, b, writer, "EVAL redis.call('HANG');return(redis.call('SET',KEYS[1],'v')) 1 late", "+OK")
	})
	<-running
	settle(t, b, func(a *atollpb.Namespace) { a.ReadOnly = true })
	reply := make(chan string, 1)
	go func() { reply <- r.send() }()
	for len(reply) == 0 && !b.Executor.HasWait("log") {
		runtime.Gosched()
	}
	close(release)
	if names, _ := r.take(<-reply); !slices.Equal(names, []string{"0:late"}) {
		t.Errorf("the feed names %q", names)
	}
}

// A neighbour writes several times as much as the log retains. Readers that poll or block keep their places, and their replies
// are the same as beside an idle neighbour.
func TestChangesBesideABusyNeighbour(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.SegmentBytes, o.RetainBytes = 256<<10, 3<<20
		b := commandtest.NewOver(t, storetest.OpenWith(t, o))
		polling, blocked := newFeedReader(t, b, commandtest.AWriteSecret), newFeedReader(t, b, commandtest.AReadSecret)
		absent, neighbour := newFeedReader(t, b, commandtest.AReadSecret), newFeedReader(t, b, commandtest.BWriteSecret)
		_, epoch := polling.head()
		reply, seen := blocked.block(), map[string]bool{}
		for round := range 12 {
			for range round % 2 * 150 {
				b.Do(t, neighbour.s, "SET", "k", strings.Repeat("v", 10_000))
			}
			names, end := polling.take(polling.send())
			head, sameEpoch := polling.head()
			if len(names) > 0 || !end || sameEpoch != epoch {
				t.Fatalf("round %d: got %q, end %t and the epoch %s after %s", round, names, end, sameEpoch, epoch)
			}
			for _, cursor := range []string{polling.cursor, head} {
				if seen[cursor] || len(cursor) != len(absent.cursor) {
					t.Fatalf("round %d: the cursor %s is repeated, or has another length", round, cursor)
				}
				seen[cursor] = true
			}
			time.Sleep(2 * time.Second)
		}
		expect(t, b, polling.s, "SET own v", "+OK")
		polling.want("0:own")
		if names, _ := blocked.take(<-reply); !slices.Equal(names, []string{"0:own"}) {
			t.Errorf("the blocked reader got %q", names)
		}
		absent.wantError("-RESYNC the log no longer has")
		neighbour.wantError("-RESYNC the log no longer has")
	})
}

func TestChangesFollowsTokenRules(t *testing.T) {
	for rules, want := range map[string]string{"%R~* +changes": "*", "~a*": deniedAllKeys, "%W~*": deniedAllKeys, "-changes": "-NOPERM", "-@dangerous": "-NOPERM"} {
		b, s, _ := withRules(t, rules)
		expect(t, b, s, "CHANGES HEAD", want, "CHANGES READ "+newFeedReader(t, b, commandtest.AReadSecret).cursor, want)
	}
}

func TestChangesWhileBlocked(t *testing.T) {
	unblock := func(how string) func(*feedReader) {
		return func(r *feedReader) {
			expect(r.t, r.b, r.b.Session(r.t, commandtest.AWriteSecret), fmt.Sprint("CLIENT UNBLOCK ", r.s.ID, " ", how), ":1")
		}
	}
	for name, c := range map[string]struct {
		event func(*feedReader)
		reply string
	}{
		"new rules":     {func(r *feedReader) { setRules(r.t, r.b, "~a") }, deniedAllKeys},
		"revocation":    {func(r *feedReader) { r.b.InstallView(r.t, commandtest.FullView(200)) }, "-NOAUTH"},
		"unblock":       {unblock("TIMEOUT"), "*3"},
		"unblock error": {unblock("ERROR"), "-UNBLOCKED"},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			b, _, free := withRules(t, "")
			r := newFeedReader(t, b, appSecret)
			reply := r.block()
			c.event(r)
			expect(t, b, free, "SET hidden v", "+OK")
			if got := <-reply; !strings.HasPrefix(got, c.reply) || strings.Contains(got, "hidden") {
				t.Errorf("%s: got %q, want %q", name, got, c.reply)
			}
		})
	}
}

func TestBlockedChangesCountsAsOneCall(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		r := newFeedReader(t, b, commandtest.AWriteSecret)
		bound(t, b, &atollpb.Limits{CommandsPerSecond: hard(3)})
		r.drain("BLOCK", "10000")
		expect(t, b, r.s, "SLOWLOG LEN", ":0")
		if got := b.Do(t, r.s, "INFO", "commandstats"); !strings.Contains(got, "cmdstat_changes|read:calls=1,usec=0,") {
			t.Errorf("got %q", got)
		}
	})
}

func TestChangesAfterAnAbortedMove(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, sealed := commandtest.New(t), placement.Copy{SealedBy: 100, History: "h"}
		r := newFeedReader(t, b, commandtest.AWriteSecret)
		expect(t, b, r.s, "SET k v", "+OK")
		if err := b.Node.Data.SetCopyState(commandtest.AID, 100, placement.Copy{}, sealed); err != nil {
			t.Fatal(err)
		}
		r.wantError("-TRYAGAIN the namespace is being moved")
		if err := b.Node.Data.SetCopyState(commandtest.AID, 100, sealed, placement.Copy{History: "h"}); err != nil {
			t.Fatal(err)
		}
		r.want("0:k")
	})
}

func TestChangesOfShards(t *testing.T) {
	b := commandtest.New(t)
	r := newFeedReader(t, b, commandtest.AWriteSecret)
	b.InstallShards(t, nil, 1, 1)
	r.wantError("-ERR the namespace has several shards")
	for i, name := range []string{"0:b", "0:a"} {
		expect(t, b, r.s, fmt.Sprint("NAMESPACE PIN ", commandtest.FirstShardID+i), "+OK")
		r.wantError("-RESYNC the keys have been moved or split")
		r.cursor, _ = r.head()
		expect(t, b, b.Session(t, commandtest.AWriteSecret), "INCR a", ":", "INCR b", ":")
		r.want(name)
	}
}
