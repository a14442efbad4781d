package combination

// sharedIndex covers all hashes of a namespace whose form is indexed.
const sharedIndex = "documents"

func createIndex(name, prefix string) []string {
	return []string{"FT.CREATE", name, "PREFIX", "1", prefix, "SCHEMA", "id", "TAG", "INDEXMISSING",
		"v", "VECTOR", "FLAT", "6", "TYPE", "UINT8", "DIM", "1", "DISTANCE_METRIC", "L2"}
}

// query finds the hash that the namespace has from the start.
func query(q *request) {
	q.expect(q.exchange([]string{"FT.SEARCH", sharedIndex, "ismissing(@id)", "NOCONTENT", "DIALECT", "2"})[0], "1", hash)
}

func (q *request) writeDocument() []string { return []string{"HSET", q.key("doc"), "id", q.id} }

func (q *request) findDocument(index string) []string {
	return []string{"FT.SEARCH", index, "@id:{" + q.id + "}", "NOCONTENT"}
}

// indexedWrite writes a document, which the next command of the pipeline must find.
func indexedWrite(q *request) {
	replies := q.exchange(q.writeDocument(), q.findDocument(sharedIndex), push(q.key("a")))
	failure := q.expect(replies[0], "1")
	q.wrote(failure, q.key("doc"))
	switch {
	case failure == "":
		q.expect(replies[1], "1", q.key("doc"))
	case !uncertain(failure):
		q.expect(replies[1], "0")
	}
	q.wrote(q.expect(replies[2], "1"), q.key("a"))
}

// newIndex writes a document, creates an index for it and searches that, all in one transaction.
func newIndex(q *request) {
	name := q.key("index")
	exec := q.transact(nil, q.writeDocument(), createIndex(name, q.key("doc")), q.findDocument(name))
	if exec[0] == refusedInQueue {
		q.wrote(exec[0], q.key("doc"), name)
		return
	}
	q.wrote(q.expect(exec, "1", "OK", "1", q.key("doc")), q.key("doc"), name)
}

// addedDocument writes a document with FT.ADD, and finds it with FT.HYBRID, in one transaction.
func addedDocument(q *request) {
	key, condition := q.key("doc"), "@id:{"+q.id+"}"
	exec := q.transact(nil, []string{"FT.ADD", sharedIndex, key, "1", "FIELDS", "id", q.id, "v", "1"},
		[]string{"FT.HYBRID", sharedIndex, "SEARCH", condition, "VSIM", "@v", "1", "FILTER", condition, "LOAD", "1", "@__key"})
	if exec[0] == refusedInQueue {
		q.wrote(exec[0], key)
		return
	}
	want := []string{"OK", "total_results", "1", "results", "__key", key}
	q.wrote(q.expect(exec[:min(len(exec), len(want))], want...), key)
}
