package sessions

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// pushedClient is a RESP3 client that collects push messages.
type pushedClient struct {
	*cluster.RawClient
	t      *testing.T
	pushes []string
}

func dialPushed(t *testing.T, p *cluster.Process, token string) *pushedClient {
	t.Helper()
	c := &pushedClient{RawClient: cluster.OpenSession(t, p, "").RawClient, t: t}
	c.run("HELLO 3 AUTH default " + token)
	return c
}

// read returns the next reply, flattened to words. It collects the pushes that come before the reply.
func (c *pushedClient) read() string {
	c.t.Helper()
	for {
		v, err := compare.Read(c.Reader)
		cluster.Must(c.t, err)
		if v.Kind != '>' {
			return c.words(v)
		}
		c.pushes = append(c.pushes, strings.TrimPrefix(c.words(v), "invalidate "))
	}
}

func (c *pushedClient) words(v compare.Value) string {
	c.t.Helper()
	switch v.Kind {
	case '_':
		return "null"
	case '-':
		c.t.Errorf("error reply: %s", v.Text)
	case '*', '~', '%', '>':
		words := make([]string, len(v.List))
		for i, e := range v.List {
			words[i] = c.words(e)
		}
		return strings.Join(words, " ")
	}
	return v.Text
}

// run executes commands one by one, and returns the last reply. Commands that are joined by " & " are sent in one write.
func (c *pushedClient) run(lines ...string) (reply string) {
	c.t.Helper()
	for _, line := range lines {
		var b strings.Builder
		cmds := strings.Split(line, " & ")
		for _, cmd := range cmds {
			args := strings.Fields(cmd)
			fmt.Fprintf(&b, "*%d\r\n", len(args))
			for _, a := range args {
				fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(a), a)
			}
		}
		cluster.Must(c.t, c.Conn.SetDeadline(time.Now().Add(cluster.ReadyWait)))
		_, err := io.WriteString(c.Conn, b.String())
		cluster.Must(c.t, err)
		for range cmds {
			reply = c.read()
		}
	}
	return reply
}

// heard waits until node p has applied all of the primary's writes, and returns the pushes received since the last call, sorted.
func (c *pushedClient) heard(primary, p *cluster.Process, token string) string {
	c.t.Helper()
	n, err := primary.Do(c.t.Context(), token, "INCR", "marker")
	cluster.Must(c.t, err)
	p.AwaitReply(token, "GET marker", fmt.Sprint(n))
	c.run("PING")
	pushes := slices.Compact(slices.Sorted(slices.Values(c.pushes)))
	c.pushes = nil
	return strings.Join(pushes, ", ")
}

// TestTrackingOfForwardedCommands runs the same sessions on a primary and on a replica, which must send the same invalidations: first those of the session's own
// commands, then those that another client's write of a, b and s causes.
func TestTrackingOfForwardedCommands(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		primary, replica, token := cluster.StartPair(t)
		const getA, getB = "EVAL return(redis.call('GET',KEYS[1])) 1 a", "EVAL return(redis.call('GET',KEYS[1])) 1 b"
		const library = "#!lua name=l\nredis.register_function('get', function(keys) return redis.call('GET', keys[1]) end)"
		cluster.Must(t, primary.Redis(token).FunctionLoad(t.Context(), library).Err())
		writer := dialPushed(t, primary, token)
		for i, tt := range []struct{ session, own, others string }{
			{"ON; " + getA, "", "a"},
			{"ON; EVAL return(1) 1 a", "", ""},
			{"ON; FCALL get 1 a", "", "a"},
			{"ON; GET b; EVAL return(redis.call('GET','a'))--# 0", "", "a, b"},
			{"ON; GET a; GET b; SET b 1 & EVAL return(redis.call('GET','a'))--#2 0", "b", "a"},
			{"ON; EVAL redis.call('GET',KEYS[1])redis.call('SET',KEYS[1],1) 1 a", "a", ""},
			{"ON; EVAL redis.call('SET',KEYS[1],1)redis.call('GET',KEYS[1]) 1 a", "", "a"},
			{"ON; MULTI; GET a; SET b 1; EXEC", "", "a"},
			{"ON; WATCH b; MULTI; GET a; EXEC", "", "a"},
			{"ON; XREAD BLOCK 1 STREAMS s 0", "", "s"},
			{"ON OPTIN; " + getA + "; CLIENT CACHING YES; " + getB, "", "b"},
			{"ON OPTIN; CLIENT CACHING YES & " + getA + " & " + getB, "", "a"},
			{"ON OPTIN; CLIENT CACHING YES; MULTI; GET a; SET c 1; EXEC; GET b", "", "a"},
			{"ON OPTOUT; CLIENT CACHING NO & " + getA + " & " + getB, "", "b"},
			{"ON OPTOUT; CLIENT CACHING NO; MULTI; GET a; SET c 1; EXEC; GET b", "", "b"},
			{"ON NOLOOP; GET a; SET a 1", "", "a"},
			{"ON NOLOOP; GET a; SET a 1 & SET a 2 & SET b 1", "", "a"},
			{"ON NOLOOP; EVAL redis.call('GET',KEYS[1])redis.call('SET',KEYS[1],1) 1 a", "", "a"},
			{"ON NOLOOP; GET a; MULTI; SET a 1; EXEC", "", "a"},
			{"ON NOLOOP; RPUSH l 1; LLEN l; BLPOP l 0", "", ""},
			{"ON BCAST PREFIX a NOLOOP; SET a 1; " + getB, "", "a"},
			{"ON BCAST PREFIX a; SET a 1", "a", "a"},
		} {
			for _, p := range []*cluster.Process{primary, replica} {
				writer.run("MSET a 0 b 0", "XADD s * f v")
				c := dialPushed(t, p, token)
				c.heard(primary, p, token)
				session := strings.ReplaceAll(tt.session, "#", fmt.Sprint(p.Kind, i)) // The # makes the script new to every node.
				c.run(strings.Split("CLIENT TRACKING "+session, "; ")...)
				own := c.heard(primary, p, token)
				writer.run("SET a 2", "SET b 2", "XADD s * f v")
				if others := c.heard(primary, p, token); own != tt.own || others != tt.others {
					t.Errorf("%s on the %s node: heard %q and then %q, want %q and %q", tt.session, p.Kind, own, others, tt.own, tt.others)
				}
				c.Close()
			}
		}
	})
}

// TestTrackingRedirectQuits checks that a tracking client is told about the broken redirect as soon as the target's
// QUIT is answered. Otherwise an invalidation could be lost while that connection closes.
func TestTrackingRedirectQuits(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p := cluster.StartServer(t)
		token := p.CreateNamespace("acme")
		writer := dialPushed(t, p, token)
		for _, subscribes := range []bool{true, false, true, false} {
			target, c := dialPushed(t, p, token), dialPushed(t, p, token)
			id := target.run("CLIENT ID")
			if subscribes {
				cluster.Must(t, target.Send("SUBSCRIBE", "__redis__:invalidate"))
			}
			c.run("CLIENT TRACKING ON REDIRECT "+id, "GET k")
			target.run("QUIT")
			writer.run("SET k 1")
			c.run("PING")
			if !slices.Equal(c.pushes, []string{"tracking-redir-broken " + id}) {
				t.Errorf("the tracking client got %q", c.pushes)
			}
		}
	})
}

// TestReplicaShowsItsForwardedWrites: after a write through a replica, no connection of that node reads the old value,
// and neither does the writer's own cache.
func TestReplicaShowsItsForwardedWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	// Applying a write takes no simulated time, so only a real replica can still be busy with it when the read arrives.
	simulation.RunBoth(t, func(t *testing.T) {
		_, replica, token := cluster.StartPair(t)
		writer, reader, caching := dialPushed(t, replica, token), dialPushed(t, replica, token), dialPushed(t, replica, token)
		caching.run("CLIENT TRACKING ON")
		const rounds = 200
		stale, cached := 0, 0
		for range rounds {
			if writer.run("INCR a") != reader.run("GET a") {
				stale++
			}
			caching.run("GET b")
			caching.pushes = nil
			caching.run("INCR b")
			if len(caching.pushes) == 0 {
				cached++
			}
		}
		if stale > 0 || cached > 0 {
			t.Errorf("of %d rounds, %d read the old value on another connection, and %d from the cache", rounds, stale, cached)
		}
	})
}
