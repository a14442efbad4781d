package info

import (
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// Saves is the status of a node's saves, for LASTSAVE and INFO.
type Saves struct {
	Busy   bool
	Began  time.Time     // When the save in progress began.
	Last   time.Time     // When the newest save was made; zero if there is none.
	Index  uint64        // The last log entry in the newest save.
	Failed bool          // The last attempt since the node started has failed.
	Took   time.Duration // The duration of the last attempt; negative if there was none.
}

// LastUnix returns the time of the newest save in Unix seconds. As in Redis, it is the node's start time if there is no
// save.
func (s Saves) LastUnix(started time.Time) int64 {
	if s.Last.IsZero() {
		return started.Unix()
	}
	return s.Last.Unix()
}

// Persistence writes the Persistence section. written is the index of the node's last log entry.
func (w *Writer) Persistence(saves Saves, data *store.Store, written uint64, started, now time.Time) {
	w.Line("loading", 0)
	w.Line("async_loading", 0)
	status, took, busy := "ok", int64(-1), int64(-1)
	unsaved := uint64(0) // Tenants see 0: they can't start a save, and must not learn about others' writes.
	if w.Admin && written > saves.Index {
		unsaved = written - saves.Index
	}
	w.Line("rdb_changes_since_last_save", unsaved)
	if saves.Failed {
		status = "err"
	}
	if saves.Took >= 0 {
		took = int64(saves.Took.Seconds())
	}
	if saves.Busy {
		busy = int64(now.Sub(saves.Began).Seconds())
	}
	w.Flag("rdb_bgsave_in_progress", saves.Busy)
	w.Line("rdb_last_save_time", saves.LastUnix(started))
	w.Line("rdb_last_bgsave_status", status)
	w.Line("rdb_last_bgsave_time_sec", took)
	w.Line("rdb_current_bgsave_time_sec", busy)
	w.Line("aof_enabled", 1)
	w.Line("aof_rewrite_in_progress", 0)
	w.Line("aof_last_bgrewrite_status", "ok")
	w.Line("aof_last_write_status", "ok")
	if w.Admin {
		log := data.Log().State()
		w.Line("log_first_index", log.First)
		w.Line("log_last_index", log.Last)
		w.Line("log_synced_index", log.SyncedIndex)
		w.Line("log_fsyncs", log.Syncs)
	}
}
