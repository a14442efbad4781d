package info

import (
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/store"
)

// Replication holds the figures of the Replication section. Log indexes stand for Redis' offsets.
type Replication struct {
	Primary      bool       // The node presents itself as the primary.
	Followers    []Follower // Only for a primary.
	Replica      Replica    // Only if Primary is false.
	History      string
	WrittenIndex uint64
}

// Follower is a replica as its primary sees it.
type Follower struct {
	Host, Port   string
	AppliedIndex uint64
	LagSeconds   int64
	Copying      bool // The replica has no data yet, and is receiving a full copy.
}

// Replica is the state of a node that is not the primary.
type Replica struct {
	PrimaryHost  string
	PrimaryPort  int64
	LinkUp       bool // The log stream from the primary is connected.
	Syncing      bool // A full sync is in progress.
	AppliedIndex uint64
	LagSeconds   int64 // How long ago the node last heard from its primary.
	ReadOnly     bool  // The node refuses the caller's writes instead of forwarding them.
}

// Replication writes the Replication section. An admin sees the store's log as Redis' backlog.
func (w *Writer) Replication(r Replication, data *store.Store) {
	if r.Primary {
		w.WriteField("role", "master")
		w.WriteField("connected_slaves", len(r.Followers))
		for i, s := range r.Followers {
			state := "online"
			if s.Copying {
				state = "send_bulk"
			}
			fmt.Fprintf(w, "slave%d:ip=%s,port=%s,state=%s,offset=%d,lag=%d\r\n", i, s.Host, s.Port, state, s.AppliedIndex, s.LagSeconds)
		}
	} else {
		w.writeReplica(r.Replica)
	}
	w.WriteField("master_failover_state", "no-failover")
	w.WriteField("master_replid", r.History)
	w.WriteField("master_replid2", strings.Repeat("0", 40))
	w.WriteField("master_repl_offset", r.WrittenIndex)
	w.WriteField("second_repl_offset", -1)
	first, length := uint64(0), uint64(0)
	if w.Admin {
		log := data.Log().State()
		first, length = log.First, log.Last+1-log.First
	}
	w.WriteField("repl_backlog_active", 1)
	w.WriteField("repl_backlog_size", length) // The log has no fixed capacity, so report its length.
	w.WriteField("repl_backlog_first_byte_offset", first)
	w.WriteField("repl_backlog_histlen", length)
}

// writeReplica writes the fields of INFO replication that are specific to a replica.
func (w *Writer) writeReplica(r Replica) {
	status, silence := "up", r.LagSeconds
	if !r.LinkUp {
		status, silence = "down", -1
	}
	w.WriteField("role", "slave")
	w.WriteField("master_host", r.PrimaryHost)
	w.WriteField("master_port", r.PrimaryPort)
	w.WriteField("master_link_status", status)
	w.WriteField("master_last_io_seconds_ago", silence)
	w.WriteBoolField("master_sync_in_progress", r.Syncing)
	w.WriteField("slave_read_repl_offset", r.AppliedIndex)
	w.WriteField("slave_repl_offset", r.AppliedIndex)
	if !r.LinkUp {
		w.WriteField("master_link_down_since_seconds", r.LagSeconds)
	}
	w.WriteField("slave_priority", 100)
	w.WriteBoolField("slave_read_only", r.ReadOnly)
	w.WriteField("replica_announced", 1)
	w.WriteField("connected_slaves", 0)
}

// Standbys adds a standby's own lag to the Replication section, or for an admin a line for each of a primary's standbys. The lag is in
// whole seconds, or -1 without a copy.
func (w *Writer) Standbys(self string, list []standby.Status) {
	for i, s := range list {
		lag := int64(-1)
		if s.HasCopy {
			lag = int64(s.Lag.Seconds())
		}
		state := "absent"
		if s.Connected {
			state = "online"
		} else if s.LogGone {
			state = "needs_full_sync"
		}
		if s.NodeID == self {
			w.WriteField("standby_lag_seconds", lag)
		} else if w.Admin {
			fmt.Fprintf(w, "standby%d:node=%s,state=%s,lag=%d\r\n", i, s.NodeID, state, lag)
		}
	}
}
