package resp

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/redis/go-redis/v9"
)

var pubsubMany = flag.Int("pubsub.subscribers", 0, "connections that TestManySubscribers has listen to one channel")

// TestConversations compares the messages that connections receive from each other with those of redis-server. To
// record Redis' answers: go test ./datanode/resp -run TestConversations/redis -rewrite
func TestConversations(t *testing.T) {
	for _, name := range []string{"pubsub", "events", "tracking", "own_messages"} {
		file := "testdata/conversation/" + name
		t.Run("redis/"+name, func(t *testing.T) {
			dial := compare.RedisDial(t)
			if name == "own_messages" {
				skipBeforeRedis72(t, compare.NewConn(dial()))
			}
			compare.Conversations(t, file, dial)
		})
		t.Run("atoll/"+name, func(t *testing.T) {
			r := start(t, true, Limits{})
			r.takeSettings(t)
			compare.Conversations(t, file, func() net.Conn { return r.dial(t).Conn })
		})
	}
}

func skipBeforeRedis72(t *testing.T, c compare.Conn) {
	replies, err := c.Do([]string{"CLIENT", "NO-TOUCH", "OFF"})
	if err != nil {
		t.Fatal(err)
	}
	if replies[0].Kind == '-' {
		t.Skip("the redis-server is older than 7.2")
	}
}

// takeSettings applies CONFIG SET notify-keyspace-events to the node's view, as the metadata service would.
func (r *rig) takeSettings(t testing.TB) {
	r.Node.OnNamespaces = func(call command.NamespaceCall) (command.NamespaceResult, error) {
		ns := r.Node.Views.Current().Namespace(call.ID)
		r.next(t, &atollpb.ViewFrame{Namespaces: []*atollpb.Namespace{
			{Id: ns.ID, Name: ns.Name, State: ns.State, Durability: ns.Durability, NotifyEvents: call.Events.String()},
		}})
		return command.NamespaceResult{}, nil
	}
}

// listen returns a connection that has subscribed to a channel.
func (r *rig) listen(t testing.TB, secret, channel string) *client {
	t.Helper()
	c := r.as(t, secret)
	if got := c.say("SUBSCRIBE "+channel+"\r\n", 6); !strings.HasPrefix(got, "*3\r\n$9\r\nsubscribe\r\n") {
		t.Fatalf("SUBSCRIBE answered %q", got)
	}
	return c
}

// Revoking a token closes its subscribers at once, and no others.
func TestSubscribersAreRevoked(t *testing.T) {
	r := start(t, false, Limits{})
	r.next(t, &atollpb.ViewFrame{Tokens: []*atollpb.Token{commandtest.Token("t1", commandtest.AID, "secret1", atollpb.Role_ROLE_READ_ONLY)}})
	revoked, other := r.listen(t, "secret1", "c"), r.listen(t, commandtest.AReadSecret, "c")
	publisher := r.as(t, commandtest.AWriteSecret)
	if got := publisher.say("PUBLISH c 1\r\n", 1); got != ":2\r\n" {
		t.Errorf("PUBLISH answered %q", got)
	}
	revoked.say("", 7)
	other.say("", 7)
	r.next(t, &atollpb.ViewFrame{RemovedTokens: []string{"t1"}})
	if got := revoked.ends(); got != "" {
		t.Errorf("it was sent %q", got)
	}
	until(t, "the subscription to end", func() bool { return publisher.say("PUBLISH c 2\r\n", 1) == ":1\r\n" })
	if got := other.say("", 7); !strings.HasSuffix(got, "$1\r\n2\r\n") && !strings.HasSuffix(got, "2") {
		t.Errorf("the other got %q", got)
	}
}

// Subscribers are exempt from the idle timeout.
func TestSubscribersMayIdle(t *testing.T) {
	t.Parallel()
	r := start(t, true, Limits{})
	c := r.listen(t, commandtest.AReadSecret, "c")
	idle := r.as(t, commandtest.AReadSecret)
	limit := &r.Executor.ConnLimits().IdleNanos // Set the timeout only while no client is between two of its commands.
	limit.Store(int64(2 * time.Second))
	idle.ends()
	limit.Store(0)
	if got := r.as(t, commandtest.AWriteSecret).say("PUBLISH c 1\r\n", 1); got != ":1\r\n" {
		t.Errorf("PUBLISH answered %q", got)
	}
	c.say("", 7)
}

// A subscriber that doesn't read is closed, while the publisher and the other subscribers are served throughout.
func TestSubscriberThatDoesNotRead(t *testing.T) {
	sizetest.MediumOrLong(t)
	r := start(t, true, Limits{})
	slow, quick, publisher := r.listen(t, commandtest.AReadSecret, "c"), r.listen(t, commandtest.AReadSecret, "c"), r.as(t, commandtest.AWriteSecret)
	if err := slow.Conn.(*net.TCPConn).SetReadBuffer(4096); err != nil {
		t.Fatal(err)
	}
	line := "PUBLISH c " + strings.Repeat("m", 60_000) + "\r\n"
	for n := 0; r.Registry.Len() == 3; n++ {
		if n > 2000 {
			t.Fatal("one that reads nothing is not cut")
		}
		publisher.say(line, 1)
		quick.say("", 7)
	}
	until(t, "nothing to wait", func() bool { return r.Registry.PushQueueBytes() == 0 })
}

// Queued messages count toward client-memory, so the subscriber with the longest queue is evicted even if each is
// within its own limit.
func TestQueuedMessagesCountAsClientMemory(t *testing.T) {
	r := start(t, true, Limits{MemoryBytes: 32 << 20})
	publisher, other := r.as(t, commandtest.AWriteSecret), r.listen(t, commandtest.BWriteSecret, "c")
	for i := range 8 {
		c := r.listen(t, commandtest.AReadSecret, strconv.Itoa(i))
		if err := c.Conn.(*net.TCPConn).SetReadBuffer(4096); err != nil {
			t.Fatal(err)
		}
	}
	line := strings.Repeat("m", 60_000)
	for n := 0; r.Registry.Len() == 10; n++ {
		if n > 4000 {
			t.Fatal("none of those that read nothing is cut")
		}
		publisher.say(fmt.Sprintf("PUBLISH %d %s\r\n", n%8, line), 1)
		if waits := r.Registry.PushQueueBytes(); waits > 32<<20 {
			t.Fatalf("%d bytes wait", waits)
		}
	}
	if got := r.as(t, commandtest.BWriteSecret).say("PUBLISH c "+line+"\r\n", 1); got != ":1\r\n" {
		t.Errorf("PUBLISH in another namespace answered %q", got)
	}
	if got := other.say("", 7); !strings.Contains(got, line) {
		t.Errorf("its subscriber got %d bytes", len(got))
	}
}

// Every subscriber gets its confirmation and then every message in order, with RESP2 and RESP3.
func TestManySubscribers(t *testing.T) {
	r := start(t, true, Limits{})
	var ready, all sync.WaitGroup
	const messages = 20
	subscribers := cmp.Or(*pubsubMany, sizetest.Pick(t, 40, 300))
	for i := range subscribers {
		c := r.as(t, commandtest.AReadSecret)
		if i%2 == 0 {
			c.say("HELLO 3\r\n", 26)
		}
		ready.Add(1)
		all.Go(func() {
			_ = c.SetDeadline(time.Now().Add(60 * time.Second))
			_, _ = c.Write(compare.Encode([]string{"SUBSCRIBE", "c"}, []string{"PING"}))
			v, err := compare.Read(c.r)
			ready.Done()
			if err != nil || len(v.List) != 3 || v.List[0].Text != "subscribe" {
				t.Errorf("first came %v, %v", v, err)
				return
			}
			for next := 0; next < messages; {
				v, err := compare.Read(c.r)
				if err != nil {
					t.Errorf("after %d messages: %v", next, err)
					return
				}
				if len(v.List) != 3 { // PING's reply
					continue
				}
				if v.List[2].Text != strconv.Itoa(next) {
					t.Errorf("%v came after %d messages", v, next)
					return
				}
				next++
			}
		})
	}
	ready.Wait()
	p := r.as(t, commandtest.AWriteSecret)
	for i := range messages {
		if got := p.say("PUBLISH c "+strconv.Itoa(i)+"\r\n", 1); got != fmt.Sprintf(":%d\r\n", subscribers) {
			t.Errorf("PUBLISH answered %q", got)
		}
	}
	all.Wait()
}

// While others publish, no message comes before the confirmation of SUBSCRIBE or after that of UNSUBSCRIBE, and replies
// and messages never interleave.
func TestSubscribeAndUnsubscribeDuringPublish(t *testing.T) {
	r := start(t, true, Limits{})
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for range 2 {
		p := r.as(t, commandtest.AWriteSecret)
		all.Go(func() {
			for ctx.Err() == nil {
				p.say(strings.Repeat("PUBLISH c m\r\n", 10), 10)
			}
		})
	}
	defer all.Wait()
	defer stop()
	c := r.as(t, commandtest.AWriteSecret)
	c.say("HELLO 3\r\n", 26)
	value := strings.Repeat("v", 3000)
	c.say("SET k "+value+"\r\n", 1)
	messages := 0
	for round, began := 0, time.Now(); round < 300 || messages < 100 && time.Since(began) < time.Minute; round++ {
		_, _ = c.Write(compare.Encode([]string{"GET", "k"}, []string{"SUBSCRIBE", "c"}, []string{"GET", "k"}, []string{"GET", "k"}))
		listens := hears(t, c.r, value, 3, false, &messages)
		_, _ = c.Write(compare.Encode([]string{"GET", "k"}, []string{"UNSUBSCRIBE", "c"}, []string{"GET", "k"}))
		if listens = hears(t, c.r, value, 2, listens, &messages); listens || t.Failed() {
			t.Fatalf("it listens: %v", listens)
		}
	}
	if messages < 100 {
		t.Errorf("only %d messages came", messages)
	}
}

// hears reads until it has seen the given number of replies, and reports whether the connection is then subscribed.
func hears(t *testing.T, r *bufio.Reader, value string, replies int, listens bool, messages *int) bool {
	t.Helper()
	for replies > 0 {
		v, err := compare.Read(r)
		switch {
		case err != nil:
			t.Fatal(err)
		case v.Kind == '$' && v.Text == value:
			replies--
		case v.Kind == '>' && v.List[0].Text == "message" && listens:
			*messages++
		case v.Kind == '>' && v.List[0].Text == "subscribe" && !listens:
			listens = true
		case v.Kind == '>' && v.List[0].Text == "unsubscribe" && listens:
			listens = false
		default:
			t.Fatalf("while it listens is %v came %.100s", listens, v)
		}
	}
	return listens
}

// CLIENT PAUSE holds a PUBLISH like a write, and the paused client still receives messages.
func TestPausedPublisherListens(t *testing.T) {
	r := start(t, true, Limits{})
	s, other := r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.AWriteSecret)
	s.say("HELLO 3\r\n", 26)
	s.say("SUBSCRIBE c\r\n", 6)
	waits := r.waits(s)
	other.say("CLIENT PAUSE 1000000 WRITE\r\n", 1)
	_, _ = s.Write(compare.Encode([]string{"PUBLISH", "c", "own"}))
	until(t, "PUBLISH to wait", waits)
	r.Executor.Publish(&command.Message{Namespace: commandtest.AID, Channel: []byte("c"), Payload: []byte("others")})
	if got := s.say("", 7); !strings.HasSuffix(got, "\r\nothers\r\n") {
		t.Errorf("got %q", got)
	}
	other.say("CLIENT UNPAUSE\r\n", 1)
	if got := s.say("", 8); got != ":1\r\n>3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$3\r\nown\r\n" {
		t.Errorf("got %q", got)
	}
}

// Stopping the server closes the subscribers.
func TestStopWithSubscribers(t *testing.T) {
	r := start(t, true, Limits{DrainTimeout: 10 * time.Second})
	c := r.listen(t, commandtest.AReadSecret, "c")
	r.stop()
	c.ends()
}

// Pub/sub works with go-redis, whose own goroutines read, ping and resubscribe.
func TestGoRedisSubscribes(t *testing.T) {
	r := start(t, false, Limits{})
	for _, proto := range []int{2, 3} {
		c := redis.NewClient(&redis.Options{Addr: r.addr, Password: commandtest.AWriteSecret, Protocol: proto, ReadTimeout: time.Minute})
		ctx := t.Context()
		subs := []*redis.PubSub{c.Subscribe(ctx, "one", "two"), c.PSubscribe(ctx, "o*"), c.SSubscribe(ctx, "one")}
		for _, s := range subs {
			if _, err := s.Receive(ctx); err != nil {
				t.Fatalf("RESP%d: %v", proto, err)
			}
		}
		if _, err := subs[0].Receive(ctx); err != nil { // the confirmation for the second channel
			t.Fatal(err)
		}
		if n, err := c.Publish(ctx, "one", "hello").Result(); n != 2 || err != nil {
			t.Errorf("RESP%d: %d, %v", proto, n, err)
		}
		if n, err := c.SPublish(ctx, "one", "hello").Result(); n != 1 || err != nil {
			t.Errorf("RESP%d: %d, %v", proto, n, err)
		}
		for i, s := range subs {
			if m, err := s.ReceiveMessage(ctx); err != nil || m.Channel != "one" || m.Payload != "hello" || (m.Pattern == "o*") != (i == 1) {
				t.Errorf("RESP%d: %v, %v", proto, m, err)
			}
			if err := s.Ping(ctx, "x"); err != nil {
				t.Error(err)
			}
			if m, err := s.Receive(ctx); err != nil || !strings.Contains(fmt.Sprint(m), "x") {
				t.Errorf("RESP%d: %v, %v", proto, m, err)
			}
		}
		if channels, err := c.PubSubChannels(ctx, "*").Result(); err != nil || len(channels) != 2 {
			t.Errorf("RESP%d: %v, %v", proto, channels, err)
		}
		if n, err := c.PubSubNumSub(ctx, "one").Result(); err != nil || n["one"] != 1 {
			t.Errorf("RESP%d: %v, %v", proto, n, err)
		}
		for _, s := range subs {
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}
		until(t, "the subscriptions to end", func() bool {
			return c.PubSubNumPat(ctx).Val() == 0 && len(c.PubSubChannels(ctx, "*").Val()) == 0 && len(c.PubSubShardChannels(ctx, "*").Val()) == 0
		})
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}

// BenchmarkPublish publishes to various numbers of subscribers that read all messages.
func BenchmarkPublish(b *testing.B) {
	for _, many := range []int{0, 1, 100, 10_000} {
		b.Run(strconv.Itoa(many), func(b *testing.B) {
			bench := commandtest.New(b)
			for range many {
				s := bench.Session(b, commandtest.AReadSecret)
				bench.Do(b, s, "SUBSCRIBE", "c")
				stop := make(chan struct{})
				go func() {
					defer close(stop)
					for p := s.PushQueue(); p.Wait(); {
						for p.Take() != nil {
						}
					}
				}()
				defer func() {
					s.PushQueue().Close()
					<-stop
				}()
			}
			m := &command.Message{Namespace: commandtest.AID, Channel: []byte("c"), Payload: bytes.Repeat([]byte("m"), 100)}
			b.ReportAllocs()
			for b.Loop() {
				bench.Executor.Publish(m)
			}
		})
	}
}

// waits returns a function that reports whether a command of the client is blocked.
func (r *rig) waits(c *client) func() bool {
	return r.conn(c).session.Waiting
}
