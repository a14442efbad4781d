package failover

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// changesClient is a connection that reads the feed of changed keys. Its replies are flattened.
type changesClient struct {
	t    *testing.T
	conn *cluster.RawClient
}

func dialChanges(t *testing.T, addr, token string) changesClient {
	conn, err := cluster.DialRaw(addr)
	cluster.Must(t, err)
	t.Cleanup(conn.Close)
	c := changesClient{t, conn}
	cluster.WaitFor(t, func() bool { return c.do("AUTH", token)[0] == "OK" })
	return c
}

func (c changesClient) do(args ...string) []string {
	c.t.Helper()
	reply, err := c.conn.Do(args...)
	cluster.Must(c.t, err)
	return reply
}

func (c changesClient) head() string { return c.do("CHANGES", "HEAD")[0] }

// block starts a call without a timeout, and returns once the simulation is idle.
func (c changesClient) block(cursor string) changesClient {
	cluster.Must(c.t, c.conn.Send("CHANGES", "READ", cursor, "BLOCK", "0"))
	time.Sleep(250 * time.Millisecond)
	return c
}

// want reads the reply to a blocked call, which must contain text.
func (c changesClient) want(text string) {
	c.t.Helper()
	reply, err := c.conn.Reply()
	if err != nil || !strings.Contains(strings.Join(reply, " "), text) {
		c.t.Errorf("via %v: got %q, %v, want %q", c.conn.Conn.RemoteAddr(), reply, err, text)
	}
}

func TestCursorsSurviveFailoversAndRestarts(t *testing.T) {
	sizetest.MediumOrLong(t)
	simulation.Run(t, func(t *testing.T) {
		c := cluster.Start(t, cluster.Shape{Groups: []int{3, 1}})
		g := c.Groups[0]
		token := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1, Durability: "durable"})
		cursor := dialChanges(t, g.Primary().RESPAddr, token).head()
		restartAll := func(stop func(*cluster.Process)) {
			for _, step := range []func(*cluster.Process){stop, (*cluster.Process).Start, (*cluster.Process).WaitReady} {
				for _, node := range g.Nodes {
					step(node)
				}
			}
		}
		want := []string{" 1"}
		for i, event := range []func(primary int){
			func(primary int) { g.Meta.SwitchOverTo(g.IDs[(primary+1)%3]) },
			func(primary int) {
				g.KillPrimary(primary)
				g.Nodes[primary].Restart()
			},
			func(int) { restartAll((*cluster.Process).Kill) },
			func(int) { restartAll((*cluster.Process).CutPower) },
		} {
			key := fmt.Sprint("key", i)
			dialChanges(t, g.Primary().RESPAddr, token).do("SET", key, "v")
			want = append(want, " 0 "+key)
			event(g.AwaitInSync())
			cluster.WaitFor(t, func() bool { return dialChanges(t, g.Primary().RESPAddr, token).do("WRITABLE")[0] == "OK" })
			head := dialChanges(t, g.Nodes[g.AwaitInSync()].RESPAddr, token).head()
			for _, node := range slices.Concat(g.Nodes, c.Groups[1].Nodes) {
				reader := dialChanges(t, node.RESPAddr, token)
				reader.do("CHANGES", "READ", head) // A replica waits until it has reached the cursor.
				reader.block(cursor).want(strings.Join(want, ""))
			}
		}
	})
}

// Readers are blocked on every port of every node while their namespace gets a new primary, moves, is split, and loses its token.
func TestBlockedChangesOnEveryRoute(t *testing.T) {
	sizetest.LongOnly(t)
	simulation.Run(t, func(t *testing.T) {
		c := cluster.Start(t, cluster.Shape{Groups: []int{2, 1}})
		g, admin := c.Groups[0], c.Metas[0].Admin()
		writer := dialChanges(t, g.Nodes[0].RESPAddr, g.CreateNamespace("acme"))
		created, err := admin.CreateToken(t.Context(), "acme", adminapi.CreateToken{})
		cluster.Must(t, err)
		var readers []changesClient
		for _, node := range slices.Concat(g.Nodes, c.Groups[1].Nodes) {
			readers = append(readers, dialChanges(t, node.RESPAddr, created.Token.Secret), dialChanges(t, node.BalancerAddr, created.Token.Secret))
		}
		blockAll := func() {
			for _, r := range readers {
				if shards := r.do("NAMESPACE", "SHARDS"); len(shards) > 3 {
					r.do("NAMESPACE", "PIN", shards[0])
				}
				r.block(r.head())
			}
		}
		whileBlocked := func(want string, event func()) {
			blockAll()
			event()
			for _, r := range readers {
				r.want(want)
			}
		}
		whileBlocked(" 1 0 key", func() {
			g.Meta.SwitchOverTo(g.IDs[1-g.AwaitInSync()])
			writer.do("SET", "key", "v")
		})
		first := writer.head()
		for _, to := range []uint32{2, 1} {
			whileBlocked("-RESYNC the keys have been moved", func() {
				cluster.WaitFor(t, func() bool { // The last move may not have ended.
					_, err := admin.MoveNamespace(t.Context(), "acme", adminapi.MoveNamespace{To: to, Force: true})
					return err == nil
				})
			})
			writer.block(first).want("-RESYNC the keys have been moved")
		}
		whileBlocked("-ERR the namespace has several shards", func() { g.Meta.Reshard("acme", 2) })
		whileBlocked(" 1 0 b", func() { writer.do("MSET", "a", "1", "b", "1") })
		whileBlocked("-RESYNC the shard has been split", func() { g.Meta.Reshard("acme", 4) })

		blockAll()
		_, err = admin.RevokeToken(t.Context(), "acme", created.Token.ID, adminapi.WaitApplied(cluster.ReadyWait))
		cluster.Must(t, err)
		revoked := time.Now()
		for _, r := range readers {
			reply, err := r.conn.Reply()
			if err == nil && !strings.HasPrefix(reply[0], "-NOAUTH ") || time.Since(revoked) > time.Second {
				t.Errorf("%v after the revocation: got %q, %v", time.Since(revoked), reply, err)
			}
		}
	})
}

// A group of two can't commit without one of its members, but its tenants must still be able to leave.
func TestChangesInADegradedGroup(t *testing.T) {
	sizetest.MediumOrLong(t)
	simulation.Run(t, func(t *testing.T) {
		g := cluster.Start(t, cluster.Shape{Groups: []int{2}}).Groups[0]
		at := g.AwaitInSync()
		client := dialChanges(t, g.Nodes[1-at].RESPAddr, g.CreateNamespace("acme"))
		cursor := client.head()
		g.Nodes[at].Kill()
		cluster.WaitFor(t, func() bool {
			return len(client.do("CHANGES", "HEAD")) == 2 && client.do("SET", "first", "v")[0] == "OK"
		})
		cluster.WaitFor(t, func() bool { return len(client.do("CHANGES", "HEAD")) == 2 })
		began := time.Now()
		client.do("SET", "second", "v")
		client.block(cursor).want(" 1 0 first 0 second")
		if took := time.Since(began); took > time.Second {
			t.Errorf("the call took %v", took)
		}
	})
}

func TestCursorsAfterAPowerCut(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		g := cluster.Start(t, cluster.Shape{Groups: []int{1}}).Groups[0]
		node := g.Nodes[0]
		token := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Durability: "async"})
		client := dialChanges(t, node.RESPAddr, token)
		client.do("SET", "synced", "v")
		client.do("WAITAOF", "1", "0", "0")
		synced := client.head()
		node.Computer.Disk.Syncs.Set(machinetest.Hangs)
		client.do("SET", "lost", strings.Repeat("v", 500_000))
		before := client.do("CHANGES", "HEAD")
		node.CutPower()
		node.Computer.Disk.Syncs.Set(machinetest.Works)
		node.Restart()
		client = dialChanges(t, node.RESPAddr, token)
		client.do("SET", "later", "v")
		if client.do("CHANGES", "HEAD")[1] == before[1] {
			t.Error("the id of the epoch is unchanged")
		}
		if client.do("EXISTS", "lost")[0] != "0" {
			t.Fatal("the power cut has lost nothing")
		}
		client.block(before[0]).want("-RESYNC writes before this cursor may have been lost")
		client.block(synced).want(" 1 0 later")
	})
}

func TestCursorsAfterAForcedFailover(t *testing.T) {
	sizetest.LongOnly(t)
	simulation.Run(t, func(t *testing.T) {
		g := cluster.Start(t, cluster.Shape{Groups: []int{3}}).Groups[0]
		token := g.CreateNamespace("acme")
		at := g.AwaitInSync()
		g.Meta.DisableFailover()
		primary, behind, other := g.Nodes[at], g.Nodes[(at+1)%3], g.Nodes[(at+2)%3]
		client, reader := dialChanges(t, primary.RESPAddr, token), dialChanges(t, behind.RESPAddr, token)
		primary.LinkTo(behind).Set(machinetest.Hangs)
		behind.LinkTo(primary).Set(machinetest.Hangs)
		client.do("SET", "lost", "v")
		cursor := client.head()
		reader.block(cursor).want("-TRYAGAIN this replica has not reached the cursor")
		primary.Kill()
		other.Kill()
		_, err := g.Meta.Admin().Promote(t.Context(), 1, adminapi.Promote{Target: g.IDs[(at+1)%3], AcceptLoss: true, Insist: true})
		cluster.Must(t, err)
		cluster.WaitFor(t, func() bool { return len(reader.do("CHANGES", "HEAD")) == 2 && reader.do("ROLE")[0] == "master" })
		reader.block(cursor).want("-RESYNC writes before this cursor may have been lost")
	})
}
