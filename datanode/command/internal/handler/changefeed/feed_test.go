package changefeed_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestChangesNamesOnlyOwnKeys(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	exectest.Expect(t, b, s, "SET before v", "+OK")
	r, neighbour := exectest.NewFeedReader(t, b, commandtest.AReadSecret), exectest.NewFeedReader(t, b, commandtest.BWriteSecret)
	for _, step := range []struct{ commands, names string }{
		{"GET before,DEL absent", ""}, {"SET a 1,SET a 2,RENAME a b", "0:a 0:b"}, {"MOVE b 3", "0:b 3:b"},
		{"SWAPDB 0 3", "0 3"}, {"SET c 1,FLUSHDB", "0"}, {"UNFLUSH", "0"}, {exectest.CreateDocIndex, ""},
	} {
		b.Pipeline(t, s, exectest.Words(strings.Split(step.commands, ",")...)...)
		exectest.Expect(t, b, other, "SET theirs v", "+OK", "SWAPDB 5 6", "+OK")
		neighbour.Want("0:theirs", "5", "6") // Its scan must not make the other reader skip anything.
		r.Want(strings.Fields(step.names)...)
	}
	b.Do(t, s, "SET", "", "v")
	b.Do(t, s, "FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() end)")
	exectest.Expect(t, b, r.Session, "HELLO 3", "%")
	r.Want("0:")
}

func TestChangesPagesAreBounded(t *testing.T) {
	for _, c := range []struct{ keys, keyBytes, count, perPage int }{{100, 5, 1, 1}, {100, 5, 7, 7}, {300, 4096, 10000, 256}} {
		b := commandtest.New(t)
		r := exectest.NewFeedReader(t, b, commandtest.AWriteSecret)
		mset := exectest.Line("MSET")
		var want []string
		for i := range c.keys {
			key := fmt.Sprintf("%0*d", c.keyBytes, i)
			mset = append(mset, key, "v")
			want = append(want, "0:"+key)
		}
		b.Do(t, r.Session, mset...)
		got, end := r.Take(r.Send("COUNT", fmt.Sprint(c.count)))
		if len(got) != c.perPage || end {
			t.Errorf("%+v: the first page has %d keys, and end is %t", c, len(got), end)
		}
		neighbour := exectest.NewFeedReader(t, b, commandtest.BWriteSecret)
		exectest.Expect(t, b, neighbour.Session, "SET k v", "+OK")
		neighbour.Want("0:k")
		got = append(got, r.Drain("COUNT", fmt.Sprint(c.count))...)
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%+v: the pages have %d keys", c, len(got))
		}
	}
}

func TestChangesRefusesBadInput(t *testing.T) {
	b := commandtest.New(t)
	r := exectest.NewFeedReader(t, b, commandtest.AWriteSecret)
	read := "CHANGES READ " + r.Cursor
	exectest.Expect(t, b, r.Session, "CHANGES", "-ERR wrong number", "CHANGES READ 0", "-ERR invalid cursor", read+"A", "-ERR invalid cursor",
		read+" COUNT", "-ERR syntax", read+" LIMIT 1", "-ERR syntax", read+" COUNT 0", "-ERR COUNT", read+" COUNT 10001", "-ERR COUNT",
		read+" BLOCK -1", "-ERR BLOCK", read+" BLOCK x", "-ERR BLOCK", "SET k v", "+OK", read+" BLOCK 9223372036854775807", "*3",
		"MULTI", "+OK", read, "-ERR Command not allowed inside a transaction", "EXEC", "-EXECABORT",
		"EVAL return(redis.pcall('changes','head')) 0", "-ERR This Redis command is not allowed from script")
	exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), read, "-RESYNC the cursor was altered, or belongs to another namespace")
	for i := range len(r.Cursor) {
		altered := []byte(r.Cursor)
		altered[i] ^= 1
		exectest.Expect(t, b, r.Session, "CHANGES READ "+string(altered), "-RESYNC the cursor was altered")
	}
}

// Two nodes with the same key, history and epoch stand for one that has lost the end of its log.
func TestChangesNoticesLostEntries(t *testing.T) {
	before := exectest.NewFeedReader(t, commandtest.New(t), commandtest.AWriteSecret)
	exectest.Expect(t, before.Bench, before.Session, "SET lost v", "+OK")
	after := exectest.NewFeedReader(t, commandtest.New(t), commandtest.AWriteSecret)
	after.Cursor, _ = before.Head()
	for range 3 { // The log ends before the cursor, at it, and after it.
		after.WantError("-RESYNC writes before this cursor may have been lost")
		exectest.Expect(t, after.Bench, after.Session, "INCR other", ":")
	}
}

func TestChangesAcrossEpochs(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		r := exectest.NewFeedReader(t, b, commandtest.AWriteSecret)
		_, first := r.Head()
		exectest.Expect(t, b, r.Session, "SET k v", "+OK")
		b.Node.Data.StopWrites(store.Replica)
		exectest.Expect(t, b, r.Session, "CHANGES HEAD", "-TRYAGAIN the group has not confirmed")
		if err := b.Node.Data.BeginEpoch(2, "history", 0); err != nil {
			t.Fatal(err)
		}
		if _, second := r.Head(); second == first {
			t.Error("the id of the epoch is unchanged")
		}
		r.Want("0:k")

		behind := exectest.NewFeedReader(t, commandtest.New(t), commandtest.AWriteSecret)
		behind.Bench.Node.SetReplica(true)
		behind.Bench.Node.Data.StopWrites(store.Replica)
		behind.Cursor = r.Cursor
		behind.WantError("-TRYAGAIN this replica has not reached")
	})
}

func TestChangesWaitsForTheCommit(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, group := commandtest.New(t), new(exectest.LaggingGroup)
		r := exectest.NewFeedReader(t, b, commandtest.AWriteSecret)
		b.Node.Data.SetCommitWaiter(group)
		exectest.Expect(t, b, r.Session, "SET k v", "+OK")
		r.WantError("-TRYAGAIN the group has not confirmed")
		time.AfterFunc(time.Second, func() { group.Index.Store(b.Node.Data.Applied().Index) })
		r.Want("0:k")
	})
}

// A failover may lose a flush or swap that is applied during a call, so the cursor must not pass a key without naming it.
func TestChangesIgnoresUncommittedFlushAndSwap(t *testing.T) {
	for _, uncommitted := range []string{"FLUSHDB", "SWAPDB 0 1"} {
		t.Run(uncommitted, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b, group := commandtest.New(t), new(exectest.LaggingGroup)
				r, writer := exectest.NewFeedReader(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
				b.Node.Data.SetCommitWaiter(group)
				exectest.Expect(t, b, writer, "SET k v", "+OK")
				written := b.Node.Data.Applied().Index
				reply := make(chan string, 1)
				go func() { reply <- r.Send() }()
				time.Sleep(time.Second) // The fake clock advances once the call waits for the commit.
				exectest.Expect(t, b, writer, uncommitted, "+OK")
				group.Index.Store(written)
				if names, _ := r.Take(<-reply); !slices.Equal(names, []string{"0:k"}) {
					t.Errorf("the feed names %q", names)
				}
			})
		})
	}
}

// A neighbour writes several times as much as the log retains. Readers that poll or block keep their places, and their replies
// are the same as beside an idle neighbour.
func TestChangesBesideABusyNeighbour(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.SegmentBytes, o.RetainBytes = 256<<10, 3<<20
		b := commandtest.NewOver(t, storetest.OpenWith(t, o))
		polling, blocked := exectest.NewFeedReader(t, b, commandtest.AWriteSecret), exectest.NewFeedReader(t, b, commandtest.AReadSecret)
		absent, neighbour := exectest.NewFeedReader(t, b, commandtest.AReadSecret), exectest.NewFeedReader(t, b, commandtest.BWriteSecret)
		_, epoch := polling.Head()
		reply, seen := blocked.Block(), map[string]bool{}
		for round := range 12 {
			for range round % 2 * 150 {
				b.Do(t, neighbour.Session, "SET", "k", strings.Repeat("v", 10_000))
			}
			names, end := polling.Take(polling.Send())
			head, sameEpoch := polling.Head()
			if len(names) > 0 || !end || sameEpoch != epoch {
				t.Fatalf("round %d: got %q, end %t and the epoch %s after %s", round, names, end, sameEpoch, epoch)
			}
			for _, cursor := range []string{polling.Cursor, head} {
				if seen[cursor] || len(cursor) != len(absent.Cursor) {
					t.Fatalf("round %d: the cursor %s is repeated, or has another length", round, cursor)
				}
				seen[cursor] = true
			}
			time.Sleep(2 * time.Second)
		}
		exectest.Expect(t, b, polling.Session, "SET own v", "+OK")
		polling.Want("0:own")
		if names, _ := blocked.Take(<-reply); !slices.Equal(names, []string{"0:own"}) {
			t.Errorf("the blocked reader got %q", names)
		}
		absent.WantError("-RESYNC the log no longer has")
		neighbour.WantError("-RESYNC the log no longer has")
	})
}

func TestChangesFollowsTokenRules(t *testing.T) {
	for rules, want := range map[string]string{"%R~* +changes": "*", "~a*": exectest.DeniedAllKeys, "%W~*": exectest.DeniedAllKeys, "-changes": "-NOPERM", "-@dangerous": "-NOPERM"} {
		b, s, _ := exectest.WithRules(t, rules)
		exectest.Expect(t, b, s, "CHANGES HEAD", want, "CHANGES READ "+exectest.NewFeedReader(t, b, commandtest.AReadSecret).Cursor, want)
	}
}

func TestChangesWhileBlocked(t *testing.T) {
	unblock := func(how string) func(*exectest.FeedReader) {
		return func(r *exectest.FeedReader) {
			exectest.Expect(r.T, r.Bench, r.Bench.Session(r.T, commandtest.AWriteSecret), fmt.Sprint("CLIENT UNBLOCK ", r.Session.ID, " ", how), ":1")
		}
	}
	for name, c := range map[string]struct {
		event func(*exectest.FeedReader)
		reply string
	}{
		"new rules":     {func(r *exectest.FeedReader) { exectest.SetRules(r.T, r.Bench, "~a") }, exectest.DeniedAllKeys},
		"revocation":    {func(r *exectest.FeedReader) { r.Bench.InstallView(r.T, commandtest.FullView(200)) }, "-NOAUTH"},
		"unblock":       {unblock("TIMEOUT"), "*3"},
		"unblock error": {unblock("ERROR"), "-UNBLOCKED"},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			b, _, free := exectest.WithRules(t, "")
			r := exectest.NewFeedReader(t, b, exectest.AppSecret)
			reply := r.Block()
			c.event(r)
			exectest.Expect(t, b, free, "SET hidden v", "+OK")
			if got := <-reply; !strings.HasPrefix(got, c.reply) || strings.Contains(got, "hidden") {
				t.Errorf("%s: got %q, want %q", name, got, c.reply)
			}
		})
	}
}

func TestBlockedChangesCountsAsOneCall(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		r := exectest.NewFeedReader(t, b, commandtest.AWriteSecret)
		exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(3)})
		r.Drain("BLOCK", "10000")
		exectest.Expect(t, b, r.Session, "SLOWLOG LEN", ":0")
		if got := b.Do(t, r.Session, "INFO", "commandstats"); !strings.Contains(got, "cmdstat_changes|read:calls=1,usec=0,") {
			t.Errorf("got %q", got)
		}
	})
}

func TestChangesAfterAnAbortedMove(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, sealed := commandtest.New(t), placement.Copy{SealedBy: 100, History: "h"}
		r := exectest.NewFeedReader(t, b, commandtest.AWriteSecret)
		exectest.Expect(t, b, r.Session, "SET k v", "+OK")
		if err := b.Node.Data.SetCopyState(commandtest.AID, 100, placement.Copy{}, sealed); err != nil {
			t.Fatal(err)
		}
		r.WantError("-TRYAGAIN the namespace is being moved")
		if err := b.Node.Data.SetCopyState(commandtest.AID, 100, sealed, placement.Copy{History: "h"}); err != nil {
			t.Fatal(err)
		}
		r.Want("0:k")
	})
}

func TestChangesOfShards(t *testing.T) {
	b := commandtest.New(t)
	r := exectest.NewFeedReader(t, b, commandtest.AWriteSecret)
	b.InstallShards(t, nil, 1, 1)
	r.WantError("-ERR the namespace has several shards")
	for i, name := range []string{"0:b", "0:a"} {
		exectest.Expect(t, b, r.Session, fmt.Sprint("NAMESPACE PIN ", commandtest.FirstShardID+i), "+OK")
		r.WantError("-RESYNC the keys have been moved or split")
		r.Cursor, _ = r.Head()
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "INCR a", ":", "INCR b", ":")
		r.Want(name)
	}
}
