package loadgen

import (
	"fmt"
	"strings"
)

// sequenceWorkloads returns the workloads of applications that are written as templates. Where an application would use the time as
// a score, they use the number of the operation, so that a collection has the same size on a slow server as on a fast one.
func sequenceWorkloads() []Workload {
	return []Workload{
		{Name: "session", sequence: &sequence{
			keysMax: 10_000,
			unless:  "PEXPIRE <prefix>session:<key> 3600000",
			prepare: "HSET <prefix>session:<key>" + numbered(" field:%d <value:4>", 8),
			Template: Template{Text: `HGETALL <prefix>session:<key> | HSET <prefix>session:<key> field:<random:8> <value:4> |
				PEXPIRE <prefix>session:<key> 3600000`},
		}},
		{Name: "delayed-jobs", sequence: &sequence{
			keysMax: 1,
			prepare: "DEL <prefix>delayed-jobs | ZADD <prefix>delayed-jobs" + numbered(" %d job:%[1]d", 1000),
			Template: Template{Text: `ZADD <prefix>delayed-jobs <count:1000> job:<count:1000> |
				ZRANGEBYSCORE <prefix>delayed-jobs -inf <count:1000> LIMIT 0 1 | ZPOPMIN <prefix>delayed-jobs`},
		}},
		{Name: "feed", sequence: &sequence{
			keysMax:  1000,
			unless:   "EXISTS <prefix>feed:<key>",
			prepare:  "LPUSH <prefix>feed:<key>" + strings.Repeat(" <value>", 400),
			Template: Template{Text: "LPUSH <prefix>feed:<key> <value> | LTRIM <prefix>feed:<key> 0 399 | LRANGE <prefix>feed:<key> 0 39"},
		}},
		// A request stays in its window for 20,000 operations, so each of 1,000 windows holds about 20.
		{Name: "sliding-window", sequence: &sequence{
			keysMax: 1000,
			prepare: "DEL <prefix>window:<key> | ZADD <prefix>window:<key>" + numbered(" %d999 earlier:%[1]d", 20),
			Template: Template{Text: `MULTI; ZREMRANGEBYSCORE <prefix>window:<key> 0 <count>; ZADD <prefix>window:<key> <count:20000> request:<count>;
				ZCARD <prefix>window:<key>; EXPIRE <prefix>window:<key> 3600; EXEC`},
		}},
		{Name: "job-scripts", sequence: jobScripts()},
		{Name: "task-results", sequence: &sequence{
			Template: Template{Text: "MULTI; SETEX <prefix>result:<key> 86400 <value>; PUBLISH <prefix>result:<key> <value>; EXEC"},
		}},
		{Name: "watch", sequence: &sequence{
			Template: Template{Text: "WATCH <prefix>key:<key> | GET <prefix>key:<key> | MULTI; SET <prefix>key:<key> <value>; EXEC"},
		}},
		{Name: "set-wait", sequence: &sequence{
			replicasMin: 2,
			Template:    Template{Text: "SET <prefix>key:<key> <value>; WAIT 2 0"},
		}},
		{Name: "connect", sequence: &sequence{reconnect: true, Template: Template{Text: "GET <prefix>key:<key>"}}},
	}
}

// numbered concatenates the results of a format for each number below n.
func numbered(format string, n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

// jobScripts returns the life of a job in a queue that is made of scripts, in the manner of BullMQ. The keys of a job and its lock
// are not declared: the scripts build them from a prefix. 100 jobs wait, and the last 100 completed jobs are retained.
func jobScripts() *sequence {
	const (
		jobOptions    = "%82%a4name%a4mail%a8attempts%03"   // {name: "mail", attempts: 3} in MessagePack.
		workerOptions = "%82%a6lockMs%cd%75%30%a6retain%64" // {lockMs: 30000, retain: 100}
		add           = "EVALSHA <script:0> 4 @id @wait @marker @events @ " + jobOptions + " <now> <value>"
		take          = "EVALSHA <script:1> 4 @wait @active @meta @events @ " + workerOptions + " <now> worker:<count>"
		finish        = "EVALSHA <script:2> 4 @active @completed @wait @events @ " + workerOptions + " <now> worker:<count> <reply:1>"
	)
	keys := strings.NewReplacer("@", "<prefix>{jobs}:")
	return &sequence{
		keysMax: 1,
		unless:  keys.Replace("EXISTS @meta"),
		prepare: keys.Replace(strings.Repeat(add+"|", 100) + "HSET @meta version 1"),
		Template: Template{
			Text:    keys.Replace(add + "|" + take + "|" + finish),
			Scripts: []string{scriptAddJob, scriptTakeJob, scriptFinishJob},
		},
	}
}

const scriptAddJob = `local options = cmsgpack.unpack(ARGV[2])
local id = redis.call('INCR', KEYS[1])
redis.call('HSET', ARGV[1] .. id, 'name', options.name, 'data', ARGV[4], 'options', cjson.encode(options), 'created', ARGV[3])
redis.call('LPUSH', KEYS[2], id)
redis.call('ZADD', KEYS[3], 0, 'ready')
redis.call('XADD', KEYS[4], 'MAXLEN', '~', 10000, '*', 'event', 'waiting', 'job', id)
return id`

const scriptTakeJob = `local options = cmsgpack.unpack(ARGV[2])
if redis.call('HEXISTS', KEYS[3], 'paused') == 1 then
  return redis.error_reply('ERR the queue is paused')
end
local id = redis.call('RPOPLPUSH', KEYS[1], KEYS[2])
if not id then
  return redis.error_reply('ERR the queue is empty')
end
local job = ARGV[1] .. id
redis.call('SET', job .. ':lock', ARGV[4], 'PX', options.lockMs)
redis.call('HSET', job, 'started', ARGV[3])
redis.call('HINCRBY', job, 'attempts', 1)
redis.call('XADD', KEYS[4], 'MAXLEN', '~', 10000, '*', 'event', 'active', 'job', id)
return {id, redis.call('HGETALL', job)}`

const scriptFinishJob = `local options = cmsgpack.unpack(ARGV[2])
local id = ARGV[5]
local job = ARGV[1] .. id
if redis.call('GET', job .. ':lock') ~= ARGV[4] then
  return redis.error_reply('ERR the worker does not hold the lock of the job')
end
redis.call('DEL', job .. ':lock')
if redis.call('LREM', KEYS[1], -1, id) ~= 1 then
  return redis.error_reply('ERR the job is not active')
end
redis.call('HSET', job, 'result', 'sent', 'finished', ARGV[3])
redis.call('ZADD', KEYS[2], ARGV[3], id)
for _, old in ipairs(redis.call('ZRANGE', KEYS[2], 0, -options.retain - 1)) do
  redis.call('DEL', ARGV[1] .. old)
  redis.call('ZREM', KEYS[2], old)
end
redis.call('XADD', KEYS[4], 'MAXLEN', '~', 10000, '*', 'event', 'completed', 'job', id)
return redis.call('LLEN', KEYS[3])`
