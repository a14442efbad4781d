package nemesis

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	metricsPort = ":9379"
	// rangesAfterFaults is how many ranges each replica has to compare once the faults of a round are over.
	rangesAfterFaults = 3
)

// checkCopies fails if a replica has ever found a range that differs from the primary's. It reads the logs, since the gauge forgets a difference after
// two passes over the data, and at a restart.
func (c *cluster) checkCopies() {
	for _, p := range c.data {
		for line := range strings.Lines(p.logText()) {
			if strings.Contains(line, replication.DiffersMessage) {
				c.t.Errorf("%s: %s", p.id(), line)
				break
			}
		}
	}
}

// awaitComparisons returns once every replica has compared more ranges with the primary, so that checkCopies doesn't pass because nothing is compared.
func (c *cluster) awaitComparisons() {
	c.t.Helper()
	first := map[*process]float64{}
	c.wait("comparison of the copies", func(ctx context.Context) (pending error) {
		for _, p := range c.data {
			metrics, err := p.metrics(ctx)
			if err != nil {
				return err
			}
			compared := metrics["atoll_replication_compared_ranges_total"]
			if _, ok := first[p]; !ok {
				first[p] = compared
			}
			if metrics["atoll_replication_primary"] == 0 && compared < first[p]+rangesAfterFaults {
				pending = fmt.Errorf("%s has compared %v ranges", p.id(), compared-first[p])
			}
		}
		if pending != nil {
			retry.Sleep(ctx, 5*pollEvery) // a scrape is expensive
		}
		return pending
	})
	c.t.Logf("ranges compared since each node's start: %v", slices.Sorted(maps.Values(first)))
}

// metrics scrapes a data node's metrics, and returns the values by series name.
func (p *process) metrics(ctx context.Context) (map[string]float64, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addressOf(p.on.number)+metricsPort+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	direct := &http.Transport{DisableKeepAlives: true} // without the environment's proxy
	response, err := direct.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	series := map[string]float64{}
	for line := range strings.Lines(string(text)) {
		name, number, _ := strings.Cut(strings.TrimSpace(line), " ")
		if value, err := strconv.ParseFloat(number, 64); err == nil {
			series[name] = value
		}
	}
	return series, err
}
