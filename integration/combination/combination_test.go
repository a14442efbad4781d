package combination

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestMain(m *testing.M) { cluster.Main(m) }

const (
	// holdTime is how long a condition that holds requests lasts. No result depends on it, only how many requests wait.
	holdTime = 300 * time.Millisecond
	// The client that sends all the time pauses for racePause after each request, and sends at most raceRequests.
	racePause    = 25 * time.Millisecond
	raceRequests = 100
	// cellsPerCondition applies below the long tier.
	cellsPerCondition = 2
)

var quickConditions = []string{"at the quota", "token revoked", "failover"}

func TestCombinations(t *testing.T) {
	choices := sizetest.Pick(t, everyValue(), everyCell())
	for _, c := range conditions() {
		play := func(t *testing.T) {
			r := &run{t: t, site: startSite(t, c.args...), condition: c}
			if c.needsStandby || slices.ContainsFunc(choices[c.name], func(chosen formAndRoute) bool { return chosen.route.standby }) {
				r.site.addStandby(t)
			}
			for _, chosen := range choices[c.name] {
				r.cells = append(r.cells, newCell(r, chosen.form, chosen.route))
			}
			r.play()
		}
		t.Run(c.name, func(t *testing.T) {
			if !slices.Contains(quickConditions, c.name) {
				sizetest.MediumOrLong(t)
			}
			t.Parallel()
			if c.needsRealTime {
				cluster.TolerateStalls(t)
				play(t)
			} else {
				simulation.Run(t, play)
			}
		})
	}
}

type formAndRoute struct {
	form  form
	route route
}

// selection has the cells to run, by the name of their condition.
type selection map[string][]formAndRoute

func possibleRoutes(c condition, f form) []route {
	return slices.DeleteFunc(routes(), func(r route) bool {
		if r.api && f.needsConnection {
			return true
		}
		if r.standby && c.activeOnly {
			return true
		}
		return r.person && c.tokensOnly || r.sharded && f.indexed
	})
}

func everyCell() selection {
	cells := selection{}
	for _, c := range conditions() {
		for _, f := range forms() {
			for _, r := range possibleRoutes(c, f) {
				cells[c.name] = append(cells[c.name], formAndRoute{f, r})
			}
		}
	}
	return cells
}

// everyValue gives each condition cellsPerCondition cells, each with the next form and the least used route.
func everyValue() selection {
	cells, uses, next := selection{}, map[string]int{}, 0
	for _, c := range conditions() {
		for range cellsPerCondition {
			f := forms()[next%len(forms())]
			next++
			r := slices.MinFunc(possibleRoutes(c, f), func(a, b route) int { return uses[a.name] - uses[b.name] })
			uses[r.name]++
			cells[c.name] = append(cells[c.name], formAndRoute{f, r})
		}
	}
	return cells
}

// countValues counts the distinct conditions, forms and routes.
func (s selection) countValues() int {
	seen := map[string]bool{}
	for condition, cells := range s {
		for _, cell := range cells {
			seen[condition] = true
			seen["form "+cell.form.name] = true
			seen["route "+cell.route.name] = true
		}
	}
	return len(seen)
}

func TestCoverageOfTiers(t *testing.T) {
	medium := everyValue()
	if values, all := medium.countValues(), everyCell().countValues(); values != all {
		t.Errorf("the medium tier covers %d of %d values", values, all)
	}
	for _, name := range quickConditions {
		if medium[name] == nil {
			t.Errorf("the quick tier names the unknown condition %q", name)
		}
	}
}

// run is the test of one condition. All its cells go through the condition together.
type run struct {
	t         *testing.T
	site      *site
	condition condition
	cells     []*cell

	clients                  sync.WaitGroup
	readyToBegin, readyToEnd sync.WaitGroup // The clients that have yet to send what precedes these moments.
	begun, ended             chan struct{}
	ending                   atomic.Bool // Set before the first step that ends the condition.
}

// play takes the cells through the condition, and checks their requests.
func (r *run) play() {
	r.begun, r.ended = make(chan struct{}), make(chan struct{})
	markBegun, markEnded := sync.OnceFunc(func() { close(r.begun) }), sync.OnceFunc(func() { close(r.ended) })
	defer r.clients.Wait()
	defer markEnded()
	defer markBegun()
	for _, c := range r.cells {
		r.startClients(c)
	}
	r.checkWriteStreams()
	r.readyToBegin.Wait()
	end := r.condition.begin(r)
	markBegun()
	if r.condition.holds {
		time.Sleep(holdTime)
	} else {
		r.readyToEnd.Wait()
	}
	r.ending.Store(true)
	if end != nil {
		end()
	}
	markEnded()
	r.clients.Wait()
	refused := false
	for _, c := range r.cells {
		c.check()
		refused = refused || slices.ContainsFunc(c.requests, func(q *request) bool { return !q.succeeded() })
	}
	if r.condition.refusesSome && !refused {
		r.t.Error("the condition refused no request")
	}
	for _, node := range slices.Concat(r.site.home.Nodes, r.site.other.Nodes) {
		if strings.Contains(node.Log(), "panic") {
			r.t.Errorf("the node %s has logged a panic", node.RESPAddr)
		}
	}
}

// checkWriteStreams checks that the plain writes which have reached a replica's own port were forwarded on write streams.
func (r *run) checkWriteStreams() {
	forwards := func(c *cell) bool {
		return c.route.name == "replica" && slices.Contains([]string{"command", "pipeline", "script", "function"}, c.form.name)
	}
	if slices.ContainsFunc(r.cells, forwards) && cluster.InfoNumber(r.t, r.site.primary, r.site.home.Meta.AdminToken(), "write_streams_received") == 0 {
		r.t.Error("the replica has opened no write stream")
	}
}

// startClients starts the four clients of a cell, after each has made one request before the condition.
func (r *run) startClients(c *cell) {
	first, during, last, racer := c.newClient(), c.newClient(), c.newClient(), c.newClient()
	for _, client := range []*client{first, during, last, racer} {
		if q := client.request("before the condition", nil); !q.succeeded() {
			r.t.Fatalf("%v", q)
		}
	}
	r.readyToBegin.Add(1)
	r.readyToEnd.Add(3)
	r.clients.Go(func() { r.straddle(first, "at the beginning", r.begun, r.readyToBegin.Done, r.readyToEnd.Done) })
	r.clients.Go(func() {
		<-r.begun
		r.checkRefused(during.request("while the condition lasts", nil))
		r.readyToEnd.Done()
		<-r.ended
		during.retryUntilSuccess()
	})
	r.clients.Go(func() {
		if r.condition.hangsUp { // The condition has no end, and awaitBlocked can't tell two clients apart.
			r.readyToEnd.Done()
			return
		}
		<-r.begun
		r.straddle(last, "at the end", r.ended, r.readyToEnd.Done, func() {})
	})
	r.clients.Go(func() { racer.race(r.ended) })
}

// checkRefused checks a request that has just ended, and whose last part was sent after the condition had begun.
func (r *run) checkRefused(q *request) {
	if refuses := r.condition.refuses; refuses != nil && refuses(q.cell) && q.succeeded() && !r.ending.Load() {
		q.errorf("the condition didn't refuse it")
	}
}

// straddle sends a request whose second half waits for signal. It calls halfSent after the first half, and idle once it has
// nothing more to do before the condition ends.
func (r *run) straddle(c *client, when string, signal <-chan struct{}, halfSent, idle func()) {
	halfSent, idle = sync.OnceFunc(halfSent), sync.OnceFunc(idle)
	untilEnd := func() {
		halfSent()
		idle()
		<-r.ended
	}
	q := c.request(when, &pause{halfway: func() { halfSent(); <-signal }, untilEnd: untilEnd})
	r.checkRefused(q)
	untilEnd()
	c.retryUntilSuccess()
}

// eachCell calls f for all cells at once, and fails the test if a call fails.
func (r *run) eachCell(f func(*cell) error) {
	r.t.Helper()
	errs := make([]error, len(r.cells))
	limit := make(chan struct{}, 8)
	var all sync.WaitGroup
	for i, c := range r.cells {
		all.Go(func() {
			limit <- struct{}{}
			defer func() { <-limit }()
			if err := f(c); err != nil {
				errs[i] = fmt.Errorf("%s: %w", c.name, err)
			}
		})
	}
	all.Wait()
	for _, err := range errs {
		cluster.Must(r.t, err)
	}
}
