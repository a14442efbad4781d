package loadgen

// jobLibraryWorkloads returns the commands that Sidekiq 6.4 and Celery 5.2 send for each job, as MONITOR shows them.
func jobLibraryWorkloads() []Workload {
	workers := &delivery{consumerPercent: 70, take: func(w *Workload) []string { return []string{"BRPOP", w.queue, "2"} }}
	return []Workload{
		{Name: "sidekiq", make: pushSidekiqJob, delivery: workers},
		{Name: "celery", sequence: &sequence{Template: Template{Text: celeryTask}}},
	}
}

func pushSidekiqJob(w *Workload, b []byte, r *random) []byte {
	b = appendHead(b, 3, "SADD")
	b = w.appendName(b, "queue-names")
	b = appendBulk(b, "default")
	w.batch.moreReplies++
	return pushJob(w, b, r)
}

// celeryTask has the commands of the caller and of the worker. It leaves out the caller's subscription to the result, which needs
// a connection of its own. The lists are not named "celery", so that no real worker takes these tasks.
const celeryTask = `LPUSH <prefix>{tasks} <value:9> |
	GET <prefix>task-meta:<key> |
	BRPOP <prefix>{tasks} <prefix>{tasks}:3 <prefix>{tasks}:6 <prefix>{tasks}:9 1 |
	MULTI; ZADD <prefix>{tasks}:unacked_index <now> tag:<count>; HSET <prefix>{tasks}:unacked tag:<count> <reply:2>; EXEC |
	MULTI; ZREM <prefix>{tasks}:unacked_index tag:<count>; HDEL <prefix>{tasks}:unacked tag:<count>; EXEC |
	GET <prefix>task-meta:<key> |
	MULTI; SETEX <prefix>task-meta:<key> 86400 <value:2>; PUBLISH <prefix>task-meta:<key> <value:2>; EXEC`
