package resp

import (
	"io"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/tidwall/redcon"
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
	for range reservedMax {
		a.enqueue(suspendedWriter(new(loopTenant), 1), func() {})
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

func suspendedWriter(t *loopTenant, bytes int) *conn {
	return &conn{tenant: t, pending: []redcon.Command{{Raw: make([]byte, bytes)}}}
}

func TestLightWritersPassTheQueue(t *testing.T) {
	var a admission
	resumed := 0
	write := func(tenant *loopTenant, bytes int) { a.enqueue(suspendedWriter(tenant, bytes), func() { resumed++ }) }
	expect := func(what string, want int) {
		t.Helper()
		if resumed != want {
			t.Errorf("%s: %d connections were resumed, want %d", what, resumed, want)
		}
		resumed = 0
	}
	heavy := make([]loopTenant, 2*admittedMax)
	for i := range heavy {
		write(&heavy[i], smallBytesMax+1)
	}
	expect("heavy writers", admittedMax)
	write(&heavy[admittedMax], 1)
	expect("a heavy writer's small request", 0)
	light := make([]loopTenant, reservedMax+1)
	for i := range light {
		write(&light[i], 1)
	}
	expect("light writers", reservedMax)
	a.leave(&heavy[0])
	expect("a free regular slot", 1)
	a.leave(&light[0])
	expect("a free reserved slot", 0)
	write(&light[0], 1)
	expect("a light writer's next request", 1)
}
