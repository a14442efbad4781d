package outage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/porttest"
)

// journal reads a node's stderr through a pipe, and copies it to the node's log file.
type journal struct {
	t             *testing.T
	reader, input *os.File
	stuck         sync.Mutex // While it is held, nothing is read.

	mu   sync.Mutex
	file io.Writer
}

func newJournal(t *testing.T, p *cluster.Process) *journal {
	reader, input, err := os.Pipe()
	cluster.Must(t, err)
	j := &journal{t: t, reader: reader, input: input}
	p.Launch = func(cmd *exec.Cmd) error {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.file = cmd.Stderr
		cmd.Stderr = input
		return cmd.Start()
	}
	var copying sync.WaitGroup
	copying.Go(func() { io.Copy(j, reader) })
	t.Cleanup(func() {
		reader.Close()
		input.Close()
		copying.Wait()
	})
	return j
}

func (j *journal) Write(text []byte) (int, error) {
	j.stuck.Lock()
	defer j.stuck.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.file.Write(bytes.Trim(text, "\x00")) // The file is closed while the node is down.
	return len(text), nil
}

// stop stops reading, and fills the pipe, as earlier lines would have done.
func (j *journal) stop() (resume func()) {
	j.stuck.Lock()
	var filling sync.WaitGroup
	filling.Go(func() { j.input.Write(make([]byte, 1<<20)) })
	resume = sync.OnceFunc(func() {
		j.stuck.Unlock()
		filling.Wait()
	})
	j.t.Cleanup(resume)
	return resume
}

func skipWithoutOutagesFlag(t *testing.T) {
	if !*outages {
		t.Skip("-outages runs it")
	}
}

// TestLogReader restarts the primary after whatever reads the nodes' stderr has stopped or gone away. The primary must take writes, and the
// nodes must still stop on request.
func TestLogReader(t *testing.T) {
	skipWithoutOutagesFlag(t)
	for name, fault := range map[string]func(*journal){
		"stuck":  func(j *journal) { j.stop() },
		"closed": func(j *journal) { j.reader.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			journals := map[*cluster.Process]*journal{}
			c := cluster.Start(t, cluster.Shape{Groups: []int{2}, Prepare: func(p *cluster.Process) {
				journals[p] = newJournal(t, p)
				p.Env = append(p.Env, "GRPC_GO_LOG_SEVERITY_LEVEL=info") // gRPC has a logger of its own.
			}})
			c.Metas[0].WaitLog("part=grpc")
			token := c.Metas[0].CreateReplicated("shop")
			primary := c.Groups[0].Nodes[c.Groups[0].AwaitInSync()]
			for _, j := range journals {
				fault(j)
			}
			primary.Kill()
			primary.Start()
			primary.RetryUntil("taking writes", func(ctx context.Context) error {
				_, err := primary.Do(ctx, token, "SET", "key", "value")
				return err
			})
			primary.Stop()
			c.Metas[0].Stop()
		})
	}
}

// TestLogOverflow has tenants' scripts log more than the queue holds, while stderr is stuck. The dropped lines must be counted and
// reported, and a second signal must still end the process.
func TestLogOverflow(t *testing.T) {
	skipWithoutOutagesFlag(t)
	metrics := porttest.Addr(t)
	p := cluster.NewProcess(t, "server", "--metrics-addr", metrics, "--shutdown-delay", "1m")
	j := newJournal(t, p)
	p.Restart()
	var tenants []*redis.Client
	for i := range 50 { // Each may log ten lines a second.
		tenants = append(tenants, p.Redis(p.CreateNamespace(fmt.Sprint("tenant", i))))
	}
	resume := j.stop()
	p.RetryUntil("dropping lines", func(ctx context.Context) error {
		for _, tenant := range tenants {
			cluster.Must(t, tenant.Eval(t.Context(), `for i = 1, 10 do redis.log(redis.LOG_WARNING, string.rep("x", 1000)) end return 1`, nil).Err())
		}
		time.Sleep(time.Second)
		text, err := cluster.HTTPGet(ctx, "http://"+metrics+"/metrics")
		if strings.Contains(text, "\natoll_logging_dropped_lines_total 0\n") {
			return errors.New("no line is dropped yet")
		}
		return err
	})
	resume()
	p.WaitLog("log lines were dropped")
	p.WantMetric(metrics, "atoll_logging_dropped_lines_total "+regexp.MustCompile(`failed" lines=(\d+)`).FindStringSubmatch(p.Log())[1])

	j.stop()
	p.Signal(syscall.SIGTERM)
	p.Signal(syscall.SIGINT)
	cluster.Must(t, workload.Within(cluster.StopWait/2, func() error {
		if p.Running() {
			return os.ErrDeadlineExceeded
		}
		return nil
	}))
}
