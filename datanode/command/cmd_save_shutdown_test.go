package command_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// BGSAVE, SAVE and LASTSAVE reply as in Redis, and INFO reports the status of the node's saves.
func TestSaves(t *testing.T) {
	bubbletest.Run(t, testSaves) // INFO counts the seconds of a running save
}

func testSaves(t *testing.T) {
	b := commandtest.New(t)
	admin, s := b.Session(t, commandtest.AdminSecret), b.Session(t, commandtest.AWriteSecret)
	info := func(want ...string) {
		t.Helper()
		got := b.Do(t, s, "INFO", "persistence")
		for _, line := range want {
			if !strings.Contains(got, "\r\n"+line+"\r\n") {
				t.Errorf("INFO lacks %s:\n%s", line, got)
			}
		}
	}
	started := strings.TrimSpace(strings.TrimPrefix(b.Do(t, s, "LASTSAVE"), ":"))
	info("rdb_bgsave_in_progress:0", "rdb_last_bgsave_status:ok", "rdb_last_bgsave_time_sec:-1", "rdb_current_bgsave_time_sec:-1", "rdb_last_save_time:"+started)
	exectest.Play(t, b, s, []exectest.Exchange{{"BGSAVE", "-ERR admin permission…"}, {"SAVE", "-ERR admin permission…"}})
	exectest.Play(t, b, admin, []exectest.Exchange{
		{"BGSAVE foo", "-ERR syntax error\r\n"}, {"BGSAVE SCHEDULE", "+Background saving started\r\n"},
		{"BGSAVE", "-ERR Background save already in progress\r\n"}, {"BGSAVE schedule", "-ERR Background save already in progress\r\n"},
		{"SAVE", "-ERR Background save already in progress\r\n"},
	})
	info("rdb_bgsave_in_progress:1", "rdb_current_bgsave_time_sec:0", "rdb_last_save_time:"+started)
	at := time.Unix(1_700_000_000, 0)
	b.Node.SetSaves(command.Saves{Last: at, Took: 3 * time.Second})
	info("rdb_bgsave_in_progress:0", "rdb_last_bgsave_status:ok", "rdb_last_bgsave_time_sec:3", "rdb_last_save_time:1700000000")
	exectest.Play(t, b, s, []exectest.Exchange{{"LASTSAVE", fmt.Sprintf(":%d\r\n", at.Unix())}})
	exectest.Play(t, b, admin, []exectest.Exchange{{"SAVE", "+OK\r\n"}})
	exectest.Play(t, b, admin, []exectest.Exchange{{"MULTI", "+OK\r\n"}, {"BGSAVE", "+QUEUED\r\n"}, {"SET k v", "+QUEUED\r\n"}, {"BGSAVE SCHEDULE", "+QUEUED\r\n"},
		{"EXEC", "*3\r\n+Background saving scheduled\r\n+OK\r\n+Background saving scheduled\r\n"}})
	info("rdb_bgsave_in_progress:1")
	exectest.Play(t, b, admin, []exectest.Exchange{{"MULTI", "+OK\r\n"}, {"BGSAVE", "+QUEUED\r\n"}, {"EXEC", "*1\r\n-ERR Background save already in progress\r\n"}})
	b.Node.SetSaves(command.Saves{Last: at})
	exectest.Play(t, b, admin, []exectest.Exchange{{"WATCH k", "+OK\r\n"}, {"SET k w", "+OK\r\n"}, {"MULTI", "+OK\r\n"}, {"BGSAVE", "+QUEUED\r\n"}, {"GET k", "+QUEUED\r\n"}, {"EXEC", "*-1\r\n"}})
	info("rdb_bgsave_in_progress:0")
	for err, want := range map[error]string{
		fmt.Errorf("%w: below its reserve", store.ErrDiskFull): "-MISCONF the disk is full…",
		fmt.Errorf("%w: a block", store.ErrReadOnly):           "-DAMAGED…",
		errors.New("no\nroom"):                                 "-ERR the save failed: no; room\r\n",
	} {
		b.Node.SaveFails = err
		exectest.Play(t, b, admin, []exectest.Exchange{{"BGSAVE", want}, {"SAVE", want}})
		info("rdb_last_bgsave_status:err")
	}
}
