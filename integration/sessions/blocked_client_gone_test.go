package sessions

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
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
			open := func() cluster.Session {
				if route.balanced {
					return g.open(t, entry)
				}
				return cluster.OpenSession(t, g.Nodes[entry], g.token)
			}
			gone, stays, other := open(), open(), open()
			gone.SendInline("BLPOP lost 0\r\n" + behind)
			stays.SendInline("BLPOP jobs 0\r\n" + behind + "ECHO end\r\n")
			other.Await("INFO clients", "blocked_clients:2\r")
			if route.switches {
				g.switchOver()
				cluster.OpenSession(t, g.Nodes[g.primary], g.token).Await("INFO clients", "blocked_clients:2\r")
			}
			gone.Close()
			other.Await("INFO clients", "blocked_clients:1\r")
			cluster.OpenSession(t, g.Nodes[g.primary], g.token).Await("INFO clients", "blocked_clients:1\r")
			other.Expect("RPUSH lost job", "1", "LPOP lost", "job", "RPUSH jobs job", "1")
			stays.RequireNext("jobs job")
			stays.RequireNext(slices.Repeat([]string{strings.Repeat("x", 1000)}, 3000)...)
			stays.RequireNext("end")
		}
	})
}
