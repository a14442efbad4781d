package integration

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// pushedClient speaks RESP3, and collects what is pushed to it.
type pushedClient struct {
	*respClient
	t      *testing.T
	pushes []string
}

func dialPushed(t *testing.T, p *process, token string) *pushedClient {
	t.Helper()
	raw, err := dialRESP(p.respAddr)
	must(t, err)
	t.Cleanup(raw.close)
	c := &pushedClient{respClient: raw, t: t}
	c.run("HELLO 3 AUTH default " + token)
	return c
}

// read returns the next reply, flattened to words.
func (c *pushedClient) read() string {
	c.t.Helper()
	line, err := c.r.ReadString('\n')
	must(c.t, err)
	kind, text := line[0], strings.TrimSpace(line[1:])
	n, _ := strconv.Atoi(text)
	switch kind {
	case '_':
		return "null"
	case '-':
		c.t.Errorf("error reply: %s", text)
	case '$', '=':
		b := make([]byte, n+2)
		_, err := io.ReadFull(c.r, b)
		must(c.t, err)
		return string(b[:n])
	case '*', '~', '%', '>':
		if kind == '%' {
			n *= 2
		}
		words := make([]string, n)
		for i := range words {
			words[i] = c.read()
		}
		if text = strings.Join(words, " "); kind == '>' {
			c.pushes = append(c.pushes, strings.TrimPrefix(text, "invalidate "))
			return c.read()
		}
	}
	return text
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
		must(c.t, c.conn.SetDeadline(time.Now().Add(readyWait)))
		_, err := io.WriteString(c.conn, b.String())
		must(c.t, err)
		for range cmds {
			reply = c.read()
		}
	}
	return reply
}

// heard returns what was pushed since the last call, sorted, once node p shows everything that the primary has written so far.
func (c *pushedClient) heard(primary, p *process, token string) string {
	c.t.Helper()
	n, err := primary.do(c.t.Context(), token, "INCR", "fence")
	must(c.t, err)
	p.until("caught up", func(ctx context.Context) error {
		got, err := p.do(ctx, token, "GET", "fence")
		if err == nil && got != fmt.Sprint(n) {
			err = fmt.Errorf("the fence is %v", got)
		}
		return err
	})
	c.run("PING")
	pushes := slices.Compact(slices.Sorted(slices.Values(c.pushes)))
	c.pushes = nil
	return strings.Join(pushes, ", ")
}

// TestTrackingOfForwardedCommands runs the same sessions on a primary and on a replica, which must send the same invalidations: first those of the session's own
// commands, then those that another client's write of a, b and s causes.
func TestTrackingOfForwardedCommands(t *testing.T) {
	t.Parallel()
	primary, replica, token := startPair(t)
	const getA, getB = "EVAL return(redis.call('GET',KEYS[1])) 1 a", "EVAL return(redis.call('GET',KEYS[1])) 1 b"
	const library = "#!lua name=l\nredis.register_function('get', function(keys) return redis.call('GET', keys[1]) end)"
	must(t, primary.redis(token).FunctionLoad(t.Context(), library).Err())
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
		for _, p := range []*process{primary, replica} {
			writer.run("MSET a 0 b 0", "XADD s * f v")
			c := dialPushed(t, p, token)
			c.heard(primary, p, token)
			session := strings.ReplaceAll(tt.session, "#", fmt.Sprint(p.kind, i)) // a script that no node has seen
			c.run(strings.Split("CLIENT TRACKING "+session, "; ")...)
			own := c.heard(primary, p, token)
			writer.run("SET a 2", "SET b 2", "XADD s * f v")
			if others := c.heard(primary, p, token); own != tt.own || others != tt.others {
				t.Errorf("%s on the %s node: heard %q and then %q, want %q and %q", tt.session, p.kind, own, others, tt.own, tt.others)
			}
			c.close()
		}
	}
}

// TestTrackingRedirectQuits: no invalidation is lost between the reply to QUIT and the end of the connection that it was to be sent to.
func TestTrackingRedirectQuits(t *testing.T) {
	t.Parallel()
	p := startServer(t)
	token := p.createNamespace("acme")
	writer := dialPushed(t, p, token)
	for _, subscribes := range []bool{true, false, true, false} {
		target, c := dialPushed(t, p, token), dialPushed(t, p, token)
		id := target.run("CLIENT ID")
		if subscribes {
			must(t, target.send("SUBSCRIBE", "__redis__:invalidate"))
		}
		c.run("CLIENT TRACKING ON REDIRECT "+id, "GET k")
		target.run("QUIT")
		writer.run("SET k 1")
		if c.run("PING"); !slices.Equal(c.pushes, []string{"tracking-redir-broken " + id}) {
			t.Errorf("the tracking client got %q", c.pushes)
		}
	}
}
