package speed

import (
	"bufio"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// heavyRequests are pipelines that work on the data of loadHeavyData. Each connection replaces OWN by a key of its own.
func heavyRequests() []struct{ name, commands string } {
	return []struct{ name, commands string }{
		{"range of 1000", "ZRANGE z 1 1000"},
		{"range of 4000", "ZRANGE z 1 4000"},
		{"range of 10000", "ZRANGE z 1 10000"},
		{"range of 100000", "ZRANGE z 0 -1"},
		{"pipeline of ranges", strings.Repeat("ZRANGE z 1 1000|", 63) + "ZRANGE z 1 1000"},
		{"transaction", "MULTI|ZRANGE z 0 inf BYSCORE|EXEC"},
		{"SORT", "SORT z ALPHA LIMIT 0 1"},
		{"KEYS", "KEYS *x*"},
		{"LCS", "LCS text text LEN"},
		{"ZRANGESTORE", "ZRANGESTORE OWN z 1 5000"},
		{"script that counts", "EVAL for\ti=1,2e6\tdo\tend 0"},
		{"script that sorts", "EVAL_RO redis.call('SORT_RO',KEYS[1],'ALPHA','LIMIT',0,1) 1 z"},
		{"search", "FT.SEARCH index word* LIMIT 0 1 TIMEOUT 0"},
		{"aggregation", "FT.AGGREGATE index * GROUPBY 1 @n LIMIT 0 1 TIMEOUT 0"},
		{"DUMP", "DUMP z"},
		{"PUBLISH", "PUBLISH news.sport m"},
		{"PUBLISH in a transaction", "MULTI|PUBLISH news.sport m|EXEC"},
		{"PUBLISH in a script", "EVAL redis.call('PUBLISH','news.sport','m') 0"},
		{"keyspace event", "SET OWN v"},
		{"PUBSUB CHANNELS", "PUBSUB CHANNELS *x*"},
	}
}

// subscribeToManyTopics gives a namespace 20,000 patterns and as many channels, which match none of the requests.
func subscribeToManyTopics(t *testing.T, c *cluster.RawClient) {
	const topics = 20_000
	t.Cleanup(func() { c.Close() }) // The garbage collector would otherwise close the connection.
	expectReply(t, c, "CONFIG", "SET", "notify-keyspace-events", "K$")
	replies := bufio.NewReader(c.Conn)
	for command, format := range map[string]string{"PSUBSCRIBE": "*.topic%d.*", "SUBSCRIBE": "channel%d"} {
		request := []string{command}
		for i := range topics {
			request = append(request, fmt.Sprintf(format, i))
		}
		if _, err := c.Conn.Write(encodeCommands(request)); err != nil {
			t.Fatal(err)
		}
		if err := skipReplies(replies, topics); err != nil {
			t.Fatal(err)
		}
	}
}

func loadHeavyData(t *testing.T, c *cluster.RawClient) {
	expectReply(t, c, "SET", "text", strings.Repeat("abcdefg", 300))
	expectReply(t, c, "FT.CREATE", "index", "SCHEMA", "t", "TEXT", "n", "NUMERIC")
	for step := range 20 {
		expectReply(t, c, "EVAL", `for i = ARGV[1] * 5000, ARGV[1] * 5000 + 4999 do
			redis.call('ZADD', 'z', i, 'member:' .. i)
			if i % 5 == 0 then redis.call('HSET', 'doc:' .. i, 't', 'word' .. i % 500, 'n', i) end
		end return 1`, "0", strconv.Itoa(step))
	}
}

// testSpeedShares has two tenants without limits send the same heavy request, on 16 connections and on one.
func testSpeedShares(t *testing.T) {
	p := cluster.StartServer(t)
	large, small := p.CreateNamespace("large"), p.CreateNamespace("small")
	loadHeavyData(t, dialTenant(t, p, large))
	loadHeavyData(t, dialTenant(t, p, small))
	subscribeToManyTopics(t, dialTenant(t, p, large))
	subscribeToManyTopics(t, dialTenant(t, p, small))
	w := table(t, "request\t16 connections alone, per second\t16 connections\t1 connection\tits share (goal: 0.40)")
	for _, request := range heavyRequests() {
		t.Run(request.name, func(t *testing.T) {
			var byLarge, bySmall atomic.Int64
			measure := func() (largeRate, smallRate float64) {
				time.Sleep(*speedRun / 2)
				byLarge.Store(0)
				bySmall.Store(0)
				time.Sleep(*speedRun)
				return float64(byLarge.Load()) / speedRun.Seconds(), float64(bySmall.Load()) / speedRun.Seconds()
			}
			for i := range 16 {
				repeatRequest(t, dialTenant(t, p, large), strings.ReplaceAll(request.commands, "OWN", fmt.Sprint("own", i)), &byLarge)
			}
			alone, _ := measure()
			repeatRequest(t, dialTenant(t, p, small), request.commands, &bySmall)
			largeRate, smallRate := measure()
			fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.0f\t%.2f\n", request.name, alone, largeRate, smallRate, smallRate/(largeRate+smallRate))
		})
	}
}

// repeatRequest sends a pipeline again and again until the test ends, and counts the rounds.
func repeatRequest(t *testing.T, c *cluster.RawClient, commands string, rounds *atomic.Int64) {
	var pipeline [][]string
	for command := range strings.SplitSeq(commands, "|") {
		pipeline = append(pipeline, strings.Split(command, " "))
	}
	request := encodeCommands(pipeline...)
	replies := bufio.NewReaderSize(c.Conn, 256<<10)
	var sender sync.WaitGroup
	t.Cleanup(sender.Wait)
	sender.Go(func() {
		defer c.Close()
		for t.Context().Err() == nil {
			_, err := c.Conn.Write(request)
			if err == nil {
				err = skipReplies(replies, len(pipeline))
			}
			if err != nil {
				t.Error(err)
				return
			}
			rounds.Add(1)
		}
	})
}

// skipReplies reads n replies. It returns the first error reply.
func skipReplies(r *bufio.Reader, n int) error {
	for ; n > 0; n-- {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return err
		}
		switch {
		case line[0] == '-':
			return fmt.Errorf("reply %q", line)
		case line[0] == '*':
			elements, _ := strconv.Atoi(string(line[1 : len(line)-2]))
			n += max(elements, 0)
		case line[0] == '$' && line[1] != '-':
			length, _ := strconv.Atoi(string(line[1 : len(line)-2]))
			if _, err := r.Discard(length + len("\r\n")); err != nil {
				return err
			}
		}
	}
	return nil
}
