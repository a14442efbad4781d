package mtls

import (
	"bytes"
	"context"
	"iter"
	"maps"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// NodeList follows the cluster's data nodes, and closes this process's connections to a node that is removed or replaced.
// Access checks a node at each call, but streams and handed-off sessions would outlast the removal. A NodeList is not
// safe for concurrent use.
type NodeList struct {
	Identity *Identity
	keys     nodeKeys
}

// nodeKeys holds the SHA-256 of each node's public key, by node id. It is empty for a node that has never had a key.
type nodeKeys map[string][]byte

func (k nodeKeys) has(p Peer) bool {
	key, ok := k[p.NodeID]
	return ok && (len(key) == 0 || bytes.Equal(key, p.KeySHA256[:]))
}

// Update takes the nodes of a newer view or state. It closes the connections, in both directions, of the peers that the
// previous list had and this one lacks.
func (l *NodeList) Update(nodes iter.Seq[*atollpb.Node]) {
	before, now := l.keys, nodeKeys{}
	for n := range nodes {
		now[n.GetId()] = n.GetKeySha256()
	}
	if l.keys = now; !maps.EqualFunc(before, now, bytes.Equal) {
		l.Identity.conns.closePeers(func(p Peer) bool { return before.has(p) && !now.has(p) })
	}
}

// recordCertRejected records that a metadata node, which this process has dialed, no longer accepts the certificate in m.
//
// Other peers don't count. Anyone can connect and present a copy of a node's certificates, which are checked before the
// peer has proved that it has the key. And a data node may be ahead of metadata that was restored from a backup.
func (i *Identity) recordCertRejected(m *material) {
	select {
	case i.lockouts <- m:
	default: // The next handshake reports it again.
	}
}

// AwaitCertRejected returns ErrReplaced once a metadata node has shown that the cluster no longer accepts this process's
// current certificate. It returns nil when ctx ends. At most one goroutine may call it.
func (i *Identity) AwaitCertRejected(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case rejected := <-i.lockouts:
			if rejected == i.current.Load() {
				return ErrReplaced
			}
		}
	}
}
