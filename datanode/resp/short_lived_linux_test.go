package resp

import (
	"net"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
)

// Each short-lived connection delays the move of one new connection to an event loop.
func TestOnlyShortLivedConnectionsDelayParking(t *testing.T) {
	const delay = 4
	for pipelines, wantDelays := range map[int][]int{0: {0}, 1: {delay, 0}, delay: {delay, 0}, delay + 1: {0}} {
		r := start(t, true, Limits{ParkDelay: delay})
		earlier := r.dial(t)
		until(t, "accept", func() bool { return len(r.server.listConns()) == 1 })
		for range pipelines {
			earlier.say("PING\r\n", 1)
		}
		_ = earlier.Close()
		until(t, "close", func() bool { return len(r.server.listConns()) == 0 })
		for i, want := range wantDelays {
			socket, _ := net.Pipe()
			c := r.server.register(socket, command.Peer{}, 0, func(*conn) {})
			t.Cleanup(c.unregister)
			if c.parkDelay != want {
				t.Errorf("after a connection with %d pipelines, connection %d has a delay of %d, want %d", pipelines, i, c.parkDelay, want)
			}
		}
	}
}

func TestShortLivedPredictionsAreBounded(t *testing.T) {
	var p shortLivedPredictor
	for range 2 * shortLivedMax {
		p.recordShortLived()
	}
	predicted := 0
	for p.predictNext() {
		predicted++
	}
	if predicted != shortLivedMax {
		t.Errorf("%d connections are predicted to be short-lived, want %d", predicted, shortLivedMax)
	}
}
