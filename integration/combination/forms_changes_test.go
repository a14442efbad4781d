package combination

import (
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// These failures tell a reader of the feed to start again after a move or a split.
const (
	feedMoved    = "-RESYNC the keys have been moved or split"
	feedSplit    = "-RESYNC the shard has been split"
	feedNeedsPin = "-ERR the namespace has several shards, and CHANGES"
	pinUnknown   = "-ERR the namespace has no active shard with that id"
	pinOutdated  = "-TRYAGAIN the shard has been split"
)

// followedWrite takes a cursor and writes a key, which the feed must then name. The reader has its own connection, which it may pin.
func followedWrite(q *request) {
	reader := feedClient{q, &client{cell: q.cell, addr: q.client.addr}}
	defer reader.close()
	if q.expect(reader.connect(), "OK") != "" {
		q.client.close() // Its node may be dead too.
		return
	}
	if !reader.pinShard() {
		return
	}
	page, ok := reader.ask("CHANGES", "HEAD")
	if !ok {
		return
	}
	command(q)
	if !q.succeeded() {
		return
	}
	for {
		page, ok = reader.ask("CHANGES", "READ", page[0], "BLOCK", "30000")
		if !ok || slices.Contains(page[2:], q.key("a")) || slices.Contains(page[2:], "(nil)") {
			return
		}
		if page[1] == "1" && len(page) == 2 {
			q.errorf("the feed has ended without naming the key: %q", page)
			return
		}
	}
}

// feedClient is the connection on which a request reads the feed.
type feedClient struct {
	q *request
	*client
}

// pinShard pins the connection to the shard of the request's keys, if there are several shards.
func (c feedClient) pinShard() (ok bool) {
	shards, ok := c.ask("NAMESPACE", "SHARDS")
	if !ok || len(shards) == 3 {
		return ok
	}
	for shard := range slices.Chunk(shards, 3) {
		lastSlot, _ := strconv.Atoi(shard[2])
		if hashslot.Of([]byte(c.q.key("a"))) <= lastSlot {
			_, ok = c.ask("NAMESPACE", "PIN", shard[0])
			break
		}
	}
	return ok
}

// ask sends a command whose reply can't be predicted, and records its failure.
func (c feedClient) ask(args ...string) (reply []string, ok bool) {
	reply = c.do(args)
	if len(reply) == 1 && strings.HasPrefix(reply[0], "-") {
		c.q.expect(reply)
		return nil, false
	}
	return reply, true
}
