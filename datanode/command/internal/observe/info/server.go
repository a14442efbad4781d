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
	Zone                       string
	Started, Now               time.Time
}

// Server writes the Server section.
func (w *Writer) Server(s Server) {
	up := max(0, int64(s.Now.Sub(s.Started).Seconds()))
	_, port, _ := net.SplitHostPort(s.Addr)
	w.WriteField("redis_version", s.RedisVersion)
	w.WriteField("atoll_version", s.AtollVersion)
	w.WriteField("atoll_format_version", s.FormatVersion)
	w.WriteField("redis_mode", s.Mode)
	w.WriteField("os", runtime.GOOS+" "+runtime.GOARCH)
	w.WriteField("arch_bits", strconv.IntSize)
	w.WriteField("multiplexing_api", "go")
	w.WriteField("go_version", runtime.Version())
	w.WriteField("process_id", os.Getpid())
	w.WriteField("run_id", s.RunID)
	w.WriteField("tcp_port", port)
	w.WriteField("server_time_usec", s.Now.UnixMicro())
	w.WriteField("uptime_in_seconds", up)
	w.WriteField("uptime_in_days", up/86400)
	w.WriteField("hz", 10)
	w.WriteField("configured_hz", 10)
	w.WriteField("availability_zone", s.Zone) // Valkey writes it even if it is empty.
}

// CPU writes the CPU section.
func (w *Writer) CPU() {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return
	}
	w.WriteField("used_cpu_sys", fmt.Sprintf("%d.%06d", u.Stime.Sec, u.Stime.Usec))
	w.WriteField("used_cpu_user", fmt.Sprintf("%d.%06d", u.Utime.Sec, u.Utime.Usec))
}

// Group writes the Group section for a node of group g. logEpoch is the epoch of the node's last log entry.
func (w *Writer) Group(g *atollpb.Group, primary bool, logEpoch uint64) {
	role := "replica"
	if primary {
		role = "primary"
	}
	w.WriteField("group_id", g.GetId())
	w.WriteField("group_role", role)
	w.WriteField("group_primary", g.GetPrimary())
	w.WriteField("group_replicas", strings.Join(g.GetReplicas(), ","))
	w.WriteField("group_epoch", g.GetEpoch())
	w.WriteField("log_epoch", logEpoch)
	w.WriteField("group_history", g.GetHistoryId())
}

// Cluster writes the only field that Redis has in the Cluster section. For admins it adds fields about the Atoll
// cluster.
func (w *Writer) Cluster(v *tenant.View, clusterMode bool) {
	w.WriteBoolField("cluster_enabled", clusterMode)
	if !w.Admin {
		return
	}
	nodes := 0
	for range v.Nodes() {
		nodes++
	}
	w.WriteField("cluster_id", v.Cluster().GetClusterId())
	w.WriteField("metadata_history", v.Cluster().GetMetadataHistoryId())
	w.WriteField("metadata_nodes", len(v.Cluster().GetMetadataNodes()))
	w.WriteField("data_nodes", nodes)
}
