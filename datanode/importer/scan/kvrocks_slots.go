package scan

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// checkKvrocksSlots returns an error unless the primaries that are being read serve all assigned slots of a Kvrocks cluster. If a
// primary has gained a slot since the last call, all its keys will be read again.
//
// Kvrocks nodes don't gossip. CLUSTER NODES shows only what a controller last told that node, so it may lack a failover, and
// lacks a finished migration until the next update. A Reader ignores the keys for which it gets MOVED, so the keys on an unlisted
// node would be lost without notice.
func (s *Source) checkKvrocksSlots(ctx context.Context) error {
	if !s.kvrocksCluster {
		return nil
	}
	for _, n := range s.nodes {
		listed, err := n.address.Primaries(ctx)
		if err != nil {
			return err
		}
		for _, a := range listed {
			if !slices.Contains(s.hosts, a.Host) {
				return unlistedPrimary(n, a.Host)
			}
		}
	}
	owners, err := s.findSlotOwners(ctx)
	if err != nil {
		return err
	}
	for slot, before := range s.slotOwners {
		if n := owners[slot]; n != nil && n != before {
			n.lost = true
		}
	}
	s.slotOwners = owners
	return nil
}

func unlistedPrimary(n *node, host string) error {
	return fmt.Errorf("the source's node %s says that %s serves slots, but the slot map of the given node doesn't list it as a primary with slots: "+
		"give all nodes the current topology (CLUSTERX SETNODES), and run the command again", n.address.Host, host)
}

// redirectsMax allows for a redirect to a slot's listed owner, and for further ones after migrations.
const redirectsMax = 4

// findSlotOwners asks for one key of each slot, and follows the redirects as a client would. An unassigned slot has a nil owner.
func (s *Source) findSlotOwners(ctx context.Context) ([]*node, error) {
	owners, pending := make([]*node, hashslot.Count), map[*node][][]string{s.nodes[0]: slotProbes()}
	for range redirectsMax + 1 {
		redirected := map[*node][][]string{}
		for n, probes := range pending {
			replies, err := n.sendProbes(ctx, probes)
			if err != nil {
				return nil, err
			}
			for i, v := range replies {
				switch e, failed := v.(importer.ReplyError); {
				case !failed:
					owners[hashslot.Of([]byte(probes[i][1]))] = n
				case elsewhere(e):
					host := redirectHost(string(e))
					to := slices.IndexFunc(s.nodes, func(other *node) bool { return other.address.Host == host })
					if to < 0 {
						return nil, unlistedPrimary(n, host)
					}
					redirected[s.nodes[to]] = append(redirected[s.nodes[to]], probes[i])
				case !strings.Contains(string(e), "Hash slot not served"):
					return nil, fmt.Errorf("check the slots of %s: %w", n.address.Host, e)
				}
			}
		}
		if pending = redirected; len(pending) == 0 {
			return owners, nil
		}
	}
	return nil, fmt.Errorf("the source's nodes redirect to each other: either some lack the current topology (CLUSTERX SETNODES), or %w", importer.ErrSlotsMigrating)
}

// slotProbes returns a read command for each slot.
func slotProbes() [][]string {
	probes := make([][]string, hashslot.Count)
	for i, missing := 0, len(probes); missing > 0; i++ {
		key := strconv.Itoa(i)
		if slot := hashslot.Of([]byte(key)); probes[slot] == nil {
			probes[slot] = []string{"TYPE", key}
			missing--
		}
	}
	return probes
}

// sendProbes returns the reply to each command, with error replies as values.
func (n *node) sendProbes(ctx context.Context, probes [][]string) (replies []any, err error) {
	err = n.link.DoWithRetry(ctx, func(c *importer.Conn) error {
		replies = nil
		for some := range slices.Chunk(probes, batchKeys) {
			if err := Pipeline(ctx, c, some, func(_ int, v any) error { replies = append(replies, v); return nil }); err != nil {
				return err
			}
		}
		return nil
	})
	return replies, err
}

// redirectHost returns the host:port of a MOVED reply, in which an IPv6 address has no brackets.
func redirectHost(reply string) string {
	addr := reply[strings.LastIndexByte(reply, ' ')+1:]
	if i := strings.LastIndexByte(addr, ':'); i >= 0 {
		return net.JoinHostPort(addr[:i], addr[i+1:])
	}
	return addr
}
