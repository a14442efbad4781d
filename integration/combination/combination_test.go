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
	"github.com/atolldb/atoll/internal/sizetest"
)

func TestMain(m *testing.M) { cluster.Main(m) }

const (
	// holdTime is how long a condition that holds requests lasts. No result depends on it, only how many requests wait.
	holdTime = 300 * time.Millisecond
	// The client that sends all the time pauses for racePause after each request, and sends at most raceRequests.
	racePause    = 25 * time.Millisecond
	raceRequests = 100
)

func TestCombinations(t *testing.T) {
	cluster.TolerateStalls(t)
	shared := startSite(t)
	for i, c := range conditions() {
		t.Run(c.name, func(t *testing.T) {
			s := shared
			if c.startSite != nil {
				if !c.serial {
					t.Parallel()
				}
				cluster.TolerateStalls(t)
				s = c.startSite(t)
			}
			r := &run{t: t, site: s, condition: c}
			for _, pick := range cellsOf(i, sizetest.Pick(t, false, true)) {
				r.cells = append(r.cells, newCell(r, pick.form, pick.route))
			}
			r.play()
		})
	}
}

type formAndRoute struct {
	form  form
	route route
}

// cellsOf returns the cells of the condition with the given index. Unless all is true, it returns a few in which each form
// and each route occurs, and which differ from one condition to the next.
func cellsOf(index int, all bool) (cells []formAndRoute) {
	possible := slices.DeleteFunc(routes(), func(r route) bool { return r.person && conditions()[index].tokensOnly })
	// Conditions with fewer routes don't advance the rotation, which would then skip some pairs.
	rotation := len(slices.DeleteFunc(conditions()[:index], func(c condition) bool { return c.tokensOnly }))
	for i, f := range forms() {
		usable := slices.DeleteFunc(slices.Clone(possible), func(r route) bool { return r.api && f.needsConnection || r.sharded && f.indexed })
		for k, r := range usable {
			if all || k == (i+rotation)%len(usable) {
				cells = append(cells, formAndRoute{f, r})
			}
		}
	}
	for _, r := range possible {
		if !slices.ContainsFunc(cells, func(c formAndRoute) bool { return c.route.name == r.name }) {
			cells = append(cells, formAndRoute{forms()[0], r})
		}
	}
	return cells
}

func TestQuickTierCoversAllPairs(t *testing.T) {
	pairs := func(all bool) int {
		seen := map[[2]string]bool{}
		for i, c := range conditions() {
			for _, cell := range cellsOf(i, all) {
				f, r := "form "+cell.form.name, "route "+cell.route.name
				seen[[2]string{c.name, f}], seen[[2]string{c.name, r}], seen[[2]string{f, r}] = true, true, true
			}
		}
		return len(seen)
	}
	if quick, all := pairs(false), pairs(true); quick != all {
		t.Errorf("the quick tier covers %d of %d pairs", quick, all)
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
	r.readyToBegin.Wait()
	end := r.condition.begin(r)
	markBegun()
	if r.condition.holds {
		time.Sleep(holdTime)
	} else {
		r.readyToEnd.Wait()
	}
	if r.ending.Store(true); end != nil {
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
	if refuses := r.condition.refuses; refuses != nil && refuses(q.cell.form) && q.succeeded() && !r.ending.Load() {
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
