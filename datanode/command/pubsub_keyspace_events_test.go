package command_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// TestP6Events: a namespace's keyspace events reach only its own subscribers, whatever other namespaces configure or subscribe to.
func TestP6Events(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "EA")
	own := exectest.ListenToEvents(t, b, commandtest.AReadSecret)
	var others []*command.Session
	for _, secret := range []string{commandtest.BWriteSecret, commandtest.AdminSecret, commandtest.DefaultSecret} {
		s := b.Session(t, secret)
		b.Do(t, s, "PSUBSCRIBE", "*")
		others = append(others, s)
	}
	a, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	b.Do(t, a, "SET", "k", "v", "PX", "1")
	b.Do(t, other, "SET", "k", "v")
	got := exectest.EventsOf(own)
	for began := time.Now(); len(got) < 3 && time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
		got = append(got, exectest.EventsOf(own)...) // waits for the sweeper's event
	}
	if want := []string{"set k", "expire k", "expired k"}; !slices.Equal(got, want) {
		t.Errorf("the own subscriber was told %q", got)
	}
	for i, s := range others {
		if got := exectest.Pushed(s); got != "" {
			t.Errorf("subscriber %d of another namespace was told %q", i, got)
		}
	}
	if got := b.Do(t, other, "CONFIG", "GET", "notify-keyspace-events"); !strings.HasSuffix(got, "$0\r\n\r\n") {
		t.Errorf("another namespace has the setting too: %q", got)
	}
}

// TestEventsOfFields: changes to field TTLs publish the events of Redis 7.4, also when the sweeper removes the fields.
func TestEventsOfFields(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "EA")
	l, s := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "HSET", "h", "a", "1", "b", "2", "c", "3")
	b.Do(t, s, "HPERSIST", "h", "FIELDS", "1", "a") // changes nothing
	b.Do(t, s, "HEXPIRE", "h", "100", "FIELDS", "1", "a")
	b.Do(t, s, "HPERSIST", "h", "FIELDS", "1", "a")
	b.Do(t, s, "HPEXPIREAT", "h", "1", "FIELDS", "1", "a") // deletes the field
	got := exectest.EventsOf(l)
	want := []string{"hset h", "hexpire h", "hpersist h", "hexpire h"}
	if !slices.Equal(got, want) {
		t.Fatalf("told %q, want %q", got, want)
	}
	wait := func(n int) {
		for began := time.Now(); len(got) < n && time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
			got = append(got, exectest.EventsOf(l)...)
		}
	}
	b.Do(t, s, "HPEXPIRE", "h", "1", "FIELDS", "1", "b")
	wait(6)
	b.Do(t, s, "HPEXPIRE", "h", "1", "FIELDS", "1", "c")
	wait(9)
	if want = append(want, "hexpire h", "hexpired h", "hexpire h", "hexpired h", "del h"); !slices.Equal(got, want) {
		t.Errorf("told %q, want %q", got, want)
	}
}

// TestEventsOfASortAreBounded: SORT patterns let a tenant generate keymiss events for arbitrarily long keys. Their memory is bounded, and
// released when the batch ends.
func TestEventsOfASortAreBounded(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "Km")
	s := b.Session(t, commandtest.AWriteSecret)
	push := []string{"RPUSH", "l"}
	for range 2000 {
		push = append(push, "x")
	}
	b.Do(t, s, push...)
	pattern := strings.Repeat("p", 10_000) + "*"
	if got := b.Do(t, s, "SORT_RO", "l", "BY", "nosort", "GET", pattern); !strings.HasPrefix(got, "-") {
		t.Errorf("answered %.80q", got)
	}
	if held := s.MemoryBytes(); held > 1<<20 {
		t.Errorf("the session holds %d bytes", held)
	}
	if got := b.Do(t, s, "SORT_RO", "l", "BY", "nosort", "LIMIT", "0", "10", "GET", pattern); !strings.HasPrefix(got, "*10") {
		t.Errorf("answered %.80q", got)
	}
}

// TestFailedBatchPublishesNoEvents covers both a single command and a transaction.
func TestFailedBatchPublishesNoEvents(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "EA")
	l, s := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SET", "k", "v")
	if got := exectest.EventsOf(l); !slices.Equal(got, []string{"set k"}) {
		t.Fatalf("told %q", got)
	}
	b.Node.Data.StopWrites(store.Quiesced)
	exectest.Expect(t, b, s, "SET k w", "-TRYAGAIN ", "MULTI", "+OK", "SET k w", "+QUEUED", "PUBLISH __keyevent@0__:x y", "+QUEUED", "EXEC", "-EXECABORT ")
	if got := exectest.EventsOf(l); got != nil {
		t.Errorf("told %q of what didn't happen", got)
	}
}

// TestEventsComeInTheOrderOfWrites: connections concurrently create and delete one key, so its set and del events must alternate.
func TestEventsComeInTheOrderOfWrites(t *testing.T) {
	t.Run("cheap", func(t *testing.T) { testEventOrder(t, 20) })
	t.Run("costly", func(t *testing.T) { testEventOrder(t, 500) }) // These events exceed costlyMessages.
}

// testEventOrder checks the order of one key's events. Subscriptions to patterns make publishing slow.
func testEventOrder(t *testing.T, patterns int) {
	for _, durability := range []atollpb.Durability{atollpb.Durability_DURABILITY_ASYNC, atollpb.Durability_DURABILITY_LOCAL} {
		t.Run(durability.String(), func(t *testing.T) {
			b := commandtest.New(t)
			exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.NotifyEvents, a.Durability = "E$g", durability })
			l := exectest.ListenToEvents(t, b, commandtest.AReadSecret)
			for i := range patterns {
				b.Do(t, b.Session(t, commandtest.AReadSecret), "PSUBSCRIBE", fmt.Sprint("__keyevent@*__:*", i))
			}
			var writers sync.WaitGroup
			for i := range 6 {
				s := b.Session(t, commandtest.AWriteSecret)
				writers.Go(func() {
					for range 3000 {
						if i%2 == 0 {
							b.Do(t, s, "SETNX", "k", "v")
						} else {
							b.Do(t, s, "DEL", "k")
						}
					}
				})
			}
			writers.Wait()
			got := exectest.EventsOf(l)
			for i, event := range got {
				if want := [2]string{"set k", "del k"}[i%2]; event != want {
					t.Fatalf("event %d of %d is %q", i, len(got), event)
				}
			}
			if len(got) < 2 {
				t.Errorf("%d events", len(got))
			}
		})
	}
}

// TestSetNotify: a tenant can set notify-keyspace-events for its own namespace, through the metadata leader, but no other setting.
func TestSetNotify(t *testing.T) {
	b := commandtest.New(t)
	clock(b) // the rate limiter must not refill
	exectest.EnableEvents(t, b, "Ex")
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "CONFIG SET notify-keyspace-events KEA", "+OK", "CONFIG SET NOTIFY-keyspace-events q", "-ERR CONFIG SET failed",
		"CONFIG SET notify-keyspace-events E notify-keyspace-events K", "-ERR CONFIG SET failed", "CONFIG SET notify-keyspace-events", "-ERR wrong number",
		"CONFIG SET timeout 5", "-ERR admin permission", "CONFIG SET notify-keyspace-events K timeout 5", "-ERR admin permission")
	want := command.NamespaceCall{Op: command.NamespaceNotify, ID: commandtest.AID, TokenID: "t-a-rw", Client: s.Peer.Remote}
	want.Events, _ = keyevent.Parse("KEA")
	if got := fmt.Sprint(b.Node.Calls); got != fmt.Sprint([]command.NamespaceCall{want}) {
		t.Errorf("the metadata leader was asked for %v", got)
	}
	exectest.Expect(t, b, b.Session(t, commandtest.AReadSecret), "CONFIG SET notify-keyspace-events KEA", "-NOPERM ", "CONFIG GET notify-keyspace-events", "*2\r\n$22\r\nnotify-keyspace-events\r\n$2\r\nxE")
	b.Node.OnNamespaces = func(command.NamespaceCall) (command.NamespaceResult, error) {
		return command.NamespaceResult{}, command.ErrNotForwarded
	}
	admin := b.Session(t, commandtest.AdminSecret)
	exectest.Expect(t, b, admin, "CONFIG SET timeout 7 notify-keyspace-events K", "-ERR the metadata service can't be reached", "CONFIG GET timeout", "*2\r\n$7\r\ntimeout\r\n$1\r\n0")
	refused := 0
	for range 50 {
		if strings.HasPrefix(b.Do(t, s, "CONFIG", "SET", "notify-keyspace-events", "K"), "-LIMIT settings") {
			refused++
		}
	}
	if refused < 30 {
		t.Errorf("of 50 changes at once %d were refused", refused)
	}
}

// TestSetNotifyToWhatIsShown: setting the value that the view already has still goes to the metadata leader, because the view may be stale.
// The view is trusted if the leader is unreachable, or if many applications send the setting at once.
func TestSetNotifyToWhatIsShown(t *testing.T) {
	b := commandtest.New(t)
	clock(b) // the rate limiter must not refill
	exectest.EnableEvents(t, b, "Ex")
	s := b.Session(t, commandtest.AWriteSecret)
	set, _ := keyevent.Parse("KEA") // set through another node; not in this node's view yet
	asked := 0
	b.Node.OnNamespaces = func(call command.NamespaceCall) (command.NamespaceResult, error) {
		set = call.Events
		asked++
		return command.NamespaceResult{}, nil
	}
	exectest.Expect(t, b, s, "CONFIG SET notify-keyspace-events xE", "+OK")
	if want, _ := keyevent.Parse("xE"); set != want {
		t.Errorf("%q is set, want %q", set, want)
	}
	for range 100 {
		exectest.Expect(t, b, s, "CONFIG SET notify-keyspace-events Ex", "+OK")
	}
	if asked > 60 { // 20 in the first second, then 10 per second
		t.Errorf("the metadata leader was asked %d times", asked)
	}
	exectest.Expect(t, b, s, "CONFIG SET notify-keyspace-events K", "+OK") // the calls above didn't use up the rate for changes
	for _, err := range []error{command.ErrNotForwarded, context.DeadlineExceeded} {
		b = commandtest.New(t)
		exectest.EnableEvents(t, b, "Ex")
		b.Node.OnNamespaces = func(command.NamespaceCall) (command.NamespaceResult, error) { return command.NamespaceResult{}, err }
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "CONFIG SET notify-keyspace-events xE", "+OK", "CONFIG SET notify-keyspace-events K", "-")
	}
	b.Node.OnNamespaces = func(command.NamespaceCall) (command.NamespaceResult, error) {
		return command.NamespaceResult{}, command.ErrRevoked
	}
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "CONFIG SET notify-keyspace-events xE", "-NOAUTH")
}

// TestSetNotifyWithoutALeader: a request for the current value waits less long for the metadata leader than a request for a change.
func TestSetNotifyWithoutALeader(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		exectest.EnableEvents(t, b, "Ex")
		s := b.Session(t, commandtest.AWriteSecret)
		b.Node.Stalled = make(chan struct{}, 2)
		for setting, want := range map[string]string{"Ex": "+OK in 1s", "K": "-MAYBE in 10s"} {
			began := time.Now()
			reply, _, _ := strings.Cut(strings.TrimSpace(b.Do(t, s, "CONFIG", "SET", "notify-keyspace-events", setting)), " ")
			if got := fmt.Sprint(reply, " in ", time.Since(began)); got != want {
				t.Errorf("%s is answered %s, want %s", setting, got, want)
			}
		}
	})
}

// Instances of an application that start together all get OK, and cause one change of the metadata.
func TestSetNotifyFromManyClients(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		applied := make(chan struct{})
		b.Node.OnNamespaces = func(command.NamespaceCall) (command.NamespaceResult, error) {
			<-applied
			return command.NamespaceResult{}, nil
		}
		var clients sync.WaitGroup
		for range 40 {
			s := b.Session(t, commandtest.AWriteSecret)
			clients.Go(func() { exectest.Expect(t, b, s, "CONFIG SET notify-keyspace-events Egx", "+OK") })
		}
		bubbletest.Wait()
		exectest.EnableEvents(t, b, "Egx")
		close(applied)
		clients.Wait()
		if len(b.Node.Calls) != 1 {
			t.Errorf("the metadata leader was asked %d times", len(b.Node.Calls))
		}
	})
}

// BenchmarkSetWithEvents measures SET with events off, with events on, and with events on and a subscriber.
func BenchmarkSetWithEvents(b *testing.B) {
	for _, classes := range []string{"", "KEA", "KEA, heard"} {
		b.Run(classes, func(b *testing.B) {
			bench := commandtest.New(b)
			classes, _, heard := strings.Cut(classes, ",")
			exectest.EnableEvents(b, bench, classes)
			l, s := bench.Session(b, commandtest.AReadSecret), bench.Session(b, commandtest.AWriteSecret)
			if heard {
				bench.Do(b, l, "PSUBSCRIBE", "__key*__:*")
			}
			b.ReportAllocs()
			for b.Loop() {
				bench.Do(b, s, "SET", "k", "v")
				if heard {
					exectest.Pushed(l)
				}
			}
		})
	}
}

// behind is a group whose members have the entries up to index has. Once lost is set, waits for later entries fail.
type behind struct {
	has  atomic.Uint64
	lost atomic.Bool
}

func (b *behind) Kept(index uint64, d store.Durability) bool {
	return d&^store.Seen < store.Replicated || index <= b.has.Load()
}
func (*behind) Takes() (now, soon bool) { return true, true }
func (*behind) Appending(uint64)        {}
func (b *behind) Keep(index uint64, d store.Durability) error {
	for ; !b.Kept(index, d); time.Sleep(time.Millisecond) {
		if b.lost.Load() {
			return store.ErrMaybe
		}
	}
	return nil
}

// TestEventsWaitForCommit: the events of a replicated write are published only after the group has committed it, and never if the commit
// fails. No connection waits for that, and the events stay in order.
func TestEventsWaitForCommit(t *testing.T) {
	b := commandtest.New(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) {
		a.Durability, a.NotifyEvents = atollpb.Durability_DURABILITY_REPLICATED, "EA"
	})
	group := new(behind)
	b.Node.Data.SetCommitWaiter(group)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		b.Executor.RunPublishQueue(ctx)
	}()
	defer func() {
		cancel()
		<-ended
	}()
	l, s := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	write := func(line string) (index uint64) {
		t.Helper()
		j := b.Executor.NewBatcher()
		if !j.Begin() || !added(j, s, pipelineOf(line)) {
			t.Fatalf("%s doesn't join", line)
		}
		j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { r.Unsettled.Abandon() })
		j.End()
		s.Out.Reset(0)
		return b.Node.Data.Applied().Index
	}
	first := write("SET a 1")
	write("DEL a")
	last := write("SET b 1")
	events := func(want ...string) {
		t.Helper()
		var got []string
		for began := time.Now(); len(got) < len(want) && time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
			got = append(got, exectest.EventsOf(l)...)
		}
		if !slices.Equal(got, want) {
			t.Errorf("told %q, want %q", got, want)
		}
	}
	if got := exectest.EventsOf(l); got != nil {
		t.Fatalf("told %q before the group has it", got)
	}
	group.has.Store(first)
	events("set a")
	group.has.Store(last)
	events("del a", "set b")
	write("SET c 1")
	group.lost.Store(true)
	for began := time.Now(); b.Executor.DroppedMessages() == 0 && time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
	}
	group.lost.Store(false)
	group.has.Store(write("SET d 1"))
	events("set d")
}
