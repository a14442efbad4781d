package resp

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestTenantAtItsLimitDisplacesNobody(t *testing.T) {
	r := start(t, false, Limits{MaxClients: 5})
	clients := []*client{r.as(t, commandtest.AWriteSecret)}
	for range 4 {
		clients = append(clients, r.as(t, commandtest.BWriteSecret))
	}
	view := commandtest.FullView(r.Node.Views.Current().Revision() + 1)
	for _, ns := range view.GetNamespaces() {
		ns.Limits = &atollpb.Limits{Connections: &atollpb.Limit{Hard: 1}}
	}
	r.InstallView(t, view)
	refused := r.dial(t)
	if got := refused.say("AUTH "+commandtest.AWriteSecret+"\r\n", 1); !strings.Contains(got, string(errMaxClients)) {
		t.Fatalf("got %q", got)
	}
	for _, c := range clients {
		if got := c.say("PING\r\n", 1); got != "+PONG\r\n" {
			t.Fatalf("got %q", got)
		}
	}
	refused.ends()
}

// A connection that has logged out yields its slot, once the counts of the last refusal have expired.
func TestLoggedOutConnectionIsDisplaced(t *testing.T) {
	r := start(t, false, Limits{})
	r.as(t, commandtest.AWriteSecret)
	leaving := r.as(t, commandtest.BWriteSecret)
	choose := func(now time.Time) *conn {
		r.server.mu.Lock()
		defer r.server.mu.Unlock()
		return r.server.connToDisplace(1, now)
	}
	began := time.Now()
	if choose(began) != nil {
		t.Fatal("a namespace loses its only connection")
	}
	leaving.say("RESET\r\n", 1)
	if choose(began) != nil {
		t.Error("the connections were scanned again")
	}
	for choose(time.Now()) == nil {
		if time.Since(began) > time.Minute {
			t.Fatal("the connection keeps its slot")
		}
		time.Sleep(time.Millisecond)
	}
}
