package info

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Server holds the figures of the Server section.
type Server struct {
	RedisVersion, AtollVersion string
	FormatVersion              uint64
	Mode                       string // "standalone" or "cluster".
	RunID                      string
	Addr                       string // The address of the client port.
	Started, Now               time.Time
}

// Server writes the Server section.
func (w *Writer) Server(s Server) {
	up := max(0, int64(s.Now.Sub(s.Started).Seconds()))
	_, port, _ := net.SplitHostPort(s.Addr)
	w.Line("redis_version", s.RedisVersion)
	w.Line("atoll_version", s.AtollVersion)
	w.Line("atoll_format_version", s.FormatVersion)
	w.Line("redis_mode", s.Mode)
	w.Line("os", runtime.GOOS+" "+runtime.GOARCH)
	w.Line("arch_bits", strconv.IntSize)
	w.Line("multiplexing_api", "go")
	w.Line("go_version", runtime.Version())
	w.Line("process_id", os.Getpid())
	w.Line("run_id", s.RunID)
	w.Line("tcp_port", port)
	w.Line("server_time_usec", s.Now.UnixMicro())
	w.Line("uptime_in_seconds", up)
	w.Line("uptime_in_days", up/86400)
	w.Line("hz", 10)
	w.Line("configured_hz", 10)
}

// CPU writes the CPU section.
func (w *Writer) CPU() {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return
	}
	w.Line("used_cpu_sys", fmt.Sprintf("%d.%06d", u.Stime.Sec, u.Stime.Usec))
	w.Line("used_cpu_user", fmt.Sprintf("%d.%06d", u.Utime.Sec, u.Utime.Usec))
}

// Group writes the Group section for a node of group g. logEpoch is the epoch of the node's last log entry.
func (w *Writer) Group(g *atollpb.Group, primary bool, logEpoch uint64) {
	role := "replica"
	if primary {
		role = "primary"
	}
	w.Line("group_id", g.GetId())
	w.Line("group_role", role)
	w.Line("group_primary", g.GetPrimary())
	w.Line("group_replicas", strings.Join(g.GetReplicas(), ","))
	w.Line("group_epoch", g.GetEpoch())
	w.Line("log_epoch", logEpoch)
	w.Line("group_history", g.GetHistoryId())
}

// Cluster writes the only field that Redis has in the Cluster section. For admins it adds fields about the Atoll
// cluster.
func (w *Writer) Cluster(v *tenant.View, clusterMode bool) {
	w.Flag("cluster_enabled", clusterMode)
	if !w.Admin {
		return
	}
	nodes := 0
	for range v.Nodes() {
		nodes++
	}
	w.Line("cluster_id", v.Cluster().GetClusterId())
	w.Line("metadata_history", v.Cluster().GetMetadataHistoryId())
	w.Line("metadata_nodes", len(v.Cluster().GetMetadataNodes()))
	w.Line("data_nodes", nodes)
}
