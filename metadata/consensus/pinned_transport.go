package consensus

import (
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/hashicorp/raft"
)

// pinnedTransport makes sure that each Raft request reaches the voter that it is meant for.
//
// hashicorp/raft trusts an address to lead to one node. But when IP addresses change, a voter's name may still resolve
// to an address that another voter has taken over. That voter's acknowledgements would then count twice towards a
// majority. So the voter's id is passed to the stream layer as part of the address, and compared with the peer's
// certificate.
type pinnedTransport struct{ *raft.NetworkTransport }

// pin returns the address with which stream.dial connects only to the node id. Ids contain no slash.
func pin(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "/" + addr
}

// unpin reverses pin. id is empty for a plain address.
func unpin(pinned string) (id, addr string) {
	if id, addr, ok := strings.Cut(pinned, "/"); ok {
		return id, addr
	}
	return "", pinned
}

// checkPin returns an error if the certificate of a connection names another node than id. A connection in plain text
// has no certificate, and passes.
func checkPin(conn net.Conn, id string) error {
	if c, ok := conn.(interface{ PeerNodeID() string }); ok && id != "" && c.PeerNodeID() != id {
		return fmt.Errorf("node %q answered at the address of node %q", c.PeerNodeID(), id)
	}
	return nil
}

// AppendEntries implements raft.Transport.
func (t pinnedTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, r *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	return t.NetworkTransport.AppendEntries(id, pin(id, addr), r, response)
}

// RequestVote implements raft.Transport.
func (t pinnedTransport) RequestVote(id raft.ServerID, addr raft.ServerAddress, r *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	return t.NetworkTransport.RequestVote(id, pin(id, addr), r, response)
}

// RequestPreVote implements raft.WithPreVote.
func (t pinnedTransport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, r *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse) error {
	return t.NetworkTransport.RequestPreVote(id, pin(id, addr), r, response)
}

// InstallSnapshot implements raft.Transport.
func (t pinnedTransport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, r *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, pin(id, addr), r, response, data)
}

// TimeoutNow implements raft.Transport.
func (t pinnedTransport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, r *raft.TimeoutNowRequest, response *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, pin(id, addr), r, response)
}
