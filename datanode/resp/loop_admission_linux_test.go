package resp

import (
	"io"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

// While admittedMax namespaces have commands in progress, writes are queued and reads go on. One namespace never causes that.
func TestAdmissionQueuesWriters(t *testing.T) {
	r := start(t, false, Limits{Threads: 1})
	writer, reader := r.dial(t), r.dial(t)
	for _, c := range []*client{writer, reader} {
		c.say("AUTH "+commandtest.AWriteSecret+"\r\nPING\r\n", 2)
	}
	r.parked(t, 2)
	a := &(*r.server.loops.Load())[0].admission
	stuck := new(loopTenant)
	for range 2 * admittedMax {
		a.enter(stuck)
	}
	for range admittedMax - 2 {
		a.enter(new(loopTenant))
	}
	for request, replies := range map[string]int{"SET k v\r\n": 1, "MULTI\r\nSET k v\r\nEXEC\r\n": 4} {
		writer.say("DEL k\r\n", 1)
		last := new(loopTenant)
		a.enter(last)
		_, _ = io.WriteString(writer, request)
		for end := time.Now().Add(time.Minute); a.queued.Load() == 0; time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%q isn't queued", request)
			}
		}
		before := reader.say("EXISTS k\r\n", 1)
		a.leave(last)
		writer.say("", replies)
		if after := reader.say("EXISTS k\r\n", 1); before != ":0\r\n" || after != ":1\r\n" {
			t.Errorf("%q: EXISTS gets %q while it is queued, and then %q", request, before, after)
		}
	}
}
