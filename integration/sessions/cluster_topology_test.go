package sessions

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// slotAddresses returns the addresses that a node lists in CLUSTER SLOTS.
func slotAddresses(ctx context.Context, c *redis.Client) (list []string, err error) {
	slots, err := c.ClusterSlots(ctx).Result() //nolint:staticcheck // Most cluster clients still send this command.
	for _, s := range slots {
		for _, n := range s.Nodes {
			list = append(list, n.Addr)
		}
	}
	return list, err
}

// awaitSlots waits until a node lists exactly these addresses.
func awaitSlots(p *cluster.Process, c *redis.Client, want ...string) {
	p.RetryUntil(fmt.Sprint("listing ", want), func(ctx context.Context) error {
		got, err := slotAddresses(ctx, c)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("it lists %v", got)
		}
		return err
	})
}

// TestClusterSlotsFollowReplicas: every node lists both nodes of a shard throughout switchovers, and drops one that has
// died, although the in-sync set of a group of two retains it.
func TestClusterSlotsFollowReplicas(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 2, 1)
		meta, shard := groups[0].Meta, groups[0]
		token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "shop", Group: 1, ClusterMode: true})
		shard.AwaitInSync()
		nodes := append([]*cluster.Process{groups[1].Nodes[0]}, shard.Nodes...)
		load := &cluster.SteadyLoad{T: t}
		defer load.Stop()
		for _, n := range nodes {
			c := n.Redis(token)
			awaitSlots(n, c, shard.Nodes[0].RESPAddr, shard.Nodes[1].RESPAddr)
			load.Repeat("CLUSTER SLOTS", func(int64) error {
				got, err := slotAddresses(t.Context(), c)
				if err == nil && len(got) < 2 {
					err = fmt.Errorf("a node lists only %v", got)
				}
				return err
			})
		}
		for _, to := range []int{1, 0} {
			meta.SwitchOverTo(shard.IDs[to])
			shard.AwaitInSync()
		}
		load.Stop()
		shard.Nodes[1].Kill()
		for _, n := range nodes[:2] {
			awaitSlots(n, n.Redis(token), shard.Nodes[0].RESPAddr)
		}
	})
}

// TestSubscribersInClusterModeStay: a message published at any node reaches the subscribers at every node, before and
// after a move, on the same connections.
func TestSubscribersInClusterModeStay(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta, nodes := groups[0].Meta, slices.Concat(groups[0].Nodes, groups[1].Nodes)
		token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "shop", Group: 1, ClusterMode: true})
		var subscribers []cluster.Session
		for _, n := range nodes {
			awaitSlots(n, n.Redis(token), nodes[0].RESPAddr)
			c := cluster.OpenSession(t, n, token)
			c.Expect("HELLO 3", "proto 3", "SUBSCRIBE news", "subscribe news 1")
			subscribers = append(subscribers, c)
		}
		for _, move := range []bool{false, true} {
			if move {
				meta.MustCLI("ns", "move", "shop", "--to", "2")
			}
			for i, n := range nodes {
				text := fmt.Sprint(move, i)
				cluster.Must(t, n.Redis(token).Publish(t.Context(), "news", text).Err())
				for _, c := range subscribers {
					c.RequireNext("message news " + text)
				}
			}
		}
	})
}

// TestClientsWithTLSAreToldTLSPorts asks nodes that have both kinds of ports, also through a handoff, which carries a large value too.
func TestClientsWithTLSAreToldTLSPorts(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		tlsArgs, trusted := respCertificate(t)
		meta := cluster.StartGroup(t, 1).Meta
		join := func(args ...string) (p *cluster.Process, addr string) {
			addr = porttest.Addr(t)
			return meta.AddGroup(t, 0, nil).Join(slices.Concat(args, tlsArgs, []string{"--resp-tls-addr", addr})...), addr
		}
		owner, ownerTLS := join()
		other, otherTLS := join("--advertise-resp-tls-addr", "localhost:16379")
		sharded := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "sharded", Group: 2, ClusterMode: true})
		published := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "published", Group: 3, ClusterMode: true})
		ordinary := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "ordinary", Group: 2})
		overTLS := func(o *redis.Options) { o.Addr, o.TLSConfig = otherTLS, trusted }

		awaitSlots(other, other.Redis(sharded), owner.RESPAddr)
		awaitSlots(other, other.Redis(sharded, overTLS), ownerTLS)
		awaitSlots(other, other.Redis(published, overTLS), "localhost:16379")
		if err := other.Redis(sharded, overTLS).Get(t.Context(), "k").Err(); err == nil || !strings.HasSuffix(err.Error(), " "+ownerTLS) {
			t.Errorf("GET: %v", err)
		}
		value, handedOff := strings.Repeat("0123456789", 500_000), other.Redis(ordinary, overTLS)
		cluster.Must(t, handedOff.Set(t.Context(), "k", value, 0).Err())
		if got, err := handedOff.Get(t.Context(), "k").Result(); got != value || err != nil {
			t.Errorf("GET returned %d bytes, %v", len(got), err)
		}
		for want, c := range map[string]*redis.Client{owner.RESPAddr: other.Redis(ordinary), ownerTLS: handedOff} {
			other.RetryUntil("naming "+want, func(ctx context.Context) error {
				got, err := c.Do(ctx, "SENTINEL", "get-master-addr-by-name", "x").StringSlice()
				if err == nil && strings.Join(got, ":") != want {
					err = fmt.Errorf("it names %v", got)
				}
				return err
			})
		}
	})
}

// respCertificate returns the flags that give a node a certificate for its clients, and the configuration of a client that trusts it.
func respCertificate(t *testing.T) (args []string, trusted *tls.Config) {
	cert, key := cluster.SelfSigned(t, t.TempDir())
	trusted = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS13}
	trusted.RootCAs.AppendCertsFromPEM([]byte(cluster.ReadText(cert)))
	return []string{"--resp-tls-cert", cert, "--resp-tls-key", key}, trusted
}
