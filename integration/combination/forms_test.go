package combination

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// form is a kind of request.
type form struct {
	name string
	// send sends the request, and records its writes and failures in q.
	send            func(q *request)
	writes          bool
	needsConnection bool   // The admin API has no such requests.
	indexed         bool   // The namespace has a search index, and so only one shard.
	namesNoKey      bool   // No argument of the request is a key.
	rules           string // What the form needs beyond the rules that suffice for the others.
}

func forms() []form {
	return []form{
		{name: "command", writes: true, send: command},
		{name: "pipeline", writes: true, needsConnection: true, send: pipeline},
		{name: "MULTI", writes: true, needsConnection: true, send: func(q *request) { transaction(q, true) }},
		{name: "short MULTI", writes: true, needsConnection: true, send: func(q *request) { transaction(q, false) }},
		{name: "WATCH", writes: true, needsConnection: true, send: func(q *request) { transaction(q, true, []string{"WATCH", q.key("a")}) }},
		{name: "script", writes: true, send: func(q *request) { call(q, "EVAL", scriptBody) }},
		{name: "function", writes: true, send: func(q *request) { call(q, "FCALL", "both") }},
		{name: "blocking command", writes: true, needsConnection: true, send: blockingCommand},
		{name: "subscription", needsConnection: true, namesNoKey: true, send: subscription},
		{name: "scan", send: scan},
		{name: "query", indexed: true, namesNoKey: true, send: query},
		{name: "indexed write", writes: true, needsConnection: true, indexed: true, send: indexedWrite},
		{name: "new index", writes: true, needsConnection: true, indexed: true, send: newIndex},
		{name: "added document", writes: true, needsConnection: true, indexed: true, send: addedDocument},
		{name: "downsampling", writes: true, needsConnection: true, send: downsample},
		{name: "label query", writes: true, needsConnection: true, send: labelQuery},
		{name: "read MULTI", needsConnection: true, send: readTransaction},
		{name: "followed write", writes: true, needsConnection: true, send: followedWrite, rules: " %R~* +changes +namespace|shards +namespace|pin"},
		{name: "loaded script", writes: true, needsConnection: true, send: loadedScript},
		{name: "whole value", writes: true, needsConnection: true, send: wholeValue},
	}
}

const (
	channel    = "events"
	scriptBody = "redis.call('rpush', KEYS[1], 'x') redis.call('publish', '" + channel + "', ARGV[1]) return redis.call('rpush', KEYS[2], 'x')"
	library    = "#!lua name=library\nredis.register_function('both', function(KEYS, ARGV) " + scriptBody + " end)"

	// Each namespace has these before its first request. The hash is too large for one page of a scan.
	jobs, jobCount     = "{c}jobs", 3 * raceRequests
	hash, hashFields   = "{c}hash", 600
	stable, stableKeys = "{c}stable", 30
	setupScript        = `for i = 1, ARGV[1] do redis.call('rpush', KEYS[1], 'x') end
for i = 1, ARGV[2] do redis.call('hset', KEYS[2], 'field' .. i, '') end
for i = 1, ARGV[3] do redis.call('set', KEYS[3] .. i, '') end`
)

func push(key string) []string { return []string{"RPUSH", key, "x"} }

func command(q *request) {
	reply := q.exchange(push(q.key("a")))[0]
	q.wrote(q.expect(reply, "1"), q.key("a"))
}

// pipeline sends independent commands. Each may fail by itself.
func pipeline(q *request) {
	a, b := q.key("a"), q.key("b")
	replies := q.exchange(push(a), []string{"ECHO", q.id}, []string{"LLEN", a}, push(b))
	failure := q.expect(replies[0], "1")
	q.wrote(failure, a)
	q.expect(replies[1], q.id)
	switch {
	case failure == "":
		q.expect(replies[2], "1")
	case !uncertain(failure):
		q.expect(replies[2], "0")
	}
	q.wrote(q.expect(replies[3], "1"), b)
}

// transaction sends two writes in MULTI. Unless it publishes between them, it shares its batch with other connections.
func transaction(q *request, publishes bool, before ...[]string) {
	a, b := q.key("a"), q.key("b")
	between := []string{"LLEN", a}
	if publishes {
		between = []string{"PUBLISH", channel, q.id}
	}
	exec := q.transact(before, push(a), between, push(b))
	if exec[0] == refusedInQueue {
		q.wrote(exec[0], a, b)
		return
	}
	failure := q.expect(exec, "1", anyNumber, "1")
	q.publishes = publishes
	q.wrote(failure, a, b)
}

// loadedScript calls a script by its SHA in a transaction. Like Redisson, the client loads it again only after a disconnect.
func loadedScript(q *request) {
	if q.client.sha == "" {
		reply := q.client.do([]string{"SCRIPT", "LOAD", "return redis.call('rpush', KEYS[1], 'x') -- " + q.id})
		if q.expect(reply, reply[0]) != "" {
			return
		}
		q.client.sha = reply[0]
	}
	a, b := q.key("a"), q.key("b")
	exec := q.transact(nil, push(a), []string{"EVALSHA", q.client.sha, "1", b})
	if exec[0] == refusedInQueue {
		q.wrote(exec[0], a, b)
		return
	}
	q.wrote(q.expect(exec, "1", "1"), a, b)
}

// wholeValue builds a long list under a temporary name and renames it, which leaves it in one row. Then it reads an element until the
// row has an index.
func wholeValue(q *request) {
	const elements = 300
	a, temporary, whole := q.key("a"), q.key("temporary"), q.key("whole")
	fill := []string{"RPUSH", temporary}
	for i := range elements {
		fill = append(fill, strconv.Itoa(i))
	}
	exec := q.transact(nil, fill, []string{"RENAME", temporary, whole}, push(a))
	failure := exec[0]
	if failure != refusedInQueue {
		failure = q.expect(exec, strconv.Itoa(elements), "OK", "1")
	}
	q.wrote(failure, a)
	for i := 0; i < 5 && q.succeeded(); i++ {
		q.expect(q.client.do([]string{"LINDEX", whole, "200"}), "200")
	}
}

func readTransaction(q *request) {
	exec := q.transact(nil, []string{"HLEN", hash}, []string{"LLEN", jobs})
	if exec[0] != refusedInQueue {
		q.expect(exec, strconv.Itoa(hashFields), strconv.Itoa(jobCount))
	}
}

// refusedInQueue stands for the reply to EXEC after a queued command has failed, which the request has already recorded.
const refusedInQueue = "-refused in the queue"

// transact sends the commands in before, and then those in queued as a transaction. It returns EXEC's reply, or the reason for its failure.
func (q *request) transact(before [][]string, queued ...[]string) []string {
	replies := q.exchange(slices.Concat(before, [][]string{{"MULTI"}}, queued, [][]string{{"EXEC"}})...)
	exec, refused := replies[len(replies)-1], false
	for i, reply := range replies[:len(replies)-1] {
		if i <= len(before) {
			q.expect(reply, "OK")
		} else {
			refused = q.expect(reply, "QUEUED") != "" || refused
		}
	}
	switch reason, aborted := strings.CutPrefix(exec[0], "-EXECABORT Transaction discarded because of: "); {
	case aborted:
		return []string{"-" + reason}
	case refused && exec[0] == "-EXECABORT Transaction discarded because of previous errors.":
		return []string{refusedInQueue}
	case len(before) > 0 && exec[0] == "(nil)":
		return []string{watchFailed}
	}
	return exec
}

func call(q *request, name, script string) {
	reply := q.exchange([]string{name, script, "2", q.key("a"), q.key("b"), q.id})[0]
	q.publishes = true
	q.wrote(q.expect(reply, "1"), q.key("a"), q.key("b"))
}

// blockingCommand takes a job. A request that straddles the condition's beginning or end blocks, because its job only
// arrives afterwards.
func blockingCommand(q *request) {
	take := []string{"BLMOVE", jobs, q.key("a"), "LEFT", "LEFT", "0"}
	if q.pause == nil {
		q.wrote(q.expect(q.exchange(take)[0], "x"), q.key("a"))
		return
	}
	take[1] = q.key("job")
	q.client.write(encode(take))
	if q.cell.run.condition.hangsUp {
		q.awaitBlocked(1)
	}
	q.halfway()
	q.pause.untilEnd()
	if q.client.hungUp {
		q.awaitBlocked(0)
	}
	if _, err := q.cell.persist(push(take[1])...); err != nil {
		q.errorf("push the job: %v", err)
	}
	q.wrote(q.expect(q.client.read(), "x"), q.key("a"))
}

// awaitBlocked waits until the primary has no blocked client in the namespace (n = 0), or at least one (n = 1).
func (q *request) awaitBlocked(n int) {
	for until := time.Now().Add(cluster.ReadyWait); time.Now().Before(until); time.Sleep(cluster.PollEvery) {
		if info, err := q.cell.operate("INFO", "clients"); err == nil && strings.Contains(info[0], "blocked_clients:0") == (n == 0) {
			return
		}
	}
	q.errorf("the number of blocked clients never became %d", n)
}

// subscription subscribes. If it straddles the condition's beginning or end, it must hear a message afterwards, or lose its
// connection. It must not stay silent.
func subscription(q *request) {
	name := q.key("channel")
	if q.expect(q.client.do([]string{"SUBSCRIBE", name}), "subscribe", name, "1") != "" {
		return
	}
	if q.pause != nil {
		q.halfway()
		q.pause.untilEnd()
		heard := make(chan []string, 1)
		go func() { heard <- q.client.read() }()
		var message []string
		for message == nil { // Messages may be lost while nodes reconnect. read ends after a minute.
			_, _ = q.cell.operate("PUBLISH", name, "x")
			select {
			case message = <-heard:
			case <-time.After(racePause):
			}
		}
		if q.expect(message, "message", name, "x") != "" {
			q.client.close()
			return
		}
	}
	reply := q.client.do([]string{"UNSUBSCRIBE"})
	for reply[0] == "message" {
		reply = q.client.read()
	}
	if q.expect(reply, "unsubscribe", name, "0") != "" {
		q.client.close() // It is still subscribed.
	}
}

// scan walks a hash and the keys at the same time. Each walk must return everything that was there all along.
func scan(q *request) {
	walks := []*struct {
		command, options []string
		prefix           string
		want             int
		cursor           string
		seen             map[string]bool
	}{
		{command: []string{"HSCAN", hash}, options: []string{"COUNT", "250", "NOVALUES"}, prefix: "field", want: hashFields},
		{command: []string{"SCAN"}, options: []string{"COUNT", strconv.Itoa(stableKeys * 2 / 3)}, prefix: stable, want: stableKeys},
	}
	for _, w := range walks {
		w.cursor, w.seen = "0", map[string]bool{}
	}
	for page, more := 0, true; more; page++ {
		if more = false; page == 1 {
			q.halfway()
		}
		for _, w := range walks {
			if page > 0 && w.cursor == "0" {
				continue
			}
			reply := q.client.do(slices.Concat(w.command, []string{w.cursor}, w.options))
			if reply[0] == invalidCursor && w.command[0] != "SCAN" {
				q.errorf("the cursor of %s was lost", w.command[0])
			}
			if q.expect(reply[:1], anyNumber) != "" {
				return
			}
			for _, name := range reply[1:] {
				if strings.HasPrefix(name, w.prefix) {
					w.seen[name] = true
				}
			}
			w.cursor, more = reply[0], more || reply[0] != "0"
		}
	}
	for _, w := range walks {
		if len(w.seen) != w.want {
			q.errorf("%s returned %d of %d names", w.command[0], len(w.seen), w.want)
		}
	}
}
