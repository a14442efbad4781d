package combination

import (
	"regexp"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	// Counts share the API's limit on requests for data with the clients of all cells, so the cells take turns.
	hotKeysRequestsMax = 4
	// These times are on the simulation's clock.
	hotKeysDuration  = 200 * time.Millisecond
	hotKeysStartWait = 100 * time.Millisecond
)

// writtenOnce matches the keys that only one command writes.
var writtenOnce = regexp.MustCompile(`^\{c\}(a|b|doc|digest)\d+$`)

// countHotKeys counts the hot keys of each namespace, and sends at least one request during each count.
func countHotKeys(r *run) func() {
	var all sync.WaitGroup
	slots := make(chan struct{}, hotKeysRequestsMax)
	for _, c := range r.cells {
		client := c.newClient()
		all.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			all.Go(func() {
				time.Sleep(hotKeysStartWait)
				client.request("during the count", nil)
			})
			hot, err := r.site.admin.HotKeys(r.t.Context(), c.name, hotKeysDuration)
			if err != nil || hot.Warning() != "" {
				r.t.Errorf("%s: count the hot keys: %v %s", c.name, err, hot.Warning())
				return
			}
			c.checkHotKeys(hot)
		})
	}
	time.Sleep(hotKeysStartWait)
	return all.Wait
}

// checkHotKeys checks that the cell's requests were counted, and that no write was counted twice on its route.
func (c *cell) checkHotKeys(hot adminapi.HotKeys) {
	t := c.run.t
	hasWrites := false
	for _, key := range hot.Keys {
		hasWrites = hasWrites || key.Writes > 0
		if key.Writes > 1 && writtenOnce.MatchString(key.Name.Text) {
			t.Errorf("%s: the write of %s was counted %d times", c.name, key.Name.Text, key.Writes)
		}
	}
	isEmpty := len(hot.Keys) == 0
	if isEmpty != c.form.namesNoKey || hasWrites != c.form.writes {
		t.Errorf("%s: the hot keys are %+v", c.name, hot.Keys)
	}
}
