package outage

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	soakSamplesPerCycle = 60
	soakMiB             = 1 << 20

	// The subjects of samples that are not nodes.
	soakClients, soakDestination = "clients", "backups"
	// soakCPU names samples that are only printed.
	soakCPU = "CPU %"
)

// soakNodeGauges are the columns of a node's row.
var soakNodeGauges = []soakGauge{soakHeap, soakResident, soakGoroutines, soakFiles, soakDisk}

type soakSeriesKey struct{ subject, gauge string }

// soakWindow has the samples of one cycle.
type soakWindow map[soakSeriesKey][]float64

// soakSampler samples all gauges, and also writes each sample to a file.
type soakSampler struct {
	soak *soak
	apps *soakApps
	file *os.File

	mu     sync.Mutex
	window soakWindow
}

func newSoakSampler(s *soak, apps *soakApps) *soakSampler {
	file, err := os.Create(filepath.Join(s.results, "samples.csv"))
	cluster.Must(s.t, err)
	return &soakSampler{soak: s, apps: apps, file: file, window: soakWindow{}}
}

func (m *soakSampler) run(ctx context.Context) {
	defer m.file.Close()
	cpuSeconds := map[*soakNode]float64{}
	interval := max(m.soak.cycle/soakSamplesPerCycle, 3*time.Second)
	previous := time.Now()
	for range retry.Ticks(ctx, interval) {
		elapsed := time.Since(previous)
		previous = time.Now()
		if latencies := m.apps.takeLatencies(); len(latencies) > 0 {
			m.add(soakClients, soakP99.name, 1000*percentile(latencies, 99).Seconds())
		}
		m.add(soakDestination, soakDisk.name, diskUse(m.soak.backups.place)/soakMiB)
		for _, n := range m.soak.nodes {
			m.add(n.id, soakDisk.name, diskUse(n.Dir)/soakMiB)
			metrics, err := n.scrape(ctx)
			if err != nil { // The node is down. checkLevels requires enough samples.
				continue
			}
			// The collector's goal is the live heap, with the stacks and globals, plus GOGC percent.
			liveBytes := metrics["go_memstats_next_gc_bytes"] / (1 + metrics["go_gc_gogc_percent"]/100)
			m.add(n.id, soakHeap.name, liveBytes/soakMiB)
			m.add(n.id, soakResident.name, metrics["process_resident_memory_bytes"]/soakMiB)
			if goroutines, err := n.countGoroutines(ctx); err == nil {
				m.add(n.id, soakGoroutines.name, float64(goroutines.steady))
				m.add(n.id, soakFiles.name, metrics["process_open_fds"]-float64(goroutines.clientSockets))
			}
			m.add(n.id, soakCPU, 100*max(0, metrics["process_cpu_seconds_total"]-cpuSeconds[n])/elapsed.Seconds())
			cpuSeconds[n] = metrics["process_cpu_seconds_total"]
		}
	}
}

func (m *soakSampler) add(subject, gauge string, value float64) {
	fmt.Fprintf(m.file, "%s,%s,%s,%.2f\n", time.Now().UTC().Format(time.RFC3339), subject, gauge, value)
	m.mu.Lock()
	defer m.mu.Unlock()
	key := soakSeriesKey{subject, gauge}
	m.window[key] = append(m.window[key], value)
}

func (m *soakSampler) takeWindow() soakWindow {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := m.window
	m.window = soakWindow{}
	return taken
}

// scrape returns the node's metrics by name, summed over their labels.
func (n *soakNode) scrape(ctx context.Context) (map[string]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, replyWait)
	defer cancel()
	text, err := cluster.HTTPGet(ctx, "http://"+n.metrics+"/metrics")
	metrics := map[string]float64{}
	for line := range strings.Lines(text) {
		end := strings.IndexAny(line, "{ ")
		value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' ')+1:]), 64)
		if end > 0 && err == nil {
			metrics[line[:end]] += value
		}
	}
	return metrics, err
}

// diskUse returns the bytes that are allocated to the files below a directory. A file with several links counts once.
func diskUse(dir string) (bytes float64) {
	counted := map[uint64]bool{}
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // The node deletes files meanwhile.
		var stat syscall.Stat_t
		if syscall.Lstat(path, &stat) == nil && !counted[stat.Ino] {
			counted[stat.Ino] = true
			bytes += float64(stat.Blocks) * 512
		}
		return nil
	})
	return bytes
}

// figure formats the figure of a window.
func (w soakWindow) figure(subject string, g soakGauge) string {
	samples := w[soakSeriesKey{subject, g.name}]
	if len(samples) == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f", g.reduce(samples))
}

// table returns the figures of one window, with a row for each node.
func (s *soak) table(number int) string {
	w := s.windows[number]
	columns := append([]soakGauge{{name: soakCPU, reduce: medianOf}}, soakNodeGauges...)
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, g := range columns {
		fmt.Fprint(table, "\t", g.name)
	}
	for _, n := range s.nodes {
		fmt.Fprint(table, "\t\n", n.id)
		for _, g := range columns {
			fmt.Fprint(table, "\t", w.figure(n.id, g))
		}
	}
	fmt.Fprintln(table, "\t")
	cluster.Must(s.t, table.Flush())
	return fmt.Sprintf("%sp99 %s ms; backup destination %s MiB", &text, w.figure(soakClients, soakP99), w.figure(soakDestination, soakDisk))
}

// checkLevels judges and prints each series of the last half. Disk use outlasts a restart, so it is judged on the killed nodes too.
func (s *soak) checkLevels() {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(table, "\tcycle\t")
	for number := s.cycles / 2; number < s.cycles; number++ {
		fmt.Fprint(table, number+1, "\t")
	}
	fmt.Fprintln(table, "growth\tallowed\t")
	fmt.Fprintln(table, s.checkLevel(soakClients, soakP99))
	for _, g := range soakNodeGauges {
		for _, n := range s.nodes {
			if n.survives() || g.name == soakDisk.name {
				fmt.Fprintln(table, s.checkLevel(n.id, g))
			}
		}
	}
	cluster.Must(s.t, table.Flush())
	s.logf("the last half:\n%s", &text)
}

// checkLevel judges one series, and returns its row of the table.
func (s *soak) checkLevel(subject string, g soakGauge) (row string) {
	const samplesMin = 5
	row = g.name + "\t" + subject + "\t"
	var figures []float64
	for _, w := range s.windows[s.cycles/2:] {
		samples := w[soakSeriesKey{subject, g.name}]
		if len(samples) < samplesMin || g.reduce(samples) <= 0 {
			s.t.Errorf("%s of %s was not measured: a window has the samples %v", g.name, subject, samples)
			return row
		}
		figures = append(figures, g.reduce(samples))
		row += w.figure(subject, g) + "\t"
	}
	growth, allowed := g.growth(figures)
	if growth > allowed {
		s.t.Errorf("%s of %s is not level: %.1f grows by %.1f, and may grow by %.1f", g.name, subject, figures, growth, allowed)
	}
	return fmt.Sprintf("%s%+.1f\t%.1f\t", row, growth, allowed)
}

// saveProfiles saves the profiles and the metrics of the running nodes. `go tool pprof -diff_base` compares two heaps.
func (s *soak) saveProfiles(when string) {
	for _, n := range s.nodes {
		if !n.Running() {
			continue
		}
		for name, url := range map[string]string{
			"heap.pprof":     n.pprof + "/debug/pprof/heap?gc=1",
			"goroutines.txt": n.pprof + "/debug/pprof/goroutine?debug=1",
			"metrics.txt":    n.metrics + "/metrics",
		} {
			ctx, cancel := context.WithTimeout(context.Background(), replyWait) // The test's context has ended before its cleanup.
			text, err := cluster.HTTPGet(ctx, "http://"+url)
			cancel()
			if err == nil {
				err = os.WriteFile(filepath.Join(s.results, n.id+"-"+when+"-"+name), []byte(text), 0o600)
			}
			if err != nil {
				s.logf("%s of %s is not saved: %v", name, n.id, err)
			}
		}
	}
}

// keepResults adds the nodes' logs to the results of a test that has failed, and deletes those of one that has passed.
func (s *soak) keepResults() {
	if !s.t.Failed() {
		cluster.Must(s.t, os.RemoveAll(s.results))
		return
	}
	s.saveProfiles("failure")
	for _, n := range s.nodes {
		for i, name := range n.LogFiles {
			cluster.Must(s.t, os.WriteFile(filepath.Join(s.results, fmt.Sprintf("%s-%02d.log", n.id, i+1)), []byte(cluster.ReadText(name)), 0o600))
		}
	}
	s.logf("the logs, samples and profiles are in %s", s.results)
}
