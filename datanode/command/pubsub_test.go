package command_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// TestP6Channels: channels are private to a namespace, for every kind of subscription and every introspection command.
func TestP6Channels(t *testing.T) {
	b := commandtest.New(t)
	a, own := b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	other, admin := b.Session(t, commandtest.BWriteSecret), b.Session(t, commandtest.AdminSecret)
	for _, s := range []*command.Session{a, other} {
		b.Do(t, s, "SUBSCRIBE", "c")
		b.Do(t, s, "PSUBSCRIBE", "*")
		b.Do(t, s, "SSUBSCRIBE", "c")
	}
	b.Do(t, other, "SUBSCRIBE", "of-b")
	exectest.Expect(t, b, own, "PUBLISH c 1", ":2\r\n", "SPUBLISH c 2", ":1\r\n", "PUBLISH of-b 3", ":1\r\n",
		"PUBSUB CHANNELS", exectest.Frame("*", "c"), "PUBSUB NUMSUB of-b c", exectest.Frame("*", "of-b", 0, "c", 1), "PUBSUB NUMPAT", ":1\r\n",
		"PUBSUB SHARDCHANNELS", exectest.Frame("*", "c"), "PUBSUB SHARDNUMSUB c d", exectest.Frame("*", "c", 1, "d", 0))
	want := exectest.Frame("*", "message", "c", "1") + exectest.Frame("*", "pmessage", "*", "c", "1") + exectest.Frame("*", "smessage", "c", "2") + exectest.Frame("*", "pmessage", "*", "of-b", "3")
	if got := exectest.Pushed(a); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := exectest.Pushed(other); got != "" {
		t.Errorf("another namespace got %q", got)
	}
	for s, fields := range map[*command.Session]string{own: "1,1,1", admin: "3,2,2"} {
		info := b.Do(t, s, "INFO", "stats")
		for i, n := range strings.Split(fields, ",") {
			if name := []string{"pubsub_channels", "pubsub_patterns", "pubsubshard_channels"}[i]; !strings.Contains(info, name+":"+n+"\r\n") {
				t.Errorf("%s is not %s in %q", name, n, info)
			}
		}
	}
	exectest.Expect(t, b, admin, "PUBLISH c x", ":0\r\n")
	b.Registry.Remove(a)
	exectest.Expect(t, b, own, "PUBLISH c 1", ":0\r\n", "PUBSUB NUMPAT", ":0\r\n", "PUBSUB CHANNELS", "*0\r\n", "PUBSUB SHARDCHANNELS", "*0\r\n")
}

// TestMessageBehindItsConfirmation: no message is sent before the confirmation of SUBSCRIBE, or after the confirmation of UNSUBSCRIBE.
func TestMessageBehindItsConfirmation(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	run := func(words ...string) string {
		s.Out.Reset(1 << 20)
		cmd := redcon.Command{}
		for _, w := range words {
			cmd.Args = append(cmd.Args, []byte(w))
		}
		if err := b.Executor.Execute(t.Context(), s, []redcon.Command{cmd}, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		return string(s.Out.Bytes())
	}
	if got := run("SUBSCRIBE", "c"); got != exectest.Frame("*", "subscribe", "c", 1) {
		t.Errorf("got %q", got)
	}
	exectest.Expect(t, b, other, "PUBLISH c 1", ":1\r\n")
	if got := exectest.Pushed(s); got != "" {
		t.Errorf("%q was sent before the confirmation", got)
	}
	s.PushQueue().ResumeDelivery()
	if got := exectest.Pushed(s); got != exectest.Frame("*", "message", "c", "1") {
		t.Errorf("got %q", got)
	}
	exectest.Expect(t, b, other, "PUBLISH c 2", ":1\r\n")
	if got := run("PING"); got != exectest.Frame("*", "message", "c", "2")+exectest.Frame("*", "pong", "") {
		t.Errorf("got %q", got)
	}
	s.PushQueue().ResumeDelivery()
	exectest.Expect(t, b, other, "PUBLISH c 3", ":1\r\n")
	if got := run("UNSUBSCRIBE"); got != exectest.Frame("*", "message", "c", "3")+exectest.Frame("*", "unsubscribe", "c", 0) {
		t.Errorf("got %q", got)
	}
	s.PushQueue().ResumeDelivery()
	if got := exectest.Pushed(s); got != "" {
		t.Errorf("%q was sent after the end", got)
	}
}

// TestPubSubWithoutReplies: CLIENT REPLY suppresses neither messages nor subscription confirmations.
func TestPubSubWithoutReplies(t *testing.T) {
	for proto, kind := range map[string]string{"2": "*", "3": ">"} {
		b := commandtest.New(t)
		s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
		b.Do(t, s, "HELLO", proto)
		b.Do(t, s, "CLIENT", "REPLY", "OFF")
		got := b.Pipeline(t, s, []string{"SUBSCRIBE", "c", "d"}, []string{"PING"}) + exectest.Pushed(s)
		exectest.Expect(t, b, other, "PUBLISH c m", ":1\r\n")
		got += b.Pipeline(t, s, []string{"PING"}, []string{"UNSUBSCRIBE", "c"}, []string{"UNSUBSCRIBE"}, []string{"CLIENT", "REPLY", "ON"}) + exectest.Pushed(s)
		want := exectest.Frame(kind, "subscribe", "c", 1) + exectest.Frame(kind, "subscribe", "d", 2) + exectest.Frame(kind, "message", "c", "m") +
			exectest.Frame(kind, "unsubscribe", "c", 1) + exectest.Frame(kind, "unsubscribe", "d", 0) + "+OK\r\n"
		if got != want {
			t.Errorf("RESP%s: got %q, want %q", proto, got, want)
		}
		got = b.Pipeline(t, s, []string{"CLIENT", "REPLY", "SKIP"}, []string{"SUBSCRIBE", "c"}, []string{"PUNSUBSCRIBE"}) + exectest.Pushed(s)
		if want := exectest.Frame(kind, "subscribe", "c", 1) + exectest.Frame(kind, "punsubscribe", nil, 1); got != want {
			t.Errorf("RESP%s: got %q, want %q", proto, got, want)
		}
	}
}

// TestSubscriptionsEndWithTheNamespace: a session that switches namespaces gets an unsubscribe message for each subscription. RESET sends
// none.
func TestSubscriptionsEndWithTheNamespace(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "HELLO", "3")
	b.Do(t, s, "SUBSCRIBE", "c", "d")
	b.Do(t, s, "PSUBSCRIBE", "*")
	b.Do(t, s, "SSUBSCRIBE", "c")
	exectest.Expect(t, b, s, "AUTH nosuch", "-WRONGPASS ", "AUTH "+commandtest.AReadSecret, "+OK\r\n")
	exectest.Expect(t, b, other, "PUBLISH c m", ":2\r\n")
	want := exectest.Frame(">", "message", "c", "m") + exectest.Frame(">", "pmessage", "*", "c", "m") + exectest.Frame(">", "unsubscribe", "c", 2) + exectest.Frame(">", "unsubscribe", "d", 1) +
		exectest.Frame(">", "punsubscribe", "*", 0) + exectest.Frame(">", "sunsubscribe", "c", 0) + "+OK\r\n"
	if got := b.Do(t, s, "AUTH", commandtest.BWriteSecret); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	exectest.Expect(t, b, other, "PUBLISH c m", ":0\r\n", "SPUBLISH c m", ":0\r\n", "PUBSUB NUMPAT", ":0\r\n")
	exectest.Expect(t, b, s, "SUBSCRIBE c", exectest.Frame(">", "subscribe", "c", 1), "PUBLISH c b", ":1\r\n"+exectest.Frame(">", "message", "c", "b"), "RESET", "+RESET\r\n", "AUTH "+commandtest.BWriteSecret, "+OK\r\n", "PUBLISH c m", ":0\r\n")
	if got := exectest.Pushed(s); got != "" {
		t.Errorf("got %q", got)
	}
}

func TestSubscribedConnectionsInClientList(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SUBSCRIBE", "a", "b")
	b.Do(t, s, "PSUBSCRIBE", "x*")
	b.Do(t, s, "SSUBSCRIBE", "1", "2", "3")
	list := b.Do(t, other, "CLIENT", "LIST", "TYPE", "pubsub")
	if !strings.Contains(list, " flags=P ") || !strings.Contains(list, " sub=2 psub=1 ssub=3 ") || strings.Count(list, "id=") != 1 {
		t.Errorf("got %q", list)
	}
	if list := b.Do(t, other, "CLIENT", "LIST", "TYPE", "normal"); strings.Count(list, "id=") != 1 || !strings.Contains(list, " sub=0 psub=0 ssub=0 ") {
		t.Errorf("got %q", list)
	}
	exectest.Expect(t, b, other, "CLIENT KILL TYPE normal", ":0\r\n", "CLIENT KILL TYPE pubsub", ":1\r\n")
}

// TestSubscriptionLimits: a command that would exceed a subscription limit is refused as a whole.
func TestSubscriptionLimits(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	long := strings.Repeat("x", 4097)
	exectest.Expect(t, b, s, "SUBSCRIBE ok "+long, "-LIMIT channel: ", "PSUBSCRIBE "+long, "-LIMIT channel: ", "PUBLISH "+long+" m", "-LIMIT channel: ", "PUBSUB CHANNELS", "*0\r\n")
	line, patterns := []string{"SUBSCRIBE"}, []string{"PSUBSCRIBE"}
	for i := range 65_536 {
		line = append(line, strconv.Itoa(i))
	}
	b.Do(t, s, line...)
	exectest.Expect(t, b, s, "SUBSCRIBE 1 2 3", exectest.Frame("*", "subscribe", "1", 65_536), "SUBSCRIBE new", "-LIMIT subscriptions: ", "SSUBSCRIBE new", "-LIMIT subscriptions: ")
	if held := s.MemoryBytes(); held < 65_536*200 {
		t.Errorf("%d bytes are on the account for its subscriptions", held)
	}
	for i := range 256 {
		patterns = append(patterns, fmt.Sprintf("%04d", i)+long[:4092])
	}
	b.Do(t, other, patterns...)
	exectest.Expect(t, b, other, "PSUBSCRIBE *", "-LIMIT patterns: ", "PUNSUBSCRIBE "+patterns[1], exectest.Frame("*", "punsubscribe", patterns[1], 255), "PSUBSCRIBE *", exectest.Frame("*", "psubscribe", "*", 256))
	b.Registry.Remove(s)
	b.Registry.Remove(other)
	third := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, third, "PUBSUB CHANNELS", "*0\r\n", "PUBSUB NUMPAT", ":0\r\n", "PUBLISH 1 m", ":0\r\n")
	b.Do(t, third, line...)
}

// TestMessageToManyIsOne: a message is held in memory, and accounted for, once per protocol, however many subscribers it has.
func TestMessageToManyIsOne(t *testing.T) {
	b := commandtest.New(t)
	publisher, many := b.Session(t, commandtest.AWriteSecret), make([]*command.Session, sizetest.Pick(t, 50, 2000))
	for i := range many {
		many[i] = b.Session(t, commandtest.AReadSecret)
		if i%2 == 0 {
			b.Do(t, many[i], "HELLO", "3")
		}
		b.Do(t, many[i], "SUBSCRIBE", "c")
	}
	exectest.Expect(t, b, publisher, "PUBLISH c "+strings.Repeat("m", 1<<20), fmt.Sprintf(":%d\r\n", len(many)))
	if n := b.Registry.PushQueueBytes(); n < 2<<20 || n > 3<<20 {
		t.Errorf("%d bytes wait", n)
	}
	for i, s := range many {
		if got := exectest.Pushed(s); len(got) < 1<<20 || got[0] != ">*"[i%2] {
			t.Fatalf("session %d got %d bytes", i, len(got))
		}
	}
	if n := b.Registry.PushQueueBytes(); n != 0 {
		t.Errorf("%d bytes wait for nobody", n)
	}
}

// TestSlowSubscriberIsDropped: only the slow subscriber is disconnected. The others get every message.
func TestSlowSubscriberIsDropped(t *testing.T) {
	b := commandtest.New(t)
	publisher, slow, quick := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.AReadSecret)
	ended := make(chan struct{})
	watched := b.Registry.Open(command.Peer{}, 0, time.Now(), func() { close(ended) })
	t.Cleanup(func() { b.Registry.Remove(watched) })
	b.Do(t, watched, "AUTH", commandtest.AReadSecret)
	for _, s := range []*command.Session{slow, quick, watched} {
		b.Do(t, s, "SUBSCRIBE", "c")
	}
	for range 40 {
		b.Do(t, publisher, "PUBLISH", "c", strings.Repeat("m", 1<<20))
		if got := exectest.Pushed(quick); len(got) < 1<<20 {
			t.Fatalf("got %d bytes", len(got))
		}
	}
	select {
	case <-ended:
	default:
		t.Error("one for which 40 MiB wait goes on")
	}
	if !slow.PushQueue().Close() || quick.PushQueue().Close() {
		t.Error("the wrong one was dropped")
	}
}

// TestPublishedBytesAreCharged: messages sent to subscribers count against the namespace's reply rate limit.
func TestPublishedBytesAreCharged(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{OutBytesPerSecond: exectest.HardLimit(1000)})
	b.Do(t, s, "SUBSCRIBE", "c")
	exectest.Expect(t, b, other, "PUBLISH c "+strings.Repeat("m", 10_000), ":1\r\n", "PUBLISH c m", "-LIMIT reply bytes per second")
}

// TestOrderOfMessages: all subscribers get the messages of all channels in the same order, which preserves each publisher's order.
func TestOrderOfMessages(t *testing.T) {
	const publishers, each = 4, 500
	b := commandtest.New(t)
	var listeners []*command.Session
	for i := range 4 {
		s := b.Session(t, commandtest.AReadSecret)
		if i%2 == 0 {
			b.Do(t, s, "SUBSCRIBE", "c0", "c1")
		} else {
			b.Do(t, s, "PSUBSCRIBE", "c*")
		}
		listeners = append(listeners, s)
	}
	passed := make(map[string]int) // number of messages sent to other nodes, by publisher
	var mu sync.Mutex
	b.Node.OnPublish = func(m *command.Message) {
		mu.Lock()
		defer mu.Unlock()
		var who string
		var n int
		if _, err := fmt.Sscanf(string(m.Payload), "%s %d", &who, &n); err != nil || n != passed[who] || m.Namespace != commandtest.AID {
			t.Errorf("passed on %q after %d: %v", m.Payload, passed[who], err)
		}
		passed[who]++
	}
	var all sync.WaitGroup
	for p := range publishers {
		s := b.Session(t, commandtest.AWriteSecret)
		all.Go(func() {
			for i := range each {
				b.Do(t, s, "PUBLISH", fmt.Sprint("c", p%2), fmt.Sprintf("p%d %d", p, i))
			}
		})
	}
	churn := b.Session(t, commandtest.AReadSecret)
	all.Go(func() { // subscribes and unsubscribes concurrently
		for range each {
			b.Do(t, churn, "SUBSCRIBE", "c0")
			b.Do(t, churn, "UNSUBSCRIBE", "c0")
		}
	})
	all.Wait()
	texts := make([][]string, len(listeners))
	for i, s := range listeners {
		for line := range strings.SplitSeq(exectest.Pushed(s), "\r\n") {
			if strings.HasPrefix(line, "p") && line != "pmessage" {
				texts[i] = append(texts[i], line)
			}
		}
		next := make(map[string]int)
		for _, line := range texts[i] {
			who, n, _ := strings.Cut(line, " ")
			if n != strconv.Itoa(next[who]) {
				t.Fatalf("listener %d got %q after %d", i, line, next[who])
			}
			next[who]++
		}
		if same := texts[0]; len(texts[i]) != publishers*each || strings.Join(same, ",") != strings.Join(texts[i], ",") {
			t.Errorf("listener %d got %d messages, or in another order than the one before", i, len(texts[i]))
		}
	}
}

// TestPublishInATransaction: a message is published only if the whole transaction commits.
func TestPublishInATransaction(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "HELLO", "3")
	b.Do(t, s, "SUBSCRIBE", "c")
	b.Do(t, s, "PSUBSCRIBE", "*")
	b.Do(t, s, "SSUBSCRIBE", "c")
	got := b.Pipeline(t, s, []string{"MULTI"}, []string{"SET", "k", "v"}, []string{"PUBLISH", "c", "1"}, []string{"SPUBLISH", "c", "2"}, []string{"EXEC"})
	if want := "+OK\r\n" + strings.Repeat("+QUEUED\r\n", 3) + "*3\r\n+OK\r\n:2\r\n:1\r\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, want := exectest.Pushed(s), exectest.Frame(">", "message", "c", "1")+exectest.Frame(">", "pmessage", "*", "c", "1")+exectest.Frame(">", "smessage", "c", "2"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	exectest.Expect(t, b, s, "WATCH k", "+OK")
	exectest.Expect(t, b, other, "SET k w", "+OK")
	b.Pipeline(t, s, []string{"MULTI"}, []string{"PUBLISH", "c", "3"}, []string{"EXEC"})
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.ReadOnly = true })
	exectest.Expect(t, b, other, "MULTI", "+OK", "PUBLISH c 4", "+QUEUED", "SET k x", "+QUEUED", "EXEC", "-EXECABORT ")
	exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
	exectest.Expect(t, b, other, "MULTI", "+OK", "SET k x", "+QUEUED", "PUBLISH c 5", "+QUEUED")
	b.Node.Data.StopWrites(store.Quiesced)
	exectest.Expect(t, b, other, "EXEC", "-EXECABORT ")
	if got := exectest.Pushed(s); got != "" {
		t.Errorf("of transactions that have not happened %q was sent", got)
	}
}

// TestHostilePatterns checks that patterns designed to be slow to match don't delay a message, and that the channel's direct subscribers
// still get it.
func TestHostilePatterns(t *testing.T) {
	b := commandtest.New(t)
	bad, good, s := b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	words := []string{"PSUBSCRIBE"}
	for i := range 400 {
		words = append(words, "*"+strings.Repeat("a", 2000+i)+"b")
	}
	b.Do(t, bad, words...)
	channel := strings.Repeat("a", 4096)
	b.Do(t, good, "SUBSCRIBE", channel)
	if got := b.Do(t, s, "PUBLISH", channel, "m"); got != ":1\r\n" {
		t.Errorf("PUBLISH answered %q", got)
	}
	if got := b.Executor.PatternBudgetExceeded(); got != 1 {
		t.Errorf("%d messages have met the bound", got)
	}
	words = []string{"PSUBSCRIBE"}
	for i := range 10_000 { // ordinary patterns stay within the budget
		words = append(words, fmt.Sprintf("news.*.topic-%05d.[a-f]*", i))
	}
	other := b.Session(t, commandtest.BWriteSecret)
	b.Do(t, other, words...)
	if got := b.Do(t, b.Session(t, commandtest.BWriteSecret), "PUBLISH", "news.today.topic-09999.cx", "m"); got != ":1\r\n" {
		t.Errorf("PUBLISH answered %q", got)
	}
	if got := b.Executor.PatternBudgetExceeded(); got != 1 {
		t.Errorf("%d messages have met the bound", got)
	}
}

func TestMPublish(t *testing.T) {
	b, s, subscriber := exectest.WithRules(t, exectest.ExampleRules)
	b.Do(t, subscriber, "SUBSCRIBE", "events.a", "other")
	exectest.Expect(t, b, s, "MPUBLISH events.a 1 2", ":2", "MPUBLISH other events.a", exectest.DeniedChannel,
		"MPUBLISH events.a"+strings.Repeat(" m", 10_001), "-ERR MPUBLISH takes at most 10000 messages", "MPUBLISH events.b"+strings.Repeat(" m", 10_000), ":0",
		"MULTI", "+OK", "MPUBLISH events.a 3 4", "+QUEUED", "EXEC", "*1\r\n:2", "EVAL return(redis.call('MPUBLISH','events.a',5,6)) 0", ":2")
	exectest.Expect(t, b, b.Session(t, commandtest.AReadSecret), "MPUBLISH events.a m", "-NOPERM")
	exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), "MPUBLISH events.a m", ":0")
	var want strings.Builder
	for i := range 6 {
		want.WriteString(exectest.Frame("*", "message", "events.a", fmt.Sprint(1+i)))
	}
	if got := exectest.Pushed(subscriber); got != want.String() {
		t.Errorf("the subscriber got %q, want %q", got, want.String())
	}
}

func TestQueuedMPublishCountsItsMessages(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "MULTI", "+OK", "MPUBLISH c"+strings.Repeat(" m", 10_000), "+QUEUED")
	if held := s.MemoryBytes(); held < 10_000*new(command.Message).Size() {
		t.Errorf("the session counts %d bytes", held)
	}
}
