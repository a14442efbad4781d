package blackbox

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

const (
	crowdedIndexes = 8
	crowdedMemory  = 1 << 20
)

// terms returns count terms, in which %d stands for a number.
func terms(format string, count int) string {
	list := make([]string, count)
	for i := range list {
		list[i] = fmt.Sprintf(format, i)
	}
	return strings.Join(list, ",")
}

// largeDocument is a document at the key doc. Its rows in one index fit into crowdedMemory, but those in crowdedIndexes don't.
type largeDocument struct {
	name, definition string
	write, shrink    string // The commands that write the document, and that replace it by a small one.
	query            string // Finds only the large one.
}

func largeDocuments() []largeDocument {
	return []largeDocument{
		{"text", "SCHEMA f TEXT g TEXT", "HSET doc g title f " + terms("w%d", 1000), "HSET doc f small", "w999"},
		{"tags", "SCHEMA f TAG", "HSET doc f " + terms("w%d", 1500), "HSET doc f small", "@f:{w999}"},
		{"numbers", "ON JSON SCHEMA $[*] AS f NUMERIC", "JSON.SET doc $ [" + terms("%d", 1500) + "]", "JSON.SET doc $ [1]", "@f:[999 999]"},
		{
			"vectors", "ON JSON SCHEMA $[*] AS f VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 $[9][0] AS g NUMERIC",
			"JSON.SET doc $ [" + terms("[%d,1]", 500) + "]", "JSON.SET doc $ [[1,1]]", "@g:[9 9]",
		},
	}
}

// newCrowdedNode returns a node that has the document in crowdedIndexes indexes, and whose background work is paused.
func newCrowdedNode(t *testing.T, d largeDocument) *node {
	n := newNode(t, 0)
	n.Must(strings.Fields(d.write)...)
	for i := range crowdedIndexes {
		n.expect(fmt.Sprint("FT.CREATE ", i, " PREFIX 1 doc ", d.definition), "OK")
	}
	n.paused.Store(true)
	n.memory = crowdedMemory
	n.restartWith(func(*store.Options) {})
	return n
}

func (n *node) expectInAll(query string, count int) {
	n.t.Helper()
	for i := range crowdedIndexes {
		if got := n.Must("FT.SEARCH", fmt.Sprint(i), query, "LIMIT", "0", "0"); got[0] != fmt.Sprint(count) {
			n.t.Fatalf("index %d finds %s documents for %s, want %d", i, got[0], query, count)
		}
	}
}

func (n *node) hasMarker() (found bool) {
	n.must(n.withKey("doc", func(tx *store.Tx) {
		for range store.Indexes(tx, tx.DB(0)).Scan([]byte{store.PendingPrefix}, nil) {
			found = true
		}
	}))
	return found
}

func (n *node) finishPending() {
	n.t.Helper()
	n.paused.Store(false)
	n.await("the pending updates", func() bool { return !n.hasMarker() })
	n.verify()
}

func TestKeyInManyIndexesCanBeChanged(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, d := range largeDocuments() {
		for name, c := range map[string]struct {
			commands     []string
			large, total int
		}{
			"delete":           {[]string{"DEL doc"}, 0, 0},
			"expire":           {[]string{"PEXPIREAT doc 1"}, 0, 0},
			"other type":       {[]string{"SET doc v"}, 0, 0},
			"rename":           {[]string{"RENAME doc other"}, 0, 0},
			"script":           {[]string{"EVAL redis.call('DEL','doc') 0"}, 0, 0},
			"shrink":           {[]string{d.shrink}, 0, 1},
			"shrink, expire":   {[]string{d.shrink, "PEXPIRE doc 1"}, 0, 0},
			"delete, small":    {[]string{"MULTI", "DEL doc", d.shrink, "EXEC"}, 0, 1},
			"shrink, restore":  {[]string{d.shrink, d.shrink, d.shrink, d.write}, 1, 1},
			"delete, restore":  {[]string{"DEL doc", d.write}, 1, 1},
			"delete, unflush":  {[]string{"DEL doc", "FLUSHDB", "UNFLUSH"}, 0, 0},
			"set a later time": {[]string{"EXPIRE doc 100"}, 1, 1},
		} {
			t.Run(d.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				n := newCrowdedNode(t, d)
				for _, command := range c.commands {
					n.Must(strings.Fields(command)...)
				}
				n.nowMS.Add(10)
				n.paused.Store(c.total == 0) // Queries wait for the job only if the key is still a document.
				n.expectInAll(d.query, c.large)
				n.expectInAll("*", c.total)
				if got := n.Info(fmt.Sprint(crowdedIndexes-1), "num_docs"); got != fmt.Sprint(c.total) {
					t.Errorf("FT.INFO counts %s documents", got)
				}
				n.finishPending()
				n.expectInAll("*", c.total)
			})
		}
	}
}

func TestSweeperChangesKeyInManyIndexes(t *testing.T) {
	for command, left := range map[string]int{"PEXPIRE doc 1": 0, "HPEXPIRE doc 1 FIELDS 1 g": 1} {
		n := newCrowdedNode(t, largeDocuments()[0])
		n.expect(command, "1")
		n.expect("SET later v PX 2", "OK")
		n.nowMS.Add(1000)
		n.paused.Store(false)
		n.await("the expiry", func() bool {
			n.nowMS.Add(1)
			c := n.bench.Node.Data.Usage(commandtest.DefaultID)
			return c.Expires+c.Timed == 0
		})
		n.finishPending()
		n.expectInAll("w999", left)
		n.expectInAll("title", 0)
	}
}

// pausingIndexer pauses the background work after each step.
type pausingIndexer struct {
	store.Indexer
	node *node
}

func (x pausingIndexer) Maintain(job *store.IndexJob) (store.Backlog, error) {
	defer x.node.paused.Store(true)
	return x.Indexer.Maintain(job)
}

func TestPendingUpdateSurvivesPowerCutAtEachStep(t *testing.T) {
	for command, left := range map[string]int{"DEL doc": 0, "HDEL doc g": 1} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			n := newCrowdedNode(t, largeDocuments()[0])
			n.expect(command, "1")
			steps := 0
			for ; n.hasMarker(); steps++ {
				n.Must("MULTI")
				n.Must("FT.SEARCH", fmt.Sprint(crowdedIndexes-1), "title")
				if got := n.Do("EXEC")[0]; got != "0" && (left == 0 || !strings.Contains(got, "TRYAGAIN")) {
					t.Fatalf("after %d steps a query gets %q", steps, got)
				}
				n.verify()
				n.cutPower()
				n.restartWith(func(o *store.Options) { o.Indexer = pausingIndexer{o.Indexer, n} })
				n.paused.Store(false)
				n.await("a step", n.paused.Load)
			}
			if steps <= crowdedIndexes {
				t.Errorf("the update took only %d steps", steps)
			}
			n.verify()
			n.expectInAll("w999", left)
		})
	}
}

func TestMarkerOutlivesItsIndexes(t *testing.T) {
	t.Parallel()
	n := newCrowdedNode(t, largeDocuments()[0])
	n.expect("DEL doc", "1")
	for i := range crowdedIndexes {
		n.Must("FT.DROPINDEX", fmt.Sprint(i))
	}
	n.sync()
	n.cutPower()
	n.paused.Store(false)
	n.await("an empty database", func() bool { return n.bench.Node.Data.Usage(commandtest.DefaultID).Bytes == 0 })
}

func TestDocumentBeyondTheMemory(t *testing.T) {
	t.Parallel()
	n := newCrowdedNode(t, largeDocuments()[1])
	tags := terms("w%d", 5000)
	if got := n.Do("HSET", "doc2", "f", tags)[0]; !strings.Contains(got, "LIMIT memory") {
		t.Errorf("a new key gets %q", got)
	}
	n.Must("HSET", "doc", "f", tags)
	n.finishPending()
	n.expectInAll("*", 0)
	if got := n.Info("0", "hash_indexing_failures"); got != "1" {
		t.Errorf("FT.INFO counts %s failures", got)
	}
	n.Must("HSET", "doc", "f", "small")
	n.expectInAll("*", 1)
}

func TestBackfillPassesDocumentBeyondTheMemory(t *testing.T) {
	t.Parallel()
	const small = 1200 // More than FT.CREATE indexes itself.
	n := newNode(t, 0)
	n.paused.Store(true)
	for i := range small {
		n.Must("HSET", fmt.Sprintf("%04d", i), "f", "small")
	}
	n.Must("HSET", "1100:large", "f", terms("w%d", 5000))
	n.expect("FT.CREATE i SCHEMA f TAG", "OK")
	n.memory = crowdedMemory
	n.restartWith(func(*store.Options) {})
	n.awaitBackfills()
	n.expect("FT.SEARCH i * LIMIT 0 0", fmt.Sprint(small))
	if got := n.Info("i", "hash_indexing_failures"); got != "1" {
		t.Errorf("FT.INFO counts %s failures", got)
	}
	n.verify()
}

func TestPendingUpdateLeavesNewerIndexAlone(t *testing.T) {
	t.Parallel()
	n := newCrowdedNode(t, largeDocuments()[0])
	n.expect("HDEL doc g", "1")
	n.expect("FT.CREATE newer SKIPINITIALSCAN SCHEMA f TEXT", "OK")
	n.finishPending()
	n.expect("FT.DROPINDEX newer DD", "OK")
	n.expect("EXISTS doc", "1")
}

func TestBackfillMarksKeysOnlyForItsIndex(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.paused.Store(true)
	for i := range 1200 { // More than FT.CREATE indexes itself.
		n.Must("HSET", fmt.Sprintf("%04d", i), "f", "small")
	}
	n.Must("HSET", "1100:large", "f", terms("w%d", 5000))
	n.expect("FT.CREATE i SCHEMA f TAG", "OK")
	n.expect("FT.CREATE newer SKIPINITIALSCAN SCHEMA f TAG", "OK")
	n.memory = crowdedMemory
	n.restartWith(func(*store.Options) {})
	n.awaitBackfills()
	n.finishPending()
	n.expect("FT.SEARCH newer * LIMIT 0 0", "0")
}

func TestBackfillOfPendingKeySkipsIndexesInBetween(t *testing.T) {
	t.Parallel()
	n := newCrowdedNode(t, largeDocuments()[0])
	for i := range 10_001 { // More than FT.CREATE visits itself.
		n.Must("SET", fmt.Sprint(i), "v")
	}
	n.expect("HDEL doc g", "1")
	n.expect("FT.CREATE between SKIPINITIALSCAN SCHEMA f TEXT", "OK")
	n.expect("FT.CREATE newest SCHEMA "+strings.ReplaceAll(terms("f AS f%d TAG", 8), ",", " "), "OK")
	n.finishPending()
	n.expect("FT.DROPINDEX between DD", "OK")
	n.expect("EXISTS doc", "1")
}
