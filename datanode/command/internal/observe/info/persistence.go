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

// LastSaveUnix returns the time of the newest save in Unix seconds. As in Redis, it is the node's start time if there is no
// save.
func (s Saves) LastSaveUnix(started time.Time) int64 {
	if s.Last.IsZero() {
		return started.Unix()
	}
	return s.Last.Unix()
}

// Persistence writes the Persistence section. written is the index of the node's last log entry.
func (w *Writer) Persistence(saves Saves, data *store.Store, written uint64, started, now time.Time) {
	w.WriteField("loading", 0)
	w.WriteField("async_loading", 0)
	status, took, busy := "ok", int64(-1), int64(-1)
	unsaved := uint64(0) // Tenants see 0: they can't start a save, and must not learn about others' writes.
	if w.Admin && written > saves.Index {
		unsaved = written - saves.Index
	}
	w.WriteField("rdb_changes_since_last_save", unsaved)
	if saves.Failed {
		status = "err"
	}
	if saves.Took >= 0 {
		took = int64(saves.Took.Seconds())
	}
	if saves.Busy {
		busy = int64(now.Sub(saves.Began).Seconds())
	}
	w.WriteBoolField("rdb_bgsave_in_progress", saves.Busy)
	w.WriteField("rdb_last_save_time", saves.LastSaveUnix(started))
	w.WriteField("rdb_last_bgsave_status", status)
	w.WriteField("rdb_last_bgsave_time_sec", took)
	w.WriteField("rdb_current_bgsave_time_sec", busy)
	w.WriteField("aof_enabled", 1)
	w.WriteField("aof_rewrite_in_progress", 0)
	w.WriteField("aof_last_bgrewrite_status", "ok")
	w.WriteField("aof_last_write_status", "ok")
	if w.Admin {
		log := data.Log().State()
		w.WriteField("log_first_index", log.First)
		w.WriteField("log_last_index", log.Last)
		w.WriteField("log_synced_index", log.SyncedIndex)
		w.WriteField("log_fsyncs", log.Syncs)
	}
}
