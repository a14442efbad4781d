package integration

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
	"github.com/atolldb/atoll/rpc/adminapi"
)

// askAt sends commands, whose words are separated by spaces, on a connection of their own.
func askAt(addr string, lines ...string) ([]compare.Value, error) {
	c, err := dialRESP(addr)
	if err != nil {
		return nil, err
	}
	defer c.close()
	replies := make([]compare.Value, len(lines))
	for i, line := range lines {
		if err := c.send(strings.Fields(line)...); err != nil {
			return nil, err
		}
		if replies[i], err = compare.Read(c.r); err != nil {
			return nil, err
		}
	}
	return replies, nil
}

// openSession returns a connection on which a command has succeeded.
func openSession(t *testing.T, addr, line string) *respClient {
	t.Helper()
	c, err := dialRESP(addr)
	must(t, err)
	t.Cleanup(c.close)
	if got, err := c.do(strings.Fields(line)...); err != nil || strings.HasPrefix(got[0], "-") {
		t.Fatalf("%s: %q, %v", line, got, err)
	}
	return c
}

func awaitClosed(t *testing.T, who string, c *respClient) {
	t.Helper()
	must(t, c.conn.SetDeadline(time.Now().Add(readyWait)))
	if _, err := io.Copy(io.Discard, c.r); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the connection of %s stays open", who)
	}
}

// awaitInstances waits until a subcommand of SENTINEL lists just these addresses as up.
func awaitInstances(p *process, addr, subcommand string, want ...string) {
	p.t.Helper()
	line := "SENTINEL " + subcommand
	if subcommand != "MASTERS" {
		line += " mymaster"
	}
	p.until(fmt.Sprintf("answering %s at %s with %v", line, addr, want), func(context.Context) error {
		got, err := askAt(addr, line)
		if err != nil {
			return err
		}
		var up []string
		for _, i := range got[0].List {
			if fields := i.List; !strings.Contains(fields[9].Text, "s_down") { // ip, port and flags are the second, third and fifth
				up = append(up, net.JoinHostPort(fields[3].Text, fields[5].Text))
			}
		}
		if got[0].Kind == '-' || !slices.Equal(slices.Sorted(slices.Values(up)), slices.Sorted(slices.Values(want))) {
			return fmt.Errorf("it lists %v %s", up, got[0].Text)
		}
		return nil
	})
}

// TestDemotionClosesClients: a former primary that refuses writes closes its clients' connections, and one that forwards them doesn't.
func TestDemotionClosesClients(t *testing.T) {
	t.Parallel()
	g := startMembers(t, 0)
	forwards, refuses := g.join(), g.join("--replica-writes", "refuse")
	g.meta.keepPrimary()
	token := g.meta.createNamespace("shop")
	stays := openSession(t, forwards.respAddr, "AUTH "+token)
	g.meta.handTo(g.ids[1])
	awaitInstances(refuses, refuses.respAddr, "REPLICAS", forwards.respAddr)
	waitFor(t, func() bool { // it has noticed that it leads
		_, err := refuses.do(t.Context(), token, "SET", "k", "v")
		return err == nil
	})
	idle, subscriber := openSession(t, refuses.respAddr, "AUTH "+token), openSession(t, refuses.respAddr, "SUBSCRIBE news")
	g.meta.handTo(g.ids[0])
	awaitClosed(t, "an idle client", idle)
	awaitClosed(t, "a subscriber", subscriber)
	if got, err := stays.do("PING"); err != nil {
		t.Errorf("a client of the node that forwards: %q, %v", got, err)
	}
}

// TestSentinelOffersServingReplicas asks a replica about the others: one that takes a full sync, and one that dies while it is in the in-sync set.
func TestSentinelOffersServingReplicas(t *testing.T) {
	t.Parallel()
	g := startMembers(t, 0)
	primary, asked, dies := g.join("--sync-rate", "64KiB"), g.join(), g.join()
	g.meta.keepPrimary()
	g.meta.updateGroup(adminapi.UpdateGroup{MinInSync: 3})
	g.await("seeing all members in sync", func(s adminapi.GroupStatus) bool { return len(s.InSync) == 3 })
	awaitInstances(asked, asked.respAddr, "REPLICAS", asked.respAddr, dies.respAddr)
	listener := openSession(t, asked.respAddr, "SUBSCRIBE +sdown")

	dies.kill()
	awaitInstances(asked, asked.respAddr, "REPLICAS", asked.respAddr)
	for told := ""; !strings.Contains(told, dies.respAddr); {
		got, err := listener.reply()
		must(t, err)
		told = fmt.Sprint(got)
	}

	value := make([]byte, 16<<20) // minutes at the primary's rate
	_, _ = rand.Read(value)
	must(t, primary.redis("").Set(t.Context(), "large", value, 0).Err())
	loads := g.meta.joinData()
	asked.until("knowing the new node", func(context.Context) error {
		got, err := askAt(asked.respAddr, "SENTINEL REPLICAS x")
		if err == nil && len(got[0].List) != 3 {
			err = fmt.Errorf("it lists %v", got)
		}
		return err
	})
	for _, p := range []*process{primary, asked} {
		awaitInstances(p, p.respAddr, "REPLICAS", asked.respAddr)
	}
	if _, err := loads.do(t.Context(), "", "PING"); err == nil {
		t.Error("the new node has its data already")
	}
}

// TestPrimaryKeepsClientsWithoutMetadata: while the metadata service is down, the replicas confirm the primary's lease.
func TestPrimaryKeepsClientsWithoutMetadata(t *testing.T) {
	t.Parallel()
	g := startMembers(t, 2)
	g.meta.bearPauses()
	primary := g.nodes[g.settled()]
	client := openSession(t, primary.respAddr, "SET k v")
	must(t, g.meta.cmd.Process.Signal(syscall.SIGSTOP))
	for _, n := range g.nodes {
		waitFor(t, func() bool { // after 10 s
			got, err := askAt(n.respAddr, "SENTINEL CKQUORUM x")
			return err == nil && strings.HasPrefix(got[0].Text, "NOQUORUM")
		})
		awaitInstances(n, n.respAddr, "MASTERS", primary.respAddr)
	}
	if got, err := client.do("SET", "k", "w"); err != nil || got[0] != "OK" {
		t.Errorf("a client of the primary: %q, %v", got, err)
	}
}
