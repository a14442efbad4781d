package integration

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/sizetest"
)

// A blocked client that closes takes no element, by whichever route it has come, and however much it has sent behind the command.
func TestBlockedClientIsGone(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := startBalanced(t)
		behind := strings.Repeat("ECHO "+strings.Repeat("x", 1000)+"\r\n", 3000)
		for _, route := range []struct {
			name     string
			balanced bool
			switches bool
		}{{"forwarded", false, false}, {"handed off", true, false}, {"handed off again", true, true}} {
			t.Log(route.name)
			entry := (g.primary + 2) % len(g.Nodes)
			open := func() rawSession {
				if route.balanced {
					return g.open(t, entry)
				}
				return openSession(t, g.Nodes[entry], g.token)
			}
			gone, stays, other := open(), open(), open()
			gone.send("BLPOP lost 0\r\n" + behind)
			stays.send("BLPOP jobs 0\r\n" + behind + "ECHO end\r\n")
			other.await("INFO clients", "blocked_clients:2\r")
			if route.switches {
				g.switchOver()
				openSession(t, g.Nodes[g.primary], g.token).await("INFO clients", "blocked_clients:2\r")
			}
			gone.Close()
			other.await("INFO clients", "blocked_clients:1\r")
			openSession(t, g.Nodes[g.primary], g.token).await("INFO clients", "blocked_clients:1\r")
			other.expect("RPUSH lost job", "1", "LPOP lost", "job", "RPUSH jobs job", "1")
			stays.requireNext("jobs job")
			stays.requireNext(slices.Repeat([]string{strings.Repeat("x", 1000)}, 3000)...)
			stays.requireNext("end")
		}
	})
}
