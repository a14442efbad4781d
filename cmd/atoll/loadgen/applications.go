package loadgen

import (
	"strconv"
	"time"

	"github.com/atolldb/atoll/internal/redis/respclient"
)

// applicationWorkloads returns the workloads that send what client libraries do for caches, rate limiters, locks, queues and pub/sub.
func applicationWorkloads() []Workload {
	list := &delivery{consumerPercent: 70, take: func(w *Workload) []string { return []string{"BRPOP", w.queue, "5"} }}
	stream := &delivery{
		consumerPercent: 70,
		create:          func(w *Workload) []string { return []string{"XGROUP", "CREATE", w.queue, group, "$", "MKSTREAM"} },
		take: func(w *Workload) []string {
			return []string{"XREADGROUP", "GROUP", group, "worker", "COUNT", "1", "BLOCK", "5000", "STREAMS", w.queue, ">"}
		},
		acknowledge: acknowledgeEntry,
	}
	return []Workload{
		{Name: "cache", make: func(w *Workload, b []byte, r *random) []byte {
			if r.intN(2) == 0 {
				return cacheSet(w, b, r)
			}
			return get(w, b, r)
		}},
		{Name: "set-get", make: func(w *Workload, b []byte, r *random) []byte {
			if r.intN(2) == 0 {
				return set(w, b, r)
			}
			return get(w, b, r)
		}},
		{Name: "limiter", make: limit, transactions: true},
		{Name: "list-queue", make: pushJob, delivery: list},
		{Name: "stream-queue", delivery: stream, make: func(w *Workload, b []byte, _ *random) []byte {
			b = appendBulk(appendBulk(appendBulk(appendHead(b, 8, "XADD"), w.queue), "MAXLEN"), "~")
			return w.appendJob(appendBulk(appendBulk(appendScore(b, w.streamLength), "*"), "job"), 1)
		}},
		{Name: "pubsub", delivery: &delivery{consumerPercent: 80, broadcast: true}, make: func(w *Workload, b []byte, r *random) []byte {
			channel := r.intN(min(channels, max(w.consumers, 1)))
			return w.appendJob(appendBulk(appendHead(b, 3, "PUBLISH"), w.channel(channel)), w.subscribers(channel))
		}},
		{Name: "mixed", make: mixed, delivery: list, transactions: true, skewed: true, script: scriptUnlock, sha: scriptName(scriptUnlock)},
	}
}

// delivery describes how the jobs or messages of a workload reach its consumers. The functions are nil where there is no such command.
type delivery struct {
	consumerPercent int  // The share of the connections that consume.
	broadcast       bool // Each consumer subscribes to one of the channels.

	create      func(w *Workload) []string                // The command that creates the queue.
	take        func(w *Workload) []string                // The command that waits for one job.
	acknowledge func(w *Workload, b, reply []byte) []byte // Appends the command that follows a job.
}

// batch collects what the operations of a pipeline need besides one reply each.
type batch struct {
	stamp       time.Duration // The time stamp of its jobs.
	moreReplies int
	produced    int      // Operations that are counted when they reach a consumer.
	deliveries  int      // How often they will reach one.
	followUp    commands // A second round trip, which completes the operations.
}

// commands are encoded commands.
type commands struct {
	text  []byte
	count int
}

const (
	channels = 8
	group    = "workers"
	// streamLengthMin is the least number of entries that a stream keeps. It is small so that even a short run on a slow server trims.
	streamLengthMin = 1_000
	// scriptUnlock releases a lock unless it has expired and has another owner by now.
	scriptUnlock = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
)

// mixed appends one operation of an application that has a cache, a rate limiter, a queue and locks.
func mixed(w *Workload, b []byte, r *random) []byte {
	switch percent := r.intN(100); {
	case percent < 50:
		return get(w, b, r)
	case percent < 65:
		return cacheSet(w, b, r)
	case percent < 85:
		return limit(w, b, r)
	case percent < 95:
		return pushJob(w, b, r)
	}
	return lock(w, b, r)
}

func cacheSet(w *Workload, b []byte, r *random) []byte {
	b = appendBulk(w.appendKey(appendHead(b, 5, "SET"), "key:", r.intN(w.Keys)), w.nextValue())
	return appendBulk(appendBulk(b, "EX"), "3600")
}

// limit appends the transaction of a rate limiter with a fixed window.
func limit(w *Workload, b []byte, r *random) []byte {
	key := r.intN(w.Keys)
	b = w.appendKey(appendHead(appendHead(b, 1, "MULTI"), 2, "INCR"), "limit:", key)
	b = appendBulk(w.appendKey(appendHead(b, 3, "EXPIRE"), "limit:", key), "60")
	w.batch.moreReplies += 3
	return appendHead(b, 1, "EXEC")
}

// lock appends the command that takes a lock, and schedules its release for the second round trip.
func lock(w *Workload, b []byte, r *random) []byte {
	key, owner, followUp := r.intN(w.Keys), r.intN(1<<31-1), &w.batch.followUp
	followUp.text = appendNumbered(w.appendKey(w.appendScriptCall(followUp.text, 1), "lock:", key), "owner:", owner)
	followUp.count++
	b = appendNumbered(w.appendKey(appendHead(b, 6, "SET"), "lock:", key), "owner:", owner)
	return appendBulk(appendBulk(appendBulk(b, "NX"), "PX"), "30000")
}

func pushJob(w *Workload, b []byte, _ *random) []byte {
	return w.appendJob(appendBulk(appendHead(b, 3, "LPUSH"), w.queue), 1)
}

// stampPeriod is the period of a job's time stamp, which has keyDigits digits of microseconds.
const stampPeriod = 1e12 * time.Microsecond

// stampAt returns the time stamp for a time since the start of the run.
func stampAt(now time.Duration) time.Duration { return (now % stampPeriod).Truncate(time.Microsecond) }

// appendJob appends a value that will reach a number of consumers. Its last bytes are the time at which it is sent.
func (w *Workload) appendJob(b []byte, deliveries int) []byte {
	w.batch.produced++
	w.batch.deliveries += deliveries
	return appendNumbered(b, w.nextValue()[:max(w.Size-keyDigits, 0)], int(w.batch.stamp.Microseconds()))
}

// stampOfJob returns the time stamp of the job or message at the end of a reply. ok is false if the reply has none.
func stampOfJob(reply []byte) (stamp time.Duration, ok bool) {
	end := len(reply) - len("\r\n")
	if end < keyDigits {
		return 0, false
	}
	us, err := strconv.ParseInt(string(reply[end-keyDigits:end]), 10, 64)
	return time.Duration(us) * time.Microsecond, err == nil
}

// acknowledgeEntry appends the XACK for the single entry in a reply to XREADGROUP.
func acknowledgeEntry(w *Workload, b, reply []byte) []byte {
	var id respclient.Token
	for range 6 { // The streams, the stream, its key, its entries, the entry, and its ID.
		var n int
		id, n = respclient.Next(reply)
		reply = reply[max(n, 0):]
	}
	return appendBulk(appendBulk(appendBulk(appendHead(b, 4, "XACK"), w.queue), group), id.Text)
}

// setup returns the commands that a namespace's connection sends before the run. Consumers have the lowest numbers.
func (w *Workload) setup(conn int) (setup [][]string) {
	if conn == 0 && w.script != "" {
		setup = append(setup, []string{"SCRIPT", "LOAD", w.script})
	}
	switch d := w.delivery; {
	case conn >= w.consumers:
	case d.broadcast:
		setup = append(setup, []string{"SUBSCRIBE", w.channel(conn % channels)})
	case conn == 0 && d.create != nil:
		setup = append(setup, d.create(w))
	}
	return setup
}

func (w *Workload) channel(n int) string { return w.queue + ":" + strconv.Itoa(n) }

func (w *Workload) subscribers(channel int) int { return share(w.consumers, channels, channel) }

// share returns the size of the i-th of n nearly equal parts of total.
func share(total, n, i int) int { return (total + n - 1 - i) / n }
