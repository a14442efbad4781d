package outage

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestSlowFsyncs uses strace to delay the fsyncs of a primary, and those of the replicas that could succeed it.
func TestSlowFsyncs(t *testing.T) {
	if !*outages {
		t.Skip("-outages runs it")
	}
	cluster.NeedProgram(t, "strace")
	for _, r := range []row{
		{name: "primary", layouts: []layout{separateNodes}, run: slowPrimary},
		{name: "successor", layouts: []layout{separateNodes}, run: slowSuccessor, volumes: true},
	} {
		t.Run(r.name, r.test)
	}
}

// delayFsyncs delays each fsync of the node's process. A frozen file system would hold up its writes too.
func (b *bed) delayFsyncs(n *node, delay time.Duration) (repair func()) {
	const calls = "fsync,fdatasync"
	tracer := exec.Command("strace", "-f", "-o", os.DevNull, "-e", "trace="+calls,
		"-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds()), "-p", strconv.Itoa(n.PID()))
	messages, err := tracer.StderrPipe()
	b.must(err)
	b.must(tracer.Start())
	repair = sync.OnceFunc(func() {
		b.must(tracer.Process.Signal(syscall.SIGKILL)) // The kernel detaches it, which ends a running delay.
		_ = tracer.Wait()
	})
	b.t.Cleanup(repair)
	if line, _ := bufio.NewReader(messages).ReadString('\n'); !strings.Contains(line, "attached") {
		b.t.Fatalf("strace says %q", line)
	}
	return repair
}

func (b *bed) awaitOtherPrimary(former *node, bound time.Duration) {
	b.t.Helper()
	b.must(workload.Within(bound, func() error {
		if b.group().Primary == former.id {
			return fmt.Errorf("%s is still the primary", former.id)
		}
		return nil
	}))
}

// slowPrimary requires that no `async` write is lost when a primary is replaced because each of its fsyncs takes 20 s.
func slowPrimary(b *bed) {
	token := b.createNamespace("timed", workload.Async)
	nodes := b.settle(primaryFirst)
	w := b.startWriter(token, []*node{nodes[1], nodes[0]}, 20*time.Millisecond)
	repair := b.delayFsyncs(nodes[0], 20*time.Second)
	b.awaitOtherPrimary(nodes[0], 25*time.Second)
	time.Sleep(workload.FailoverAfter) // The former primary's lease ends.
	repair()
	w.stop()
	b.logf("replies: %v", w.outcomes())
	b.must(w.checkNoLoss(b.t.Context()))
}

// slowSuccessor fills the primary's disk while both replicas crawl. It must lead undisturbed until one of them is repaired.
func slowSuccessor(b *bed) {
	nodes := b.settle(primaryFirst)
	primary := nodes[0]
	repair := b.delayFsyncs(nodes[1], time.Second)
	b.delayFsyncs(nodes[2], time.Second)
	time.Sleep(5 * time.Second) // A probe shows it.
	epoch := b.group().Epoch
	primary.volume.fill(100 << 20)
	b.awaitProblem(primary, func(p adminapi.ClusterProblem) bool {
		return strings.HasPrefix(p.Code, "disk_") && strings.Contains(p.Subject, primary.id)
	})
	time.Sleep(20 * time.Second)
	if now := b.group(); now.Epoch != epoch {
		b.t.Errorf("the primary was stopped for a successor that crawls: %+v", now.LastFailover)
	}
	repair()
	b.awaitOtherPrimary(primary, cluster.ReadyWait)
	if now := b.group().Primary; now != nodes[1].id {
		b.t.Errorf("the primary is %s, want %s", now, nodes[1].id)
	}
}

// fill leaves only that many bytes free.
func (v *volume) fill(free int64) {
	var space unix.Statfs_t
	cluster.Must(v.t, unix.Statfs(v.dir, &space))
	file, err := os.Create(filepath.Join(v.dir, "filler"))
	cluster.Must(v.t, err)
	defer file.Close()
	cluster.Must(v.t, unix.Fallocate(int(file.Fd()), 0, 0, int64(space.Bavail)*space.Bsize-free))
}
