package clients

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestRecipes runs common Redis patterns concurrently and without scripts, with go-redis and rueidis: locks, rate
// limits, caches, Pub/Sub and streams.
func TestRecipes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	s := cluster.StartServer(t)
	token := s.CreateNamespace("acme")
	c := s.Redis(token, func(o *redis.Options) { o.Username = "acme" })
	r := newRueidis(t, s, token)
	for name, f := range map[string]func(*testing.T){
		"lock":                     func(t *testing.T) { useLock(t, c) },
		"rate limit":               func(t *testing.T) { useRateLimit(t, c) },
		"stream":                   func(t *testing.T) { useStream(t, c) },
		"cache":                    func(t *testing.T) { useCache(t, r) },
		"transfer":                 func(t *testing.T) { useTransfer(t, r) },
		"messages between clients": func(t *testing.T) { useMessages(t, c, r) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f(t)
		})
	}
}

func newRueidis(t *testing.T, s *cluster.Process, token string) rueidis.Client {
	t.Helper()
	o := rueidis.ClientOption{InitAddress: []string{s.RESPAddr}, Username: "acme", Password: token, ClientName: "rueidis"}
	r, err := rueidis.NewClient(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r
}

// each runs n calls of f concurrently, and fails the test if any returns an error.
func each(t *testing.T, n int, f func(i int) error) {
	t.Helper()
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

var errNotHeld = errors.New("the lock is another's")

// lock acquires a lock whose TTL is most, and returns the function that releases it.
func lock(ctx context.Context, c *redis.Client, name string, most time.Duration) (unlock func() error, err error) {
	holder := rand.Text()
	for {
		ok, err := c.SetNX(ctx, name, holder, most).Result()
		if err != nil {
			return nil, err
		}
		if ok {
			break
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(time.Millisecond):
		}
	}
	return func() error {
		return c.Watch(ctx, func(tx *redis.Tx) error {
			if now, err := tx.Get(ctx, name).Result(); err != nil || now != holder {
				return errors.Join(errNotHeld, err)
			}
			_, err := tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Del(ctx, name).Err() })
			return err
		}, name)
	}, nil
}

func useLock(t *testing.T, c *redis.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), cluster.ReadyWait)
	defer cancel()
	lost, err := lock(ctx, c, "lock", 50*time.Millisecond) // The other clients begin when this lock has expired.
	if err != nil {
		t.Fatal(err)
	}
	const workers, rounds = 8, 20
	each(t, workers, func(int) error {
		for range rounds {
			unlock, err := lock(ctx, c, "lock", cluster.ReadyWait)
			if err != nil {
				return err
			}
			n, err := c.Get(ctx, "locked").Int()
			if err != nil && !errors.Is(err, redis.Nil) {
				return err
			}
			if err := errors.Join(c.Set(ctx, "locked", n+1, 0).Err(), unlock()); err != nil {
				return err
			}
		}
		return nil
	})
	if n, err := c.Get(ctx, "locked").Int(); err != nil || n != workers*rounds {
		t.Errorf("%d changes under the lock, %v; want %d", n, err, workers*rounds)
	}
	if err := lost(); !errors.Is(err, errNotHeld) {
		t.Errorf("giving back a lock that has run out: %v", err)
	}
}

func useRateLimit(t *testing.T, c *redis.Client) {
	const limit = 10
	var allowed atomic.Int64
	each(t, 50, func(int) error {
		var n *redis.IntCmd
		_, err := c.TxPipelined(t.Context(), func(p redis.Pipeliner) error {
			n = p.Incr(t.Context(), "calls")
			return p.ExpireNX(t.Context(), "calls", time.Hour).Err()
		})
		if err == nil && n.Val() <= limit {
			allowed.Add(1)
		}
		return err
	})
	if n := allowed.Load(); n != limit {
		t.Errorf("%d calls allowed, want %d", n, limit)
	}
	if ttl, err := c.TTL(t.Context(), "calls").Result(); err != nil || ttl <= 0 || ttl > time.Hour {
		t.Errorf("the window ends in %v, %v", ttl, err)
	}
}

// useStream shares a stream's entries within a consumer group. One consumer has died with pending entries, which
// another claims.
func useStream(t *testing.T, c *redis.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), cluster.ReadyWait)
	defer cancel()
	const stream, group, entries, left = "orders", "workers", 300, 20
	if err := c.XGroupCreateMkStream(ctx, stream, group, "0").Err(); err != nil {
		t.Fatal(err)
	}
	add := func(from, to int) error {
		_, err := c.Pipelined(ctx, func(p redis.Pipeliner) error {
			for i := from; i < to; i++ {
				p.XAdd(ctx, &redis.XAddArgs{Stream: stream, MaxLen: 10 * entries, Approx: true, Values: map[string]any{"order": i}})
			}
			return nil
		})
		return err
	}
	if err := add(0, left); err != nil {
		t.Fatal(err)
	}
	gone, err := c.XReadGroup(ctx, &redis.XReadGroupArgs{Group: group, Consumer: "gone", Streams: []string{stream, ">"}}).Result()
	if err != nil || len(gone) != 1 || len(gone[0].Messages) != left {
		t.Fatalf("read %v, %v", gone, err)
	}
	var done sync.Map // Maps an order to the consumer that processed it.
	var count atomic.Int64
	work := func(consumer string, messages []redis.XMessage) error {
		for _, m := range messages {
			if other, twice := done.LoadOrStore(m.Values["order"], consumer); twice {
				return fmt.Errorf("order %v was done by %v and %s", m.Values["order"], other, consumer)
			}
			if n, err := c.XAck(ctx, stream, group, m.ID).Result(); err != nil || n != 1 {
				return fmt.Errorf("ack %d, %w", n, err)
			}
			count.Add(1)
		}
		return nil
	}
	claimed, _, err := c.XAutoClaim(ctx, &redis.XAutoClaimArgs{Stream: stream, Group: group, Consumer: "heir", Start: "0", Count: entries}).Result()
	if err := errors.Join(err, work("heir", claimed)); err != nil || count.Load() != left {
		t.Fatalf("%d orders taken over, %v", count.Load(), err)
	}
	each(t, 5, func(i int) error {
		if i == 0 {
			return add(left, entries)
		}
		consumer := fmt.Sprint("consumer-", i)
		for count.Load() < entries {
			read, err := c.XReadGroup(ctx, &redis.XReadGroupArgs{
				Group: group, Consumer: consumer, Streams: []string{stream, ">"}, Count: 7, Block: 50 * time.Millisecond,
			}).Result()
			if errors.Is(err, redis.Nil) {
				continue
			}
			if err != nil {
				return err
			}
			if err := work(consumer, read[0].Messages); err != nil {
				return err
			}
		}
		return nil
	})
	groups, err := c.XInfoGroups(ctx, stream).Result()
	if err != nil || len(groups) != 1 || groups[0].Pending != 0 || groups[0].Lag != 0 || groups[0].EntriesRead != entries {
		t.Errorf("the group in the end: %+v, %v", groups, err)
	}
}

// useCache runs a read-through cache: many callers request the same few keys, and exactly one caller stores each value.
func useCache(t *testing.T, r rueidis.Client) {
	ctx := t.Context()
	const values, callers = 10, 200
	var stored atomic.Int64
	each(t, callers, func(i int) error {
		key := fmt.Sprint("cache:", i%values)
		got, err := r.Do(ctx, r.B().Getex().Key(key).ExSeconds(600).Build()).ToString()
		if rueidis.IsRedisNil(err) {
			err = r.Do(ctx, r.B().Set().Key(key).Value(key+"!").Nx().PxMilliseconds(600_000).Build()).Error()
			if err == nil {
				stored.Add(1)
			}
			if err == nil || rueidis.IsRedisNil(err) { // Nil means that another client was first.
				got, err = r.DoCache(ctx, r.B().Get().Key(key).Cache(), time.Minute).ToString()
			}
		}
		if err == nil && got != key+"!" {
			err = fmt.Errorf("%s is %q", key, got)
		}
		return err
	})
	if n := stored.Load(); n != values {
		t.Errorf("%d values stored, want %d", n, values)
	}
	keys := []string{"cache:0", "cache:1", "cache:none"}
	got, err := rueidis.MGet(r, ctx, keys)
	if none := got["cache:none"]; err != nil || len(got) != 3 || !none.IsNil() {
		t.Errorf("mget %v, %v", got, err)
	}
	for i, reply := range r.DoMulti(ctx, r.B().Pttl().Key(keys[0]).Build(), r.B().Unlink().Key(keys...).Build(), r.B().Exists().Key(keys...).Build()) {
		n, err := reply.AsInt64()
		if err != nil || i == 0 && (n <= 0 || n > 600_000) || i == 1 && n != 2 || i == 2 && n != 0 {
			t.Errorf("reply %d of dropping values: %d, %v", i, n, err)
		}
	}
}

// useTransfer moves money between accounts in transactions that are retried on a conflict.
func useTransfer(t *testing.T, r rueidis.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), cluster.ReadyWait)
	defer cancel()
	const accounts, start, rounds = 4, 100, 15
	name := func(i int) string { return "account:" + strconv.Itoa(i%accounts) }
	for i := range accounts {
		if err := r.Do(ctx, r.B().Set().Key(name(i)).Value(strconv.Itoa(start)).Build()).Error(); err != nil {
			t.Fatal(err)
		}
	}
	transfer := func(d rueidis.DedicatedClient, from, to string) (done bool, err error) {
		if err := d.Do(ctx, d.B().Watch().Key(from, to).Build()).Error(); err != nil {
			return false, err
		}
		have, err := d.Do(ctx, d.B().Mget().Key(from, to).Build()).AsIntSlice()
		if err != nil {
			return false, err
		}
		replies := d.DoMulti(ctx, d.B().Multi().Build(),
			d.B().Set().Key(from).Value(strconv.FormatInt(have[0]-1, 10)).Build(),
			d.B().Set().Key(to).Value(strconv.FormatInt(have[1]+1, 10)).Build(),
			d.B().Exec().Build())
		err = replies[3].Error()
		if rueidis.IsRedisNil(err) {
			return false, nil
		}
		return err == nil, err
	}
	each(t, accounts, func(i int) error {
		return r.Dedicated(func(d rueidis.DedicatedClient) error {
			for n := 0; n < rounds; {
				done, err := transfer(d, name(i), name(i+1+n%2))
				if err != nil {
					return err
				}
				if done {
					n++
				}
			}
			return nil
		})
	})
	sum := int64(0)
	for i := range accounts {
		n, err := r.Do(ctx, r.B().Get().Key(name(i)).Build()).AsInt64()
		if err != nil {
			t.Fatal(err)
		}
		sum += n
	}
	if sum != accounts*start {
		t.Errorf("%d in all accounts, want %d", sum, accounts*start)
	}
}

// useMessages checks that each client receives the other's messages in order.
func useMessages(t *testing.T, c *redis.Client, r rueidis.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), cluster.ReadyWait)
	defer cancel()
	const messages = 100
	s := c.PSubscribe(ctx, "to-go-*")
	defer s.Close()
	if _, err := s.Receive(ctx); err != nil {
		t.Fatal(err)
	}
	heard, enough := context.WithCancel(ctx)
	subscribed, ready := context.WithCancel(ctx)
	listening := rueidis.WithOnSubscriptionHook(heard, func(rueidis.PubSubSubscription) { ready() })
	talk := []func(n int) (int64, error){
		func(n int) (int64, error) { return c.Publish(ctx, "to-rueidis", n).Result() },
		func(n int) (int64, error) {
			return r.Do(ctx, r.B().Publish().Channel("to-go-redis").Message(strconv.Itoa(n)).Build()).AsInt64()
		},
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		defer ready()
		var got []string
		err := r.Receive(listening, r.B().Subscribe().Channel("to-rueidis").Build(), func(m rueidis.PubSubMessage) {
			if got = append(got, m.Message); len(got) == messages {
				enough()
			}
		})
		for i, m := range got {
			if m != strconv.Itoa(i) {
				t.Errorf("rueidis heard %q as message %d", m, i)
			}
		}
		if len(got) != messages {
			t.Errorf("rueidis heard %d messages, %v", len(got), err)
		}
	})
	<-subscribed.Done()
	each(t, len(talk), func(i int) error {
		for n := range messages {
			if heard, err := talk[i](n); err != nil || heard != 1 {
				return fmt.Errorf("message %d of client %d went to %d, %w", n, i, heard, err)
			}
		}
		return nil
	})
	for n := range messages {
		m, err := s.ReceiveMessage(ctx)
		if err != nil || m.Payload != strconv.Itoa(n) || m.Channel != "to-go-redis" {
			t.Fatalf("go-redis heard %v, %v; want %d", m, err, n)
		}
	}
}
