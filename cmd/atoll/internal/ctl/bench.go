package ctl

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/loadgen"
)

// benchFlags are the flags of the "atoll bench" command.
type benchFlags struct {
	a, b             string
	tokenA, tokenB   string
	workloads        []string
	pipelines        []int
	conns            int
	keys, size       int
	rounds           int
	duration         time.Duration
	requests         int64
	rate             int
	seed             uint64
	fill, warm       bool
	distinct         bool
	tlsA, tlsB       bool
	namespaces       int
	tokensA, tokensB string // File names.

	isSet   func(flag string) bool // Reports whether the command line has a flag.
	servers []benchTarget
}

func (f *benchFlags) register(flags *pflag.FlagSet) {
	f.isSet = flags.Changed
	flags.StringVar(&f.a, "a", "127.0.0.1:6379", "the first server: host:port, or the path of a unix socket")
	flags.StringVar(&f.b, "b", "", "the second server, to compare the first with (default: none)")
	flags.StringVar(&f.tokenA, "a-token", "", "token or password of the first server; other users of this machine can see it")
	flags.StringVar(&f.tokenB, "b-token", "", "token or password of the second server; other users of this machine can see it")
	flags.BoolVar(&f.tlsA, "a-tls", false, "connect to the first server with TLS; --ca verifies its certificate")
	flags.BoolVar(&f.tlsB, "b-tls", false, "connect to the second server with TLS; --ca verifies its certificate")
	flags.IntVar(&f.namespaces, "namespaces", 1, "tenants among which the connections and keys are divided, 1 to 10000; without their tokens, key prefixes are used instead of namespaces")
	flags.StringVar(&f.tokensA, "a-tokens", "", "file with a token of each namespace of the first server, one per line")
	flags.StringVar(&f.tokensB, "b-tokens", "", "file with a token of each namespace of the second server, one per line")
	flags.StringSliceVar(&f.workloads, "workloads", []string{"set", "get", "get-hot", "incr", "hset", "hset-one", "zadd", "zadd-one", "mset"},
		"workloads to run, from "+strings.Join(loadgen.Names(), ", "))
	flags.IntSliceVarP(&f.pipelines, "pipelines", "P", []int{1, 16}, "pipeline depths: commands that a connection sends before it waits for replies")
	flags.IntVarP(&f.conns, "connections", "c", 50, "concurrent connections, 1 to 10000")
	flags.IntVarP(&f.keys, "keys", "r", 1_000_000, "number of keys, chosen uniformly; get-hot uses 50,000, and hset and zadd use 1,000 keys of 1,000 members")
	flags.IntVarP(&f.size, "size", "d", 100, "value size in bytes, at most 1048576")
	flags.BoolVar(&f.distinct, "distinct", false, "use distinct random values, so that compression gains little")
	flags.IntVar(&f.rounds, "rounds", 5, "rounds, of which medians are taken; which server comes first alternates")
	config.AddDuration(flags, &f.duration, "duration", 3*time.Second, "duration of one run")
	flags.Int64VarP(&f.requests, "requests", "n", 0, "commands per run, instead of --duration (default: none)")
	flags.IntVar(&f.rate, "rate", 0, "most commands per second (default: as fast as the server answers)")
	flags.Uint64Var(&f.seed, "seed", 0, "seed of the random keys; with the same seed, a second benchmark finds its keys in the server's caches")
	flags.BoolVar(&f.fill, "fill", true, "set every key once before the first round")
	flags.BoolVar(&f.warm, "warm", true, "run each workload once before the first round, without counting it")
}

// benchLine is the result for one workload and pipeline depth: the medians of each server, and the per-round ratios of
// the first server to the second.
type benchLine struct {
	Workload string       `json:"workload"`
	Pipeline int          `json:"pipeline"`
	A        benchServer  `json:"a"`
	B        *benchServer `json:"b,omitempty"`
	Ratio    *benchSpread `json:"ratio,omitempty"`
	P99Ratio *benchSpread `json:"p99_ratio,omitempty"`
}

type benchServer struct {
	Rate  float64 `json:"commands_per_second"`
	P50   float64 `json:"p50_us"`
	P99   float64 `json:"p99_us"`
	Worst float64 `json:"worst_us"`         // maximum latency in all rounds
	CPU   float64 `json:"cpu_us,omitempty"` // server CPU time per command; 0 if unknown

	Commands int64 `json:"commands"` // in all rounds

	rates, p50s, p99s, cpus []float64
}

type benchSpread struct {
	Median float64 `json:"median"`
	Least  float64 `json:"least"`
	Most   float64 `json:"most"`

	all []float64
}

// BenchCommand builds the "atoll bench" command.
func BenchCommand(p *cli.Program) *cobra.Command {
	var f benchFlags
	c := p.Command("bench", "Measure a RESP server, or compare two in alternating rounds", cobra.NoArgs, []string{"output", "ca"},
		func(ctx context.Context, conf *config.Config, _ []string) error {
			lines, err := runBench(ctx, p, conf, &f)
			if err != nil {
				return err
			}
			return p.Print(conf, lines, benchTable(lines, f.b != ""))
		})
	c.Long = `Measures a RESP server, or compares two in alternating rounds. It writes keys that begin with key:, counter:, hash:,
zset:, limit:, one and the like, and doesn't delete them. Figures are medians of the rounds. cpu_us is the server's CPU
time per command, which is known only if the server runs on this machine. The machine should otherwise be idle.

The workloads cache, set-get, limiter, list-queue, stream-queue, pubsub and mixed send what applications do. They count a
transaction, a consumed job or a delivered message as one command. A job or message is timed from its producer to its
consumer. An error reply, or a job or message that is lost or arrives twice, fails the benchmark.

The workloads session, delayed-jobs, feed, sliding-window, job-scripts, task-results, watch and connect count a sequence
of round trips as one command. sidekiq and celery send what those libraries do, and count jobs.

set-wait counts SET and WAIT 2 0 in one write as one command. It waits until the server has two replicas, and an answer
of fewer fails the benchmark.`
	f.register(c.Flags())
	return c
}

// isBenchAddress reports whether an address has neither a scheme nor credentials. A socket's path may have an @.
func isBenchAddress(address string) bool {
	_, afterColon, _ := strings.Cut(address, ":")
	return !strings.HasPrefix(afterColon, "//") && !strings.Contains(afterColon, "@")
}

// check validates the flags before anything is written to a server.
func (f *benchFlags) check() error {
	switch {
	case f.a == "":
		return errors.New("--a: the server address is empty")
	case !isBenchAddress(f.a), !isBenchAddress(f.b): // It may have a password, so the error doesn't quote it.
		return errors.New("--a and --b take host:port or the path of a unix socket, not a URL: give the password with --a-token or --b-token")
	case f.rounds < 1:
		return fmt.Errorf("--rounds is %d: it must be at least 1", f.rounds)
	case f.namespaces < 1:
		return fmt.Errorf("--namespaces is %d: it must be at least 1", f.namespaces)
	case f.b == "" && (f.tlsB || f.tokensB != ""):
		return errors.New("--b-tls and --b-tokens need a second server: add --b")
	case f.isSet("ca") && !f.tlsA && !f.tlsB:
		return errors.New("--ca is used only with TLS: add --a-tls or --b-tls")
	case f.requests < 0:
		return fmt.Errorf("--requests is %d: it must not be negative", f.requests)
	case f.rate < 0:
		return fmt.Errorf("--rate is %d: it must not be negative", f.rate)
	case f.requests == 0 && f.duration < 10*time.Millisecond:
		return fmt.Errorf("--duration is %s: it must be at least 10ms", f.duration)
	case len(f.workloads) == 0 || len(f.pipelines) == 0:
		return errors.New("nothing to measure: --workloads and --pipelines must each have at least one value")
	}
	for _, name := range f.workloads {
		w, err := loadgen.Named(name, f.keys, f.size)
		if err != nil {
			return err
		}
		l := loadgen.Load{Conns: f.conns, Pipeline: 1, Requests: 1, Workload: w, Namespaces: f.namespaces}
		if f.tlsA || f.tlsB {
			l.TLS = new(tls.Config)
		}
		if err := l.Check(); err != nil {
			return err
		}
	}
	for _, n := range f.pipelines {
		if n < 1 || n > loadgen.PipelineMax {
			return fmt.Errorf("--pipelines: %d is not between 1 and %d", n, loadgen.PipelineMax)
		}
	}
	return nil
}

// runBench measures every workload at every pipeline depth, and prints progress on stderr.
func runBench(ctx context.Context, p *cli.Program, conf *config.Config, f *benchFlags) ([]*benchLine, error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	if err := f.loadTargets(conf); err != nil {
		return nil, err
	}
	if err := prepareServers(ctx, p, f); err != nil {
		return nil, err
	}
	var lines []*benchLine
	for _, n := range f.pipelines {
		for _, name := range f.workloads {
			l := &benchLine{Workload: name, Pipeline: n}
			if f.b != "" {
				l.B, l.Ratio, l.P99Ratio = new(benchServer), new(benchSpread), new(benchSpread)
			}
			for round := range f.rounds {
				if err := l.runRound(ctx, f, round); err != nil {
					return nil, err
				}
			}
			l.summarize()
			fmt.Fprintf(p.Stderr, "%s\n", strings.Join(l.cells(), "  "))
			lines = append(lines, l)
		}
	}
	return lines, nil
}

// prepareServers fills the servers and warms them up.
func prepareServers(ctx context.Context, p *cli.Program, f *benchFlags) error {
	for _, server := range f.servers {
		if f.namespaces > 1 && server.tokens == nil {
			fmt.Fprintf(p.Stderr, "no namespace tokens were given for %s, so key prefixes are used instead of namespaces\n", server.addr)
		}
		if f.fill {
			fmt.Fprintf(p.Stderr, "filling %s with %d keys\n", server.addr, f.keys)
			if _, err := f.runWorkload(ctx, server, "fill", 16, int64(f.keys), 0); err != nil {
				return err
			}
		}
		for _, name := range f.workloads {
			if !f.warm {
				break
			}
			if _, err := f.runWorkload(ctx, server, name, slices.Max(f.pipelines), f.requests, 0); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *benchFlags) runWorkload(ctx context.Context, server benchTarget, workload string, pipeline int, requests int64, round int) (*loadgen.Result, error) {
	w, err := loadgen.Named(workload, f.keys, f.size)
	if err != nil {
		return nil, err
	}
	w.Distinct = f.distinct
	l := &loadgen.Load{
		Addr: server.addr, Token: server.token, Conns: f.conns, Pipeline: pipeline, Requests: requests, Workload: w, Seed: f.seed<<32 + uint64(round),
		TLS: server.tls, Namespaces: f.namespaces, Tokens: server.tokens,
	}
	if workload == "fill" {
		l.Conns = max(l.Conns, f.namespaces)
	} else {
		l.Rate = float64(f.rate)
	}
	if requests == 0 {
		l.Duration = f.duration
	}
	r, err := l.Run(ctx)
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		err = fmt.Errorf("%w; use --ca to name the PEM file of the certificate authority", err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s on %s: %w", workload, server.addr, err)
	}
	if r.Errors > 0 {
		return nil, fmt.Errorf("%s on %s: the server refused %d of the commands: %s", workload, server.addr, r.Errors, r.Error)
	}
	if r.Lost > 0 {
		return nil, fmt.Errorf("%s on %s: %d jobs or messages were accepted and never delivered", workload, server.addr, r.Lost)
	}
	if r.Mismatch {
		return nil, fmt.Errorf("%s on %s: jobs or messages were delivered twice, or differ from those that were sent", workload, server.addr)
	}
	return r, nil
}

// runRound runs one round.
func (l *benchLine) runRound(ctx context.Context, f *benchFlags, round int) error {
	servers := f.servers
	results := make([]*loadgen.Result, len(servers))
	for i := range servers {
		at := (i + round) % len(servers)
		r, err := f.runWorkload(ctx, servers[at], l.Workload, l.Pipeline, f.requests, round+1)
		if err != nil {
			return err
		}
		results[at] = r
	}
	l.A.record(results[0])
	if l.B != nil {
		l.B.record(results[1])
		l.Ratio.all = append(l.Ratio.all, results[0].Rate()/results[1].Rate())
		l.P99Ratio.all = append(l.P99Ratio.all, microseconds(results[0].Latency.Quantile(0.99))/max(microseconds(results[1].Latency.Quantile(0.99)), 1))
	}
	return nil
}

func microseconds(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }

func (s *benchServer) record(r *loadgen.Result) {
	s.rates = append(s.rates, r.Rate())
	s.p50s = append(s.p50s, microseconds(r.Latency.Quantile(0.5)))
	s.p99s = append(s.p99s, microseconds(r.Latency.Quantile(0.99)))
	s.cpus = append(s.cpus, microseconds(r.CPU)/float64(max(r.Requests, 1)))
	s.Commands += r.Requests
	s.Worst = max(s.Worst, microseconds(r.Latency.Max()))
}

func (l *benchLine) summarize() {
	l.A.summarize()
	if l.B != nil {
		l.B.summarize()
		l.Ratio.summarize()
		l.P99Ratio.summarize()
	}
}

func (s *benchServer) summarize() {
	s.Rate, s.P50, s.P99, s.CPU = median(s.rates), median(s.p50s), median(s.p99s), median(s.cpus)
}

func (s *benchSpread) summarize() {
	s.Median, s.Least, s.Most = median(s.all), slices.Min(s.all), slices.Max(s.all)
}

func (s *benchSpread) String() string {
	return fmt.Sprintf("%.2f (%.2f-%.2f)", s.Median, s.Least, s.Most)
}

func median(values []float64) float64 {
	v := slices.Sorted(slices.Values(values))
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

func (l *benchLine) cells() []string {
	cells := append([]string{l.Workload, fmt.Sprint(l.Pipeline)}, l.A.cells()...)
	if l.B != nil {
		cells = append(append(cells, l.B.cells()...), l.Ratio.String(), l.P99Ratio.String())
	}
	return cells
}

func (s *benchServer) cells() []string {
	return []string{
		fmt.Sprintf("%.0f", s.Rate), fmt.Sprintf("%.2f", s.CPU), fmt.Sprintf("%.0f", s.P50), fmt.Sprintf("%.0f", s.P99), fmt.Sprintf("%.0f", s.Worst),
	}
}

func benchTable(lines []*benchLine, both bool) *cli.Table {
	t := &cli.Table{Header: []string{"WORKLOAD", "PIPELINE", "A/S", "A CPU_US", "A P50_US", "A P99_US", "A WORST_US"}}
	if both {
		t.Header = append(t.Header, "B/S", "B CPU_US", "B P50_US", "B P99_US", "B WORST_US", "RATIO", "P99 RATIO")
	}
	for _, l := range lines {
		t.Rows = append(t.Rows, l.cells())
	}
	return t
}
