package speed

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/porttest"
)

var (
	speedMemory  = flag.Int("speed.memory", 512, "MiB of a container whose data is on disk")
	speedKvrocks = flag.String("speed.kvrocks", "", "the path of an optimized Kvrocks, to compare with when the data is on disk")
)

// container is a server in a container of -speed.memory. That limit includes the kernel's cache of the server's files.
type container struct {
	t               *testing.T
	name, addr, dir string
	pid             int
}

// startContainer runs a program with dir as /data, and waits until it takes writes at addr. options are those of `docker run`, followed by
// the image and the program's arguments.
func startContainer(t *testing.T, addr, dir string, options ...string) *container {
	t.Helper()
	cluster.Must(t, os.MkdirAll(dir, 0o700))
	memory := fmt.Sprint(*speedMemory, "m")
	run := []string{"create", "--memory", memory, "--memory-swap", memory, "--network", "host", "--user", strconv.Itoa(os.Getuid()), "-v", dir + ":/data"}
	c := &container{t: t, name: strings.TrimSpace(cluster.MustDocker(t, append(run, options...)...)), addr: addr, dir: dir}
	t.Cleanup(func() {
		if t.Failed() {
			log, _ := exec.Command("docker", "logs", "--tail", "50", c.name).CombinedOutput()
			t.Logf("%s", log)
		}
		cluster.Must(t, exec.Command("docker", "rm", "-f", "-v", c.name).Run())
	})
	c.start()
	return c
}

// startAtollContainer starts `atoll server` with the container's memory. The process is never started; it only holds the addresses.
// image is the image's name, which options of `docker run` may precede.
func startAtollContainer(t *testing.T, image []string, args ...string) (*container, *cluster.Process) {
	t.Helper()
	p := cluster.NewProcess(t, "server")
	return startContainer(t, p.RESPAddr, p.Dir, slices.Concat(image, []string{
		"server", "--memory", fmt.Sprint(*speedMemory, "MiB"), "--auto-saves-every", "0",
		"--resp-addr", p.RESPAddr, "--http-addr", p.HTTPAddr, "--cluster-addr", p.ClusterAddr,
	}, args)...), p
}

// startKvrocksContainer starts -speed.kvrocks. Its defaults need several GiB, so its block cache gets half of the memory, and its write
// buffers an eighth. Compression and level sizes are those of its sample configuration.
func startKvrocksContainer(t *testing.T, image string) *container {
	t.Helper()
	addr := porttest.Addr(t)
	host, port, err := net.SplitHostPort(addr)
	cluster.Must(t, err)
	options := []string{"--entrypoint", "/kvrocks", "-v", *speedKvrocks + ":/kvrocks:ro"}
	for _, libraries := range []string{"/lib", "/lib64", "/usr/lib"} {
		options = append(options, "-v", libraries+":"+libraries+":ro")
	}
	return startContainer(t, addr, t.TempDir(), append(options, image, "--bind", host, "--port", port, "--dir", "/data", "--pidfile", "/data/pid",
		"--rocksdb.block_cache_size", strconv.Itoa(*speedMemory/2), "--rocksdb.write_buffer_size", strconv.Itoa(*speedMemory/16),
		"--rocksdb.max_write_buffer_number", "2", "--rocksdb.compression", "snappy", "--rocksdb.level_compaction_dynamic_level_bytes", "yes",
		"--rocksdb.wal_size_limit_mb", "1024", "--log-dir", "stdout")...)
}

func (c *container) start() {
	cluster.MustDocker(c.t, "start", c.name)
	cluster.WaitFor(c.t, func() bool {
		conn, err := cluster.DialRaw(c.addr)
		if err != nil {
			return false
		}
		defer conn.Close()
		reply, err := conn.Do("SET", "ready", "1")
		return err == nil && strings.HasSuffix(reply[0], "OK")
	})
	var err error
	c.pid, err = strconv.Atoi(strings.TrimSpace(cluster.MustDocker(c.t, "inspect", "--format", "{{.State.Pid}}", c.name)))
	cluster.Must(c.t, err)
}

// restart restarts the server with nothing in the page cache.
func (c *container) restart() {
	cluster.MustDocker(c.t, "stop", "--time", "60", c.name)
	for _, name := range c.tables() {
		evictFile(c.t, name)
	}
	c.start()
}

// tables returns the paths of the server's sstables.
func (c *container) tables() (names []string) {
	cluster.Must(c.t, filepath.WalkDir(c.dir, func(name string, _ os.DirEntry, err error) error {
		if strings.HasSuffix(name, ".sst") {
			names = append(names, name)
		}
		return err
	}))
	return names
}

// count is kernelCount for the server's process.
func (c *container) count(file, field string) int64 {
	return kernelCount(c.t, strconv.Itoa(c.pid), file, field)
}

// awaitIdle waits until a process has finished its background work, such as compactions.
func awaitIdle(t *testing.T, pid int) {
	const interval = 500 * time.Millisecond
	for {
		before := processorTime(t, pid)
		if time.Sleep(interval); processorTime(t, pid)-before < interval/20 {
			return
		}
	}
}

// kernelCount returns the number that follows a field name in /proc/PID/FILE.
func kernelCount(t testing.TB, pid, file, field string) (n int64) {
	t.Helper()
	_, rest, _ := strings.Cut("\n"+cluster.ReadText("/proc/"+pid+"/"+file), "\n"+field)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		t.Fatalf("%s in %s of process %s, which the kernel may have killed: %v", field, file, pid, err)
	}
	return n
}
