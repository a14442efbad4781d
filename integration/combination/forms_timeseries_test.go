package combination

// downsample creates a series with a rule, and closes the rule's first bucket, all in one transaction. It also writes a t-digest
// and a sorted integer.
func downsample(q *request) {
	raw, sum, digest, integers := q.key("raw"), q.key("sum"), q.key("digest"), q.key("integers")
	exec := q.transact(nil,
		[]string{"TS.CREATE", raw}, []string{"TS.CREATE", sum, "LABELS", "id", q.id}, []string{"TS.CREATERULE", raw, sum, "AGGREGATION", "sum", "10"},
		[]string{"TS.MADD", raw, "1", "7", raw, "10", "8"}, []string{"TDIGEST.CREATE", digest}, []string{"SIADD", integers, "1"})
	failure := exec[0]
	if failure != refusedInQueue {
		failure = q.expect(exec, "OK", "OK", "OK", "1", "10", "OK", "1")
	}
	q.wrote(failure, raw, sum, digest, integers)
}

// labelQuery creates a series, which the next command of the pipeline must find by its label.
func labelQuery(q *request) {
	key := q.key("sum")
	replies := q.exchange([]string{"TS.ADD", key, "1", "7", "LABELS", "id", q.id}, []string{"TS.QUERYINDEX", "id=" + q.id}, push(q.key("a")))
	failure := q.expect(replies[0], "1")
	q.wrote(failure, key)
	switch {
	case failure == "":
		q.expect(replies[1], key)
	case !uncertain(failure):
		q.expect(replies[1])
	}
	q.wrote(q.expect(replies[2], "1"), q.key("a"))
}
