package topology

import (
	"crypto/sha256"
	"encoding/hex"
	"net"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// ClientAddress returns the address at which a client with or without TLS reaches a node. A node that has one port for
// clients has one address for both kinds. The result is empty if n is nil.
func ClientAddress(n *atollpb.Node, tls bool) string {
	if address := n.GetRespTlsAddr(); tls && address != "" {
		return address
	}
	return n.GetRespAddr()
}

// HasClientAddress reports whether address is one of a node's addresses for clients.
func HasClientAddress(n *atollpb.Node, address string) bool {
	return address == ClientAddress(n, false) || address == ClientAddress(n, true)
}

// SplitAddress splits host:port. Both results are empty if the address is empty or invalid.
func SplitAddress(address string) (host, port string) {
	host, port, _ = net.SplitHostPort(address)
	return host, port
}

// RunID returns a hash of an id in the form of a Redis run id, 40 hex digits, which some clients expect.
func RunID(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:20])
}
