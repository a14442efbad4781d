package main

import (
	"os/exec"
	"path"
	"strings"
	"time"

	"github.com/prometheus/procfs"
)

const (
	// sampleEvery is also the most that a measurement misses of a package's last moments.
	sampleEvery = 200 * time.Millisecond
	// clockTick is the unit of processor time in /proc.
	clockTick = 10 * time.Millisecond
)

// runMetered runs go test, and stores the processor time of each package whose tests it starts. That includes the programs that
// the tests start, except the go command, whose time depends on the build cache. Without /proc, it stores nothing.
//
// It samples /proc, because the go command doesn't report the time, and a wrapper in -exec would turn the test cache off.
func runMetered(goTest *exec.Cmd, packages []string, costs map[string]time.Duration) error {
	if err := goTest.Start(); err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- goTest.Wait() }()
	m := newMeter(goTest.Process.Pid, packages, costs)
	ticker := time.NewTicker(sampleEvery)
	defer ticker.Stop()
	for {
		select {
		case err := <-exited:
			return err
		case <-ticker.C:
			m.sample(readProcesses(m.goTest))
		}
	}
}

// process is one sample of a process.
type process struct {
	pid     int
	program string        // The file name, without the directory.
	cpu     time.Duration // Includes the children that have exited.
}

// processTree lists the children of each process.
type processTree map[int][]process

// readProcesses reads the whole name only of the children of goTest. The kernel truncates the others to 15 bytes.
func readProcesses(goTest int) processTree {
	tree := processTree{}
	all, _ := procfs.AllProcs() // The report says if nothing was measured.
	for _, proc := range all {
		stat, err := proc.Stat()
		if err != nil {
			continue // It has exited.
		}
		ticks := int(stat.UTime+stat.STime) + stat.CUTime + stat.CSTime
		p := process{pid: stat.PID, program: stat.Comm, cpu: time.Duration(ticks) * clockTick}
		if stat.PPID == goTest {
			if args, _ := proc.CmdLine(); len(args) > 0 {
				p.program = path.Base(args[0])
			}
		}
		tree[stat.PPID] = append(tree[stat.PPID], p)
	}
	return tree
}

// total returns the processor time of p and its descendants.
func (tree processTree) total(p process) time.Duration {
	sum := p.cpu
	for _, child := range tree[p.pid] {
		sum += tree.total(child)
	}
	return sum
}

// recordBuilds updates the processor time of the outermost go commands below p, by their process ids.
func (tree processTree) recordBuilds(p process, builds map[int]time.Duration) {
	for _, child := range tree[p.pid] {
		if child.program == "go" {
			builds[child.pid] = max(builds[child.pid], tree.total(child))
		} else {
			tree.recordBuilds(child, builds)
		}
	}
}

// meter turns samples into the processor time of packages.
type meter struct {
	goTest  int               // The process id of go test.
	folders map[string]string // The packages, by the names of their test binaries.
	builds  map[string]map[int]time.Duration
	costs   map[string]time.Duration
}

func newMeter(goTest int, packages []string, costs map[string]time.Duration) *meter {
	m := &meter{goTest: goTest, folders: map[string]string{}, builds: map[string]map[int]time.Duration{}, costs: costs}
	for _, folder := range packages {
		m.folders[path.Base(folder)] = folder
		m.builds[folder] = map[int]time.Duration{}
	}
	return m
}

func (m *meter) sample(tree processTree) {
	for _, test := range tree[m.goTest] {
		name, isTest := strings.CutSuffix(test.program, ".test")
		folder := m.folders[name]
		if !isTest || folder == "" {
			continue
		}
		cost := tree.total(test)
		tree.recordBuilds(test, m.builds[folder])
		for _, build := range m.builds[folder] {
			cost -= build
		}
		// A sample lacks a process that exits after its parent was read, so an earlier sample may be larger.
		m.costs[folder] = max(m.costs[folder], cost)
	}
}
