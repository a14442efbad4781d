package command_test

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

func TestBlockedCommandsCountAsFailed(t *testing.T) {
	const readGroup = "XREADGROUP GROUP g c BLOCK 0 STREAMS x >"
	for _, test := range []struct{ blocked, end, failed string }{
		{readGroup, "XGROUP DESTROY x g", "1"},
		{readGroup, "DEL x", "1"},
		{readGroup, "SET x v", "1"},
		{readGroup, "FLUSHALL", "1"},
		{readGroup, "SWAPDB 0 1", "1"},
		{readGroup, "XADD x * f v", "0"},
		{"BLMOVE l x LEFT LEFT 0", "RPUSH l a", "1"},
		{"BRPOPLPUSH l x 0", "RPUSH l a", "1"},
		{"BLPOP l 0", "CLIENT UNBLOCK <id> ERROR", "1"},
		{"BLPOP l 0", "CLIENT UNBLOCK <id> TIMEOUT", "0"},
		{"WAIT 9 0", "CLIENT UNBLOCK <id> ERROR", "1"},
	} {
		name := strings.ToLower(strings.Fields(test.blocked)[0])
		t.Run(name+"/"+test.end, func(t *testing.T) {
			w, s := exectest.NewWaiters(t)
			exectest.Expect(t, w.Bench, s, "XGROUP CREATE x g $ MKSTREAM", "+OK")
			w.Wait(commandtest.AWriteSecret, test.blocked)
			exectest.Expect(t, w.Bench, s, strings.ReplaceAll(test.end, "<id>", strconv.FormatInt(w.Sessions[0].ID, 10)), "")
			reply := <-w.Replies[0]
			want := regexp.MustCompile("cmdstat_" + name + ":calls=1,.*rejected_calls=0,failed_calls=" + test.failed)
			for _, secret := range []string{commandtest.AWriteSecret, commandtest.AdminSecret} {
				if got := w.Bench.Do(t, w.Bench.Session(t, secret), "INFO", "commandstats"); !want.MatchString(got) {
					t.Errorf("after the reply %q, the statistics are %q", reply, got)
				}
			}
		})
	}
}
