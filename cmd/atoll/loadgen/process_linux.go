package loadgen

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// sameHost reports whether the server runs on this machine, so that its CPU time can be read.
func (l *Load) sameHost() bool {
	host, _, err := net.SplitHostPort(l.Addr)
	return err != nil || host == "localhost" || net.ParseIP(host).IsLoopback()
}

// serverPID asks the server for its process ID. It returns 0 if the ID is unknown, or if it is 1, which means that the
// server runs in a container.
func (l *Load) serverPID(ctx context.Context) int {
	if !l.sameHost() {
		return 0
	}
	nc, err := l.open(ctx, 0)
	if err != nil {
		return 0
	}
	defer nc.Close()
	reply, err := call(ctx, nc.stream(), "INFO", "server")
	if err != nil {
		return 0
	}
	for line := range strings.SplitSeq(reply, "\r\n") {
		if v, ok := strings.CutPrefix(line, "process_id:"); ok && v != "1" {
			pid, _ := strconv.Atoi(v)
			return pid
		}
	}
	return 0
}

// processCPU returns the processor time that a process has used, in user and kernel mode. It reads the process's clock, because the
// times in /proc advance in steps of 10 ms, which is too coarse for short runs.
func processCPU(pid int) (time.Duration, bool) {
	if pid <= 0 {
		return 0, false
	}
	clock := int32(^pid<<3 | 2) // The ID that clock_getcpuclockid(3) returns.
	var used unix.Timespec
	err := unix.ClockGettime(clock, &used)
	return time.Duration(used.Nano()), err == nil
}
