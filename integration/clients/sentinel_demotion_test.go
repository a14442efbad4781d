package clients

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// askAt runs commands on a new connection and returns their replies. Each line is one command, with arguments separated by spaces.
func askAt(addr string, lines ...string) ([]compare.Value, error) {
	c, err := cluster.DialRaw(addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	replies := make([]compare.Value, len(lines))
	for i, line := range lines {
		if err := c.Send(strings.Fields(line)...); err != nil {
			return nil, err
		}
		if replies[i], err = compare.Read(c.Reader); err != nil {
			return nil, err
		}
	}
	return replies, nil
}

// openSession returns a connection on which a command has succeeded.
func openSession(t *testing.T, addr, line string) *cluster.RawClient {
	t.Helper()
	c, err := cluster.DialRaw(addr)
	cluster.Must(t, err)
	t.Cleanup(c.Close)
	if got, err := c.Do(strings.Fields(line)...); err != nil || strings.HasPrefix(got[0], "-") {
		t.Fatalf("%s: %q, %v", line, got, err)
	}
	return c
}

func awaitClosed(t *testing.T, who string, c *cluster.RawClient) {
	t.Helper()
	cluster.Must(t, c.Conn.SetDeadline(time.Now().Add(cluster.ReadyWait)))
	if _, err := io.Copy(io.Discard, c.Reader); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the connection of %s stays open", who)
	}
}

// awaitInstances waits until a SENTINEL subcommand lists exactly these addresses as up.
func awaitInstances(p *cluster.Process, addr, subcommand string, want ...string) {
	p.T.Helper()
	line := "SENTINEL " + subcommand
	if subcommand != "MASTERS" {
		line += " mymaster"
	}
	p.RetryUntil(fmt.Sprintf("answering %s at %s with %v", line, addr, want), func(context.Context) error {
		got, err := askAt(addr, line)
		if err != nil {
			return err
		}
		var up []string
		for _, i := range got[0].List {
			if fields := i.List; !strings.Contains(fields[9].Text, "s_down") { // fields 3, 5 and 9 are ip, port and flags
				up = append(up, net.JoinHostPort(fields[3].Text, fields[5].Text))
			}
		}
		if got[0].Kind == '-' || !slices.Equal(slices.Sorted(slices.Values(up)), slices.Sorted(slices.Values(want))) {
			return fmt.Errorf("it lists %v %s", up, got[0].Text)
		}
		return nil
	})
}

// TestDemotionClosesClients checks that a former primary closes its clients' connections if it refuses writes, but not
// if it forwards them.
func TestDemotionClosesClients(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 0)
		forwards, refuses := g.Join(), g.Join("--replica-writes", "refuse")
		token := g.Meta.CreateNamespace("shop")
		stays := openSession(t, forwards.RESPAddr, "AUTH "+token)
		g.Meta.SwitchOverTo(g.IDs[1])
		awaitInstances(refuses, refuses.RESPAddr, "REPLICAS", forwards.RESPAddr)
		cluster.WaitFor(t, func() bool { // wait until the node knows that it is the primary
			_, err := refuses.Do(t.Context(), token, "SET", "k", "v")
			return err == nil
		})
		idle, subscriber := openSession(t, refuses.RESPAddr, "AUTH "+token), openSession(t, refuses.RESPAddr, "SUBSCRIBE news")
		g.Meta.SwitchOverTo(g.IDs[0])
		awaitClosed(t, "an idle client", idle)
		awaitClosed(t, "a subscriber", subscriber)
		if got, err := stays.Do("PING"); err != nil {
			t.Errorf("a client of the node that forwards: %q, %v", got, err)
		}
	})
}

// TestSentinelOffersServingReplicas checks that SENTINEL REPLICAS doesn't list a replica as up if it is in a full sync, or has died while
// still in the in-sync set.
func TestSentinelOffersServingReplicas(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 0)
		primary, asked, dies := g.Join("--sync-rate", "64KiB"), g.Join(), g.Join()
		g.Meta.UpdateGroup(adminapi.UpdateGroup{MinInSync: 3})
		g.Await("seeing all members in sync", func(s adminapi.GroupStatus) bool { return len(s.InSync) == 3 })
		awaitInstances(asked, asked.RESPAddr, "REPLICAS", asked.RESPAddr, dies.RESPAddr)
		listener := openSession(t, asked.RESPAddr, "SUBSCRIBE +sdown")

		dies.Kill()
		awaitInstances(asked, asked.RESPAddr, "REPLICAS", asked.RESPAddr)
		for told := ""; !strings.Contains(told, dies.RESPAddr); {
			got, err := listener.Reply()
			cluster.Must(t, err)
			told = fmt.Sprint(got)
		}

		value := make([]byte, 16<<20) // takes minutes to copy at the primary's --sync-rate
		_, _ = rand.Read(value)
		cluster.Must(t, primary.Redis("").Set(t.Context(), "large", value, 0).Err())
		loads := g.Meta.StartDataNode()
		asked.RetryUntil("knowing the new node", func(context.Context) error {
			got, err := askAt(asked.RESPAddr, "SENTINEL REPLICAS x")
			if err == nil && len(got[0].List) != 3 {
				err = fmt.Errorf("it lists %v", got)
			}
			return err
		})
		for _, p := range []*cluster.Process{primary, asked} {
			awaitInstances(p, p.RESPAddr, "REPLICAS", asked.RESPAddr)
		}
		if _, err := loads.Do(t.Context(), "", "PING"); err == nil {
			t.Error("the new node has its data already")
		}
	})
}

// TestPrimaryKeepsClientsWithoutMetadata checks that the replicas renew the primary's lease while the metadata service
// is down.
func TestPrimaryKeepsClientsWithoutMetadata(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 2)
		primary := g.Nodes[g.AwaitInSync()]
		client := openSession(t, primary.RESPAddr, "SET k v")
		g.Meta.Signal(syscall.SIGSTOP)
		for _, n := range g.Nodes {
			cluster.WaitFor(t, func() bool { // takes 10 s
				got, err := askAt(n.RESPAddr, "SENTINEL CKQUORUM x")
				return err == nil && strings.HasPrefix(got[0].Text, "NOQUORUM")
			})
			awaitInstances(n, n.RESPAddr, "MASTERS", primary.RESPAddr)
		}
		if got, err := client.Do("SET", "k", "w"); err != nil || got[0] != "OK" {
			t.Errorf("a client of the primary: %q, %v", got, err)
		}
	})
}
