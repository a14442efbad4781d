package speed

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// streamQueue sends the commands of a job queue on one stream, without blocking, in pipelines of five jobs.
type streamQueue struct {
	t       *testing.T
	conn    meteredServer
	request []byte
	replies int
	added   int
	ids     []string // Delivered and not yet acknowledged.
}

const queueConsumers, queuePipelineJobs = 35, 5

func (q *streamQueue) add(command string) {
	q.request = appendCommand(q.request, strings.Fields(command)...)
	q.replies++
}

func (q *streamQueue) produce() {
	q.added++
	q.add("XADD queue MAXLEN ~ 10000 * job " + fmt.Sprintf("%0100d", q.added*editsStride))
}

func (q *streamQueue) consume() {
	q.add("XREADGROUP GROUP g c" + strconv.Itoa((q.added+q.replies)%queueConsumers) + " COUNT 1 STREAMS queue >")
}

// exchange sends the pipeline, after an XACK for each entry that the last one has delivered.
func (q *streamQueue) exchange() {
	for _, id := range q.ids {
		q.add("XACK queue g " + id)
	}
	_, err := q.conn.Conn.Write(q.request)
	cluster.Must(q.t, err)
	for q.request, q.ids = q.request[:0], q.ids[:0]; q.replies > 0; q.replies-- {
		got, err := q.conn.Reply()
		if err != nil || strings.HasPrefix(got[0], "-") {
			q.t.Fatalf("%q, %v", got, err)
		}
		if got[0] == "queue" {
			q.ids = append(q.ids, got[1])
		}
	}
}

// cost runs jobs, and returns the server's processor time for each, in microseconds.
func (q *streamQueue) cost(job func(*streamQueue)) float64 {
	const jobs = 10_000
	before := q.conn.processorSeconds(q.t)
	for i := 1; i <= jobs; i++ {
		if job(q); i%queuePipelineJobs == 0 {
			q.exchange()
		}
	}
	return (q.conn.processorSeconds(q.t) - before) * 1e6 / jobs
}

// testSpeedStreamGroup compares the servers' processor time for XADD, XREADGROUP and XACK.
func testSpeedStreamGroup(t *testing.T) {
	atoll, redis := dialBoth(t)
	ours, theirs := &streamQueue{t: t, conn: atoll}, &streamQueue{t: t, conn: redis}
	expectReply(t, atoll.RawClient, "XGROUP", "CREATE", "queue", "g", "$", "MKSTREAM")
	expectReply(t, redis.RawClient, "XGROUP", "CREATE", "queue", "g", "$", "MKSTREAM")
	w := table(t, "for each job\tAtoll, us\tredis-server, us\tratio (least-most)")
	for _, c := range []struct {
		name string
		job  func(*streamQueue)
	}{
		{"XREADGROUP that finds nothing", (*streamQueue).consume},
		{"XADD, XREADGROUP and XACK", func(q *streamQueue) { q.produce(); q.consume() }},
		{"XADD alone", (*streamQueue).produce},
		{"XADD, XREADGROUP and XACK with a backlog", func(q *streamQueue) { q.produce(); q.consume() }},
	} {
		var a, b, ratios []float64
		for i := range *speedRounds {
			a, b = append(a, ours.cost(c.job)), append(b, theirs.cost(c.job))
			ratios = append(ratios, a[i]/b[i])
		}
		fmt.Fprintf(w, "%s\t%.2f\t%.2f\t%s\n", c.name, median(a), median(b), spread(ratios))
	}
}
