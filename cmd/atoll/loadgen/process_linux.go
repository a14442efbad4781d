package loadgen

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

// sameHost reports whether the server runs on this machine, so that its CPU time can be read from /proc.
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

// clockTick is USER_HZ, the unit of /proc's times: 100 on every Linux that Go runs on.
const clockTick = 10 * time.Millisecond

// processCPU returns the processor time that a process has used, in user and kernel mode.
func processCPU(pid int) (time.Duration, bool) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil || pid <= 0 {
		return 0, false
	}
	// The command name, in parentheses, may contain spaces. utime and stime are the 12th and 13th fields after it.
	fields := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
	if len(fields) < 13 {
		return 0, false
	}
	user, err1 := strconv.Atoi(string(fields[11]))
	system, err2 := strconv.Atoi(string(fields[12]))
	return time.Duration(user+system) * clockTick, err1 == nil && err2 == nil
}
