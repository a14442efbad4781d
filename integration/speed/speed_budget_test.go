package speed

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/cmd/atoll/loadgen"
	"github.com/atolldb/atoll/integration/internal/cluster"
)

// loudLoad is what a tenant sends on 16 connections while another one is measured.
type loudLoad struct {
	name string
	loadgen.Template
}

// loudLoads returns requests from far below a request's budget to far above it.
func loudLoads() []loudLoad {
	var loads []loudLoad
	for _, n := range []int{100, 1000, 5000, 100_000} {
		loads = append(loads, loudLoad{fmt.Sprint("ranges of ", n), loadgen.Template{Text: fmt.Sprint("ZRANGE large 1 ", n)}})
	}
	for _, n := range []int{10_000, 50_000, 1_000_000} {
		script := fmt.Sprintf("for i = 1, %d do end return 1", n)
		loads = append(loads, loudLoad{fmt.Sprint("scripts that count to ", n), loadgen.Template{Text: "EVALSHA <script:0> 0", Scripts: []string{script}}})
	}
	writes := "for i = 1, 100 do redis.call('INCR', 'counter:' .. i) end return 1"
	return append(loads,
		loudLoad{"scripts with 100 undeclared writes", loadgen.Template{Text: "EVALSHA <script:0> 0", Scripts: []string{writes}}},
		loudLoad{"a range of 30000 after 20 GETs", loadgen.Template{Text: strings.Repeat("GET key | ", 20) + "ZRANGE large 1 30000"}},
	)
}

// twoTenants is a server with a loud and a quiet namespace.
type twoTenants struct{ addr, loud, quiet string }

func startTwoTenants(t *testing.T, program string, args ...string) twoTenants {
	p, _ := setup{}.startAtoll(t, program, args...)
	s := twoTenants{addr: p.RESPAddr, loud: p.CreateNamespace("loud"), quiet: p.CreateNamespace("quiet")}
	for first := 0; first < 100_000; first += 1000 {
		add := []any{"ZADD", "large"}
		for i := first; i < first+1000; i++ {
			add = append(add, i, "member:"+strconv.Itoa(i))
		}
		_, err := p.Do(t.Context(), s.loud, add...)
		cluster.Must(t, err)
	}
	return s
}

// measure runs one round, and returns the loud tenant's rate and the quiet one's p99 in microseconds.
func (s twoTenants) measure(t *testing.T, load loudLoad) (rate, p99 float64) {
	run := func(l loadgen.Load, steps loadgen.Template) *loadgen.Result {
		var err error
		l.Workload, err = steps.Workload(1, 100)
		if err != nil {
			t.Error(err)
			return new(loadgen.Result)
		}
		result, err := l.Run(t.Context())
		if err != nil || result.Errors > 0 {
			t.Errorf("%s: %v, %+v", load.name, err, result)
			return new(loadgen.Result)
		}
		return result
	}
	var loud sync.WaitGroup
	loud.Go(func() {
		rate = run(loadgen.Load{Addr: s.addr, Token: s.loud, Conns: 16, Pipeline: 1, Duration: *speedRun}, load.Template).Rate()
	})
	quiet := run(loadgen.Load{Addr: s.addr, Token: s.quiet, Conns: 1, Pipeline: 1, Duration: *speedRun, Rate: 1000}, loadgen.Template{Text: "SET key <value>"})
	loud.Wait()
	return rate, float64(quiet.Latency.Quantile(0.99).Microseconds())
}

// testSpeedBudget measures the p99 of a quiet tenant's SET, at up to 1,000 a second, beside another tenant's ranges and scripts. The peer
// is the build of -speed.beside, or else this one with the largest loop-budget. Figures are medians of alternating rounds.
func testSpeedBudget(t *testing.T) {
	var peerArgs []string
	if *speedBeside == "" {
		peerArgs = []string{"--loop-budget", "10ms"}
	}
	servers := [2]twoTenants{startTwoTenants(t, *speedProgram), startTwoTenants(t, *speedBeside, peerArgs...)}
	w := table(t, "loud tenant\tquiet p99 us\tpeer's\tloud/s\tpeer's")
	for _, load := range loudLoads() {
		var rates, p99s [2][]float64
		for range *speedRounds {
			for i, s := range servers {
				rate, p99 := s.measure(t, load)
				rates[i] = append(rates[i], rate)
				p99s[i] = append(p99s[i], p99)
			}
		}
		fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.0f\t%.0f\n", load.name, median(p99s[0]), median(p99s[1]), median(rates[0]), median(rates[1]))
	}
}
